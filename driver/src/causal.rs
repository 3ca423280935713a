//! Causal sessions: per-row session guarantees at any consistency level.
//!
//! ```text
//! write  ──> context ──┐                        the latest context of each row
//! read   ──> context ──┼──> memory ──> SELECT … USING CONTEXT ?    never an older state
//! token  ──────────────┘       └────> token, for another process
//! ```
//!
//! Invariant: a session's requests for one row run one at a time, and each carries the context of
//! the previous one. Each response therefore includes all earlier ones. The client cannot merge
//! contexts instead, because they are opaque and sealed by the cluster.

mod memory;
mod token;

use std::sync::Arc;

pub(crate) use memory::{Memory, RowGuard};
pub use token::{Token, TokenError};

use crate::{Session, TableRef};

/// The default number of rows whose contexts a session keeps.
const ROWS_MAX: usize = 10_000;

/// A session that gives these guarantees for every row that it touches, even at consistency ONE:
///
/// - *read your writes*: later reads include the session's earlier writes;
/// - *monotonic reads*: later reads include everything that earlier reads returned;
/// - *writes follow reads* and *monotonic writes*: any client that reads one of the session's
///   writes also sees everything that the session had read or written in that row before.
///
/// The guarantees hold per row and per `CausalSession` value. Sessions are cheap: create one for
/// each user or unit of work. If no live node can satisfy the guarantees, a read fails with
/// `ReadFailure` instead of returning stale data.
///
/// ```no_run
/// use std::sync::Arc;
///
/// use starling_driver::{
///     CausalSession, Consistency, Context, DeserializeRow, SerializeRow, Session, TableError,
/// };
///
/// #[derive(DeserializeRow, SerializeRow)]
/// #[scylla(crate = starling_driver::scylla)]
/// struct Note {
///     text: String,
/// }
///
/// async fn example(session: Arc<Session>) -> Result<(), TableError> {
///     let mine = CausalSession::new(session);
///     let notes = mine.table("app.notes").at(Consistency::One);
///     let note = Note { text: "hello".to_owned() };
///     notes.key((1,)).write(&note, &Context::nothing()).await?;
///     // The read includes the note, whichever replica responds.
///     assert!(!notes.key((1,)).read::<Note>().await?.is_empty());
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct CausalSession {
    session: Arc<Session>,
    memory: Memory,
}

impl CausalSession {
    /// Creates a session with an empty history.
    ///
    /// ```no_run
    /// use std::sync::Arc;
    ///
    /// use starling_driver::{CausalSession, Session};
    ///
    /// async fn example(session: Arc<Session>) {
    ///     let mine = CausalSession::new(session);
    ///     assert!(mine.token().is_empty());
    /// }
    /// ```
    pub fn new(session: Arc<Session>) -> Self {
        Self { session, memory: Memory::new(ROWS_MAX) }
    }

    /// Creates a session that continues from another session's token.
    ///
    /// ```no_run
    /// use std::sync::Arc;
    ///
    /// use starling_driver::{CausalSession, Session, Token, TokenError};
    ///
    /// fn example(session: Arc<Session>, hex: &str) -> Result<(), TokenError> {
    ///     let token: Token = hex.parse()?;
    ///     let mine = CausalSession::resume(session, &token);
    ///     Ok(())
    /// }
    /// ```
    pub fn resume(session: Arc<Session>, token: &Token) -> Self {
        let memory = Memory::new(ROWS_MAX);
        memory.learn(token);
        Self { session, memory }
    }

    /// Sets how many rows the session tracks (default 10 000). Beyond that, it evicts the least
    /// recently used row, which loses its guarantees. [`CausalSession::forgotten`] counts the
    /// evictions.
    ///
    /// ```no_run
    /// use std::sync::Arc;
    ///
    /// use starling_driver::{CausalSession, Session};
    ///
    /// async fn example(session: Arc<Session>) {
    ///     let mine = CausalSession::new(session).rows_max(100_000);
    /// }
    /// ```
    #[must_use]
    pub fn rows_max(self, rows: usize) -> Self {
        self.memory.set_rows_max(rows);
        self
    }

    /// Returns a handle to a table whose reads and writes have the session's guarantees.
    ///
    /// ```no_run
    /// use std::collections::BTreeSet;
    ///
    /// use starling_driver::{CausalSession, DeserializeRow, SerializeRow, TableError};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     items: BTreeSet<String>,
    /// }
    ///
    /// async fn example(mine: CausalSession) -> Result<(), TableError> {
    ///     let alice = mine.table("shop.carts").key(("alice",));
    ///     println!("{} versions", alice.read::<Cart>().await?.len());
    ///     Ok(())
    /// }
    /// ```
    pub fn table(&self, name: impl Into<String>) -> TableRef<'_> {
        TableRef::new(&self.session, name.into(), Some(&self.memory))
    }

    /// Exports the session's history, so that another process can pass it to
    /// [`CausalSession::resume`]. The token contains keys and contexts, but no values.
    ///
    /// ```no_run
    /// use starling_driver::CausalSession;
    ///
    /// async fn example(mine: CausalSession) {
    ///     let hex = mine.token().to_string();
    ///     // In the other process: `CausalSession::resume(session, &hex.parse()?)`.
    /// }
    /// ```
    pub fn token(&self) -> Token {
        self.memory.token()
    }

    /// Returns how many rows were evicted because the session exceeded its row limit.
    ///
    /// ```no_run
    /// use starling_driver::CausalSession;
    ///
    /// async fn example(mine: CausalSession) {
    ///     if mine.forgotten() > 0 {
    ///         eprintln!(
    ///             "{} rows have no guarantees any more: rows_max is too low",
    ///             mine.forgotten()
    ///         );
    ///     }
    /// }
    /// ```
    pub fn forgotten(&self) -> u64 {
        self.memory.forgotten()
    }

    /// Clears the session's history, so the guarantees restart from now. Use this to recover from
    /// an `expired context` error.
    ///
    /// ```no_run
    /// use std::collections::BTreeSet;
    ///
    /// use starling_driver::{CausalSession, DeserializeRow, SerializeRow, TableError};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     items: BTreeSet<String>,
    /// }
    ///
    /// async fn example(mine: CausalSession) -> Result<(), TableError> {
    ///     let alice = mine.table("shop.carts").key(("alice",));
    ///     let is_expired = |error: TableError| error.to_string().contains("expired context");
    ///     if alice.read::<Cart>().await.is_err_and(is_expired) {
    ///         mine.forget();
    ///         alice.read::<Cart>().await?;
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn forget(&self) {
        self.memory.clear();
    }

    /// Returns the underlying session, which has no causal guarantees.
    ///
    /// ```no_run
    /// use starling_driver::{CausalSession, ExecuteError};
    ///
    /// async fn example(mine: CausalSession) -> Result<(), ExecuteError> {
    ///     let answer = mine.session().execute("SELECT who FROM shop.carts").await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn session(&self) -> &Session {
        &self.session
    }
}
