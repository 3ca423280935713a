//! What an execution of a statement is told: its time, its client's wishes, the metadata, this node.
//!
//! Callers: `front` makes it, and every part of a plan reads it. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;

use repair::version::SiblingLimits;
use ring::HostId;
use schema::{Conflict, PeerMetadata, Snapshot};
use types::Consistency;

use super::guard::Guardrails;

/// What one execution of a statement brings with it.
#[derive(Debug, Clone, Copy)]
pub struct BindContext<'a> {
    /// When rows are looked at, in microseconds since the Unix epoch: what has expired by then is not
    /// seen, and a time to live begins then. The wall clock, unless the client names a time.
    pub now_us: i64,
    /// The wall clock, in microseconds since the Unix epoch: for everything but what expires.
    pub wall_us: i64,
    /// The hybrid logical clock, in microseconds since the Unix epoch: the time of a write.
    pub write_time_us: i64,
    /// The time of a write by the client's clock, where it says one: drivers send it with
    /// everything. Tables of last-write-wins heed it, siblings tables do not.
    pub client_timestamp_us: Option<i64>,
    /// Which of the writes of one microsecond wins in a table of last-write-wins: drawn at random,
    /// once for each execution.
    pub operation: u64,
    /// The level of the request; `USING CONSISTENCY` overrides it.
    pub consistency: Consistency,
    /// How many rows a page may have; none: all rows are one answer.
    pub page_size: Option<NonZeroU32>,
    /// Where the page begins: the bytes that came with the page before.
    pub paging_state: Option<&'a [u8]>,
    /// The metadata that the statement was prepared under.
    pub snapshot: &'a Snapshot,
    /// How the schema shows names of types.
    pub type_names: TypeNames,
    /// This node.
    pub local: &'a LocalNode,
    /// What other nodes told of their metadata last.
    pub peer_metadata: &'a BTreeMap<HostId, PeerMetadata>,
    /// What the configuration allows.
    pub limits: &'a Limits,
}

/// How the client that asks reads the names of user-defined types in the schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TypeNames {
    /// In quotes where CQL needs them.
    #[default]
    Quoted,
    /// Without.
    Bare,
}

/// This node, as `system.local` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalNode {
    /// Its permanent name.
    pub host: HostId,
    /// Where clients reach it.
    pub cql: SocketAddr,
    /// Where other nodes reach it.
    pub internode: SocketAddr,
    /// The address that it listens on, which need not be one that others can reach.
    pub listen: IpAddr,
    /// Its data center.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
    /// Grows with each start.
    pub generation: i32,
    /// This release and the commit that it was built from.
    pub version: String,
}

/// What the configuration allows a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// How old a context or a paging state may be, in microseconds: half of `gc.age`.
    pub sealed_age_max_us: i64,
    /// How many versions a write may leave.
    pub siblings: SiblingLimits,
    /// How many rows one DELETE of a partition may remove.
    pub delete_rows_max: u32,
    /// How many rows one page may hold.
    pub page_rows_max: u32,
    /// How many bytes an answer without pages may have.
    pub result_bytes_max: usize,
    /// How many statements one BATCH may have.
    pub batch_statements_max: u32,
    /// How many bytes one BATCH may write.
    pub batch_bytes_max: usize,
    /// How far ahead of the wall clock a client's timestamp may lie, in microseconds.
    pub future_max_us: i64,
    /// How many rows, or ranges of rows, the IN relations of one statement may select.
    pub in_max: u32,
    /// From where on clients are warned of what makes clusters ill, and refused.
    pub guardrails: Guardrails,
    /// The conflict mode of tables where neither they nor their keyspace name one.
    pub default_conflict: Conflict,
}
