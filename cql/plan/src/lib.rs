//! The query planner: turns a parsed statement and a schema into a plan.
//!
//! ```text
//! sql::Statement + Snapshot --prepare--> Prepared --bind (values, clocks, limits)--> Plan
//! ```
//!
//! A [`Prepared`] is valid for one metadata epoch and is bound once per execution. A [`Plan`]
//! describes which rows to read or write, at which consistency level, and how to format the result.
//! The server executes it. This crate is pure: it uses no I/O, clock or randomness.
//!
//! Invariant: every error that can be detected without contacting a replica is reported here, as a
//! [`PlanError`] with its protocol error code. That includes a missing permission (`needs`).
//!
//! Causal contexts and paging states are opaque to clients. Only this crate seals and opens them
//! (`seal`). The crate also serves the system tables from the same metadata snapshot (`system`).

mod answer;
mod assign;
mod batch;
mod batch_request;
mod bind;
mod budget;
mod catalog;
mod cell_edits;
mod cells;
mod change_stream;
mod changes;
mod check;
mod column;
mod computed;
mod condition;
mod conditional;
mod conditional_bind;
mod context;
mod ddl;
mod decision;
mod delete;
mod describe;
mod error;
mod expiry;
mod filter;
mod found;
mod functions;
mod group;
mod guard;
mod idempotency;
mod insert;
mod kept;
mod key;
mod like;
mod limit;
mod merge_write;
mod modification;
mod nearest;
mod needs;
mod page;
mod partition_key;
mod plan;
mod prepared;
mod project;
mod remove;
mod role;
mod rows;
mod seal;
mod search;
mod select;
mod static_read;
mod static_write;
mod system;
mod total;
mod transaction;
mod update;
mod using;
mod view;
mod view_filter;
mod write;
mod writers;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod tests;

pub use answer::{ResultFormat, SelectPushdown};
pub use batch_request::bind_batch;
pub use budget::{Budget, PLAN_BYTES_MAX};
pub use change_stream::ChangeStreamPlan;
pub use changes::{Changes, ChangesOp, ChangesRead};
pub use conditional::{BindInputs, ConditionalPlan};
pub use context::{BindContext, ClientDriver, Limits, LivePeers, LocalNode};
pub use ddl::replication_advice;
pub use decision::{DecideError, Decision};
pub use error::{
    ArithmeticError, ChangeStreamError, CompactError, ConditionError, CounterError, DamagedKey,
    DefinitionError, DescribeError, FilterError, GroupError, IndexDefinitionError, JsonError,
    LookupError, NearestError, OverBudget, PlanError, Resource, RoleError, StaticError, ViewError,
};
pub use expiry::expiry_clock_us;
pub use found::FoundRows;
pub use guard::{Guardrail, Guardrails};
pub use idempotency::KeyRequest;
pub use page::{JoinedRound, Page, PageOp, Round};
pub use plan::{
    Plan, ReadPartitionPlan, ReadRowPlan, RolePlan, SchemaPlan, TruncatePlan, WritePlan,
};
pub use prepared::{Prepared, prepare, prepared_id};
pub use remove::{Removal, RemoveOp};
pub use rows::LocalRows;
pub use seal::SealError;
pub use system::{
    CQL_VERSION, ClusterEvent, ConflictsOp, ConflictsRound, ConnectedClient, HintStats, IndexStats,
    MemoryUse, NodeQuery, NodeRows, NodeTable, RELEASE_VERSION, Record, RepairPair, RepairStats,
    RequestStats, RunningStatement, SizeEstimate, SlowQuery, StalenessStats, TableSize,
    is_gathered, is_system, records, views,
};
pub use system::{
    CallStats, ChangeLogStats, DroppedTableStats, Measured, TransactionHold, UsageStats,
    partition_key_text,
};
pub use system::{CopyContent, CopyEntry, LocalCopy, NodeCopy, RowLookup};
pub use transaction::{TRANSACTION_BYTES_MAX, TRANSACTION_PARTITIONS_MAX, TransactionPlan};
pub use view_filter::view_filter;
