//! Internode messages: a small postcard head, followed by a body.
//!
//! Rows and keys are always in the body. They are sent in their stored encoding and received as
//! slices of the frame. Enum variants may only be appended. Any other change must raise
//! [`PROTOCOL`].

use std::net::SocketAddr;

use bytes::Bytes;
use repair::changes::Cause;
use ring::{HostId, PlaceReport, StoreId};
use schema::Snapshot;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use types::Consistency;
use uuid::Uuid;

use crate::trace::Trace;

/// The version of the internode protocol.
pub const PROTOCOL: u16 = 6;

/// Selects one of the connections to a peer, so that a long response never delays gossip.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Class {
    /// Reads and writes of rows.
    Rows,
    /// The register, metadata and identities.
    Control,
    /// Heartbeats.
    Gossip,
    /// Background work between replicas: repair, streaming and purging.
    Upkeep,
    /// Reads and writes of large rows and pages.
    LargeRows,
}

impl Class {
    /// The connection for a client's read or write.
    pub fn of_rows(is_large: bool) -> Self {
        if is_large { Self::LargeRows } else { Self::Rows }
    }

    /// Whether the connection carries the reads and writes of clients.
    pub(super) fn is_for_clients(self) -> bool {
        matches!(self, Self::Rows | Self::LargeRows)
    }

    /// The name that labels the connection for the network layer and in logs.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Rows => "rows",
            Self::Control => "control",
            Self::Gossip => "gossip",
            Self::Upkeep => "upkeep",
            Self::LargeRows => "large rows",
        }
    }
}

/// The first frame in both directions of a connection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// [`PROTOCOL`] of the sender.
    pub protocol: u16,
    /// The sender's cluster name.
    pub cluster_name: String,
    /// The sender's cluster id, once it is known.
    pub cluster_id: Option<Uuid>,
    /// The sender's permanent host id.
    pub host: HostId,
    /// The sender's current store id.
    pub store: StoreId,
    /// The sender's internode address.
    pub internode: SocketAddr,
    /// The sender's metadata epoch, or 0 if it has no metadata yet.
    pub epoch: u64,
    /// The sender's wall clock, in microseconds since the Unix epoch.
    pub wall_us: i64,
    /// What the connection is for.
    pub class: Class,
    /// Whether the sender runs the previous release. The receiver sets it from the frame's body.
    #[serde(skip)]
    pub is_previous_release: bool,
}

