//! What a statement asks of the cluster: text that was parsed, and a schema, become a plan.
//!
//! ```text
//! sql::Statement + Snapshot --prepare--> Prepared --bind (values, clocks, limits)--> Plan
//! ```
//!
//! A [`Prepared`] holds for one epoch of the metadata, and is bound as often as it is executed. A
//! [`Plan`] says which rows to read or write, at which level, and how the answer is shown; it does
//! none of it. Law: whatever is wrong with a statement that can be known before a replica is asked
//! is refused here, by a [`PlanError`] that names it and knows its code in the protocol.
//!
//! What clients carry around — contexts and paging states — is sealed and opened here (`seal`), and
//! nowhere else are its bytes looked at. The system tables are answered here too, out of the same
//! snapshot (`system`). Callers: `front`. Pure: no I/O, no clock, no randomness.

mod answer;
mod assign;
mod batch;
mod batch_request;
mod bind;
mod catalog;
mod cells;
mod changes;
mod column;
mod context;
mod ddl;
mod delete;
mod describe;
mod error;
mod filter;
mod functions;
mod group;
mod guard;
mod insert;
mod kept;
mod key;
mod limit;
mod modification;
mod page;
mod plan;
mod prepared;
mod project;
mod remove;
mod rows;
mod seal;
mod select;
mod static_read;
mod static_write;
mod system;
mod total;
mod update;
mod using;
mod write;
mod writers;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod tests;

pub use answer::ResultFormat;
pub use batch_request::bind_batch;
pub use changes::{Changes, ChangesOp, ChangesRead};
pub use context::{BindContext, Limits, LocalNode, TypeNames};
pub use error::{
    ArithmeticError, DamagedKey, DefinitionError, DescribeError, FilterError, GroupError,
    JsonError, PlanError, StaticError,
};
pub use guard::{Guardrail, Guardrails};
pub use page::{Page, PageOp, Round};
pub use plan::{Plan, ReadPartitionPlan, ReadRowPlan, SchemaPlan, TruncatePlan, WritePlan};
pub use prepared::{Prepared, prepare, prepared_id};
pub use remove::{Removal, RemoveOp};
pub use rows::LocalRows;
pub use seal::SealError;
pub use system::{
    CQL_VERSION, ConflictsOp, ConflictsRound, ExchangesShown, HintsShown, NodeQuery, NodeTable,
    RELEASE_VERSION, Record, RequestsShown, SlowQuery, TableSize, records, views,
};
