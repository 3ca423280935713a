//! The plan types, which describe what the server executes and how it formats the result.

use std::collections::BTreeSet;
use std::sync::Arc;

use repair::version::VersionVector;
use schema::access::RoleChange;
use schema::{
    IndexSearch, MetadataChange, NearestSearch, Order, PartitionPrefix, RangeRead, RowKey, Table,
};
use types::Consistency;

use super::answer::ResultFormat;
use super::change_stream::ChangeStreamPlan;
use super::changes::ChangesOp;
use super::conditional::ConditionalPlan;
use super::idempotency::KeyRequest;
use super::page::{PageOp, Round};
use super::rows::LocalRows;
use super::system::{ConflictsOp, NodeQuery, SystemAnswer};
use super::transaction::TransactionPlan;

/// The plan for one execution of a statement.
#[derive(Debug, Clone)]
pub enum Plan {
    /// Do nothing.
    Nothing,
    /// Do nothing, and tell the client why.
    Warning(String),
    /// Set the session's keyspace.
    Use(String),
    /// Propose a schema change to the metadata register.
    Schema(Box<SchemaPlan>),
    /// Propose a change of roles or grants to the metadata register.
    Role(Box<RolePlan>),
    /// Remove all rows of a table.
    Truncate(Box<TruncatePlan>),
    /// Write rows.
    Write(Box<WritePlan>),
    /// Write rows of one CQL partition if conditions hold.
    Conditional(Box<ConditionalPlan>),
    /// Write rows of several CQL partitions together if conditions hold.
    Transaction(Box<TransactionPlan>),
    /// Read one row.
    ReadRow(Box<ReadRowPlan>),
    /// Read one page of a set of row ranges.
    ReadPartition(Box<ReadPartitionPlan>),
    /// Read one page of a table's change stream.
    ReadChanges(Box<ChangeStreamPlan>),
    /// Return these locally computed rows.
    Rows(LocalRows),
    /// Query this node's runtime state.
    Node(Box<NodeQuery>),
    /// Scan this node's local data for rows with siblings.
    Conflicts(Box<ConflictsOp>),
    /// Choose a live replica, and return an idempotency key that names it.
    IdempotencyKey(Box<KeyRequest>),
}

impl From<SystemAnswer> for Plan {
    fn from(answer: SystemAnswer) -> Self {
        match answer {
            SystemAnswer::Rows(rows) => Self::Rows(rows),
            SystemAnswer::Node(query) => Self::Node(query),
            SystemAnswer::Conflicts(op) => Self::Conflicts(op),
        }
    }
}

/// A schema change.
///
/// The metadata register checks whether the object exists, because this node's schema may be stale.
#[derive(Debug, Clone, PartialEq)]
pub struct SchemaPlan {
    /// The change to propose.
    pub change: MetadataChange,
    /// The result to return if the change alters the schema. Otherwise the result is void.
    pub event: wire::SchemaChange,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

/// A change of roles or grants that the client has the rights for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolePlan {
    /// The change to propose, without its password.
    pub change: RoleChange,
    /// The password that the change sets. The server validates and hashes it.
    pub password: Option<sql::Password>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

/// A TRUNCATE. The metadata register checks whether the table exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TruncatePlan {
    /// The keyspace of the table.
    pub keyspace: String,
    /// Its name.
    pub table: String,
}

impl TruncatePlan {
    /// Returns the change to propose.
    pub fn change(&self) -> MetadataChange {
        MetadataChange::Truncate { keyspace: self.keyspace.clone(), name: self.table.clone() }
    }
}

/// The writes of a statement or batch, and its RETURNING clause.
#[derive(Debug, Clone)]
pub struct WritePlan {
    /// Yields the reads to run first, and then the writes.
    pub changes: ChangesOp,
    /// The row to return after the write and its format, or `None` without RETURNING.
    pub returning: Option<(RowKey, ResultFormat)>,
    /// Whether the client has SELECT on all tables that it writes. Otherwise the errors, the
    /// warnings and the trace must not describe the contents of a row.
    pub may_read: bool,
}

/// A single-row read: the fields of a [`RowRead`](schema::RowRead), and the result format.
#[derive(Debug, Clone)]
pub struct ReadRowPlan {
    /// The table.
    pub table: Arc<Table>,
    /// The row's key.
    pub key: RowKey,
    /// The consistency level. It may be SERIAL, but not `LOCAL_SERIAL`.
    pub level: Consistency,
    /// The causal context that the result must cover.
    pub at_least: Option<VersionVector>,
    /// The result format.
    pub answer: ResultFormat,
}

/// A read of one page. Each round becomes one [`RangeRead`].
#[derive(Debug, Clone)]
pub struct ReadPartitionPlan {
    /// The table.
    pub table: Arc<Table>,
    /// The read direction.
    pub order: Order,
    /// The consistency level. It may be SERIAL, but not `LOCAL_SERIAL`.
    pub level: Consistency,
    /// The CQL partition of a read at SERIAL. `None` at other levels, for a scan, and for a read
    /// that selects no range.
    pub serial_key: Option<PartitionPrefix>,
    /// The index searches that may answer the rounds instead of a plain read. Each of them finds
    /// all rows that pass the filter; see [`PageOp::on_rows`].
    pub searches: Vec<IndexSearch>,
    /// The vector search of an ANN ordering. The page ranks whatever rows its rounds return.
    pub nearest: Option<NearestSearch>,
    /// Yields the rounds and assembles the page.
    pub page: PageOp,
}

impl ReadPartitionPlan {
    /// Returns the read that executes a round.
    pub fn range_read(&self, round: Round) -> RangeRead {
        let Round { tokens, range, rows_max } = round;
        let (table, order, level) = (Arc::clone(&self.table), self.order, self.level);
        RangeRead { table, tokens, range, rows_max, order, level }
    }
}

impl Plan {
    /// Returns the CQL partitions that a write or a point read names. Those of a page are known
    /// only round by round; see [`PageOp::partition`].
    pub fn partitions(&self) -> BTreeSet<PartitionPrefix> {
        match self {
            Self::Write(plan) => plan.changes.partitions(),
            Self::Conditional(plan) => [plan.partition().clone()].into(),
            Self::Transaction(plan) => {
                plan.partitions().iter().map(|plan| plan.partition().clone()).collect()
            }
            Self::ReadRow(plan) => [plan.key.partition()].into(),
            _ => BTreeSet::new(),
        }
    }

    /// Estimates the memory of the values, keys and changes that the plan holds while it executes.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Write(plan) => plan.changes.budget().spent(),
            Self::Conditional(plan) => plan.bytes(),
            Self::Transaction(plan) => plan.bytes(),
            Self::ReadRow(plan) => plan.answer.bound_bytes(),
            Self::ReadPartition(plan) => plan.page.bound_bytes(),
            Self::ReadChanges(plan) => plan.bound_bytes(),
            _ => 0,
        }
    }
}
