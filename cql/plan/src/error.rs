//! The errors with which the planner rejects a statement.
//!
//! Messages copy Cassandra's wording where it has an equivalent, because users and tests search for
//! it.

mod budget;
mod change_stream;
mod compact;
mod condition;
mod counter;
mod definition;
mod describe;
mod filter;
mod group;
mod hint;
mod index_definition;
mod lookup;
mod nearest;
mod operation;
mod role;
mod static_columns;
mod view;

use std::time::Duration;

use ring::KEY_BYTES_MAX;
use schema::Table;
use schema::access::AccessError;
use sql::{ConstantError, Literal, Term, TermKind};
use types::{Consistency, CqlType};

pub use budget::{OverBudget, Resource};
pub use change_stream::ChangeStreamError;
pub use compact::CompactError;
pub use condition::ConditionError;
pub use counter::CounterError;
pub use definition::DefinitionError;
pub(crate) use definition::TABLE;
pub use describe::DescribeError;
pub use filter::FilterError;
pub use group::GroupError;
pub use index_definition::IndexDefinitionError;
pub use lookup::LookupError;
pub use nearest::NearestError;
pub use operation::{ArithmeticError, JsonError};
pub use role::RoleError;
pub use static_columns::StaticError;
pub use view::ViewError;

use super::seal::SealError;

/// A stored key that cannot be decoded with its table's schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a stored key of {len} bytes does not match its table's schema")]
pub struct DamagedKey {
    /// The key's length in bytes.
    pub len: usize,
}

