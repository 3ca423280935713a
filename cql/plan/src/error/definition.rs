//! What is wrong with a keyspace or a table that is to be made.

use types::CqlType;

/// What a table is called in messages about its name.
pub(crate) const TABLE: &str = "Table";

/// Why a definition is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DefinitionError {
    /// A name that keyspaces and tables cannot have.
    #[error(
        "{kind} name must not be empty and must contain alphanumeric or underscore characters \
         only (got \"{name}\")"
    )]
    Name {
        /// What is to be made.
        kind: &'static str,
        /// The name, or its beginning.
        name: String,
    },
    /// A name that is too long for a keyspace or a table.
    #[error(
        "{kind} name must not be more than {max} characters long (got {len} characters for \
         \"{name}\")"
    )]
    NameTooLong {
        /// What is to be made.
        kind: &'static str,
        /// The name, or its beginning.
        name: String,
        /// How long it is.
        len: usize,
        /// How long it may be.
        max: usize,
    },
    /// A name that columns cannot have.
    #[error("Column name must not be empty or more than {max} bytes long")]
    ColumnName {
        /// How long it may be.
        max: usize,
    },
    /// An option that nothing has.
    #[error("Unknown property '{property}'")]
    UnknownProperty {
        /// Its name.
        property: String,
    },
    /// An option with a value of another kind.
    #[error("Invalid value for property '{property}'. It should be {expected}.")]
    PropertyValue {
        /// The option.
        property: String,
        /// What it should be.
        expected: &'static str,
    },
    /// An option that is neither true nor false.
    #[error(
        "Invalid boolean value {given} for '{property}'. Positive values can be '1', 'true' or \
         'yes'. Negative values can be '0', 'false' or 'no'."
    )]
    Boolean {
        /// The option.
        property: String,
        /// What was given.
        given: String,
    },
    /// An option that is no number, or a larger one than there are.
    #[error("Invalid {kind} value {given} for '{property}'")]
    Number {
        /// Which kind of number it should be.
        kind: &'static str,
        /// The option.
        property: String,
        /// What was given.
        given: String,
    },
    /// A number that an option cannot be.
    #[error("{property} must be {bounds} (got {given})")]
    Bounds {
        /// The option.
        property: String,
        /// What it can be.
        bounds: String,
        /// What was given.
        given: String,
    },
    /// Compaction or compression without a class.
    #[error("Missing sub-option 'class' for the '{property}' option")]
    ClassMissing {
        /// The option.
        property: String,
    },
    /// A compaction strategy that there is not.
    #[error("Unable to find compaction strategy class '{class}'")]
    UnknownCompaction {
        /// The class given.
        class: String,
    },
    /// A compressor that there is not.
    #[error("Could not create Compression for type {class}")]
    UnknownCompressor {
        /// The class given.
        class: String,
    },
    /// Settings that a compaction strategy, a compressor or a cache does not have.
    #[error("Properties specified [{names}] are not understood by {class}")]
    UnknownSettings {
        /// Their names.
        names: String,
        /// What has them not.
        class: String,
    },
    /// A setting with a value that it cannot have.
    #[error("Invalid value '{given}' for {property} sub-option '{name}': {expected}")]
    Setting {
        /// The option.
        property: String,
        /// The setting in it.
        name: String,
        /// What was given.
        given: String,
        /// What it can be.
        expected: &'static str,
    },
    /// A policy of writes that there is not.
    #[error("Invalid value {given} for option 'additional_write_policy'")]
    WritePolicy {
        /// What was given.
        given: String,
    },
    /// A read repair that there is not.
    #[error("read_repair must be 'BLOCKING' or 'NONE', not '{given}'")]
    ReadRepair {
        /// What was given.
        given: String,
    },
    /// An id of a table that is none.
    #[error("Invalid table id {given}")]
    TableId {
        /// What was given.
        given: String,
    },
    /// Another id for a table that is there.
    #[error("Cannot alter table id.")]
    TableIdFixed,
    /// COMPACT STORAGE.
    #[error(
        "COMPACT STORAGE is not supported: leave it out; the table then has the same columns and \
         takes the same statements"
    )]
    CompactStorage,
    /// DROP COMPACT STORAGE.
    #[error("DROP COMPACT STORAGE has nothing to do: no table has COMPACT STORAGE")]
    NoCompactStorage,
    /// Another type for a column.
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
    /// A strategy that there is not.
    #[error("Unable to find replication strategy class '{class}'")]
    UnknownStrategy {
        /// The class given.
        class: String,
    },
    /// A number of replicas that is none.
    #[error("Replication factor must be a number from 0 to 255; found {given}")]
    Factor {
        /// What was given.
        given: String,
    },
    /// No replica at all.
    #[error("Replication factor must be positive: a row needs a replica")]
    NoReplicas,
    /// An option that the strategy does not have.
    #[error("Unrecognized strategy option {{{option}}} passed to {strategy}")]
    StrategyOption {
        /// The option.
        option: String,
        /// The strategy.
        strategy: &'static str,
    },
    /// A conflict mode that there is not.
    #[error("conflict must be 'siblings' or 'lww', not '{given}'")]
    Conflict {
        /// What was given.
        given: String,
    },
    /// A speculative retry that there is not.
    #[error(
        "speculative_retry must be a percentile like '99p', a time like '50ms', 'ALWAYS' or \
         'NEVER', not '{given}'"
    )]
    SpeculativeRetry {
        /// What was given.
        given: String,
    },
    /// Another conflict mode for rows that are there.
    #[error("conflict is fixed when a table is created: it cannot be altered")]
    ConflictFixed,
    /// A table without a key.
    #[error("No PRIMARY KEY specified for table '{table}' (exactly one required)")]
    KeyMissing {
        /// The table.
        table: String,
    },
    /// A table with several keys.
    #[error("Multiple PRIMARY KEY specified for table '{table}' (exactly one required)")]
    SeveralKeys {
        /// The table.
        table: String,
    },
    /// A key of a column that there is not.
    #[error("Unknown column '{column}' referenced in PRIMARY KEY for table '{table}'")]
    UnknownKeyColumn {
        /// The column.
        column: String,
        /// The table.
        table: String,
    },
    /// One column twice in the key.
    #[error("Duplicate column '{column}' in PRIMARY KEY clause for table '{table}'")]
    KeyColumnTwice {
        /// The column.
        column: String,
        /// The table.
        table: String,
    },
    /// One column twice.
    #[error("Duplicate column '{column}' declaration for table '{table}'")]
    ColumnTwice {
        /// The column.
        column: String,
        /// The table.
        table: String,
    },
    /// More columns than a table can have.
    #[error("A table has at most {max} columns")]
    TooManyColumns {
        /// How many it can have.
        max: usize,
    },
    /// A type that keys cannot have.
    #[error("{}", key_type(kind, column))]
    KeyType {
        /// The column.
        column: String,
        /// Its type.
        kind: CqlType,
    },
    /// A collection within another that is not frozen.
    #[error("Non-frozen collections are not allowed inside collections: {kind}")]
    Unfrozen {
        /// The outer type.
        kind: CqlType,
    },
    /// A set or map of values without an order.
    #[error("Durations are not allowed inside sets or as keys of maps: {kind}")]
    UnorderedElement {
        /// The type of the set or map.
        kind: CqlType,
    },
    /// A type that is one value anyway.
    #[error("frozen<> is only allowed on collections and tuples (got {kind})")]
    NotFreezable {
        /// The type.
        kind: CqlType,
    },
    /// A type that there is not.
    #[error("Unknown type {kind}")]
    UnknownType {
        /// The type as it was given.
        kind: String,
    },
    /// A user-defined type within a collection that is not frozen.
    #[error("Non-frozen UDTs are not allowed inside collections: {kind}")]
    UnfrozenType {
        /// The outer type.
        kind: CqlType,
    },
    /// A user-defined type of another keyspace.
    #[error(
        "Statement on keyspace {keyspace} cannot refer to a user type in keyspace {of}; user types \
         can only be used in the keyspace they are defined in"
    )]
    ForeignType {
        /// The keyspace of what is defined.
        keyspace: String,
        /// That of the type.
        of: String,
    },
    /// A user-defined type that is called like one of the language.
    #[error("{name} is a native type: give the new one another name")]
    NativeType {
        /// The name.
        name: String,
    },
    /// A user-defined type with two fields of one name.
    #[error("Duplicate field name '{field}' in type '{kind}'")]
    FieldTwice {
        /// The field.
        field: String,
        /// The type.
        kind: String,
    },
    /// A user-defined type of too many fields.
    #[error("A user-defined type has at most {max} fields")]
    TooManyFields {
        /// How many it can have.
        max: usize,
    },
    /// A field keeps its type.
    #[error("Altering field types is no longer supported")]
    FieldRetyped,
    /// A type that cannot be built.
    #[error(transparent)]
    Type(#[from] types::TypeError),
    /// An order of columns that are not in the clustering key.
    #[error(
        "Only clustering key columns can be defined in CLUSTERING ORDER directive: [{columns}] are \
         not clustering columns"
    )]
    OrderOfOthers {
        /// The columns.
        columns: String,
    },
    /// An order that names a column twice.
    #[error("Duplicate column '{column}' in CLUSTERING ORDER BY clause")]
    OrderTwice {
        /// The column.
        column: String,
    },
    /// An order that leaves out a column before another.
    #[error("Missing CLUSTERING ORDER for column {column}")]
    OrderMissing {
        /// The column that is left out.
        column: String,
    },
    /// An order that names the columns otherwise than the key.
    #[error(
        "The order of columns in the CLUSTERING ORDER directive must match that of the clustering \
         columns ({first} must appear before {second})"
    )]
    OrderOfColumns {
        /// The column that comes first in the key.
        first: String,
        /// The one that was named before it.
        second: String,
    },
}

/// Why a type cannot be in a primary key, in Cassandra's words.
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
    /// What drivers look at.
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
