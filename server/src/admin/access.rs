//! The access check of the admin port.
//!
//! GET inspects the node. Every other request changes something or returns stored rows.
//!
//! | caller | GET | other requests |
//! | --- | --- | --- |
//! | anonymous, until clients are secured | allowed | only from the node's own machine |
//! | a role | with SELECT on `system_views` | only superusers |
//! | the admin token | allowed | allowed |
//!
//! The check is a layer around all routes, so it covers new routes too and runs before a body is
//! read.

use std::net::{IpAddr, SocketAddr};

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;
use schema::access::{Actor, Permission, Resource, RoleId, Stage};

use super::authorization::Authorization;
use super::listen::Caller;
use super::status::AdminState;
use crate::auth::{Event, LoginError, Security};

/// The role that the audit log shows for the admin token.
const TOKEN_HOLDER: &str = "(admin token)";

/// Requests that a command repeats for every piece of a backup. The audit log has their first one.
const REPEATED: [&str; 3] =
    ["/api/backup/export/read", "/api/backup/export/renew", "/api/restore/rows"];

/// The role of an admitted request, for routes that check further permissions. It is `None` for the
/// admin token and for an anonymous caller, which may read all tables.
#[derive(Clone)]
pub(super) struct CallerRole(pub(super) Option<Actor>);

/// A request as the access check sees it.
struct Asked {
    method: Method,
    path: String,
    authorization: Option<HeaderValue>,
}

/// Why a request is refused.
struct Refusal(StatusCode, String);

