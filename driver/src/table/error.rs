//! Why a typed row could not be read or written.

use std::time::Duration;

use crate::{ExecuteError, IncrementError};

/// Why an operation on a typed row failed.
///
/// ```no_run
/// use std::collections::BTreeSet;
///
/// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
///
/// #[derive(DeserializeRow, SerializeRow)]
/// #[scylla(crate = starling_driver::scylla)]
/// struct Cart {
///     items: BTreeSet<String>,
/// }
///
/// async fn example(session: &Session) {
///     match session.table("shop.carts").key(("alice",)).read::<Cart>().await {
///         Ok(versions) => println!("{} versions", versions.len()),
///         Err(TableError::NoTable { table }) => eprintln!("make {table} first"),
///         Err(error) => eprintln!("{error}"),
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TableError {
    /// The table name is invalid. Nothing was sent.
    #[error("invalid table name {name:?}: {why}")]
    Name {
        /// The name.
        name: String,
        /// What is wrong with it.
        why: &'static str,
    },
    /// There is no such table.
    #[error("there is no table {table}")]
    NoTable {
        /// The table.
        table: String,
    },
    /// A context was given for a last-write-wins table. Nothing was sent.
    #[error("{table} is a last-write-wins table: it has no siblings and no contexts")]
    NoSiblings {
        /// The table.
        table: String,
    },
    /// The key does not match the table's primary key. Nothing was sent.
    #[error("the key does not match the primary key of {table}: {why}")]
    Key {
        /// The table.
        table: String,
        /// What is wrong with it.
        why: String,
    },
    /// The Rust type does not match the table. Nothing was sent.
    #[error("{type_name} does not fit {table}: {why}")]
    Type {
        /// The table.
        table: String,
        /// The type.
        type_name: &'static str,
        /// What is wrong with it.
        why: String,
    },
    /// A key field of the value differs from the row's key. Nothing was sent.
    #[error("the value's {column} differs from the row's key")]
    AnotherKey {
        /// The key column.
        column: String,
    },
    /// The session has seen a newer state of the row than the given context. Nothing was sent. Read
    /// the row again.
    #[error("this session has seen a newer state of the row of {table}: read it again")]
    Outdated {
        /// The table.
        table: String,
    },
    /// A read failed; nothing was changed.
    #[error("reading {table}: {source}")]
    Read {
        /// The table.
        table: String,
        /// The cause.
        source: ExecuteError,
    },
    /// A write or delete failed. [`TableError::may_have_applied`] says whether it may have been
    /// applied.
    #[error("writing {table}: {source}{}", lives_on(source))]
    Write {
        /// The table.
        table: String,
        /// The cause.
        source: ExecuteError,
    },
    /// A returned row could not be deserialized into the Rust type.
    #[error("cannot read a row of {table} as {type_name}: {why}")]
    Value {
        /// The table.
        table: String,
        /// The type.
        type_name: &'static str,
        /// What is wrong.
        why: String,
        /// Whether the row was returned by a write, which therefore succeeded.
        was_written: bool,
    },
    /// The table has no counter with this name. Nothing was sent.
    #[error("{table} has no counter {column}")]
    NoCounter {
        /// The table.
        table: String,
        /// The name.
        column: String,
    },
    /// An increment failed. [`TableError::may_have_applied`] says whether it may have counted.
    #[error("incrementing a counter of {table}: {source}")]
    Increment {
        /// The table.
        table: String,
        /// The cause.
        source: IncrementError,
    },
    /// The cluster cannot deliver every change after this position: it is too old, its logs are
    /// lost, or it is invalid. Take a new position, and read the table again.
    #[error("following {table}: {source}")]
    Position {
        /// The table.
        table: String,
        /// The node's error, which names the cause.
        source: ExecuteError,
    },
    /// The options of the handle do not suit this table or this call. Nothing was written.
    #[error("{table}: {why}")]
    Refused {
        /// The table.
        table: String,
        /// The cause, and the way out.
        why: &'static str,
    },
    /// The versions of a row differ in columns that have no rule. Nothing was written.
    #[error(
        "the versions of a row of {table} differ in {}: give each of these columns a field and a \
         rule in TableRef::rules, or replace the versions with write() and their context",
        columns.join(", ")
    )]
    Conflict {
        /// The table.
        table: String,
        /// The columns, sorted by name.
        columns: Vec<String>,
    },
    /// The read of a change may have missed values that the edit depends on. Nothing was written.
    /// This error is transient.
    #[error("{table}: too few replicas of the row are available, and until they return, {why}")]
    Unavailable {
        /// The table.
        table: String,
        /// What the change needs.
        why: &'static str,
    },
    /// The edit is written, but the row may not be renewed. A change that edits nothing tries that
    /// again.
    #[error("the edit is written, but the row may keep its old expiry: {source}")]
    NotRenewed {
        /// Why the renewal has failed.
        source: Box<TableError>,
    },
    /// Another client has changed a row between its read and the conditional write. Nothing was
    /// written. This error is transient.
    #[error(
        "another client has changed a row of {table}, so nothing was written: call again, or use \
         Session::transact, which repeats its function"
    )]
    Contended {
        /// The table. For a transaction, it is the first of its tables.
        table: String,
    },
    /// No attempt of a transaction has succeeded within its timeout. This call has written nothing.
    #[error("the transaction was not applied within {timeout:?}: {}", last_cause(source))]
    TimedOut {
        /// The timeout.
        timeout: Duration,
        /// Why the last attempt has failed.
        source: Box<TableError>,
    },
    /// A transaction may have been applied, or may still be.
    #[error(
        "the outcome of the transaction is unknown, and it is safe to repeat only with the same id \
         in once(): {source}"
    )]
    OutcomeUnknown {
        /// Why the driver could not find out.
        source: Box<TableError>,
    },
    /// The id of a transaction is stored with `done = false`, so it never will be applied.
    #[error("{table} records that the transaction with this id was given up: use a new id")]
    IdRefused {
        /// The table of ids.
        table: String,
    },
    /// The driver never returns this error. It exists for programs that name it.
    #[error("writing {table}: the write is stored, but may have lost to an earlier one: {why}")]
    Unconfirmed {
        /// The table.
        table: String,
        /// Why the driver could not rule that out.
        why: String,
    },
}

