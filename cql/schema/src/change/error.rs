//! Errors of metadata changes. They are sent between nodes, so add new variants at the end.

use ring::{HostId, StoreId};
use serde::{Deserialize, Serialize};

use crate::access::AccessError;
use crate::size::SizeError;
use crate::view_change::ViewChangeError;

/// Why a metadata change was rejected. The metadata is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ChangeError {
    #[error("keyspace {keyspace} already exists")]
    KeyspaceExists { keyspace: String },
    #[error("table {keyspace}.{table} already exists")]
    TableExists { keyspace: String, table: String },
    #[error("Keyspace '{keyspace}' doesn't exist")]
    NoKeyspace { keyspace: String },
    #[error("Table '{keyspace}.{table}' doesn't exist")]
    NoTable { keyspace: String, table: String },
    /// The cluster is still being formed.
    #[error("{joined} of {needed} nodes have registered: keyspaces cannot be created yet")]
    NotFormed { joined: usize, needed: u32 },
    /// Retired. No supported release sends it, and it only keeps the later variants in position.
    #[error("the replication of a keyspace cannot be changed")]
    ReplicationFixed,
    #[error(
        "Unrecognized strategy option {{{datacenter}}} passed to NetworkTopologyStrategy for keyspace \
         {keyspace}: no data center has that name"
    )]
    NoDatacenter { keyspace: String, datacenter: String },
    /// The store to replace is not an acceptor, or its replacement already is one.
    #[error("{why}")]
    Acceptors { why: String },
    /// The store that should become an acceptor does not belong to a member.
    #[error("store {store} does not belong to a registered node")]
    NoMember { store: StoreId },
    #[error("Column with name '{column}' already exists in table {table}")]
    ColumnExists { column: String, table: String },
    #[error("Column {column} was not found in table '{table}'")]
    NoColumn { column: String, table: String },
    #[error("Cannot drop PRIMARY KEY column {column}")]
    KeyColumnDropped { column: String },
    #[error(
        "Cannot rename non PRIMARY KEY column {column}: ADD another, copy the values, then DROP \
         this one"
    )]
    RegularColumnRenamed { column: String },
    #[error(
        "Cannot rename column {from} to {to} in table '{table}'; another column with that name \
         already exists"
    )]
    ColumnNameTaken { from: String, to: String, table: String },
    /// The table would exceed the column limit.
    #[error("A table has at most {max} columns")]
    TooManyColumns { max: usize },
    /// So many columns were added and dropped that the table has run out of column ids.
    #[error(
        "table {table} has reached the limit of {max} columns, counting dropped ones: copy its \
         rows to a new table"
    )]
    ColumnsUsedUp { table: String, max: u32 },
    /// The table has run out of table epochs.
    #[error("table {table} was truncated too many times: drop it and create it again")]
    TruncationsUsedUp { table: String },
    #[error("no node of this cluster has the host id {host}")]
    NoHost { host: HostId },
    /// No member would be left to own ring partitions.
    #[error("this is the last node that stores data: add another node first")]
    NoOwnersLeft,
    #[error(
        "keyspace {keyspace} has replication factor {copies} in {datacenter}, which would have \
         {nodes} node{}: ALTER KEYSPACE {keyspace} first, or start another node",
        if *nodes == 1 { "" } else { "s" }
    )]
    TooFewNodes { keyspace: String, copies: u8, datacenter: String, nodes: usize },
    /// Fewer nodes would remain than the metadata register has acceptors.
    #[error(
        "{voters} nodes must vote on the cluster metadata, but only {nodes} would remain: start \
         another node first"
    )]
    TooFewVoters { voters: usize, nodes: usize },
    #[error(
        "{partitions} ring partitions of keyspace {keyspace} have lost more than half of their \
         replicas in a data center, so rows acknowledged at QUORUM or LOCAL_QUORUM may be lost: \
         use --accept-loss to continue with the remaining data"
    )]
    CopiesLost { keyspace: String, partitions: usize },
    /// Retired, like [`Self::ReplicationFixed`].
    #[error("a node runs an unsupported release")]
    OldRelease,
    #[error(
        "{under_way} topology changes are already in progress: run `starling status` to see what \
         they are waiting for"
    )]
    TooManyMoves { under_way: usize },
    #[error("A user type with name '{name}' already exists")]
    TypeExists { name: String },
    /// There is no such user-defined type.
    #[error("Type {kind} doesn't exist")]
    NoType { kind: String },
    /// The type cannot be dropped because a table or another type uses it.
    #[error("Cannot drop user type '{kind}' as it is still used by {by}")]
    TypeUsed { kind: String, by: String },
    #[error("Cannot add field {field} to type {kind}: a field with name {field} already exists")]
    FieldExists { kind: String, field: String },
    #[error("Unknown field {field} in user type {kind}")]
    NoField { kind: String, field: String },
    /// The type is used in a partition key, so a new field would change how keys are hashed.
    #[error("Cannot add a field to type {kind}: it is used in the partition key {column}")]
    TypeOfKey { kind: String, column: String },
    /// The keyspace would exceed the limit on user-defined types.
    #[error("A keyspace has at most {max} user-defined types")]
    TooManyTypes { max: usize },
    /// The user-defined type would exceed the field limit.
    #[error("A user-defined type has at most {max} fields")]
    TooManyFields { max: usize },
    /// A user-defined type has changed since the statement was planned or the backup was taken.
    #[error("Type {kind} does not have the expected fields")]
    OtherFields { kind: String },
    /// The change uses a feature that some members do not support yet.
    #[error("{why}")]
    Unsupported { why: String },
    /// The schema or one of its definitions would be too large.
    #[error(transparent)]
    TooLarge(#[from] SizeError),
    /// A table definition from a backup is inconsistent. A restore is never forwarded, so no node
    /// sends this variant.
    #[error("the backup has an invalid definition of table {keyspace}.{table}")]
    InvalidTable { keyspace: String, table: String },
    /// The client lacks a right, or a change of roles is invalid.
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(
        "Cannot add a counter column to {table}: only a table created with a counter takes one"
    )]
    NoCounters { table: String },
    #[error("Index '{index}' already exists")]
    IndexExists { index: String },
    #[error("Index '{index}' doesn't exist")]
    NoIndex { index: String },
    /// An equivalent index exists under another name.
    #[error("Index {index} is a duplicate of existing index {existing}")]
    DuplicateIndex { index: String, existing: String },
    /// An index of the same class covers the same values with other options.
    #[error(
        "Cannot create more than one index of a class on column {column}: drop index {existing} \
         first, which has other options"
    )]
    ConflictingIndex { column: String, existing: String },
    #[error("table {table} has reached the limit of {max} indexes: drop one first")]
    TooManyIndexes { table: String, max: usize },
    #[error(
        "Cannot {action} column {column} because it has dependent secondary indexes ({indexes})"
    )]
    ColumnIndexed { action: String, column: String, indexes: String },
    /// The column to index was replaced after the statement was planned.
    #[error("column {column} of table {table} has changed: run the statement again")]
    ColumnChanged { column: String, table: String },
    #[error(transparent)]
    View(#[from] ViewChangeError),
    #[error("Cannot drop the last column outside the PRIMARY KEY of a COMPACT STORAGE table")]
    LastValueDropped,
}
