//! Optimistic transactions: a function reads and edits rows, and one conditional batch commits it.
//!
//! The conditions are the values that the function has read. If one is false, the function runs
//! again. Its error is returned only after the same conditions have held, because it may have seen
//! one row before another transaction and one after it.
//!
//! Invariant: after an attempt of unknown outcome, a call ends with the outcome that the row of its
//! id records, or with [`TableError::OutcomeUnknown`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use scylla::serialize::row::SerializeRow;
use tokio::sync::Mutex;

use super::edits::{Draft, IdRow, RowEditor, Verdict};
use super::options::WriteOptions;
use super::place::RowAccess;
use super::{RowRef, TableError, TableRef, TypedRow};
use crate::Session;
use crate::pace::{Backoff, now};

/// The default of [`Transact::timeout`].
const TIMEOUT: Duration = Duration::from_secs(30);

/// The options of a transaction; see [`Session::transact`].
#[derive(Debug, Clone, Copy)]
#[must_use = "a transaction does nothing until it is run"]
pub struct Transact<'s> {
    session: &'s Session,
    timeout: Duration,
}

/// The options of a transaction that has an id; see [`Transact::once`].
#[derive(Debug, Clone)]
#[must_use = "a transaction does nothing until it is run"]
pub struct TransactOnce<'s, K> {
    options: Transact<'s>,
    id: RowRef<'s, K>,
}

/// How a transaction with an id has succeeded. In each case it has taken effect exactly once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome<R> {
    /// This call has applied it. The value is the function's.
    Applied(R),
    /// An attempt of this call got no result, and the id was then found applied. The function has
    /// no value, because another attempt or another call may be the one that was applied.
    Recovered,
    /// Another call with this id has applied it, and this call has written nothing.
    AlreadyApplied,
}

/// One attempt of a transaction. Its reads see its own edits, which are sent when the function
/// returns.
///
/// Of a table's handle, it uses the name and the [TTL](TableRef::ttl). It reads a row as `SELECT`
/// shows it, and refuses a column in which siblings differ.
pub struct Transaction<'s> {
    session: &'s Session,
    /// `None` once the function has returned.
    draft: Arc<Mutex<Option<Draft<'s>>>>,
}

impl Session {
    /// Begins a transaction, which changes rows of up to 32 CQL partitions of one keyspace
    /// atomically. It is strictly serializable with all conditional writes.
    ///
    /// ```no_run
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Account {
    ///     balance: i64,
    /// }
    ///
    /// async fn pay(session: &Session, id: i64) -> Result<(), TableError> {
    ///     let accounts = session.table("bank.accounts");
    ///     let transfers = session.table("bank.transfers");
    ///     session.transact().once(&transfers, (id,)).run(async |tx| {
    ///         tx.change(&accounts, ("ann",), |ann: &mut Account| ann.balance -= 30).await?;
    ///         tx.change(&accounts, ("bob",), |bob: &mut Account| bob.balance += 30).await
    ///     }).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn transact(&self) -> Transact<'_> {
        Transact { session: self, timeout: TIMEOUT }
    }
}

