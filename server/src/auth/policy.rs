//! Which connections a node accepts, given its secret, its flags and the cluster's stage.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use parking_lot::Mutex;
use schema::access::{Actor, Stage};
use security::{SecretFile, SecretId, explain};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::audit::{Audit, Event};
use super::clients::Clients;
use super::credentials::{Credentials, Presented};
use super::peers::Trust;
use super::stream::sniff;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::{ClientTlsMode, Config};
use crate::faults::{Faults, plant};
use crate::network::Connection;

/// How often the secret file and the certificate are read.
const RELOAD_EVERY: Duration = Duration::from_secs(1);

/// How long connections under a removed secret stay open. The nodes replace them meanwhile, and
/// their requests finish.
const REVOKE_AFTER: Duration = Duration::from_secs(3);

/// The security state of a node that has a secret.
#[derive(Debug)]
pub struct Security {
    pub(super) credentials: Arc<dyn Credentials>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) faults: Faults,
    /// Notified when the secrets change, so that links are dialled again.
    pub(super) rotated: watch::Sender<()>,
    /// Notified when links in plain text should try TLS again.
    pub(super) upgrade: watch::Sender<()>,
    /// The kinds of internode connection that must be closed.
    pub(super) revoked: watch::Sender<BTreeSet<Trust>>,
    /// How many outgoing connections to each peer are in plain text.
    pub(super) plain_links: Mutex<BTreeMap<SocketAddr, usize>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) audit: Arc<Audit>,
    pub(super) clients: Arc<Clients>,
    is_insecure: bool,
    client_tls: ClientTlsMode,
}

/// A connection of a CQL or HTTP client, after its handshake.
#[derive(Debug)]
pub struct Accepted {
    /// The connection.
    pub connection: Connection,
    /// Whether it has TLS.
    pub is_tls: bool,
    /// The client's certificate, if the node has asked for one and got it.
    pub certificate: Option<Presented>,
}

/// What a client must do before it may send requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Nothing.
    Anonymous,
    /// Log in.
    Login,
    /// Connect again with TLS, because its password would travel in plain text.
    NeedsTls,
}

/// What `starling secure` learns from a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityReport {
    /// The ids of the node's secrets, beginning with the one in use. Empty if it has none.
    pub secrets: Vec<u64>,
    /// Whether it runs with `--insecure`.
    pub is_insecure: bool,
    /// How many of its CQL connections have not logged in.
    pub anonymous_clients: u64,
    /// The peers that it has connected to in plain text.
    pub plain_links: Vec<SocketAddr>,
}

impl Security {
    /// Creates the state of a node with these credentials.
    pub fn new(
        config: &Config,
        credentials: Arc<dyn Credentials>,
        cluster: Arc<Cluster>,
        clock: Arc<dyn Clock>,
        audit: Arc<Audit>,
        clients: Arc<Clients>,
    ) -> Self {
        Self {
            credentials,
            cluster,
            faults: config.faults(),
            rotated: watch::Sender::new(()),
            upgrade: watch::Sender::new(()),
            revoked: watch::Sender::default(),
            plain_links: Mutex::default(),
            clock,
            audit,
            clients,
            is_insecure: config.listen.insecure,
            client_tls: config.cql.tls,
        }
    }

    /// Checks that a node's flags fit the stage of the cluster that its data directory belongs to.
    ///
    /// # Errors
    /// The node must not start.
    pub fn check_start(security: Option<&Self>, cluster: &Cluster) -> anyhow::Result<()> {
        match (security, cluster.snapshot().map(|it| it.value.access.stage)) {
            (None, Some(Stage::Nodes | Stage::Clients)) => bail!(
                "this node belongs to a secured cluster and cannot start without its secret: pass \
                 --secret-file"
            ),
            (Some(security), Some(Stage::Open)) if !security.is_insecure => bail!(
                "this node belongs to a cluster that is not secured yet: pass --insecure with the \
                 secret until you have run `starling secure nodes`"
            ),
            _ => Ok(()),
        }
    }

    /// Whether the node runs with `--insecure`, and so follows the cluster's stage.
    pub fn is_insecure(&self) -> bool {
        self.is_insecure
    }

    /// The stage that this node enforces.
    pub fn stage(&self) -> Stage {
        if !self.is_insecure {
            return Stage::Clients;
        }
        self.cluster.snapshot().map_or(Stage::Open, |it| it.value.access.stage)
    }

