//! What is to be done for a statement: what to read, write and change, and how it is shown.

use std::sync::Arc;

use repair::version::VersionVector;
use schema::{MetadataChange, Order, RowKey, Table};
use types::Consistency;

use super::answer::ResultFormat;
use super::changes::ChangesOp;
use super::page::PageOp;
use super::rows::LocalRows;
use super::system::{ConflictsOp, NodeQuery, SystemAnswer};

/// What to do for one execution of a statement.
#[derive(Debug, Clone)]
pub enum Plan {
    /// Nothing at all; it is done.
    Nothing,
    /// The session's keyspace is this one from now on.
    Use(String),
    /// Ask the register for a change of the schema.
    Schema(Box<SchemaPlan>),
    /// Take all rows of a table away.
    Truncate(Box<TruncatePlan>),
    /// Write rows.
    Write(Box<WritePlan>),
    /// Read one row.
    ReadRow(Box<ReadRowPlan>),
    /// Read one page of some ranges of partitions.
    ReadPartition(Box<ReadPartitionPlan>),
    /// Answer with these rows; nobody has to be asked.
    Rows(LocalRows),
    /// Answer with what this node does and keeps.
    Node(Box<NodeQuery>),
    /// Look through this node's own copies for rows with siblings.
    Conflicts(Box<ConflictsOp>),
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

/// A change of the schema.
///
/// Whether what it creates exists already, or what it drops does not, is for the register to say:
/// this node may be behind.
#[derive(Debug, Clone, PartialEq)]
pub struct SchemaPlan {
    /// What to ask the register for.
    pub change: MetadataChange,
    /// What to answer when the register has made a new value of it; without one the answer is void.
    pub event: wire::SchemaChange,
    /// What the client is warned of.
    pub warnings: Vec<String>,
}

/// The end of all rows of a table; whether there is such a table is for the register to say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TruncatePlan {
    /// The keyspace of the table.
    pub keyspace: String,
    /// Its name.
    pub table: String,
}

/// What a statement or a batch writes, and the answer.
#[derive(Debug, Clone)]
pub struct WritePlan {
    /// Says what to read first, and then what to write.
    pub changes: ChangesOp,
    /// The row that is shown after the write, and how; none without RETURNING.
    pub returning: Option<(RowKey, ResultFormat)>,
}

/// A read of one row: the parts of a [`RowRead`](schema::RowRead), and the answer.
#[derive(Debug, Clone)]
pub struct ReadRowPlan {
    /// The table.
    pub table: Arc<Table>,
    /// The row.
    pub key: RowKey,
    /// How many replicas the client waits for.
    pub level: Consistency,
    /// What the answer must have seen.
    pub at_least: Option<VersionVector>,
    /// How the row is shown.
    pub answer: ResultFormat,
}

/// A read of one page: the parts of [`RangeRead`](schema::RangeRead)s, one for each round.
#[derive(Debug, Clone)]
pub struct ReadPartitionPlan {
    /// The table.
    pub table: Arc<Table>,
    /// Whether to read from the last row to the first.
    pub order: Order,
    /// How many replicas the client waits for.
    pub level: Consistency,
    /// Says what to read, gathers the rows, and shows them.
    pub page: PageOp,
}
