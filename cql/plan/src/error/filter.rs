//! Why rows cannot be filtered as a WHERE asks.

/// Why a filter is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FilterError {
    /// A SELECT that has to look at rows which it does not show, and does not say that it may.
    #[error(
        "Cannot execute this query as it might involve data filtering and thus may have \
         unpredictable performance. If you want to execute this query despite the performance \
         unpredictability, use ALLOW FILTERING"
    )]
    Needed,
    /// A relation that no column takes.
    #[error("Unsupported restriction: {relation}")]
    Restriction {
        /// The relation.
        relation: String,
    },
    /// `!=`.
    #[error("Unsupported \"!=\" relation: {relation}")]
    NotEqual {
        /// The relation.
        relation: String,
    },
    /// LIKE, which needs an index.
    #[error(
        "LIKE restriction is only supported on properly indexed columns. {relation} is not valid."
    )]
    Like {
        /// The relation.
        relation: String,
    },
    /// A comparison of a whole collection that is not frozen.
    #[error(
        "Collection column '{column}' ({kind}) cannot be restricted by a '{operator}' relation"
    )]
    Collection {
        /// The column.
        column: String,
        /// Its type.
        kind: types::CqlType,
        /// The operator.
        operator: String,
    },
    /// A comparison of a whole value of a user-defined type that is not frozen.
    #[error("Non-frozen UDT column '{column}' ({kind}) cannot be restricted by any relation")]
    UserType {
        /// The column.
        column: String,
        /// Its type.
        kind: types::CqlType,
    },
    /// A comparison of values that have no order.
    #[error("Slice restrictions are not supported on duration columns")]
    NoOrder,
    /// CONTAINS on something that contains nothing.
    #[error("Cannot use CONTAINS on non-collection column {column}")]
    NoElements {
        /// The column.
        column: String,
    },
    /// CONTAINS KEY on something without keys.
    #[error("Cannot use CONTAINS KEY on non-map column {column}")]
    NoKeys {
        /// The column.
        column: String,
    },
    /// An element of a list.
    #[error("Indexes on list entries ({column}[index] = value) are not supported.")]
    ListEntry {
        /// The column.
        column: String,
    },
    /// An element of something without keys.
    #[error("Column {column} cannot be used as a map")]
    NoMap {
        /// The column.
        column: String,
    },
    /// An element of a frozen map.
    #[error("Map-entry equality predicates on frozen map column {column} are not supported")]
    FrozenMap {
        /// The column.
        column: String,
    },
    /// An element of a map that is not tested with `=`.
    #[error("Only EQ relations are supported on map entries")]
    MapEntry,
    /// More relations than anybody writes.
    #[error("a SELECT filters by at most {max} relations")]
    TooMany {
        /// How many there may be.
        max: usize,
    },
}
