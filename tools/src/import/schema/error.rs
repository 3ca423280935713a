//! The errors of planning and creating the schema of an import.

use driver::ExecuteError;

use super::name::TableName;

/// Why the schema cannot be imported. No message contains a password hash.
#[derive(Debug, thiserror::Error)]
pub(in crate::import) enum SchemaError {
    #[error("the {side} failed to answer `{statement}`: {error}")]
    Read { side: &'static str, statement: String, error: ExecuteError },
    #[error("the target is not a Starling cluster; check --host")]
    NotStarling,
    #[error("the source has no keyspace {keyspace}")]
    NoKeyspace { keyspace: String },
    #[error("the source has no table {table}")]
    NoTable { table: TableName },
    #[error("{keyspace} is a system keyspace, which cannot be imported; --roles imports the roles")]
    SystemKeyspace { keyspace: String },
    #[error(
        "cannot copy {table} onto itself: both sides are the same cluster; name a new table with \
         --table and --into"
    )]
    OntoItself { table: TableName },
    #[error(
        "keyspace {keyspace} has replicas in the data center {datacenter}, but the target has only \
         {known}; use --rename-dc {original}=NAME, or create the keyspace in the target first"
    )]
    NoDatacenter { keyspace: String, original: String, datacenter: String, known: String },
    #[error(
        "--rename-dc gives two data centers of keyspace {keyspace} the name {datacenter}; to merge \
         them, create the keyspace in the target first"
    )]
    DatacenterTwice { keyspace: String, datacenter: String },
    #[error("cannot create keyspace {keyspace}: {why}; create it in the target first")]
    Keyspace { keyspace: String, why: String },
    #[error("the target already has a different {object}: {difference}")]
    Differs { object: String, difference: String },
    #[error(
        "table {table} accepts only conditional writes: before the import, run ALTER TABLE {table} \
         WITH conditional_only = false"
    )]
    ConditionalOnly { table: TableName },
    #[error("these tables cannot be imported: {tables}")]
    TablesLeftOut { tables: String },
    #[error(
        "--roles needs a secured cluster, and the {side} is open; see `starling secure --help`"
    )]
    NotSecured { side: &'static str },
    #[error("--roles needs a superuser of the {side}, and {role} is not one")]
    NotSuperuser { side: &'static str, role: String },
    #[error("the target failed to run `{statement}`: {why}")]
    Create { statement: String, why: String },
}

impl SchemaError {
    /// Whether the command line is wrong, whatever the clusters contain.
    pub(in crate::import) fn is_usage(&self) -> bool {
        matches!(self, Self::SystemKeyspace { .. } | Self::OntoItself { .. })
    }
}
