//! Cluster metadata (members, ring ownership, keyspaces, tables, roles, secrets), and the types
//! with which rows are requested and stored.
//!
//! The metadata is a single value with a single epoch, kept in a CASPaxos register
//! ([`ring::register`]):
//!
//! ```text
//! MetadataChange --apply--> ClusterMetadata --Snapshot::new--> Snapshot
//!                           (stored and sent)                  (read by requests)
//! ```
//!
//! Invariant: a change is a pure function of the previous value, so every node that applies it gets
//! the same result. A request uses one [`Snapshot`] from start to finish and never waits for the
//! register.
//!
//! ```text
//! Table -- RowKey, KeyRange                     the storage keys of its rows
//!       -- RowCopy                              one row as a replica stores it
//!       -- PartitionWrite, RowRead, RangeRead   the planner's requests to the coordinator
//! ```
//!
//! The crate is pure: it has no async code, clock, randomness or I/O. Callers pass in ids and
//! secrets.

pub mod access;
mod alter;
mod change;
mod change_log;
mod copy_change;
mod decision_groups;
mod encoded;
mod index;
mod index_change;
mod key_range;
mod keys;
mod layout;
mod legacy;
mod moves;
mod page_rows;
mod pushdown;
mod replacement;
mod request;
mod restored;
mod row_copy;
mod row_list;
mod shares;
mod size;
mod snapshot;
mod speculative;
mod stored;
mod tables;
pub mod testing;
pub mod traced;
mod user_types;
mod value;
mod view;
mod view_change;
mod wait;

pub use alter::{Alteration, TableOptions};
pub use change::{ChangeDeclined, ChangeError, InitialMetadata, MetadataChange, WEIGHT};
pub use change_log::{CDC, ChangeLog, ChangeLogs, LogId, LostEntries};
pub use copy_change::{ReplicaMutation, removes_only};
pub use decision_groups::DecisionGroups;
pub use encoded::EncodedMetadata;
pub use index::{
    Analyzer, Index, IndexClass, IndexId, IndexSearch, IndexTarget, Indexer, NearestSearch,
    Similarity, TERM_VERSION, TermRange, VIEW_TERM_VERSION, ViewFilter, ViewKey, ViewSearch,
    decode_vector,
};
pub use index_change::{INDEX_NAME_BYTES_MAX, INDEXES_MAX, IndexSpec};
pub use key_range::{KeyRange, Order};
pub use keys::{PartitionPrefix, RowKey, RowKeyError, TableEpoch};
pub use layout::{DatacenterOwners, Layout, Leaving, PartitionState};
pub use legacy::{BareTable, MetadataV1};
pub use moves::LAYOUTS_MAX;
pub use page_rows::{PagePart, PageRows};
pub use pushdown::{Omitted, Pushdown, StoredRow};
pub use replacement::{ReplacementChange, Replacements};
pub use request::{LogRead, PartitionWrite, RangeRead, RowChange, RowRead};
pub use restored::{ColumnIds, SchemaMismatch};
pub use row_copy::{CopyError, FoldedRow, ReadDigest, RowCopy};
pub use row_list::RowList;
pub use shares::DataShares;
pub use size::{SchemaLimits, SizeError, user_type_size};
pub use snapshot::{Copies, EpochState, KeyspaceEntry, PeerMetadata, Snapshot};
pub use speculative::{InvalidSpeculativeRetry, Percentile, SpeculativeRetry};
pub use stored::{DecodeError, FORMAT};
pub use tables::{
    COLUMN_IDS_MAX, COLUMNS_MAX, COMPACT_STORAGE, CONDITIONAL_ONLY, Column, ColumnId, ColumnKind,
    Conflict, Keyspace, SLOPPY_READS, Schema, Table, TableId, TableSpec,
};
pub use user_types::{TYPES_MAX, TypeAlteration};
pub use value::{ClusterMetadata, Member, Secret, Secrets};
pub use view::{MaterializedView, ViewRelation, ViewSource};
pub use view_change::{VIEWS_MAX, ViewChange, ViewChangeError};
pub use wait::{Wait, Waits};

#[cfg(test)]
mod tests;