/// Returns the "may have been applied" suffix, unless the text of `source` already has it.
fn lives_on(source: &ExecuteError) -> &'static str {
    let says_so = matches!(source, ExecuteError::Server(error) if error.kind.counts().is_some());
    if source.may_have_applied() && !says_so { "; the write may have been applied" } else { "" }
}

/// Omits the advice of [`TableError::Contended`], which does not suit a transaction.
fn last_cause(source: &TableError) -> String {
    match source {
        TableError::Contended { .. } => "other clients keep changing its rows".to_owned(),
        // Such an attempt has been ruled out since.
        source if source.may_have_applied() => "its last attempt got no result".to_owned(),
        source => source.to_string(),
    }
}

impl TableError {
    /// Whether a failed write may still have been applied. Check this before retrying.
    ///
    /// Repeating a write with the same value and context loses nothing. At worst it creates a
    /// duplicate sibling.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use starling_driver::{ExecuteError, TableError};
    ///
    /// let table = "shop.carts".to_owned();
    /// let source = ExecuteError::Silent { node: None, waited: Duration::from_secs(3) };
    /// assert!(TableError::Write { table, source }.may_have_applied());
    /// ```
    pub fn may_have_applied(&self) -> bool {
        match self {
            Self::Write { source, .. } => source.may_have_applied(),
            Self::Increment { source, .. } => source.may_have_applied(),
            Self::Value { was_written, .. } => *was_written,
            Self::NotRenewed { .. } | Self::OutcomeUnknown { .. } | Self::Unconfirmed { .. } => {
                true
            }
            _ => false,
        }
    }