/// A request from one node to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PeerRequest {
    /// Checks that the node is live.
    Ping,
    /// Fetches the node's cluster metadata.
    Metadata,
    /// A message for the register's acceptor. Body: the message.
    Register,
    /// Proposes a metadata change to the register. Body: the change id and the change.
    Propose,
    /// Fetches the highest write time bound that a store is known to have had on disk. A starting
    /// node needs one response to confirm that its store was not rolled back.
    HighestEpoch {
        /// The sender's store id.
        store: StoreId,
    },
    /// A heartbeat, which has no response. Body: the gossip message.
    Gossip,
    /// Like [`PeerRequest::Write`], until the cluster is upgraded. Body: see [`super::legacy`].
    LegacyWrite {
        /// The client's consistency level.
        level: Consistency,
        /// Whether all replicas are down and the receiver is their first stand-in.
        as_stand_in: bool,
    },
    /// Atomically merges rows of one CQL partition. Body: a `RowList`. A row of a last-write-wins
    /// table may contain only the new cells.
    Apply {
        /// When the sender read or created the rows, by its wall clock, in microseconds.
        created_us: i64,
        /// The replicas for which the receiver should store hints with the rows.
        missed: Vec<HostId>,
        /// Whether the receiver is a stand-in for a replica that is down.
        as_stand_in: bool,
    },
    /// Reads one row. Body: its key.
    ReadRow {
        /// Whether the receiver is read as a stand-in.
        as_stand_in: bool,
        /// Whether to return only a digest.
        digest: bool,
    },
    /// Reads the rows of a key range in order. Body: the inclusive start key, then the exclusive
    /// end key. The end key is empty if only `last` bounds the range.
    ReadRange(RangeRequest),
    /// An indirect probe: the receiver pings a member on the sender's behalf.
    Probe {
        /// The member that does not respond to the sender.
        host: HostId,
    },
    /// Stores hints for rows that the receiver already has. Body: the rows' keys, as a `RowList`
    /// with empty values.
    Hint {
        /// The replicas that have missed the rows.
        missed: Vec<HostId>,
    },
    /// Retired. No supported release sends it, and it only keeps the later variants in position.
    Exchange,
    /// Asks whether the node holds hints, and so possibly stand-in rows, in a ring partition.
    HasHints {
        /// The table id.
        table: u32,
        /// The table epoch.
        table_epoch: u32,
        /// The number of the ring partition.
        partition: u16,
    },
    /// Retired, like [`PeerRequest::Exchange`].
    Holding,
    /// Purges the rows whose local digests match. Body: a `RowList` of keys and digests.
    Purge {
        /// When all replicas confirmed the rows, by the sender's wall clock, in microseconds.
        created_us: i64,
    },
    /// Asks whether rows that the sender recovered from a damaged store have been purged. Body: a
    /// `RowList` of keys and their latest write times, in microseconds since the Unix epoch, big
    /// endian.
    Recall,
    /// Retired, like [`PeerRequest::Exchange`].
    RepairRows,
    /// Fetches a stored trace.
    Trace {
        /// The trace's session id.
        session: Uuid,
    },
    /// Retired, like [`PeerRequest::Exchange`].
    Copy,
    /// Stores a logged batch, and replays it unless the sender soon reports it complete. Body: the
    /// batch.
    KeepBatch {
        /// The batch id.
        id: Uuid,
    },
    /// Deletes a logged batch, if it is stored.
    ForgetBatch {
        /// The batch id.
        id: Uuid,
        /// Whether the batch was cancelled before any write. If so, it must not be stored later.
        is_withdrawn: bool,
    },
    /// Executes one step of a backup. Body: the step.
    BackupStep,
    /// Drops expired values. Body: the rows' keys, as a `RowList` with empty values.
    DropExpired {
        /// The values that have expired at this time are dropped. It is in microseconds, and is
        /// refused if the receiver's wall clock has not reached it.
        expired_us: i64,
    },
    /// Purges null cells from live rows. Body: a `RowList` of keys and rows with those cells.
    /// It may also list range tombstones.
    PurgeCells {
        /// When all replicas confirmed the cells, by the sender's wall clock, in microseconds.
        created_us: i64,
    },
    /// Like [`PeerRequest::Metadata`], but the response may be [`PeerAnswer::Delta`].
    MetadataDelta {
        /// The digest of the sender's metadata. A receiver without that value refuses the request.
        base: [u8; 16],
    },
    /// Like [`PeerRequest::Register`], but the response may be [`PeerAnswer::Delta`]. Body: the
    /// message, compressed against the base.
    RegisterDelta {
        /// The digest of the sender's metadata. A receiver without that value refuses the request.
        base: [u8; 16],
    },
    /// Like [`PeerRequest::ReadRange`], but the page omits the rows that range tombstones shadow,
    /// and has only the range tombstones of the keys that it spans.
    SeekRange {
        /// The range.
        range: RangeRequest,
        /// Whether the response may be [`PeerAnswer::AbridgedRows`].
        may_abridge: bool,
    },
    /// Retired, like [`PeerRequest::Exchange`].
    CompareTables,
    /// Lists, deletes or reads the files of backups. Body: the order. The response is
    /// [`PeerAnswer::Copied`].
    BackupFiles,
    /// Asks for the node's secrets and anonymous clients.
    Security,
    /// Asks for a report, for a cluster-wide view. Body: the query.
    Report {
        /// The kind of report.
        name: String,
    },
    /// Forwards a conditional statement, or a SERIAL read, to the proposer of its key.
    /// Body: the statement.
    Conditional,
    /// A request of a proposer to an acceptor. Body: the request.
    Paxos,
    /// Lists the ring partitions of each table in which the node has voted.
    PaxosGroups,
    /// Searches a secondary index. Body: the search.
    Search,
    /// Like [`PeerRequest::ReadRange`], for several ranges. Body: a `RowList` with the start and
    /// the end of each. The end is empty if the range contains only its start.
    ReadSelected(RangeRequest),
    /// An anti-entropy request, see [`repair::compare`]. Body: its header and the request.
    /// The response is [`PeerAnswer::Exchanged`].
    Compare {
        /// When the request was sent, by the sender's wall clock, in microseconds.
        created_us: i64,
    },
    /// Asks which rows the node holds with the given digests, and finds dead by its own clock.
    /// Body: a `RowList` of keys and digests.
    HoldingRows,
    /// Asks for the rows that have data which range tombstones cover. Body: ascending spans, each
    /// with the timestamp of its deletion.
    CoveredRows,
    /// Merges rows of one table that are in key order. Body: a `RowList`.
    LoadRows {
        /// When the sender read the rows, by its wall clock, in microseconds.
        created_us: i64,
    },
    /// A read of a row or a page for which the sender has reserved memory. Body: that of the read.
    ReadLarge {
        /// The read is refused with [`Refusal::OverLimit`] if it needs more.
        bytes_max: u64,
        /// Empty and ignored. It stays because 0.1.7 expects the field.
        known: Bytes,
        /// The encoded request.
        read: Bytes,
    },
    /// Announces a range delete in a merge table. Body: a
    /// [`RangeDelete`](crate::replica::RangeDelete). The response is [`PeerAnswer::Applied`].
    AnnounceDelete,
    /// Like [`PeerRequest::Apply`], for repairs, restores and purges. Like the next two, it is
    /// sent only if a change log exists.
    ApplyOther {
        /// When the sender read the rows, by its wall clock, in microseconds.
        created_us: i64,
        /// The replicas for which the receiver should store hints with the rows.
        missed: Vec<HostId>,
        /// Whether the receiver is a stand-in for a replica that is down.
        as_stand_in: bool,
        /// Why the rows are sent.
        cause: Cause,
    },
    /// Reads a change log. Body: a [`LogQuery`](crate::replica::LogQuery).
    ReadChanges,
    /// Hands change log entries over. Body: [`HandedEntries`](crate::replica::HandedEntries). The
    /// response is [`PeerAnswer::Applied`].
    InheritChanges,
    /// Reads a page and evaluates a part of a statement on it. Body: a
    /// [`Pushdown`](schema::Pushdown), and the body of [`PeerRequest::ReadRange`]. The response is
    /// [`PeerAnswer::EvaluatedRows`], or the page if the receiver cannot evaluate it.
    EvaluateRange {
        /// The page.
        range: RangeRequest,
        /// Whether the page is that of [`PeerRequest::SeekRange`].
        seeks: bool,
        /// The length of the pushdown in the body.
        pushdown_len: u32,
        /// The epoch of the metadata whose table the pushdown refers to.
        metadata_epoch: u64,
    },
    /// Reads slices of several CQL partitions, each at one instant.
    /// Body: see `coord/range/drive/slices_codec`.
    ReadSlices(SlicesRequest),
    /// Like [`PeerRequest::Apply`], for a write whose rows cross to a data center only once. Body:
    /// the rows for the relay, and nothing for a receiver.
    ApplyRelayed(Box<RelayedApply>),
    /// Passes rows from a relay to a receiver, and has no response. Body: the rows.
    RelayedRows {
        /// See [`RelayedApply::id`].
        id: Uuid,
    },
    /// Takes, renews or ends a turn to send missed rows. The response says whether it is granted.
    Turn(TurnRequest),
    /// Makes the receiver the notary of the sender's stop. The response says whether it agrees.
    DepositTicket {
        /// The ticket's random number.
        number: u64,
    },
    /// Asks the notary whether the sender may keep its writer id.
    RedeemTicket {
        /// The number that the sender has deposited.
        number: u64,
    },
    /// Presents the receiver's latest known place, as a handshake does. Body: an optional
    /// [`PlaceReport`]. The response has the current one.
    CheckPlace,
    /// Reads the rows that have writes which the sender lacks. Body: a `RowList` with keys of one
    /// table and token, each with the sender's version vector or nothing.
    ReadNewer {
        /// The number of keys.
        rows: u32,
        /// Whether the receiver is read as a stand-in.
        as_stand_in: bool,
    },
    /// Like [`PeerRequest::HoldingRows`]. Body: a list of [`repair::tombstone::Stretch`].
    HoldingStretches,
    /// Like [`PeerRequest::Purge`], with the body of [`PeerRequest::HoldingStretches`].
    PurgeStretches {
        /// When the request was sent, by the sender's wall clock, in microseconds.
        created_us: i64,
    },
    /// Asks for the deleted and expired rows at the start of a slice of an LWW table.
    /// Body: as for [`PeerRequest::ReadRange`]. The response is [`PeerAnswer::DeadRun`].
    SkipDead {
        /// The slice. Its row limit does not apply.
        range: RangeRequest,
        /// The time of the read.
        now_us: i64,
    },
    /// Reads the wall clock. The response is [`PeerAnswer::Pong`], with the microseconds.
    ReadClock,
    /// Forwards a write to one CQL partition to a replica, which coordinates it. Body: a
    /// [`ForwardedWrite`](super::ForwardedWrite).
    Write {
        /// The client's consistency level.
        level: Consistency,
        /// Whether all replicas are down and the receiver is their first stand-in.
        as_stand_in: bool,
    },
}

