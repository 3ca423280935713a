//! Errors in keyspace, table and type definitions.

use types::CqlType;

/// The `kind` that name errors use for tables.
pub(crate) const TABLE: &str = "Table";

/// The reason why a definition was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DefinitionError {
    /// An invalid keyspace, table or type name.
    #[error(
        "{kind} name must not be empty and must contain alphanumeric or underscore characters \
         only (got \"{name}\")"
    )]
    Name { kind: &'static str, name: String },
    /// A keyspace, table or type name that is too long.
    #[error(
        "{kind} name must not be more than {max} characters long (got {len} characters for \
         \"{name}\")"
    )]
    NameTooLong { kind: &'static str, name: String, len: usize, max: usize },
    #[error("Column name must not be empty or more than {max} bytes long")]
    ColumnName { max: usize },
    #[error("Unknown property '{property}'")]
    UnknownProperty { property: String },
    /// An option value of the wrong type.
    #[error("Invalid value for property '{property}'. It should be {expected}.")]
    PropertyValue { property: String, expected: &'static str },
    #[error(
        "Invalid boolean value {given} for '{property}'. Positive values can be '1', 'true' or \
         'yes'. Negative values can be '0', 'false' or 'no'."
    )]
    Boolean { property: String, given: String },
    /// A numeric option that cannot be parsed or overflows.
    #[error("Invalid {kind} value {given} for '{property}'")]
    Number { kind: &'static str, property: String, given: String },
    /// An option that is out of range.
    #[error("{property} must be {bounds} (got {given})")]
    Bounds { property: String, bounds: String, given: String },
    #[error("Missing sub-option 'class' for the '{property}' option")]
    ClassMissing { property: String },
    #[error("Unable to find compaction strategy class '{class}'")]
    UnknownCompaction { class: String },
    #[error("Could not create Compression for type {class}")]
    UnknownCompressor { class: String },
    /// Unknown sub-options of a compaction strategy, a compressor or `caching`.
    #[error("Properties specified [{names}] are not understood by {class}")]
    UnknownSettings { names: String, class: String },
    #[error("Invalid value '{given}' for {property} sub-option '{name}': {expected}")]
    Setting { property: String, name: String, given: String, expected: &'static str },
    #[error("Invalid value {given} for option 'additional_write_policy'")]
    WritePolicy { given: String },
    #[error("read_repair must be 'BLOCKING' or 'NONE', not '{given}'")]
    ReadRepair { given: String },
    #[error("Invalid table id {given}")]
    TableId { given: String },
    #[error("Cannot alter table id.")]
    TableIdFixed,
    #[error("Altering column types is no longer supported: {advice}")]
    Retyped { advice: String },
    #[error("Cannot rename non PRIMARY KEY column {column}: {advice}")]
    RegularColumnRenamed { column: String, advice: String },
    #[error("Missing mandatory option 'replication': all nodes that store data are leaving")]
    ReplicationMissing,
    #[error("Missing replication strategy class")]
    StrategyMissing,
    #[error("Unable to find replication strategy class '{class}'")]
    UnknownStrategy { class: String },
    #[error("Replication factor must be a number from 0 to 255; found {given}")]
    Factor { given: String },
    #[error("Replication factor must be positive: a row needs a replica")]
    NoReplicas,
    #[error("Unrecognized strategy option {{{option}}} passed to {strategy}")]
    StrategyOption { option: String, strategy: &'static str },
    #[error("conflict must be 'siblings', 'merge' or 'lww', not '{given}'")]
    Conflict { given: String },
    #[error(
        "speculative_retry must be a percentile like '99p', a time like '50ms', 'ALWAYS' or \
         'NEVER', not '{given}'"
    )]
    SpeculativeRetry { given: String },
    #[error(
        "conflict is fixed when a table is created: move the data to a new table instead \
         (docs/how-to/change-conflict-mode.md)"
    )]
    ConflictFixed,
    #[error("No PRIMARY KEY specified for table '{table}' (exactly one required)")]
    KeyMissing { table: String },
    #[error("Multiple PRIMARY KEY specified for table '{table}' (exactly one required)")]
    SeveralKeys { table: String },
    #[error("Unknown column '{column}' referenced in PRIMARY KEY for table '{table}'")]
    UnknownKeyColumn { column: String, table: String },
    #[error("Duplicate column '{column}' in PRIMARY KEY clause for table '{table}'")]
    KeyColumnTwice { column: String, table: String },
    #[error("Duplicate column '{column}' declaration for table '{table}'")]
    ColumnTwice { column: String, table: String },
    #[error("A table has at most {max} columns")]
    TooManyColumns { max: usize },
    #[error("{}", key_type(kind, column))]
    KeyType { column: String, kind: CqlType },
    #[error("Non-frozen collections are not allowed inside collections: {kind}")]
    Unfrozen { kind: CqlType },
    /// Set elements or map keys of a type that has no ordering.
    #[error("Durations are not allowed inside sets or as keys of maps: {kind}")]
    UnorderedElement { kind: CqlType },
    #[error("frozen<> is only allowed on collections and tuples (got {kind})")]
    NotFreezable { kind: CqlType },
    #[error("Unknown type {kind}")]
    UnknownType { kind: String },
    #[error("Non-frozen UDTs are not allowed inside collections: {kind}")]
    UnfrozenType { kind: CqlType },
    #[error(
        "Statement on keyspace {keyspace} cannot refer to a user type in keyspace {of}; user types \
         can only be used in the keyspace they are defined in"
    )]
    ForeignType { keyspace: String, of: String },
    #[error("{name} is a native type: choose another name for the new type")]
    NativeType { name: String },
    #[error("Duplicate field name '{field}' in type '{kind}'")]
    FieldTwice { field: String, kind: String },
    #[error("A user-defined type has at most {max} fields")]
    TooManyFields { max: usize },
    /// The UDTs that a definition uses are too large after expansion.
    #[error(
        "the user-defined types in this definition expand to more than the limit of {max} bytes: \
         use fewer columns, fields or nested types"
    )]
    TypesTooLarge { max: usize },
    #[error("Altering field types is no longer supported")]
    FieldRetyped,
    /// A new field of a user-defined type that contains that type.
    #[error("Cannot add field {field} to type {kind}: it would create a circular reference")]
    Circular { field: String, kind: String },
    #[error(transparent)]
    Type(#[from] types::TypeError),
    #[error(
        "Only clustering key columns can be defined in CLUSTERING ORDER directive: [{columns}] are \
         not clustering columns"
    )]
    OrderOfOthers { columns: String },
    #[error("Duplicate column '{column}' in CLUSTERING ORDER BY clause")]
    OrderTwice { column: String },
    #[error("Missing CLUSTERING ORDER for column {column}")]
    OrderMissing { column: String },
    /// CLUSTERING ORDER lists the columns in a different order than the key.
    #[error(
        "The order of columns in the CLUSTERING ORDER directive must match that of the clustering \
         columns ({first} must appear before {second})"
    )]
    OrderOfColumns { first: String, second: String },
}

