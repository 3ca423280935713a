//! Connects a CQL session with the options of a command.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use driver::scylla::errors::TranslationError;
use driver::scylla::policies::address_translator::{AddressTranslator, UntranslatedPeer};
use driver::{Builder, ConnectError, ServerErrorKind, Session};

use super::{ADMIN, Access, AccessError};
use crate::common::screen::{note, warn};

impl Access {
    /// Connects to the contact points, given as `host:port`. Also returns the access that worked.
    pub async fn connect(
        &self,
        builder: Builder,
        hosts: &[String],
    ) -> Result<(Session, Self), AccessError> {
        let builder = hosts.iter().fold(builder.log(warn), Builder::contact);
        let mut access = self.clone();
        // Each further attempt adds the password or TLS, so there are at most three.
        loop {
            let guard = Arc::new(LoopbackOnly::default());
            let connected = access.configure(builder.clone(), &guard).connect().await;
            if let Some(node) = guard.refused.get() {
                match access.with_local_secret(node.to_string()) {
                    Ok(secured) => {
                        access = secured;
                        continue;
                    }
                    // The nodes on loopback suffice, such as the one behind a tunnel.
                    Err(AccessError::PlainPassword { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            access = match connected {
                Ok(session) => return Ok((session, access)),
                Err(error) if is_about_login(&error) => {
                    access.after_login_demand(hosts)?.ok_or_else(|| access.explain(error, hosts))?
                }
                Err(error) => return Err(access.explain(error, hosts)),
            };
        }
    }

    /// Warns if a role was given but the node has admitted the session without a login.
    pub fn warn_if_anonymous(&self, session: &Session) {
        if let (Some((role, _)), None) = (&self.role, session.user()) {
            note(&format!("warning: not logged in as {role}: the node asks for no login"));
        }
    }

    fn configure(&self, mut builder: Builder, guard: &Arc<LoopbackOnly>) -> Builder {
        if let Some(tls) = self.tls() {
            builder = builder.tls(Arc::clone(tls));
        }
        if self.sends_plain_password && !self.allows_plain_password {
            builder = builder.address_translator(Arc::<LoopbackOnly>::clone(guard));
        }
        match (self.sent_role(), self.secret.clone()) {
            (Some((name, password)), _) => builder.user(name, &password.0),
            (None, Some(file)) => {
                builder.user_with(ADMIN, move || file.latest().current().admin_password())
            }
            (None, None) => builder,
        }
    }

    fn explain(&self, error: ConnectError, hosts: &[String]) -> AccessError {
        let host = hosts.first().and_then(|it| it.rsplit_once(':')).map_or("HOST", |it| it.0);
        let hint = match (&error, &self.secret) {
            (ConnectError::Tls { failure, .. }, _) => self.tls_hint(failure),
            (_, Some(file)) if is_about_login(&error) && self.role.is_none() => format!(
                ". The password was derived from {}. If it has been changed, give -u {ADMIN}, or \
                 run `starling secure reset-admin --host {host}`",
                file.path().display()
            ),
            _ => String::new(),
        };
        AccessError::Connect { error, hint }
    }
}

/// Keeps a session that sends its password in plain text away from nodes that it discovers beyond
/// loopback.
#[derive(Default)]
struct LoopbackOnly {
    /// The first such node.
    refused: OnceLock<SocketAddr>,
}

#[async_trait]
impl AddressTranslator for LoopbackOnly {
    async fn translate_address(
        &self,
        peer: &UntranslatedPeer,
    ) -> Result<SocketAddr, TranslationError> {
        let address = peer.untranslated_address();
        if address.ip().to_canonical().is_loopback() {
            return Ok(address);
        }
        self.refused.get_or_init(|| address);
        let why = AccessError::PlainPassword { node: address.to_string() }.to_string();
        Err(TranslationError::IoError(Arc::new(io::Error::other(why))))
    }
}

fn is_about_login(error: &ConnectError) -> bool {
    matches!(error, ConnectError::Refused { error, .. }
        if error.kind == ServerErrorKind::Authentication)
}