/// The parameter of [`PeerRequest::Turn`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TurnRequest {
    /// The sender is delivering hints. This is always granted.
    Handoff,
    /// It has delivered them.
    EndHandoff,
    /// The sender wants to verify a batch of its backlog, or is still doing so.
    Backlog,
    /// That batch has ended.
    EndBacklog,
}

/// The parameters of [`PeerRequest::ApplyRelayed`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RelayedApply {
    /// When the sender created the rows, by its wall clock, in microseconds.
    pub created_us: i64,
    /// The replicas for which the node should store hints with the rows.
    pub missed: Vec<HostId>,
    /// Whether the node is a stand-in for a replica that is down.
    pub as_stand_in: bool,
    /// A random id that matches the rows with their requests.
    pub id: Uuid,
    /// How the node gets the rows.
    pub role: RelayRole,
}

/// The part that a node has in a relayed write.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RelayRole {
    /// It gets the rows with the request, and passes them on.
    Relay {
        /// The nodes that wait for them.
        receivers: Vec<HostId>,
    },
    /// It waits for the rows from the relay.
    Receiver {
        /// Whether they travel as [`Class::LargeRows`].
        is_large: bool,
    },
}

/// The parameters of a request for a page of rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RangeRequest {
    /// The table id.
    pub table: u32,
    /// The table epoch.
    pub table_epoch: u32,
    /// The first token to read.
    pub first: i64,
    /// The last token to read, inclusive.
    pub last: i64,
    /// The length of the start key in the body.
    pub start_len: u32,
    /// The maximum number of rows.
    pub rows_max: u32,
    /// Whether to read from the last row to the first.
    pub is_reverse: bool,
    /// Whether the receiver is read as a stand-in.
    pub as_stand_in: bool,
    /// Whether to return only a digest.
    pub digest: bool,
}

