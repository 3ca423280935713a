//! Errors in keyspace, table and type definitions.

use types::CqlType;

/// The `kind` that name errors use for tables.
pub(crate) const TABLE: &str = "Table";

/// The reason why a definition was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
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
    /// An empty or too long column name.
    #[error("Column name must not be empty or more than {max} bytes long")]
    ColumnName { max: usize },
    /// An unknown option.
    #[error("Unknown property '{property}'")]
    UnknownProperty { property: String },
    /// An option value of the wrong type.
    #[error("Invalid value for property '{property}'. It should be {expected}.")]
    PropertyValue { property: String, expected: &'static str },
    /// An invalid boolean option.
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
    /// Compaction or compression without a class.
    #[error("Missing sub-option 'class' for the '{property}' option")]
    ClassMissing { property: String },
    /// An unknown compaction strategy.
    #[error("Unable to find compaction strategy class '{class}'")]
    UnknownCompaction { class: String },
    /// An unknown compressor.
    #[error("Could not create Compression for type {class}")]
    UnknownCompressor { class: String },
    /// Unknown sub-options of a compaction strategy, a compressor or `caching`.
    #[error("Properties specified [{names}] are not understood by {class}")]
    UnknownSettings { names: String, class: String },
    /// A sub-option with an invalid value.
    #[error("Invalid value '{given}' for {property} sub-option '{name}': {expected}")]
    Setting { property: String, name: String, given: String, expected: &'static str },
    /// An invalid `additional_write_policy`.
    #[error("Invalid value {given} for option 'additional_write_policy'")]
    WritePolicy { given: String },
    /// An invalid `read_repair` mode.
    #[error("read_repair must be 'BLOCKING' or 'NONE', not '{given}'")]
    ReadRepair { given: String },
    /// An invalid table id.
    #[error("Invalid table id {given}")]
    TableId { given: String },
    /// An attempt to change the id of a table.
    #[error("Cannot alter table id.")]
    TableIdFixed,
    /// COMPACT STORAGE.
    #[error(
        "COMPACT STORAGE is not supported: leave it out; the table then has the same columns, but \
         an INSERT needs all clustering columns, and its row outlives the deletion of its values"
    )]
    CompactStorage,
    /// DROP COMPACT STORAGE.
    #[error("DROP COMPACT STORAGE has nothing to do: no table has COMPACT STORAGE")]
    NoCompactStorage,
    /// An attempt to change the type of a column.
    #[error(
        "Altering column types is no longer supported: ADD a column of the other type, copy the \
         values, then DROP this one"
    )]
    Retyped,
    /// A keyspace without replication.
    #[error("Missing mandatory option 'replication'")]
    ReplicationMissing,
    /// Replication without a strategy.
    #[error("Missing replication strategy class")]
    StrategyMissing,
    /// An unknown replication strategy.
    #[error("Unable to find replication strategy class '{class}'")]
    UnknownStrategy { class: String },
    /// An invalid replication factor.
    #[error("Replication factor must be a number from 0 to 255; found {given}")]
    Factor { given: String },
    /// A total replication factor of zero.
    #[error("Replication factor must be positive: a row needs a replica")]
    NoReplicas,
    /// An option that the replication strategy does not support.
    #[error("Unrecognized strategy option {{{option}}} passed to {strategy}")]
    StrategyOption { option: String, strategy: &'static str },
    /// An unknown conflict mode.
    #[error("conflict must be 'siblings', 'merge' or 'lww', not '{given}'")]
    Conflict { given: String },
    /// An invalid speculative retry policy.
    #[error(
        "speculative_retry must be a percentile like '99p', a time like '50ms', 'ALWAYS' or \
         'NEVER', not '{given}'"
    )]
    SpeculativeRetry { given: String },
    /// An attempt to change the conflict mode of a table.
    #[error(
        "conflict is fixed when a table is created: move the data to a new table instead \
         (docs/how-to/change-conflict-mode.md)"
    )]
    ConflictFixed,
    /// A table without a primary key.
    #[error("No PRIMARY KEY specified for table '{table}' (exactly one required)")]
    KeyMissing { table: String },
    /// A table with several primary keys.
    #[error("Multiple PRIMARY KEY specified for table '{table}' (exactly one required)")]
    SeveralKeys { table: String },
    /// The primary key names an undeclared column.
    #[error("Unknown column '{column}' referenced in PRIMARY KEY for table '{table}'")]
    UnknownKeyColumn { column: String, table: String },
    /// The primary key names a column twice.
    #[error("Duplicate column '{column}' in PRIMARY KEY clause for table '{table}'")]
    KeyColumnTwice { column: String, table: String },
    /// A column is declared twice.
    #[error("Duplicate column '{column}' declaration for table '{table}'")]
    ColumnTwice { column: String, table: String },
    /// A table with too many columns.
    #[error("A table has at most {max} columns")]
    TooManyColumns { max: usize },
    /// A type that is not allowed in a primary key.
    #[error("{}", key_type(kind, column))]
    KeyType { column: String, kind: CqlType },
    /// A non-frozen collection inside another collection.
    #[error("Non-frozen collections are not allowed inside collections: {kind}")]
    Unfrozen { kind: CqlType },
    /// Set elements or map keys of a type that has no ordering.
    #[error("Durations are not allowed inside sets or as keys of maps: {kind}")]
    UnorderedElement { kind: CqlType },
    /// `frozen<>` on a type that cannot be frozen.
    #[error("frozen<> is only allowed on collections and tuples (got {kind})")]
    NotFreezable { kind: CqlType },
    /// An unknown type.
    #[error("Unknown type {kind}")]
    UnknownType { kind: String },
    /// A non-frozen UDT inside a collection.
    #[error("Non-frozen UDTs are not allowed inside collections: {kind}")]
    UnfrozenType { kind: CqlType },
    /// A reference to a UDT in another keyspace.
    #[error(
        "Statement on keyspace {keyspace} cannot refer to a user type in keyspace {of}; user types \
         can only be used in the keyspace they are defined in"
    )]
    ForeignType { keyspace: String, of: String },
    /// A UDT with the name of a native type.
    #[error("{name} is a native type: choose another name for the new type")]
    NativeType { name: String },
    /// A UDT with a duplicate field name.
    #[error("Duplicate field name '{field}' in type '{kind}'")]
    FieldTwice { field: String, kind: String },
    /// A UDT with too many fields.
    #[error("A user-defined type has at most {max} fields")]
    TooManyFields { max: usize },
    /// The UDTs that a definition uses are too large after expansion.
    #[error(
        "the user-defined types in this definition expand to more than the limit of {max} bytes: \
         use fewer columns, fields or nested types"
    )]
    TypesTooLarge { max: usize },
    /// An attempt to change the type of a field.
    #[error("Altering field types is no longer supported")]
    FieldRetyped,
    /// A new field of a user-defined type that contains that type.
    #[error("Cannot add field {field} to type {kind}: it would create a circular reference")]
    Circular { field: String, kind: String },
    /// An otherwise invalid type.
    #[error(transparent)]
    Type(#[from] types::TypeError),
    /// CLUSTERING ORDER names non-clustering columns.
    #[error(
        "Only clustering key columns can be defined in CLUSTERING ORDER directive: [{columns}] are \
         not clustering columns"
    )]
    OrderOfOthers { columns: String },
    /// CLUSTERING ORDER names a column twice.
    #[error("Duplicate column '{column}' in CLUSTERING ORDER BY clause")]
    OrderTwice { column: String },
    /// CLUSTERING ORDER skips a column.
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
