//! What all nodes agree on — members, partition owners, keyspaces, tables, secrets — and the form that
//! rows of the tables are asked for and stored in.
//!
//! One value in one register ([`ring::register`]), under one epoch:
//!
//! ```text
//! MetadataChange --apply--> ClusterMetadata (stored, sent) --Snapshot::new--> Snapshot (what requests read)
//! ```
//!
//! Law: a change is a pure function of the value before it, so every node that applies it gets the
//! same value. Requests read one [`Snapshot`] from start to end and never wait for the register.
//!
//! ```text
//! Table -- RowKey, KeyRange      where its rows lie
//!       -- RowCopy               what a replica has of one
//!       -- PartitionWrite, RowRead, RangeRead   what the planner asks the coordinator for
//! ```
//!
//! Pure: no async, clock, randomness or I/O; identities and secrets come in as arguments.

mod alter;
mod change;
mod copy_change;
mod key_range;
mod keys;
mod layout;
mod moves;
mod request;
mod restored;
mod row_copy;
mod snapshot;
mod speculative;
mod stored;
mod stored_third;
mod tables;
pub mod testing;
pub mod traced;
mod user_types;
mod value;

pub use alter::{Alteration, TableOptions};
pub use change::{ChangeError, Declined, Founding, MetadataChange, WEIGHT};
pub use copy_change::{CopyChange, removes_only};
pub use key_range::{KeyRange, Order};
pub use keys::{PartitionPrefix, RowKey, RowKeyError, TableEpoch};
pub use layout::{DatacenterOwners, Layout, Leaving, Place};
pub use moves::LAYOUTS_MAX;
pub use request::{PartitionWrite, RangeRead, RowChange, RowRead};
pub use restored::Misfit;
pub use row_copy::{CopyError, ReadDigest, RowCopy};
pub use snapshot::{Copies, EpochState, KeyspaceEntry, PeerMetadata, Snapshot};
pub use speculative::{NoSpeculativeRetry, Percentile, SpeculativeRetry};
pub use stored::{DecodeError, FORMAT, FirstForm};
pub use tables::{
    COLUMN_IDS_MAX, COLUMNS_MAX, Column, ColumnId, ColumnKind, Conflict, Keyspace, Schema, Table,
    TableId, TableSpec,
};
pub use user_types::{TYPES_MAX, TypeAlteration};
pub use value::{ClusterMetadata, Member, Secret, Secrets};

#[cfg(test)]
mod tests;