/// The table and the limits of [`PeerRequest::ReadSlices`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlicesRequest {
    /// The table id.
    pub table: u32,
    /// The table epoch.
    pub table_epoch: u32,
    /// The maximum number of rows of each CQL partition.
    pub rows_max: u32,
    /// The response ends with the partition that reaches this many rows in all.
    pub total_rows_max: u32,
    /// The response ends before the partition that exceeds this many bytes in all.
    pub bytes_max: u32,
    /// Whether the first partition is read even if it exceeds `bytes_max`.
    pub needs_first: bool,
    /// Whether to read each partition from its last row to its first.
    pub is_reverse: bool,
    /// The epoch of the metadata whose table the pushdown refers to.
    pub metadata_epoch: u64,
}

/// The response to a [`PeerRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PeerAnswer {
    /// The node, or the probed member, is live.
    Pong,
    /// Body: the cluster metadata in its stored encoding, or nothing if the node has none yet.
    Metadata,
    /// Body: the acceptor's response.
    Register,
    /// Body: the outcome of the proposal.
    Proposed,
    /// What the node knows about the sender's store.
    HighestEpoch {
        /// Unused, and always 0.
        epoch: u64,
        /// The highest write time bound that the store is known to have had on disk, in
        /// microseconds since the Unix epoch.
        bound_us: Option<i64>,
    },
    /// The change is committed and fsynced.
    Applied,
    /// Body: the row, or nothing if it does not exist.
    Row,
    /// Body: a `RowList` with the range tombstones of the page's CQL partitions, then its rows.
    Rows {
        /// How many leading entries are range tombstones, each keyed by its partition prefix.
        heads: u32,
        /// Whether more rows may follow.
        more: bool,
    },
    /// Body: the outcome of the forwarded write.
    Written,
    /// The request was rejected.
    Refused(Refusal),
    /// The probed member does not respond to this node either.
    NoResponse,
    /// A digest of the row, or of the page that [`PeerAnswer::Rows`] would return.
    Digest([u8; 16]),
    /// Whether there are hints.
    Hints(bool),
    /// Body: the digests of the rows that the node holds, or the covered rows.
    Holding,
    /// Body: one byte per row, in request order. See [`Recall`](repair::tombstone::Recall).
    Recall,
    /// Body: the anti-entropy response.
    Exchanged {
        /// Whether the responding node is fenced, or cannot read some of the rows.
        is_fenced: bool,
    },
    /// Body: the trace, or nothing if it is not stored.
    Trace,
    /// Body: the outcome of the backup copy or step.
    Copied,
    /// Body: the body of the usual response, compressed against the base that the request named.
    Delta,
    /// A page without its range tombstones, which are many. Body: a `RowList` of its rows, to
    /// which the tombstones have been applied.
    AbridgedRows {
        /// Whether more rows may follow.
        more: bool,
        /// The digest of the page with its range tombstones.
        digest: [u8; 16],
    },
    /// Body: a [`SecurityReport`](crate::auth::SecurityReport).
    Security,
    /// Body: the report, why it failed, or that its kind is unknown.
    Report,
    /// Body: the outcome of a conditional statement, an acceptor's reply or a list of groups.
    Paxos,
    /// Body: the keys that a search has found, or that the rows must be scanned.
    Candidates,
    /// Body: a [`LogAnswer`](crate::replica::LogAnswer).
    Changes,
    /// Body: what a pushdown has left of a page; see `coord/range/evaluate`.
    EvaluatedRows {
        /// The digest of the whole page.
        digest: [u8; 16],
        /// The size of its rows.
        page_bytes: u32,
    },
    /// The rows of [`PeerRequest::ApplyRelayed`] have not arrived in time. Nothing was done.
    NotRelayed,
    /// Body: a `RowList` of the rows that [`PeerRequest::ReadNewer`] has found.
    NewerRows,
    /// Body: the responses for the first CQL partitions of [`PeerRequest::ReadSlices`].
    Slices {
        /// Whether the next partition has exceeded the byte limit.
        is_full: bool,
    },
    /// Body: a [`DeadRun`](crate::replica::DeadRun).
    DeadRun,
}