/// Middleware that refuses the requests which their caller may not send.
pub(super) async fn check_access(
    State(state): State<AdminState>,
    Extension(caller): Extension<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    let asked = Asked {
        method: request.method().clone(),
        path: request.uri().path().to_owned(),
        authorization: request.headers().get(header::AUTHORIZATION).cloned(),
    };
    let checked = if asked.is_probe(&state) {
        Ok(Actor::Anonymous)
    } else {
        check(&state, &caller, &asked).await
    };
    let mut response = match checked {
        Ok(actor) => {
            let is_role = actor.role().is_some() && actor != token_holder();
            request.extensions_mut().insert(CallerRole(is_role.then_some(actor)));
            next.run(request).await
        }
        Err(refusal) => refusal.response(&state, &caller),
    };
    // The connection would soon be closed anyway, perhaps in the middle of another request.
    if caller.ticket.is_some_and(|ticket| !ticket.is_released()) {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn check(state: &AdminState, caller: &Caller, asked: &Asked) -> Result<Actor, Refusal> {
    let audit = |event, actor: &Actor, outcome: &str| {
        let detail = format_args!("admin port: {} {}{outcome}", asked.method, asked.path);
        state.audit.record(event, actor, caller.address.ip(), &detail);
    };
    let actor = identify(state, caller, asked).await?;
    authorize(state, caller, asked, &actor).inspect_err(|Refusal(status, why)| {
        // Browsers and commands first try without credentials, and 401 asks them for some.
        if *status != StatusCode::UNAUTHORIZED {
            audit(Event::Refused, &actor, &format!(": {why}"));
        }
    })?;
    if let Some(ticket) = &caller.ticket {
        if !ticket.is_released() && actor != Actor::Anonymous {
            audit(Event::Login, &actor, "");
        }
        ticket.release();
    }
    if !asked.only_inspects() && !REPEATED.contains(&asked.path.as_str()) {
        audit(Event::AdminCommand, &actor, "");
    }
    Ok(actor)
}

/// Checks the credentials of a request. A cluster without roles ignores a password, as a proxy in
/// front of it may pass one on.
async fn identify(state: &AdminState, caller: &Caller, asked: &Asked) -> Result<Actor, Refusal> {
    let (Some(security), Some(header)) = (&state.security, &asked.authorization) else {
        return Ok(Actor::Anonymous);
    };
    let (client, authorization) = (caller.address.ip(), Authorization::parse(header.as_bytes()));
    if security.stage() == Stage::Open && !matches!(authorization, Some(Authorization::Token(_))) {
        return Ok(Actor::Anonymous);
    }
    let failed = |status, why: &str| {
        state.audit.record(Event::LoginFailed, &Actor::Anonymous, client, &why);
        Err(Refusal(status, why.to_owned()))
    };
    if !security.may_send_password(caller.is_tls, client) {
        return failed(StatusCode::FORBIDDEN, "credentials are accepted only over TLS: use https");
    }
    match authorization {
        Some(Authorization::Token(token)) if security.secrets().is_admin_token(&token) => {
            Ok(token_holder())
        }
        Some(Authorization::Token(_)) => {
            failed(StatusCode::UNAUTHORIZED, "the admin token is not that of this node's secret")
        }
        Some(Authorization::Password { user, password }) => {
            state.logins.log_in(&user, &password, client).await.map_err(Refusal::from)
        }
        None => failed(StatusCode::UNAUTHORIZED, "expected Basic or Bearer credentials"),
    }
}

fn authorize(
    state: &AdminState,
    caller: &Caller,
    asked: &Asked,
    actor: &Actor,
) -> Result<(), Refusal> {
    let forbidden = |why: String| Refusal(StatusCode::FORBIDDEN, why);
    if *actor == token_holder() {
        return Ok(());
    }
    let Some(user) = actor.role() else { return authorize_anonymous(state, caller, asked) };
    let snapshot = state.cluster.snapshot().ok_or_else(|| forbidden("not ready".to_owned()))?;
    let rights = snapshot.rights.of(actor).map_err(|error| forbidden(error.to_string()))?;
    if asked.only_inspects() {
        let views = Resource::AllTables("system_views".to_owned());
        rights.require(Permission::Select, &views).map_err(|error| forbidden(error.to_string()))
    } else if rights.is_superuser() {
        Ok(())
    } else {
        Err(forbidden(format!("this command needs a superuser, and {user} is none")))
    }
}

fn authorize_anonymous(state: &AdminState, caller: &Caller, asked: &Asked) -> Result<(), Refusal> {
    let stage = state.security.as_deref().map(Security::stage);
    if stage == Some(Stage::Clients) || (stage.is_some() && asked.path.starts_with("/api/secure/"))
    {
        let why = "this needs a login over https: a role with its password, or the secret file";
        return Err(Refusal(StatusCode::UNAUTHORIZED, why.to_owned()));
    }
    if asked.only_inspects() || is_local(caller.address, own_addresses) {
        return Ok(());
    }
    let why = format!(
        "this command is accepted only from the node's own machine, not from {}: run it there",
        caller.address.ip().to_canonical()
    );
    Err(Refusal(StatusCode::FORBIDDEN, why))
}

/// The actor of the admin token. Role ids begin at 1, so no role equals it.
fn token_holder() -> Actor {
    Actor::Role { id: RoleId(0), name: TOKEN_HOLDER.into() }
}

impl Asked {
    fn only_inspects(&self) -> bool {
        [Method::GET, Method::HEAD].contains(&self.method)
    }

    fn is_probe(&self, state: &AdminState) -> bool {
        let is_metrics = self.path == "/metrics" && state.has_open_metrics;
        self.only_inspects() && (is_metrics || ["/live", "/ready"].contains(&self.path.as_str()))
    }
}

impl Refusal {
    fn response(self, state: &AdminState, caller: &Caller) -> Response {
        let Self(status, why) = self;
        let mut response = (status, format!("{why}\n")).into_response();
        // The challenge makes a browser ask for a password, which must not travel in plain text.
        let is_safe = |it: &Security| it.may_send_password(caller.is_tls, caller.address.ip());
        if status == StatusCode::UNAUTHORIZED && state.security.as_deref().is_some_and(is_safe) {
            let challenge = HeaderValue::from_static("Basic realm=\"Starling\", charset=\"UTF-8\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl From<LoginError> for Refusal {
    fn from(error: LoginError) -> Self {
        let status = match error {
            LoginError::Wrong { .. } | LoginError::NoLogin { .. } => StatusCode::UNAUTHORIZED,
            LoginError::Overloaded => StatusCode::TOO_MANY_REQUESTS,
        };
        Self(status, error.to_string())
    }
}

/// An IP address and its IPv6 scope id. A link-local address is unique only within its scope.
type ScopedAddress = (IpAddr, u32);

/// Whether a connection comes from this machine. Another machine cannot complete a TCP handshake
/// from one of our addresses, because the replies never leave this machine.
fn is_local(from: SocketAddr, own_addresses: impl FnOnce() -> Vec<ScopedAddress>) -> bool {
    let from = scoped(from);
    from.0.is_loopback() || own_addresses().contains(&from)
}

/// Returns the addresses of all network interfaces. They are not cached, because they can change.
fn own_addresses() -> Vec<ScopedAddress> {
    let interfaces = getifaddrs().inspect_err(|error| {
        tracing::warn!(%error, "cannot list the addresses of this machine for the access check");
    });
    let socket_address = |address: SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|it| SocketAddr::V4((*it).into()));
        v4.or_else(|| address.as_sockaddr_in6().map(|it| SocketAddr::V6((*it).into())))
    };
    let addresses = interfaces.into_iter().flatten().filter_map(|it| it.address);
    addresses.filter_map(socket_address).map(scoped).collect()
}

fn scoped(address: SocketAddr) -> ScopedAddress {
    match address {
        SocketAddr::V4(_) => (address.ip(), 0),
        SocketAddr::V6(v6) => (address.ip().to_canonical(), v6.scope_id()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_the_addresses_of_this_machine_are_local() {
        let parse = |text: &str| text.parse::<SocketAddr>().unwrap();
        let own = || ["10.0.0.1:0", "[fd00::1]:0", "[fe80::1%2]:0"].map(parse).map(scoped).into();
        for local in [
            "127.3.2.1:9",
            "[::1]:9",
            "[::ffff:127.0.0.1]:9",
            "10.0.0.1:9",
            "[::ffff:10.0.0.1]:9",
            "[fd00::1]:9",
            "[fe80::1%2]:9",
        ] {
            assert!(is_local(parse(local), own), "{local}");
        }
        for remote in
            ["10.0.0.2:9", "[::ffff:10.0.0.2]:9", "[fd00::2]:9", "[fe80::1%3]:9", "0.0.0.0:9"]
        {
            assert!(!is_local(parse(remote), own), "{remote}");
        }
    }
}
