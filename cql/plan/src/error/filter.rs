//! Errors in the filtering relations of a WHERE clause.

/// The reason why a filter was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum FilterError {
    /// The SELECT requires filtering but lacks ALLOW FILTERING.
    #[error(
        "Cannot execute this query as it might involve data filtering and thus may have \
         unpredictable performance. If you want to execute this query despite the performance \
         unpredictability, use ALLOW FILTERING"
    )]
    Needed,
    /// Like [`Self::Needed`], for a filter that new indexes would serve.
    #[error("{}. To use an index instead: {statements}", Self::Needed)]
    NeedsIndex { statements: String },
    #[error("Vector indexes only support ANN queries")]
    VectorIndex,
    #[error(
        "the index on {column} serves only LIKE 'text' and LIKE 'prefix%': for a pattern that \
         starts with %, use ALLOW FILTERING"
    )]
    LikePattern { column: String },
    /// A test that applies to one column only, on a tuple of columns.
    #[error("Unsupported restriction: {relation}")]
    Restriction { relation: String },
    #[error("LIKE is only supported on text columns. {relation} is not valid.")]
    Like { relation: String },
    /// A comparison of a whole non-frozen collection.
    #[error(
        "Collection column '{column}' ({kind}) cannot be restricted by a '{operator}' relation"
    )]
    Collection { column: String, kind: types::CqlType, operator: String },
    #[error("Non-frozen UDT column '{column}' ({kind}) cannot be restricted by any relation")]
    UserType { column: String, kind: types::CqlType },
    /// A range comparison on a type that has no ordering.
    #[error("Slice restrictions are not supported on duration columns")]
    NoOrder,
    #[error("Cannot use CONTAINS on non-collection column {column}")]
    NoElements { column: String },
    #[error("Cannot use CONTAINS KEY on non-map column {column}")]
    NoKeys { column: String },
    #[error("Indexes on list entries ({column}[index] = value) are not supported.")]
    ListEntry { column: String },
    #[error("Column {column} cannot be used as a map")]
    NoMap { column: String },
    #[error("Map-entry equality predicates on frozen map column {column} are not supported")]
    FrozenMap { column: String },
    #[error("Only EQ relations are supported on map entries")]
    MapEntry,
    #[error("a SELECT filters by at most {max} relations")]
    TooMany { max: usize },
}