    /// The node's current secrets.
    pub fn secrets(&self) -> Arc<SecretFile> {
        self.credentials.secrets()
    }

    /// Decides how a CQL client is admitted.
    pub fn admission(&self, is_tls: bool, client: IpAddr) -> Admission {
        match self.stage() {
            Stage::Open => Admission::Anonymous,
            Stage::Nodes if !is_tls => Admission::Anonymous,
            _ if self.may_send_password(is_tls, client) => Admission::Login,
            _ => Admission::NeedsTls,
        }
    }

    /// Whether this connection is safe for a password, as far as the node can tell.
    pub fn may_send_password(&self, is_tls: bool, client: IpAddr) -> bool {
        is_tls || client.to_canonical().is_loopback() || self.client_tls == ClientTlsMode::Optional
    }

    /// Completes the TLS handshake of a CQL or HTTP client, if it begins one. Returns `None` if
    /// the connection has failed.
    pub async fn accept_client(&self, connection: Connection) -> Option<Accepted> {
        let (connection, is_tls) = sniff(connection).await.ok()?;
        if !is_tls {
            return Some(Accepted { connection, is_tls, certificate: None });
        }
        let client = connection.peer.ip();
        let accepted = self.credentials.accept_client(connection).await;
        if let Some(why) = accepted.as_ref().err().and_then(explain) {
            self.audit_refusal(client, &format_args!("the client's TLS handshake failed: {why}"));
        }
        let (connection, certificate) = accepted.ok()?;
        Some(Accepted { connection, is_tls, certificate })
    }

    /// Logs that a connection from `client` was refused, at a limited rate.
    pub fn audit_refusal(&self, client: IpAddr, why: &dyn std::fmt::Display) {
        self.audit.record(Event::ConnectionRefused, &Actor::Anonymous, client, why);
    }

    /// Describes a node. Its links in plain text try TLS again, so a later report may list fewer.
    pub fn report(security: Option<&Self>, clients: &Clients) -> SecurityReport {
        let anonymous_clients = clients.anonymous_count();
        let Some(security) = security else {
            return SecurityReport { is_insecure: true, anonymous_clients, ..Default::default() };
        };
        security.upgrade.send_replace(());
        SecurityReport {
            secrets: security.secret_ids().iter().map(|id| id.0).collect(),
            is_insecure: security.is_insecure,
            anonymous_clients,
            plain_links: security.plain_links.lock().keys().copied().collect(),
        }
    }

    /// Closes the connections that newer metadata no longer allows. Never returns.
    pub async fn follow_metadata(&self) {
        let mut epochs = self.cluster.watch_epoch();
        loop {
            let mut requires_tls = self.stage() > Stage::Open;
            plant!(self.faults, FallBackToPlain, requires_tls = false);
            if requires_tls {
                self.revoked.send_if_modified(|revoked| revoked.insert(Trust::Plain));
            }
            if let Some(snapshot) = self.cluster.snapshot() {
                self.clients.close_revoked(&snapshot);
            }
            if epochs.changed().await.is_err() {
                return;
            }
        }
    }

    /// Follows the secret file, and closes the connections under removed secrets. Never returns.
    pub async fn follow_files(&self) {
        let mut known = self.secret_ids();
        let mut removed: BTreeMap<SecretId, Instant> = BTreeMap::new();
        loop {
            Arc::clone(&self.credentials).reload().await;
            let (ids, now) = (self.secret_ids(), self.clock.now());
            if ids != known {
                let shown: Vec<_> = ids.iter().map(SecretId::to_string).collect();
                let (used, accepted) = (&shown[0], shown.join(","));
                tracing::info!(target: "audit", %used, %accepted, "the secret file has changed");
                removed.extend(known.iter().map(|id| (*id, now)));
                removed.retain(|id, _| !ids.contains(id));
                let is_back = |trust: &Trust| ids.iter().any(|id| *trust == Trust::Secret(*id));
                self.revoked.send_modify(|revoked| revoked.retain(|trust| !is_back(trust)));
                self.rotated.send_replace(());
                known = ids;
            }
            for (id, _) in removed.extract_if(.., |_, at| now >= *at + REVOKE_AFTER) {
                self.revoked.send_if_modified(|revoked| revoked.insert(Trust::Secret(id)));
                self.clients.close_derived();
            }
            self.audit.report_suppressed();
            sleep(RELOAD_EVERY).await;
        }
    }

    fn secret_ids(&self) -> Vec<SecretId> {
        self.secrets().all().iter().map(security::Secret::id).collect()
    }
}