/// Formats Cassandra's message for a type that is not allowed in a primary key.
fn key_type(kind: &CqlType, column: &str) -> String {
    if let CqlType::User(user) = kind {
        let name = format!("{}.{}", user.keyspace, user.name);
        return format!(
            "Invalid non-frozen user-defined type \"{name}\" for PRIMARY KEY column '{column}'"
        );
    }
    if kind.is_unfrozen_collection() {
        return format!(
            "Invalid non-frozen collection type {kind} for PRIMARY KEY column '{column}'"
        );
    }
    format!("{kind} type is not supported for PRIMARY KEY column '{column}'")
}

impl DefinitionError {
    /// Returns the protocol error kind, which drivers act on.
    pub(crate) fn kind(&self) -> wire::ErrorKind {
        match self {
            Self::UnknownProperty { .. }
            | Self::PropertyValue { .. }
            | Self::Boolean { .. }
            | Self::Number { .. }
            | Self::NotFreezable { .. } => wire::ErrorKind::Syntax,
            Self::Name { kind: TABLE, .. }
            | Self::Bounds { .. }
            | Self::ClassMissing { .. }
            | Self::UnknownCompaction { .. }
            | Self::UnknownCompressor { .. }
            | Self::UnknownSettings { .. }
            | Self::Setting { .. }
            | Self::WritePolicy { .. }
            | Self::ReadRepair { .. }
            | Self::TableId { .. }
            | Self::TableIdFixed
            | Self::StrategyMissing
            | Self::UnknownStrategy { .. }
            | Self::Factor { .. }
            | Self::NoReplicas
            | Self::StrategyOption { .. }
            | Self::Conflict { .. }
            | Self::SpeculativeRetry { .. }
            | Self::ConflictFixed => wire::ErrorKind::Config,
            _ => wire::ErrorKind::Invalid,
        }
    }
}