/// Why a node rejected a request. Nothing was done.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum Refusal {
    #[error("not a replica of the row in epoch {epoch}")]
    NotReplica { epoch: u64 },
    /// The node does not know the table, even after fetching the sender's metadata.
    #[error("unknown table {table}")]
    UnknownTable { table: u32 },
    /// The row state was read or created too long ago.
    #[error("the request is too old: the row was read {age_us} microseconds ago")]
    Stale { age_us: i64 },
    /// Too many requests are queued.
    #[error("overloaded")]
    Overloaded,
    #[error("disk nearly full")]
    NoSpace,
    #[error("not ready")]
    NotReady,
    /// The row or the message cannot be read.
    #[error("damaged")]
    Damaged,
    #[error("store failed")]
    StoreFailed,
    /// The table was truncated or dropped. The request's rows are gone, even if some were written.
    #[error("the table was truncated or dropped in epoch {epoch}")]
    TableEnded { epoch: u64 },
    /// The node's stand-in quota is used up.
    #[error("no space left for rows of other nodes")]
    NoStandIn,
    /// The store may lack acknowledged writes, and is recovering them from its peers.
    #[error("still recovering rows from the other replicas")]
    Fenced,
    /// The response to a read would exceed the internode message limit.
    #[error("the response of {bytes} bytes is too large to send")]
    TooLarge { bytes: u64 },
    /// A read exceeds the limit of [`PeerRequest::ReadLarge`], or is large and was not sent as
    /// that.
    #[error("the read needs at least {bytes} bytes")]
    OverLimit { bytes: u64 },
}

