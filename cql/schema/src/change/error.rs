//! Why a change of the metadata is refused. Sent between nodes: new variants go to the end.

use ring::{HostId, StoreId};
use serde::{Deserialize, Serialize};

/// Why a change was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ChangeError {
    /// A keyspace of this name exists.
    #[error("keyspace {keyspace} already exists")]
    KeyspaceExists {
        /// Its name.
        keyspace: String,
    },
    /// A table of this name exists.
    #[error("table {keyspace}.{table} already exists")]
    TableExists {
        /// The keyspace of the table.
        keyspace: String,
        /// Its name.
        table: String,
    },
    /// There is no such keyspace.
    #[error("Keyspace '{keyspace}' doesn't exist")]
    NoKeyspace {
        /// The name that was given.
        keyspace: String,
    },
    /// There is no such table.
    #[error("Table '{keyspace}.{table}' doesn't exist")]
    NoTable {
        /// The keyspace that was named.
        keyspace: String,
        /// The name that was given.
        table: String,
    },
    /// The cluster is still being formed.
    #[error("{joined} of {needed} nodes have registered: keyspaces cannot be created yet")]
    NotFormed {
        /// How many members own partitions.
        joined: usize,
        /// How many must.
        needed: u32,
    },
    /// The replication of a keyspace could not be changed in former releases.
    #[error(
        "the replication of keyspace {keyspace} cannot be changed: its data would have to move"
    )]
    ReplicationFixed {
        /// The keyspace.
        keyspace: String,
    },
    /// A strategy names a data center that no member is in.
    #[error(
        "Unrecognized strategy option {{{datacenter}}} passed to NetworkTopologyStrategy for keyspace \
         {keyspace}: no node is in a data center of that name"
    )]
    NoDatacenter {
        /// The keyspace.
        keyspace: String,
        /// The data center that was named.
        datacenter: String,
    },
    /// The store to be replaced takes no part in the agreement, or the other one does already.
    #[error("{why}")]
    Acceptors {
        /// What stands in the way.
        why: String,
    },
    /// The store that should take part belongs to no member.
    #[error("store {store} does not belong to a registered node")]
    NoMember {
        /// The store that was named.
        store: StoreId,
    },
    /// A column of this name exists.
    #[error("Column with name '{column}' already exists in table {table}")]
    ColumnExists {
        /// The column.
        column: String,
        /// The table with its keyspace.
        table: String,
    },
    /// There is no such column.
    #[error("Column {column} was not found in table '{table}'")]
    NoColumn {
        /// The name that was given.
        column: String,
        /// The table with its keyspace.
        table: String,
    },
    /// A column of the key stays.
    #[error("Cannot drop PRIMARY KEY column {column}")]
    KeyColumnDropped {
        /// The column.
        column: String,
    },
    /// Only the columns of the key can be called otherwise.
    #[error("Cannot rename non PRIMARY KEY column {column}")]
    RegularColumnRenamed {
        /// The column.
        column: String,
    },
    /// The new name of a column is that of another one.
    #[error(
        "Cannot rename column {from} to {to} in table '{table}'; another column with that name \
         already exists"
    )]
    ColumnNameTaken {
        /// The column.
        from: String,
        /// Its new name.
        to: String,
        /// The table with its keyspace.
        table: String,
    },
    /// More columns than a table can have.
    #[error("A table has at most {max} columns")]
    TooManyColumns {
        /// How many it can have.
        max: usize,
    },
    /// So many columns were added and dropped that no number is left for another.
    #[error(
        "table {table} has had {max} columns since it was created, which is the most: copy it to a \
         new one"
    )]
    ColumnsUsedUp {
        /// The table with its keyspace.
        table: String,
        /// How many it takes.
        max: u32,
    },
    /// The table was truncated as often as it can be.
    #[error("table {table} was truncated too many times: drop it and create it again")]
    TruncationsUsedUp {
        /// The table with its keyspace.
        table: String,
    },
    /// No member has this host id.
    #[error("no node of this cluster has the host id {host}")]
    NoHost {
        /// The host id.
        host: HostId,
    },
    /// Nobody would own partitions any more.
    #[error("this is the last node that holds rows")]
    NobodyLeft,
    /// Fewer nodes would be left than a keyspace keeps copies.
    #[error(
        "keyspace {keyspace} keeps {copies} copies in {datacenter}, which would have {nodes} node{}: \
         ALTER KEYSPACE {keyspace} first, or start another node",
        if *nodes == 1 { "" } else { "s" }
    )]
    TooFewNodes {
        /// The keyspace.
        keyspace: String,
        /// How many copies it keeps.
        copies: u8,
        /// The data center.
        datacenter: String,
        /// How many nodes would be left in it.
        nodes: usize,
    },
    /// Fewer nodes would be left than agree on the metadata.
    #[error(
        "{voters} nodes agree on the metadata, and {nodes} would be left: start another node first"
    )]
    TooFewVoters {
        /// How many agree.
        voters: usize,
        /// How many would be left.
        nodes: usize,
    },
    /// Of some partitions too few copies are left.
    #[error(
        "of {partitions} partitions of {keyspace} fewer than half of the copies are left: rows \
         acknowledged at QUORUM may be gone; --accept-loss goes on with what there is"
    )]
    CopiesLost {
        /// The keyspace.
        keyspace: String,
        /// How many partitions.
        partitions: usize,
    },
    /// A node of an earlier release could not read the metadata any more.
    #[error(
        "the node at {address} is of an earlier release: upgrade all nodes before any comes or goes"
    )]
    OldRelease {
        /// Where other nodes reach it.
        address: std::net::SocketAddr,
    },
    /// Too many changes of the members are being carried out.
    #[error(
        "{under_way} changes of the members are under way: `starling status` says what holds them up"
    )]
    TooManyMoves {
        /// How many.
        under_way: usize,
    },
    /// A user-defined type of this name exists.
    #[error("A user type with name '{name}' already exists")]
    TypeExists {
        /// The type.
        name: String,
    },
    /// There is no such user-defined type.
    #[error("Type {kind} doesn't exist")]
    NoType {
        /// The type with its keyspace.
        kind: String,
    },
    /// Something is of the type that is to go.
    #[error("Cannot drop user type '{kind}' as it is still used by {by}")]
    TypeUsed {
        /// The type with its keyspace.
        kind: String,
        /// What uses it.
        by: String,
    },
    /// A user-defined type has a field of this name.
    #[error("Cannot add field {field} to type {kind}: a field with name {field} already exists")]
    FieldExists {
        /// The type with its keyspace.
        kind: String,
        /// The field.
        field: String,
    },
    /// A user-defined type has no field of this name.
    #[error("Unknown field {field} in user type {kind}")]
    NoField {
        /// The type with its keyspace.
        kind: String,
        /// The field.
        field: String,
    },
    /// Rows would not be found under their partition key any more.
    #[error("Cannot add a field to type {kind}: it is used in the partition key {column}")]
    TypeOfKey {
        /// The type with its keyspace.
        kind: String,
        /// Table and column.
        column: String,
    },
    /// More user-defined types than a keyspace can have.
    #[error("A keyspace has at most {max} user-defined types")]
    TooManyTypes {
        /// How many it can have.
        max: usize,
    },
    /// More fields than a user-defined type can have.
    #[error("A user-defined type has at most {max} fields")]
    TooManyFields {
        /// How many it can have.
        max: usize,
    },
    /// A user-defined type is not what it was when a statement was planned, or a backup taken.
    #[error("Type {kind} has other fields by now")]
    OtherFields {
        /// The type with its keyspace.
        kind: String,
    },
}