/// The reason why a statement was rejected. Nothing was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum PlanError {
    /// The row that `system_views.replicas` should show is not named correctly.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// A language feature that is not implemented yet.
    #[error("{what} is not supported yet")]
    Unsupported { what: String },
    /// The statement names a table without its keyspace, and the session has none.
    #[error(
        "No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename"
    )]
    NoKeyspace,
    #[error("keyspace {keyspace} does not exist")]
    UnknownKeyspace { keyspace: String },
    #[error("Keyspace '{keyspace}' does not exist")]
    NoSuchKeyspace { keyspace: String },
    #[error("unconfigured table {table}: table {table} does not exist")]
    UnknownTable { table: String },
    #[error("Undefined column name {column} in table {table}")]
    UnknownColumn { column: String, table: String },
    #[error("Unknown function '{function}'")]
    UnknownFunction { function: String },
    #[error("{function}() takes {takes}")]
    Arguments { function: String, takes: String },
    /// An aggregate or a function of a stored row, in a term.
    #[error("{function}() outside a list of selections is not allowed, because it reads rows")]
    FunctionOfRows { function: String },
    #[error("{from} cannot be cast to {to}")]
    Cast { from: CqlType, to: CqlType },
    #[error("Invalid element selection: {name} is of type {kind}, which is not a collection")]
    NoElements { name: String, kind: CqlType },
    #[error("{name} of type {kind} has no field {field}")]
    NoField { name: String, kind: CqlType, field: String },
    #[error("{function}() is out of the range of {kind}")]
    Overflow { function: &'static str, kind: CqlType },
    /// The versions of a row that pass the filter give an aggregate different values.
    #[error(
        "{function}() is ambiguous, because the siblings of the {what} of {table} WHERE \
         {relations} differ in its argument: read them with context(), and write one value with \
         USING CONTEXT; system_views.conflicts lists the rows with siblings"
    )]
    SiblingsDiffer { function: &'static str, what: &'static str, table: String, relations: String },
    #[error("Cannot infer the type of {term}: write (type) before it")]
    Untyped { term: String },
    #[error("{term} is {}, not {}", gives.with_article(), wanted.with_article())]
    OtherType { term: String, gives: CqlType, wanted: CqlType },
    #[error("the '{operator}' operation is not supported between {left} and {right}")]
    Operands { operator: sql::Operator, left: String, right: String },
    #[error("the operation '{}' failed: {source}", operation(*operator, arguments))]
    Arithmetic {
        operator: sql::Operator,
        /// The operand types. Negation has only one.
        arguments: Vec<CqlType>,
        source: ArithmeticError,
    },
    #[error("Error decoding JSON value for {name}: {source}")]
    Json { name: String, source: JsonError },
    #[error("execution of 'system.from_json[text]' failed: {source}")]
    FromJson { source: Box<PlanError> },
    #[error("SELECT DISTINCT queries must only request partition key columns (not {name})")]
    DistinctOther { name: String },
    #[error(
        "SELECT DISTINCT queries must request all the partition key columns (missing {column})"
    )]
    DistinctPart { column: String },
    #[error("SELECT DISTINCT with WHERE clause only supports restriction by partition key")]
    DistinctClustering,
    #[error("PER PARTITION LIMIT is not allowed with {clause} queries")]
    PerPartitionLimit { clause: &'static str },
    #[error("A result has at most {max} columns")]
    TooManySelections { max: usize },
    #[error("{keyspace} keyspace is not user-modifiable.")]
    SystemKeyspace { keyspace: String },
    #[error(
        "Invalid amount of bind variables: {markers} markers in the statement, {values} values"
    )]
    ValueCount { markers: usize, values: usize },
    /// The request uses named values, and one is missing.
    #[error("no value is bound to marker {name}")]
    NoValue { name: String },
    #[error("Invalid value for {name}: {source}")]
    Constant { name: String, source: ConstantError },
    #[error("Invalid {form} constant ({text}) for \"{name}\" of type {kind}: {source}")]
    LiteralKind {
        form: &'static str,
        text: String,
        name: String,
        kind: CqlType,
        source: Box<ConstantError>,
    },
    /// A function or cast that returns the wrong type.
    #[error(
        "{call} returns {}, not {}{}",
        gives.with_article(),
        wanted.with_article(),
        conversion(call, gives, wanted)
    )]
    Returns { call: String, gives: CqlType, wanted: CqlType },
    #[error("Invalid value for {name}: {source}")]
    Value { name: String, source: types::ValueError },
    #[error("Invalid null value for {name}")]
    Null { name: String },
    #[error("Invalid unset value for {name}")]
    Unset { name: String },
    /// A single-column partition key with an empty value.
    #[error("Key may not be empty")]
    EmptyKey,
    #[error("Key length of {len} is longer than maximum of {KEY_BYTES_MAX}")]
    KeyTooLong { len: usize },
    #[error("Some partition key parts are missing: {columns}")]
    PartitionKeyMissing { columns: String },
    #[error("Some clustering keys are missing: {columns}")]
    ClusteringMissing { columns: String },
    /// A DELETE of single columns addresses a range of rows.
    #[error(
        "Range deletions are not supported for specific columns. Some clustering keys are \
         missing: {columns}"
    )]
    RangeOfColumns { columns: String },
    #[error(
        "Slice restrictions are not supported on the clustering columns in UPDATE statements. Some \
         clustering keys are missing: {columns}"
    )]
    SliceInUpdate { columns: String },
    #[error(
        "PRIMARY KEY column \"{column}\" cannot be restricted as preceding column \"{preceding}\" \
         is not restricted"
    )]
    ClusteringGap { column: String, preceding: String },
    #[error(
        "Clustering column \"{column}\" cannot be restricted (preceding column \"{preceding}\" is \
         restricted by a non-EQ relation)"
    )]
    ClusteringBehindSlice { column: String, preceding: String },
    #[error(
        "Only EQ and IN relation are supported on the partition key (unless you use the token() \
         function), got a range of {column}"
    )]
    PartitionKeyRange { column: String },
    #[error(
        "Multi-column relations can only be applied to clustering columns but was applied to: \
         {column}"
    )]
    TupleOfOther { column: String },
    #[error(
        "Clustering columns must appear in the PRIMARY KEY order in multi-column relations: \
         ({columns})"
    )]
    TupleOrder { columns: String },
    /// A tuple whose length differs from the number of columns.
    #[error("Expected {expected} elements in value tuple, but got {given}")]
    TupleLength { expected: usize, given: usize },
    #[error("The token function arguments must be in the partition key order: {columns}")]
    TokenOrder { columns: String },
    #[error("The token function cannot be used in WHERE clauses for {verb} statements")]
    TokenInWrite { verb: &'static str },
    #[error("token() can only be compared with =, <, <=, > or >=")]
    TokenRelation,
    /// IN lists whose Cartesian product is too large.
    #[error(
        "the IN relations select more than {max} rows or ranges of rows, or very long keys: split \
         the statement"
    )]
    TooManyCombinations { max: u32 },
    #[error(
        "Cannot page queries with both ORDER BY and a IN restriction on the partition key; you \
         must either remove the ORDER BY or the IN and sort client side, or disable paging for \
         this query"
    )]
    OrderByOfPartitions,
    #[error("ORDER BY is only supported when the partition key is restricted by an EQ or an IN.")]
    OrderByOfScan,
    #[error("ORDER BY with 2ndary indexes is not supported, except for ANN queries.")]
    OrderByOfIndex,
    #[error(transparent)]
    Nearest(#[from] NearestError),
    /// A write selects by a column outside the primary key.
    #[error("Non PRIMARY KEY columns found in where clause: {column}")]
    NotKey { column: String },
    #[error(
        "{column} cannot be restricted by more than one relation if it includes an Equal, nor \
         twice from the same side"
    )]
    RestrictedTwice { column: String },
    /// A relation that only a filter can test, in the WHERE clause of a write.
    #[error("Cannot use {verb} with {relation}: a write selects its rows by their primary key")]
    FilterInWrite { verb: &'static str, relation: String },
    /// `!=` on `token()`, or in the WHERE clause of a write.
    #[error("Unsupported \"!=\" relation on {column}")]
    NotEqual { column: String },
    #[error("PRIMARY KEY part {column} found in SET part")]
    SetKey { column: String },
    #[error("Invalid identifier {column} for deletion (should not be a PRIMARY KEY part)")]
    DeleteKey { column: String },
    #[error("Multiple definitions found for column {column}")]
    ColumnTwice { column: String },
    /// INSERT has different numbers of columns and values.
    #[error("Unmatched column names/values")]
    ColumnCount,
    #[error("Invalid operation ({operation}) for column {column} of type {kind}")]
    Operation { operation: String, column: String, kind: CqlType },
    /// Arithmetic on the value of an ordinary column, in an UPDATE without IF.
    #[error(
        "Invalid operation ({column} = {column} {operator} …) for column {column} of type \
         {kind}: without a condition, such as IF EXISTS, only counters and collections allow it"
    )]
    ArithmeticWithoutIf { operator: sql::Operator, column: String, kind: CqlType },
    /// A function that requires a non-key column is applied to a key column.
    #[error("Cannot use selection function {function} on PRIMARY KEY part {column}")]
    FunctionOfKey { function: &'static str, column: String },
    #[error("A TTL must be greater or equal to 0, but was {ttl}")]
    TtlNegative {
        /// The time given, in seconds.
        ttl: i32,
    },
    /// A TTL of more than twenty years.
    #[error("ttl is too large. requested ({ttl}) maximum ({max})")]
    TtlTooLarge {
        /// The time given, in seconds.
        ttl: i32,
        /// The maximum, in seconds.
        max: i32,
    },
    #[error("USING TTL and USING EXPIRY both say when the values expire: give only one")]
    TtlAndExpiry,
    /// An expiry that is empty, or more than twenty years away. It probably has the wrong unit.
    #[error(
        "USING EXPIRY needs null, or a timestamp within 20 years of now: a number counts \
         milliseconds since 1970"
    )]
    ExpiryRange,
    #[error("USING {attribute} is not allowed in {verb}")]
    Attribute { attribute: &'static str, verb: &'static str },
    #[error(
        "USING TIMESTAMP is not allowed on {table}: timestamps order writes only in a table WITH \
         conflict = 'lww', so this application needs that mode (docs/from-cassandra.md)"
    )]
    Timestamp { table: String },
    /// A timestamp equal to the value reserved for "no timestamp".
    #[error("Out of bound timestamp {timestamp}, it must be above {}", i64::MIN)]
    TimestampBounds { timestamp: i64 },
    /// A timestamp too far in the future. It would win over all writes until that time.
    #[error(
        "timestamp {timestamp} is {ahead:?} ahead of the server's clock; clock.future_max allows \
         {ahead_max:?}"
    )]
    Future {
        /// The timestamp, in microseconds.
        timestamp: i64,
        ahead: Duration,
        ahead_max: Duration,
    },
    #[error("{clause} is not allowed on {table}: conflict = 'lww' keeps no versions")]
    NoSiblings { clause: &'static str, table: String },
    #[error("List index {index} out of bound, list has size {len}")]
    ListIndex { index: i32, len: usize },
    #[error("rows {first} and {second} of VALUES have the same primary key: nothing was written")]
    KeyTwice { first: usize, second: usize },
    #[error("Global TTL on the BATCH statement is not supported.")]
    BatchTtl,
    #[error("USING EXPIRY belongs to the statements of the BATCH")]
    BatchExpiry,
    #[error("USING CONTEXT belongs to one statement of the BATCH: a context covers one row")]
    BatchContext,
    #[error("Timestamp must be set either on BATCH or individual statements")]
    BatchTimestamp,
    #[error("{what} is not allowed in a BATCH")]
    InBatch { what: &'static str },
    #[error("Batch too large: {count} statements; guardrails.batch_statements_max is {max}")]
    BatchTooLong { count: usize, max: u32 },
    #[error("Batch too large: more than {bytes} bytes; guardrails.batch_bytes_max is {max}")]
    BatchTooLarge {
        /// The bytes counted when the limit was exceeded.
        bytes: usize,
        max: usize,
    },
    /// A single-row clause in a statement that may address several rows.
    #[error("{clause} needs the whole primary key: a context covers only one row")]
    NeedsRow { clause: &'static str },
    #[error("expired context: read the row again")]
    ExpiredContext,
    #[error("context not accepted: {source}")]
    BadContext { source: SealError },
    #[error("paging state not accepted: {source}")]
    BadPagingState { source: SealError },
    /// The paging state of a node-local table was sent to a different node.
    #[error("fetch this page from the node that returned the previous one")]
    PageOfOtherNode,
    #[error("ANY ConsistencyLevel is only supported for writes")]
    ReadAtAny,
    /// A serial consistency level for anything but a read of rows.
    #[error(
        "{level} is not supported as the consistency of a write: use a level such as QUORUM, and \
         IF for a linearizable write"
    )]
    SerialLevel { level: Consistency },
    #[error("{clause} must be strictly positive")]
    Limit { clause: &'static str },
    /// An ORDER BY that is neither the clustering order nor its reverse.
    #[error(
        "Unsupported order by relation: only the clustering columns in their declared order, all \
         of them as declared or all the other way round"
    )]
    OrderBy,
    #[error(
        "Order by is currently only supported on the clustered columns of the PRIMARY KEY, got \
         {column}"
    )]
    OrderByOther { column: String },
    #[error(
        "a DELETE in a BATCH would remove more than {max} rows (guardrails.delete_rows_max): \
         nothing was removed; name a smaller range, or run the DELETE outside the batch"
    )]
    TooManyRows { max: u32 },
    /// A guardrail's rejection threshold is exceeded.
    #[error("{what}; guardrails.{name}_max is {max}")]
    Guardrail { what: String, name: &'static str, max: u64 },
    #[error(
        "the result has more than {max} bytes: read it in pages (a driver's fetch size), or select less"
    )]
    ResultTooLong {
        /// The limit, in bytes.
        max: usize,
    },
    /// The statement needs too much memory or work.
    #[error(transparent)]
    OverBudget(#[from] OverBudget),
    #[error("A tuple has at most {} fields", CqlType::FIELDS_MAX)]
    TooManyFields,
    /// A replica returned a row with a corrupt key.
    #[error(transparent)]
    Damaged(#[from] DamagedKey),
    #[error("a replica returned a row that cannot be decoded: {0}")]
    UnreadableRow(#[from] schema::CopyError),
    /// An invalid keyspace, table or type definition.
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    #[error(transparent)]
    IndexDefinition(#[from] IndexDefinitionError),
    #[error(transparent)]
    Static(#[from] StaticError),
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Condition(#[from] ConditionError),
    #[error(transparent)]
    ChangeStream(#[from] ChangeStreamError),
    #[error(transparent)]
    Compact(#[from] CompactError),
    #[error(transparent)]
    Counter(#[from] CounterError),
    /// `conflicts()` of something that has no hidden values.
    #[error("conflicts() takes one column of a merge table that is neither a key nor a counter")]
    Conflicts,
    #[error(transparent)]
    Describe(#[from] DescribeError),
    #[error(transparent)]
    Filter(#[from] FilterError),
    #[error(transparent)]
    Group(#[from] GroupError),
    /// A Cassandra feature that Starling deliberately omits.
    #[error("{what}: {instead}")]
    StaysOut { what: &'static str, instead: &'static str },
    /// The client lacks a permission, or a role or a resource does not exist.
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Role(#[from] RoleError),
    #[error(
        "{what}: there are no roles yet: this cluster is open to every client until it is secured \
         (see docs/security.md)"
    )]
    NoRoles { what: &'static str },
}

/// Formats an operation with its operand types, such as `int + text`.
fn operation(operator: sql::Operator, arguments: &[CqlType]) -> String {
    match arguments {
        [left, right] => format!("{left} {operator} {right}"),
        arguments => {
            let of: Vec<_> = arguments.iter().map(ToString::to_string).collect();
            format!("{operator}{}", of.join(", "))
        }
    }
}

/// Suggests a function that converts the call's result to the expected type, if one exists.
fn conversion(call: &str, gives: &CqlType, wanted: &CqlType) -> String {
    let function = match (gives, wanted) {
        (CqlType::Timeuuid | CqlType::Date, CqlType::Timestamp) => "toTimestamp",
        (CqlType::Timeuuid | CqlType::Timestamp, CqlType::Date) => "toDate",
        _ => return String::new(),
    };
    format!("; use {function}({call})")
}

impl PlanError {
    pub(super) fn unsupported(what: impl Into<String>) -> Self {
        Self::Unsupported { what: what.into() }
    }

    /// Builds the error for a statement that the parser recognizes only by its leading keywords.
    pub(super) fn unsupported_statement(what: &'static str) -> Self {
        let instead = match what.split_once(' ') {
            Some((_, "FUNCTION")) => {
                "there are no user-defined functions: use the built-in ones, or compute in the \
                 application"
            }
            Some((_, "AGGREGATE")) => {
                "there are no user-defined aggregates: use count, min, max, sum and avg, or compute \
                 in the application"
            }
            Some((_, "TRIGGER")) => {
                "there are no triggers: let the application add the dependent writes to a BATCH"
            }
            Some((_, "SUPERUSERS")) => "use LIST USERS, which shows the superusers that can log in",
            None if what == "LOGIN" => {
                "this is a command of the shell: a driver logs in when it connects"
            }
            _ => return Self::unsupported(what),
        };
        Self::StaysOut { what, instead }
    }

    /// Builds the error for a term that is not a valid constant of the type `kind`.
    pub(super) fn constant(term: &Term, name: &str, kind: &CqlType, source: ConstantError) -> Self {
        const SHOWN_MAX: usize = 64;
        let name = name.to_owned();
        let is_wrong_kind =
            matches!(source, ConstantError::WrongKind { .. } | ConstantError::Quoted { .. });
        let (TermKind::Literal(literal), true) = (&term.kind, is_wrong_kind) else {
            return Self::Constant { name, source };
        };
        let form = match literal {
            Literal::Null => "NULL",
            Literal::Boolean(_) => "BOOLEAN",
            Literal::Integer(_) => "INTEGER",
            Literal::Float(_) => "FLOAT",
            Literal::Text(_) => "STRING",
            Literal::Blob(_) => "HEX",
            Literal::Uuid(_) => "UUID",
            Literal::Duration(_) => "DURATION",
        };
        let mut text = match literal {
            Literal::Text(text) => text.clone(),
            other => other.to_string(),
        };
        if let Some((end, _)) = text.char_indices().nth(SHOWN_MAX) {
            text.replace_range(end.., "…");
        }
        Self::LiteralKind { form, text, name, kind: kind.clone(), source: Box::new(source) }
    }

    pub(super) fn no_siblings(clause: &'static str, table: &Table) -> Self {
        Self::NoSiblings { clause, table: table.full_name() }
    }

    /// Returns the protocol error kind, which drivers act on.
    pub fn kind(&self) -> wire::ErrorKind {
        match self {
            Self::SystemKeyspace { .. } => wire::ErrorKind::Unauthorized,
            Self::Access(error) if error.is_unauthorized() => wire::ErrorKind::Unauthorized,
            Self::Role(RoleError::Inapplicable { .. }) => wire::ErrorKind::Syntax,
            Self::Damaged(_)
            | Self::UnreadableRow(_)
            | Self::Condition(ConditionError::Unreadable) => wire::ErrorKind::Server,
            Self::ChangeStream(error) => error.kind(),
            Self::Definition(error) => error.kind(),
            Self::IndexDefinition(error) => error.kind(),
            Self::Arithmetic { operator, arguments, .. } => wire::ErrorKind::FunctionFailure {
                keyspace: "system".to_owned(),
                function: operator.to_string(),
                argument_types: arguments.iter().map(ToString::to_string).collect(),
            },
            Self::FromJson { .. } => wire::ErrorKind::FunctionFailure {
                keyspace: "system".to_owned(),
                function: "from_json".to_owned(),
                argument_types: vec![CqlType::Text.to_string()],
            },
            _ => wire::ErrorKind::Invalid,
        }
    }
}

impl From<PlanError> for wire::ErrorReply {
    fn from(error: PlanError) -> Self {
        let mut message = error.to_string();
        if let Some(hint) = error.hint() {
            let label = if message.ends_with('.') { " Hint: " } else { "; hint: " };
            message.extend([label, hint]);
        }
        Self::new(error.kind(), message)
    }
}
