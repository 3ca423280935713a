//! Errors of `SELECT … USING CHANGES AFTER`.
//!
//! Invariant: a message begins with "change position " exactly if the position can never be used
//! for this statement. Consumers rely on that to stop.

const START_AGAIN: &str = "take a new position with AFTER null, and read the table again";

/// The reason why a read of a change stream was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ChangeStreamError {
    #[error("{function}() is only allowed in a SELECT with USING CHANGES AFTER")]
    NoClause { function: &'static str },
    /// A clause or selector that does not apply to events.
    #[error("USING CHANGES AFTER cannot be combined with {clause}")]
    Clause { clause: &'static str },
    #[error(
        "USING CHANGES AFTER allows only bounds on token() in WHERE: filter the events in the \
         application"
    )]
    Relation,
    #[error("the token range of USING CHANGES AFTER is empty: split a range that wraps around")]
    EmptyRange,
    #[error("USING CHANGES AFTER takes no paging state: continue with change_position()")]
    PagingState,
    #[error("{table} has no change log: run ALTER TABLE {table} WITH cdc = true")]
    NoLog { table: String },
    #[error(
        "{table} has no change log, because it got cdc = true while a node ran an earlier \
         release: run ALTER TABLE {table} WITH cdc = true again"
    )]
    NotStarted { table: String },
    /// This cluster did not seal the position with its current secret.
    #[error(
        "change position is invalid: it is damaged, from another cluster, or from before this \
         cluster was secured; {START_AGAIN}"
    )]
    Forged,
    #[error("change position is invalid: a later release made it; upgrade this node")]
    Format,
    #[error(
        "change position is invalid: it belongs to another table than {table}, or to a dropped \
         table of that name; {START_AGAIN}"
    )]
    OtherTable { table: String },
    /// The statement asks for tokens whose events the position has passed over.
    #[error(
        "change position is invalid: it covers only the tokens from {first} to {last}; stay \
         within that range, or {START_AGAIN}"
    )]
    WiderRange { first: i64, last: i64 },
    #[error(
        "change position is too old: {table} was truncated, or cdc was turned off and on again; \
         {START_AGAIN}"
    )]
    EarlierLog { table: String },
    #[error(
        "change position is too old: cdc was turned off, and {table} has no change log; run ALTER \
         TABLE {table} WITH cdc = true, {START_AGAIN}"
    )]
    EndedLog { table: String },
    /// The position's log began in a metadata epoch that this node has not seen.
    #[error("this node does not know the change log of the position yet: retry the request")]
    NodeBehind,
    /// The result rows of a page are too large. The server reads a shorter page, if any entry fits.
    #[error(
        "the events of one write have more than {max} bytes: select less, or raise \
         guardrails.statement_bytes_max"
    )]
    TooLong {
        /// The limit, in bytes.
        max: usize,
        /// The number of log entries whose rows are within the limit.
        fitting: usize,
    },
    #[error("an entry in the change log of {table} is damaged: {cause}")]
    Damaged { table: String, cause: String },
}

impl ChangeStreamError {
    pub(super) fn kind(&self) -> wire::ErrorKind {
        match self {
            Self::NodeBehind => wire::ErrorKind::Overloaded,
            Self::Damaged { .. } => wire::ErrorKind::Server,
            _ => wire::ErrorKind::Invalid,
        }
    }
}
