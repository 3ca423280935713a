//! Reports: requests that one node sends to all members, mostly for cluster-wide views. Two kinds
//! are commands: one cancels a statement, and one announces a password change.
//!
//! A kind of report is a type that implements [`Report`]. Each node registers a [`Reporter`] for
//! it, and [`Reports::gather`] collects the reports of all members. All kinds share one internode
//! message, so a member that does not know a kind says so and keeps the connection.
//!
//! Invariant: every member appears in the result, either with its report or with the reason why it
//! has none. A view therefore cannot mistake a part of the cluster for the whole.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use ring::HostId;
use schema::Member;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::peer::{
    Body, Call, CallError, CallFailure, PeerAnswer, PeerRequest, Peers, decode, encode,
};

/// How long a member has to send its report.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// One member's part of a cluster-wide view.
pub trait Report: Serialize + DeserializeOwned + Send + 'static {
    /// Identifies the kind and its encoding, as in `hints/1`. A released encoding never changes, so
    /// a change of the report or its query needs a new name.
    const NAME: &'static str;

    /// What the requesting node wants to know.
    type Query: Serialize + DeserializeOwned + Send + Sync;
}

/// Produces this node's report of one kind.
#[async_trait]
pub trait Reporter<R: Report>: Send + Sync + 'static {
    /// Returns the report, or a message that says why there is none.
    async fn report(&self, query: R::Query) -> Result<R, String>;
}

/// Why a member has no report.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MissingReason {
    /// The member is marked down, or cannot be reached.
    #[error("down")]
    Down,
    /// The member did not respond within [`REPORT_TIMEOUT`].
    #[error("no response")]
    Timeout,
    /// The member runs a release without this kind of report.
    #[error("earlier release")]
    Unsupported,
    /// The member could not produce the report.
    #[error("{0}")]
    Failed(String),
}

/// A member without a report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingMember {
    /// The member's host id.
    pub host: HostId,
    /// The member's internode address.
    pub address: SocketAddr,
    /// Why it has no report.
    pub reason: MissingReason,
}

/// The reports of all members, in the order of the member list.
#[derive(Debug, Clone)]
pub struct Gathered<R> {
    /// The members that responded, with their reports.
    pub reports: Vec<(Member, R)>,
    /// All other members.
    pub missing: Vec<MissingMember>,
}

/// Serves this node's reports, and requests those of other members.
pub struct Reports {
    peers: Peers,
    reporters: Mutex<BTreeMap<&'static str, EncodedReporter>>,
}

/// Turns an encoded query into an encoded report.
type EncodedReporter = Arc<dyn Fn(Bytes) -> BoxFuture<'static, EncodedReport> + Send + Sync>;
type EncodedReport = Result<Bytes, String>;

impl Reports {
    /// Creates a registry without reporters.
    pub fn new(peers: Peers) -> Self {
        Self { peers, reporters: Mutex::default() }
    }

    /// Lets `reporter` produce this node's reports of kind `R`. The reference is weak, because most
    /// reporters also hold this registry. The caller must keep the reporter alive.
    pub fn register<R: Report>(&self, reporter: &Arc<impl Reporter<R>>) {
        let reporter = Arc::downgrade(reporter);
        let encoded: EncodedReporter = Arc::new(move |query| {
            let reporter = reporter.upgrade();
            async move {
                let reporter = reporter.ok_or("the node is stopping")?;
                let query = decode(&query).map_err(|_| "malformed query")?;
                Ok(encode(&reporter.report(query).await?))
            }
            .boxed()
        });
        self.reporters.lock().insert(R::NAME, encoded);
    }

    /// Requests a report from every member, this node included. The result is empty before the
    /// cluster has formed.
    pub async fn gather<R: Report>(&self, query: &R::Query) -> Gathered<R> {
        let snapshot = self.peers.cluster.snapshot_with_liveness(self.peers.clock.as_ref()).await;
        let members = snapshot.as_ref().map_or(&[][..], |snapshot| &snapshot.value.members);
        let outcomes = join_all(members.iter().map(|it| self.request::<R>(it, query))).await;
        let mut gathered = Gathered { reports: Vec::new(), missing: Vec::new() };
        for (member, outcome) in members.iter().zip(outcomes) {
            match outcome {
                Ok(report) => gathered.reports.push((member.clone(), report)),
                Err(missing) => gathered.missing.push(missing),
            }
        }
        gathered
    }

    /// Requests a report from one member, which may be this node.
    pub async fn request<R: Report>(
        &self,
        member: &Member,
        query: &R::Query,
    ) -> Result<R, MissingMember> {
        let query = encode(query);
        let encoded = if member.host == self.peers.cluster.me() {
            Ok(self.produce(R::NAME, query).await)
        } else {
            self.fetch(member, R::NAME, query).await
        };
        let report = encoded.and_then(|encoded| {
            let bytes =
                encoded.ok_or(MissingReason::Unsupported)?.map_err(MissingReason::Failed)?;
            decode(&bytes).map_err(|_| malformed())
        });
        report.map_err(|reason| MissingMember {
            host: member.host,
            address: member.internode,
            reason,
        })
    }

    /// Executes [`PeerRequest::Report`], and returns the body of the response.
    pub(crate) async fn serve(&self, name: &str, query: Bytes) -> Body {
        let body = |report: &Option<EncodedReport>| Body::from_iter([encode(report)]);
        let whole = body(&self.produce(name, query).await);
        if self.peers.pool.can_send(&whole) {
            whole
        } else {
            body(&Some(Err("its report exceeds internode.frame_bytes_max".to_owned())))
        }
    }

    /// Produces this node's report, or `None` if the kind is unknown.
    async fn produce(&self, name: &str, query: Bytes) -> Option<EncodedReport> {
        let reporter = self.reporters.lock().get(name).cloned()?;
        Some(reporter(query).await)
    }

    async fn fetch(
        &self,
        member: &Member,
        name: &str,
        query: Bytes,
    ) -> Result<Option<EncodedReport>, MissingReason> {
        if !self.peers.cluster.alive().contains(&member.host) {
            return Err(MissingReason::Down);
        }
        let request = PeerRequest::Report { name: name.to_owned() };
        let call = Call::new(request, query, PeerAnswer::Report, |body| decode(&body).ok());
        self.peers.call(member, &call, REPORT_TIMEOUT).await.map_err(|failure| match failure {
            CallFailure::NoResponse(CallError::Lost) => MissingReason::Timeout,
            CallFailure::NoResponse(_) | CallFailure::Down => MissingReason::Down,
            CallFailure::Refused(refusal) => MissingReason::Failed(refusal.to_string()),
            CallFailure::BadResponse => malformed(),
        })
    }
}

impl<R> Gathered<R> {
    /// Returns a warning that names the missing members, if there are any.
    pub fn warning(&self) -> Option<String> {
        missing_warning(&self.missing)
    }
}

/// Returns a warning that names these members, if there are any.
pub fn missing_warning(missing: &[MissingMember]) -> Option<String> {
    let mut missing: Vec<_> = missing.iter().collect();
    missing.sort_by_key(|member| member.address);
    let names: Vec<_> = missing.into_iter().map(MissingMember::to_string).collect();
    (!names.is_empty()).then(|| format!("The result does not include {}", names.join(", ")))
}

impl fmt::Display for MissingMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.address.ip(), self.reason)
    }
}

impl fmt::Debug for Reports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reports").finish_non_exhaustive()
    }
}

fn malformed() -> MissingReason {
    MissingReason::Failed("malformed report".to_owned())
}
