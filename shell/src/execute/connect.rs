//! Replaces the shell's session: for `\connect`, for LOGIN, and to cancel a read.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use driver::{Builder, Session};
use sql::Name;
use tokio::time::timeout;
use types::Consistency;

use super::{Shell, ShellError};
use crate::common::access::Password;
use crate::common::host::{CQL_PORT, Host};
use crate::common::screen::{note, warn};

/// How long the prompt waits for a new session after Ctrl-C, before and after it says so. The
/// driver needs ten seconds to give up on a node that does not respond.
const RECONNECT_NOTICE: Duration = Duration::from_secs(1);
const RECONNECT_LIMIT: Duration = Duration::from_secs(15);

/// Stands for no request timeout. The driver's keepalives detect a node that is down.
const UNLIMITED: Duration = Duration::from_hours(365 * 24);

impl Shell {
    /// Executes `\connect`. After an error the old session remains.
    pub(super) async fn connect_to(&mut self, host: Option<Host>) -> Result<(), ShellError> {
        let hosts = match host {
            // In psql, the argument is a database.
            Some(name) if self.session.schema().keyspaces.contains_key(&name.to_string()) => {
                self.session.execute(use_keyspace(&name.to_string())).await?;
                return Ok(self.output.screen.say(&format!("the keyspace is now {name}"))?);
            }
            Some(host) => vec![self.contact(&host)?],
            None => self.hosts.clone(),
        };
        let builder = builder(None, self.session.consistency(), self.request_timeout);
        let (session, access) = self.access.for_other_node().connect(builder, &hosts).await?;
        access.warn_if_anonymous(&session);
        if let Some(keyspace) = self.session.keyspace()
            && let Err(error) = session.execute(use_keyspace(&keyspace)).await
        {
            warn(&format!("no keyspace is selected: {error}"));
        }
        self.home = session.home();
        self.shows_home = true;
        let at = self.home.map_or_else(|| hosts.join(", "), |home| home.address.to_string());
        self.session = session;
        self.access = access;
        self.hosts = hosts;
        // The node may be in another cluster, or cut off from the versions that were seen.
        self.catalog.clear();
        self.contexts.clear();
        Ok(self.output.screen.say(&format!("the shell is now connected to {at}"))?)
    }

    /// Stops the read that an interrupted [`Self::run`] may have left on a node.
    ///
    /// The protocol cannot cancel a request, but a node stops the reads of a closed connection. So
    /// this replaces the session, which needs neither a permission nor the admin port.
    pub(crate) async fn cancel_abandoned(&mut self) {
        if !std::mem::take(&mut self.is_running) {
            return;
        }
        // The first contact point becomes the coordinator.
        let home = self.home.map(|home| home.address.to_string());
        let hosts: Vec<_> = home.into_iter().chain(self.hosts.clone()).collect();
        let mut connecting = pin!(self.access.connect(self.same_settings(), &hosts));
        let mut connected = timeout(RECONNECT_NOTICE, &mut connecting).await;
        if connected.is_err() {
            note("reconnecting, which stops a read on the node; Ctrl-C skips this");
            connected = timeout(RECONNECT_LIMIT, connecting).await;
        }
        let why = match connected {
            Ok(Ok((session, _))) => {
                self.session = session;
                return;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out".to_owned(),
        };
        warn(&format!("a read may continue until the shell exits: cannot reconnect: {why}"));
    }

    /// Replaces the session with one of another role. After an error the old session remains.
    pub(super) async fn log_in(
        &mut self,
        role: String,
        password: Option<Password>,
    ) -> Result<(), ShellError> {
        let password = match password {
            Some(password) => password,
            None => Password::ask(&role)?.ok_or(ShellError::LoginWithoutPassword)?,
        };
        // The shell stays with its coordinator.
        let home = self.home.map(|home| vec![home.address.to_string()]);
        let hosts = home.unwrap_or_else(|| self.hosts.clone());
        let (session, access) =
            self.access.as_role(role, password).connect(self.same_settings(), &hosts).await?;
        let said = format!("logged in as {}", session.user().ok_or(ShellError::NoRoles)?);
        (self.home, self.session, self.access) = (session.home(), session, access);
        self.catalog.clear();
        Ok(self.output.screen.say(&said)?)
    }

    /// Returns the settings of a session that replaces the current one.
    pub(super) fn same_settings(&self) -> Builder {
        builder(self.session.keyspace(), self.session.consistency(), self.request_timeout)
    }

    /// Returns `host:port`. A number means a node of the playground.
    fn contact(&self, host: &Host) -> Result<String, ShellError> {
        let Ok(number) = host.to_string().parse::<usize>() else { return Ok(host.at(CQL_PORT)) };
        let mut nodes = self.playground.iter().flat_map(|it| it.list()).map(|it| it.node);
        let node = nodes.find(|node| node.number() == number);
        let node = node.ok_or(ShellError::UnknownNode { number })?;
        Ok(SocketAddr::new(node.address, CQL_PORT).to_string())
    }
}

/// Returns the settings of a shell's session.
pub(super) fn builder(
    keyspace: Option<String>,
    level: Consistency,
    limit: Option<Duration>,
) -> Builder {
    let builder = Session::builder().stay().request_limit(limit.unwrap_or(UNLIMITED));
    keyspace.into_iter().fold(builder.consistency(level), Builder::keyspace)
}

fn use_keyspace(name: &str) -> String {
    format!("USE {}", Name::from(name))
}