impl<'s> Transact<'s> {
    /// Sets the time after which no further attempt begins. The default is 30 seconds.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Makes the transaction apply at most once for this id, so that it is safe to repeat.
    ///
    /// `id` is a primary key of `table`, which needs a column `done boolean`. The transaction
    /// inserts that row, with the handle's TTL. The id is protected for as long as the row exists.
    pub fn once<K: SerializeRow>(self, table: &TableRef<'_>, id: K) -> TransactOnce<'s, K> {
        TransactOnce { options: self, id: row_of(self.session, table, id) }
    }

    /// Calls `function` until its edits are applied, and returns the value of that call.
    ///
    /// The function must have no effect outside the transaction, because it may run several times.
    /// An async closure can borrow what it captures, but cannot own or mutate it.
    ///
    /// # Errors
    /// An error of the function is returned if its reads were consistent. Nothing is written after
    /// any error, except [`TableError::OutcomeUnknown`]. [`Self::once`] resolves that case.
    pub async fn run<R, E, F>(self, function: impl FnMut(Transaction<'s>) -> F) -> Result<R, E>
    where
        F: Future<Output = Result<R, E>>,
        E: From<TableError>,
    {
        match Box::pin(self.repeat(None, function)).await? {
            Outcome::Applied(value) => Ok(value),
            Outcome::Recovered | Outcome::AlreadyApplied => unreachable!("these need an id"),
        }
    }

    async fn repeat<R, E, F>(
        self,
        mut id: Option<IdRow<'s>>,
        mut function: impl FnMut(Transaction<'s>) -> F,
    ) -> Result<Outcome<R>, E>
    where
        F: Future<Output = Result<R, E>>,
        E: From<TableError>,
    {
        let began = now();
        let mut pace = Backoff::default();
        let mut is_in_doubt = false;
        let failure = loop {
            let shared = Arc::new(Mutex::new(Some(Draft::default())));
            let attempt = Transaction { session: self.session, draft: Arc::clone(&shared) };
            let result = function(attempt).await;
            let draft = shared.lock().await.take().unwrap_or_default();
            let cause = match Box::pin(draft.commit(id.as_ref(), result.is_ok())).await {
                Ok(Verdict::Applied) => match result {
                    Err(error) if is_in_doubt => break error,
                    result => return result.map(Outcome::Applied),
                },
                Ok(Verdict::Failed { cause, may_be_first }) => match &mut id {
                    Some(id) if may_be_first => match id.outcome().await {
                        Ok(Some(true)) => return Ok(found_applied(is_in_doubt)),
                        Ok(Some(false)) => return Err(id.refused().into()),
                        Ok(None) => cause,
                        Err(error) => error,
                    },
                    _ => cause,
                },
                Err(error) => error,
            };
            is_in_doubt |= cause.may_have_applied();
            if is_in_doubt && id.is_none() {
                return Err(TableError::OutcomeUnknown { source: Box::new(cause) }.into());
            }
            if !cause.is_passing() && !cause.may_have_applied() {
                break cause.into();
            }
            if now() - began >= self.timeout {
                break TableError::TimedOut { timeout: self.timeout, source: Box::new(cause) }
                    .into();
            }
            pace.pause().await;
        };
        let Some(mut id) = id else { return Err(failure) };
        let is_applied = if is_in_doubt {
            let unknown = |source| TableError::OutcomeUnknown { source: Box::new(source) };
            Box::pin(id.settle()).await.map_err(unknown)?
        } else {
            // No batch may have got as far as testing the id.
            match id.outcome().await {
                Ok(Some(false)) => return Err(id.refused().into()),
                outcome => outcome == Ok(Some(true)),
            }
        };
        if is_applied { Ok(found_applied(is_in_doubt)) } else { Err(failure) }
    }
}

impl<'s, K: SerializeRow> TransactOnce<'s, K> {
    /// See [`Transact::timeout`].
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { options: self.options.timeout(timeout), ..self }
    }

    /// Like [`Transact::run`], but it also repeats an attempt of unknown outcome. If the id is
    /// already applied, the function's edits and its error are discarded.
    ///
    /// # Errors
    /// Before it returns an error while an attempt may still arrive, it stores the id with
    /// `done = false`. Later calls with that id fail with [`TableError::IdRefused`]. If that fails
    /// too, it returns [`TableError::OutcomeUnknown`]: call it again with the same id.
    pub async fn run<R, E, F>(
        self,
        function: impl FnMut(Transaction<'s>) -> F,
    ) -> Result<Outcome<R>, E>
    where
        F: Future<Output = Result<R, E>>,
        E: From<TableError>,
    {
        let id = IdRow::open(&self.id).await?;
        Box::pin(self.options.repeat(Some(id), function)).await
    }
}

impl<'s> Transaction<'s> {
    /// Returns a row, or `None` if it is missing.
    pub async fn get<T: TypedRow>(
        &self,
        table: &TableRef<'_>,
        key: impl SerializeRow,
    ) -> Result<Option<T>, TableError> {
        let row = self.open::<T>(table, key).await?;
        let mut draft = self.draft.lock().await;
        draft.as_mut().ok_or_else(|| ended(table))?.get(&row).await
    }

    /// Edits a row, and returns the result of `change`. A missing row starts as nulls, and is an
    /// error if a field cannot be null.
    pub async fn change<T: TypedRow, R>(
        &self,
        table: &TableRef<'_>,
        key: impl SerializeRow,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<R, TableError> {
        let row = self.open::<T>(table, key).await?;
        let mut draft = self.draft.lock().await;
        let (_, result) = draft.as_mut().ok_or_else(|| ended(table))?.change(&row, change).await?;
        Ok(result)
    }

    /// Writes all columns of the type, whether the row exists or not.
    pub async fn put<T: TypedRow>(
        &self,
        table: &TableRef<'_>,
        key: impl SerializeRow,
        value: &T,
    ) -> Result<(), TableError> {
        let row = self.open::<T>(table, key).await?;
        let mut draft = self.draft.lock().await;
        draft.as_mut().ok_or_else(|| ended(table))?.put(&row, value).await
    }

    /// Deletes a row, if it exists. The static columns stay.
    pub async fn delete(
        &self,
        table: &TableRef<'_>,
        key: impl SerializeRow,
    ) -> Result<(), TableError> {
        let row = row_of(self.session, table, key);
        let row = RowEditor::new::<()>(RowAccess::untyped(&row).await?).await?;
        let mut draft = self.draft.lock().await;
        draft.as_mut().ok_or_else(|| ended(table))?.delete(&row).await
    }

    async fn open<T: TypedRow>(
        &self,
        table: &TableRef<'_>,
        key: impl SerializeRow,
    ) -> Result<RowEditor<'s>, TableError> {
        RowEditor::open::<T, _>(&row_of(self.session, table, key)).await
    }
}

impl fmt::Debug for Transaction<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}

/// Keeps only the name and the TTL of a handle.
fn row_of<'s, K>(session: &'s Session, table: &TableRef<'_>, key: K) -> RowRef<'s, K> {
    let options = WriteOptions { is_sloppy: false, ..table.options };
    RowRef { table: TableRef { options, ..session.table(table.name.clone()) }, key }
}

fn found_applied<R>(is_in_doubt: bool) -> Outcome<R> {
    if is_in_doubt { Outcome::Recovered } else { Outcome::AlreadyApplied }
}

fn ended(table: &TableRef<'_>) -> TableError {
    let why = "the transaction's function has returned: use the transaction only inside it";
    TableError::Refused { table: table.name.clone(), why }
}
