//! The metadata formats of the releases up to 0.1.7.
//!
//! All of them are read. They are also written until a cluster's upgrade is
//! [finished](crate::ClusterMetadata::is_upgraded).
//!
//! ```text
//! 1  tables have no next column id; it is the highest id plus one
//! 2  adds the next column id; sloppy quorums are always off
//! 3  adds sloppy_quorum to keyspaces and tables, and speculative_retry to tables
//! 4  adds layouts, member weights, leaving members, user-defined types, static columns,
//!    default TTLs and Cassandra's table options
//! 5  adds roles, grants and the security stage, after the fields of version 4
//! 6  adds merge tables and counters; the fields are those of version 5
//! 7  adds secondary indexes and the next index id, after the fields of version 6
//! 8  adds identities, after the fields of version 7; the indexes become optional
//! 9  adds the change logs, after the fields of version 8
//! 10 adds the permission BACKUP; the fields are those of version 9
//! 11 adds materialized views and the tables' waits, after the fields of version 10, and
//!    compact tables
//! 12 adds the members' names and replacements, after the fields of version 11, and any change
//!    of the acceptors
//! ```
//!
//! Invariant: a value gets exactly the bytes and the schema version that 0.1.7 gives it.

mod bare_table;
mod read;
mod shapes;
mod write;

pub use self::bare_table::BareTable;
pub use self::read::MetadataV1;
pub(crate) use self::read::decode;
pub(crate) use self::write::{check_fits, encode, encode_schema};

#[cfg(test)]
mod tests;
