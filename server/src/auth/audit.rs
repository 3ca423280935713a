//! The audit log: one line with the log target `audit` for each login, refusal and change.
//!
//! A client can cause refusals at will, so their lines are limited in rate. The log says how many
//! it has left out, and the metrics count all of them.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use schema::access::Actor;
use tokio::time::Instant;

use crate::clock::Clock;
use crate::cluster::Cluster;

/// The maximum number of lines for one kind of refusal in one [`WINDOW`].
const LINES_MAX: u64 = 100;
const WINDOW: Duration = Duration::from_secs(10);

/// A longer detail loses its middle. Both ends stay, so padding cannot hide a statement's subject.
const DETAIL_BYTES_MAX: usize = 4 << 10;

/// What has happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// A client has logged in.
    Login,
    /// A login has failed.
    LoginFailed,
    /// A TLS handshake has failed, or a client or a node did not use TLS.
    ConnectionRefused,
    /// A connection was closed before it had logged in, because of a limit.
    ConnectionDropped,
    /// A request was refused for lack of a permission.
    Refused,
    /// A role or a grant has changed.
    RoleChange,
    /// The schema has changed, or a table was truncated.
    SchemaChange,
    /// The admin port has accepted a command.
    AdminCommand,
    /// A node has become a member.
    Join,
    /// A node is no longer a member.
    Leave,
}

/// Writes the audit log of a node.
#[derive(Debug)]
pub struct Audit {
    clock: Arc<dyn Clock>,
    counts: [AtomicU64; Event::ALL.len()],
    /// For each kind of refusal, when its window began and how many have happened in it.
    windows: Mutex<[Option<(Instant, u64)>; Event::ALL.len()]>,
}

impl Event {
    /// All kinds of event.
    pub const ALL: [Self; 10] = [
        Self::Login,
        Self::LoginFailed,
        Self::ConnectionRefused,
        Self::ConnectionDropped,
        Self::Refused,
        Self::RoleChange,
        Self::SchemaChange,
        Self::AdminCommand,
        Self::Join,
        Self::Leave,
    ];

    /// The name in the log and in the metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::LoginFailed => "login_failed",
            Self::ConnectionRefused => "connection_refused",
            Self::ConnectionDropped => "connection_dropped",
            Self::Refused => "refused",
            Self::RoleChange => "role_change",
            Self::SchemaChange => "schema_change",
            Self::AdminCommand => "admin_command",
            Self::Join => "join",
            Self::Leave => "leave",
        }
    }

    fn is_refusal(self) -> bool {
        matches!(
            self,
            Self::LoginFailed | Self::ConnectionRefused | Self::ConnectionDropped | Self::Refused
        )
    }
}

impl Audit {
    /// Creates a log whose rate limit uses `clock`.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, counts: Default::default(), windows: Mutex::default() }
    }

    /// Logs an event. `detail` must contain no password. The role and the detail are escaped, so
    /// they cannot forge a line.
    pub fn record(&self, event: Event, actor: &Actor, client: IpAddr, detail: &dyn fmt::Display) {
        self.record_outcome(event, actor, client, detail, None);
    }

    /// Like [`Self::record`], and also says how a command has ended.
    pub fn record_outcome(
        &self,
        event: Event,
        actor: &Actor,
        client: IpAddr,
        detail: &dyn fmt::Display,
        outcome: Option<&str>,
    ) {
        self.counts[event as usize].fetch_add(1, Ordering::Relaxed);
        if event.is_refusal() && !self.has_room(event) {
            return;
        }
        let (detail, outcome) = (loggable(&detail.to_string()), outcome.map(loggable));
        let (event, role, client) = (event.name(), actor.role(), client.to_canonical());
        tracing::info!(target: "audit", event, role, %client, detail, outcome);
    }

    /// Logs each node that joins or leaves the cluster. Never returns.
    pub async fn follow_members(&self, cluster: &Cluster) {
        let mut epochs = cluster.watch_epoch();
        let mut known = cluster.snapshot();
        while epochs.changed().await.is_ok() {
            let current = cluster.snapshot();
            let before = std::mem::replace(&mut known, current.clone());
            let (Some(before), Some(current)) = (before, current) else { continue };
            for (event, verb, with, without) in [
                (Event::Join, "joined", &current, &before),
                (Event::Leave, "left", &before, &current),
            ] {
                for it in with.value.members.iter().filter(|it| without.member(it.host).is_none()) {
                    let detail = format!("node {} has {verb}, host id {}", it.internode, it.host);
                    self.record(event, &Actor::Anonymous, it.internode.ip(), &detail);
                }
            }
        }
    }

    /// How many events of a kind have happened since the node started.
    pub fn count(&self, event: Event) -> u64 {
        self.counts[event as usize].load(Ordering::Relaxed)
    }

    /// Ends the windows that are over, and logs how many lines they have left out.
    pub(super) fn report_suppressed(&self) {
        let now = self.clock.now();
        let mut windows = self.windows.lock();
        for (event, window) in Event::ALL.iter().zip(windows.iter_mut()) {
            if let Some((_, count)) = window.take_if(|(begun, _)| now >= *begun + WINDOW)
                && count > LINES_MAX
            {
                tracing::info!(target: "audit", event = event.name(), suppressed = count - LINES_MAX);
            }
        }
    }

    fn has_room(&self, event: Event) -> bool {
        self.report_suppressed();
        let mut windows = self.windows.lock();
        let (_, count) = windows[event as usize].get_or_insert((self.clock.now(), 0));
        *count += 1;
        *count <= LINES_MAX
    }
}

/// Masks the password hashes in a text, and limits its length.
fn loggable(text: &str) -> String {
    let mut text = sql::mask_hashes(text).into_owned();
    if text.len() > DETAIL_BYTES_MAX {
        let cut = [DETAIL_BYTES_MAX / 2, text.len() - DETAIL_BYTES_MAX / 2];
        let [from, to] = cut.map(|at| text.floor_char_boundary(at));
        text.replace_range(from..to, " … ");
    }
    text
}