    /// Whether the operation can be retried immediately without being applied twice.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use starling_driver::{ExecuteError, TableError};
    ///
    /// let table = "shop.carts".to_owned();
    /// let source = ExecuteError::Silent { node: None, waited: Duration::from_secs(3) };
    /// assert!(TableError::Read { table, source }.is_retry_safe());
    /// ```
    pub fn is_retry_safe(&self) -> bool {
        !self.may_have_applied()
    }

    /// Whether the error is transient: the request is valid, but nodes were down, slow or
    /// overloaded.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use starling_driver::{ExecuteError, TableError};
    ///
    /// let table = "shop.carts".to_owned();
    /// let source = ExecuteError::Silent { node: None, waited: Duration::from_secs(3) };
    /// assert!(TableError::Read { table, source }.is_passing());
    /// assert!(!TableError::NoTable { table: "shop.carts".to_owned() }.is_passing());
    /// ```
    pub fn is_passing(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::Contended { .. } | Self::TimedOut { .. })
            || self.execute_error().is_some_and(ExecuteError::is_passing)
    }

    /// Returns the underlying server or connection error, which has the node, the consistency level
    /// and the replica counts.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use starling_driver::{ExecuteError, TableError};
    ///
    /// let table = "shop.carts".to_owned();
    /// let source = ExecuteError::Silent { node: None, waited: Duration::from_secs(3) };
    /// let error = TableError::Read { table, source: source.clone() };
    /// assert_eq!(error.execute_error(), Some(&source));
    /// ```
    pub fn execute_error(&self) -> Option<&ExecuteError> {
        match self {
            Self::Read { source, .. }
            | Self::Write { source, .. }
            | Self::Position { source, .. } => Some(source),
            Self::Increment { source, .. } => Some(source.execute_error()),
            Self::OutcomeUnknown { source } => source.execute_error(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ServerError, ServerErrorKind};

    fn silent() -> ExecuteError {
        ExecuteError::Silent { node: None, waited: Duration::from_secs(3) }
    }

    #[test]
    fn a_timed_out_write_may_have_applied_and_a_timed_out_read_has_no_effect() {
        let write = TableError::Write { table: "k.t".to_owned(), source: silent() };
        assert_eq!(
            write.to_string(),
            "writing k.t: no response within 3s; the write may have been applied"
        );
        assert!(write.may_have_applied() && !write.is_retry_safe() && write.is_passing());
        let read = TableError::Read { table: "k.t".to_owned(), source: silent() };
        assert_eq!(read.to_string(), "reading k.t: no response within 3s");
        assert!(!read.may_have_applied() && read.is_retry_safe() && read.is_passing());
    }

    #[test]
    fn a_server_error_says_once_whether_the_write_may_have_been_applied() {
        let level = types::Consistency::Quorum;
        for (kind, times) in [
            (ServerErrorKind::Server, 1),
            (ServerErrorKind::Truncate, 1),
            (ServerErrorKind::WriteTimeout { level, required: 2, received: 1 }, 1),
            (ServerErrorKind::Unavailable { level, required: 2, alive: 1 }, 0),
            (ServerErrorKind::Invalid, 0),
        ] {
            let error = ServerError { node: None, kind, message: "no".to_owned() };
            let source = ExecuteError::Server(Box::new(error));
            let text = TableError::Write { table: "k.t".to_owned(), source }.to_string();
            assert_eq!(text.matches("the write may have been applied").count(), times, "{text}");
        }
    }

    #[test]
    fn an_unsent_request_is_retry_safe_and_not_transient() {
        let outdated = TableError::Outdated { table: "k.t".to_owned() };
        assert!(outdated.is_retry_safe() && !outdated.is_passing());
        assert_eq!(outdated.execute_error(), None);
    }
}
