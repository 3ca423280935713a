//! The access check of the admin port.
//!
//! GET inspects the node. Every other request changes something or returns stored rows.
//!
//! | caller | GET | other requests |
//! | --- | --- | --- |
//! | anonymous, until clients are secured | allowed | only from the node's own machine |
//! | a role | with SELECT on `system_views` | superusers; backups also with BACKUP |
//! | the admin token | allowed | allowed |
//!
//! The check is a layer around all routes, so it covers new routes too. It runs before a body is
//! read, and for a command again afterwards.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes, HttpBody as _, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;
use schema::access::{Actor, Permission, Resource, RoleId, Stage};
use tokio::time::timeout;

use super::audited::{AuditedCommand, target};
use super::authorization::Authorization;
use super::backup::BODY_BYTES_MAX;
use super::listen::Caller;
use super::status::AdminState;
use crate::auth::{Event, Login, LoginError, Security};

/// The role that the audit log shows for the admin token.
const TOKEN_HOLDER: &str = "(admin token)";

/// The body of a refused command is read for the audit log if it is at most this long, and arrives
/// within this time.
const REFUSED_BYTES_MAX: u64 = 64 << 10;
const REFUSED_WAIT: Duration = Duration::from_secs(1);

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
    let response = if asked.is_probe(&state) {
        request.extensions_mut().insert(CallerRole(None));
        Ok(next.run(request).await)
    } else {
        serve_checked(&state, &caller, &asked, request, next).await
    };
    let mut response = response.unwrap_or_else(|refusal| refusal.response(&state, &caller));
    // The connection would soon be closed anyway, perhaps in the middle of another request.
    if caller.ticket.is_some_and(|ticket| !ticket.is_released()) {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn serve_checked(
    state: &AdminState,
    caller: &Caller,
    asked: &Asked,
    request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let login = identify(state, caller, asked).await?;
    let (actor, client) = (&login.actor, caller.address.ip());
    let (mut head, body) = request.into_parts();
    // The query of a GET may have the key of a row.
    let route = format!("admin port: {} {}", asked.method, asked.path);
    let audit_refusal = |target: &str, Refusal(status, why): &Refusal| {
        // Browsers and commands first try without credentials, and 401 asks them for some.
        if *status != StatusCode::UNAUTHORIZED {
            let outcome = format!("refused: {why}");
            state.audit.record_outcome(Event::Refused, actor, client, &target, Some(&outcome));
        }
    };
    if let Err(refusal) = authorize(state, caller, asked, &login) {
        let is_command_of_role = !asked.only_inspects() && actor.role().is_some();
        let shown = if is_command_of_role { target(&head, &short(body).await) } else { route };
        audit_refusal(&shown, &refusal);
        return Err(refusal);
    }
    if let Some(ticket) = &caller.ticket {
        if !ticket.is_released() && *actor != Actor::Anonymous {
            state.audit.record(Event::Login, actor, client, &route);
        }
        ticket.release();
    }
    let is_role = actor.role().is_some() && *actor != token_holder();
    head.extensions.insert(CallerRole(is_role.then(|| actor.clone())));
    if asked.only_inspects() {
        return Ok(next.run(Request::from_parts(head, body)).await);
    }
    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|error| {
        Refusal(StatusCode::PAYLOAD_TOO_LARGE, format!("cannot read the request: {error}"))
    });
    let body = body.inspect_err(|refusal| audit_refusal(&route, refusal))?;
    // A caller can hold its body back until its password or its rights have changed.
    let again = if is_role {
        authorize(state, caller, asked, &login)
    } else {
        identify(state, caller, asked).await.and_then(|it| authorize(state, caller, asked, &it))
    };
    again.inspect_err(|refusal| audit_refusal(&target(&head, &body), refusal))?;
    let command = AuditedCommand::begin(&state.audit, actor.clone(), client, &head, &body);
    Ok(command.finish(next.run(Request::from_parts(head, body.into())).await).await)
}

/// Returns a body if it is short and arrives soon, and otherwise nothing.
async fn short(body: Body) -> Bytes {
    if body.size_hint().upper().is_none_or(|bytes| bytes > REFUSED_BYTES_MAX) {
        return Bytes::new();
    }
    let read = timeout(REFUSED_WAIT, to_bytes(body, usize::MAX)).await;
    read.ok().and_then(Result::ok).unwrap_or_default()
}

/// Checks the credentials of a request. A cluster without roles ignores a password, as a proxy in
/// front of it may pass one on. A client certificate counts only without other credentials.
async fn identify(state: &AdminState, caller: &Caller, asked: &Asked) -> Result<Login, Refusal> {
    let Some(security) = &state.security else { return Ok(Login::default()) };
    let Some(header) = &asked.authorization else {
        let Some(presented) = &caller.certificate else { return Ok(Login::default()) };
        if security.stage() == Stage::Open {
            return Ok(Login::default());
        }
        let login = security.log_in_by_certificate(presented, caller.address.ip());
        return login.map(|(login, _)| login).map_err(|why| Refusal(StatusCode::UNAUTHORIZED, why));
    };
    let client = caller.address.ip();
    let authorization = Authorization::parse(header);
    if security.stage() == Stage::Open && !matches!(authorization, Some(Authorization::Token(_))) {
        return Ok(Login::default());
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
            Ok(Login { actor: token_holder(), proof: None })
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
    Login { actor, proof }: &Login,
) -> Result<(), Refusal> {
    let forbidden = |why: String| Refusal(StatusCode::FORBIDDEN, why);
    if *actor == token_holder() {
        return Ok(());
    }
    let Some(user) = actor.role() else { return authorize_anonymous(state, caller, asked) };
    let snapshot = state.cluster.snapshot().ok_or_else(|| forbidden("not ready".to_owned()))?;
    let rights = snapshot.rights.of(actor).map_err(|error| forbidden(error.to_string()))?;
    if let Some(proof) = proof {
        let checked = snapshot.value.access.require_proof(actor, proof);
        checked.map_err(|error| forbidden(error.to_string()))?;
    }
    if asked.is_for_backup() && rights.has(Permission::Backup, &Resource::AllKeyspaces) {
        Ok(())
    } else if asked.only_inspects() {
        let views = Resource::AllTables("system_views".to_owned());
        rights.require(Permission::Select, &views).map_err(|error| forbidden(error.to_string()))
    } else if rights.is_superuser() {
        Ok(())
    } else if asked.is_for_backup() {
        Err(forbidden(format!(
            "this command needs a superuser or the BACKUP permission, and {user} has neither"
        )))
    } else {
        Err(forbidden(format!("this command needs a superuser, and {user} is none")))
    }
}

fn authorize_anonymous(state: &AdminState, caller: &Caller, asked: &Asked) -> Result<(), Refusal> {
    let stage = state.security.as_deref().map(Security::stage);
    if stage == Some(Stage::Clients)
        || (stage.is_some() && asked.path.starts_with("/api/secure/"))
        || (stage == Some(Stage::Nodes) && asked.path.starts_with("/api/restore/roles"))
    {
        let why = "this needs a login over https: a role with its password, the secret file, or a \
                   client certificate if cql.tls_client_ca is set";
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

    /// Whether the request takes, lists or exports a backup.
    fn is_for_backup(&self) -> bool {
        let Some(rest) = self.path.strip_prefix("/api/backup") else { return false };
        ["", "/list", "/export"].contains(&rest) || rest.starts_with("/export/")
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