/// The head of a frame.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Head {
    /// The first frame of a connection.
    Hello(Hello),
    /// Rejects a [`Hello`] with a reason. The connection then closes.
    Unwelcome(String),
    /// A request.
    Request {
        /// The request id. It increases with each request and is never reused on a connection.
        id: u64,
        /// The sender's metadata epoch.
        epoch: u64,
        /// How long the sender waits, in milliseconds.
        wait_ms: u32,
        /// The request.
        request: PeerRequest,
    },
    /// A response.
    Answer {
        /// The id of the request.
        id: u64,
        /// The sender's metadata epoch.
        epoch: u64,
        /// The response.
        answer: PeerAnswer,
    },
    /// Like [`Head::Request`], but the receiver also records a trace.
    Traced {
        /// The request id. It increases with each request and is never reused on a connection.
        id: u64,
        /// The sender's metadata epoch.
        epoch: u64,
        /// How long the sender waits, in milliseconds.
        wait_ms: u32,
        /// The request.
        request: PeerRequest,
    },
    /// The response to [`Head::Traced`]. Its body begins with the responder's trace events.
    TracedAnswer {
        /// The id of the request.
        id: u64,
        /// The sender's metadata epoch.
        epoch: u64,
        /// The response.
        answer: PeerAnswer,
        /// The length of the trace events at the start of the body.
        part_len: u32,
    },
    /// The second frame of a handshake: the latest place of the receiver that the sender knows,
    /// and the strictest wait of all tables.
    KnownPlace(Option<PlaceReport>, schema::Wait),
    /// The third frame: the sender has checked its known place, and is now at this one.
    OwnPlace(PlaceReport),
}

/// The pieces of a body, sent one after the other.
pub type Body = SmallVec<[Bytes; 2]>;

/// A received request, as passed to the handler.
#[derive(Clone, Debug)]
pub struct ReceivedRequest {
    /// The request id on its connection.
    pub id: u64,
    /// The sender's metadata epoch.
    pub epoch: u64,
    /// How long the sender waits, in milliseconds.
    pub wait_ms: u32,
    /// The request.
    pub request: PeerRequest,
    /// The body: one slice of the frame.
    pub body: Bytes,
    /// Records this node's events if the request is traced.
    pub trace: Trace,
}

impl PeerRequest {
    /// Gives a [`Self::Apply`] its cause, if a change log may depend on that.
    #[must_use]
    pub fn with_cause(self, cause: Cause, snapshot: &Snapshot) -> Self {
        match self {
            Self::Apply { created_us, missed, as_stand_in }
                if cause != Cause::Write && !snapshot.value.change_logs.is_empty() =>
            {
                Self::ApplyOther { created_us, missed, as_stand_in, cause }
            }
            request => request,
        }
    }

    /// Whether this forwards a write that the receiver stamps.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Write { .. } | Self::LegacyWrite { .. })
    }

    /// Whether this reads a row or a page within the ordinary memory limit.
    pub fn is_read(&self) -> bool {
        matches!(
            self,
            Self::ReadRow { .. }
                | Self::ReadNewer { .. }
                | Self::ReadRange(_)
                | Self::SeekRange { .. }
                | Self::SkipDead { .. }
                | Self::ReadSlices(_)
                | Self::EvaluateRange { .. }
                | Self::ReadSelected(_)
        )
    }
}

impl Refusal {
    /// The rejecting node's metadata epoch, if newer metadata may resolve the refusal.
    pub fn epoch(&self) -> Option<u64> {
        match self {
            Self::NotReplica { epoch } | Self::TableEnded { epoch } => Some(*epoch),
            _ => None,
        }
    }
}

impl ReceivedRequest {
    /// Splits the body after `head_len` bytes. Returns `None` if it is shorter.
    pub fn split_body(&self, head_len: u32) -> Option<(Bytes, Bytes)> {
        let at = head_len as usize;
        (at <= self.body.len()).then(|| (self.body.slice(..at), self.body.slice(at..)))
    }
}
