//! Increments that count exactly once, through idempotency keys.
//!
//! ```text
//! SELECT idempotency_key() … ──> UPDATE … USING IDEMPOTENCY KEY ? ──> counted
//!        ^                          │                ^      │
//!        └── certainly not applied ─┘                └──────┘ may have been applied
//! ```
//!
//! A key names one replica, which stores a receipt with the increment and recognizes a repetition.
//! `attempts` decides which key the next attempt uses.

mod attempts;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use scylla::serialize::row::SerializeRow;
use types::Consistency;

use self::attempts::Attempts;
use crate::pace::Backoff;
use crate::retry::Retry;
use crate::table::quote;
use crate::values::{Cell, Values};
use crate::{Answer, BindError, ExecuteError, Prepared, Request, Session};

/// The name that the server gives to the marker of `USING IDEMPOTENCY KEY ?`.
const KEY_MARKER: &str = "[idempotency_key]";

/// The default time limit. It covers the restart of a node, and receipts live much longer.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// A prepared `UPDATE … USING IDEMPOTENCY KEY ?`; see [`Session::increment`].
#[derive(Debug, Clone)]
pub struct PreparedIncrement {
    update: Prepared,
    /// Selects a new idempotency key. Its markers are the partition key.
    new_key: Prepared,
    /// The index of the idempotency key among the markers of `update`.
    key_marker: usize,
    /// The indexes of the partition key's columns among the markers of `update`.
    partition_markers: Vec<usize>,
}

/// An increment with its values, to be executed once; see [`Session::increment`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Increment<'p> {
    statement: &'p PreparedIncrement,
    /// A value for each marker. The idempotency key is null.
    values: Values,
    level: Option<Consistency>,
    time_limit: Duration,
}

/// Why an increment failed, and whether it may have counted.
///
/// ```
/// use starling_driver::{ExecuteError, IncrementError};
///
/// let cause = ExecuteError::NotConnected { why: "refused".to_owned() };
/// assert!(!IncrementError::NotApplied(cause.clone()).may_have_applied());
/// assert!(IncrementError::Unknown(cause).may_have_applied());
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IncrementError {
    /// No attempt was applied, so the increment can be executed again.
    #[error("nothing was written: {0}")]
    NotApplied(ExecuteError),
    /// An attempt may have been applied. The increment counts once or not at all, so executing it
    /// again may count it twice.
    #[error("the increment may or may not have counted: {0}")]
    Unknown(ExecuteError),
}

impl IncrementError {
    /// Whether the increment may have counted.
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Returns the error of the last attempt. It says nothing about earlier attempts.
    pub fn execute_error(&self) -> &ExecuteError {
        match self {
            Self::NotApplied(error) | Self::Unknown(error) => error,
        }
    }
}

impl Session {
    /// Prepares an UPDATE for [`Session::increment`]. The statement must have
    /// `USING IDEMPOTENCY KEY ?`, and a bind marker for each column of the partition key.
    pub async fn prepare_increment(&self, text: &str) -> Result<PreparedIncrement, ExecuteError> {
        let unfit = |what: &str| ExecuteError::Unsent { why: format!("an increment needs {what}") };
        let mut update = self.prepare(text).await?;
        // Another policy could repeat an attempt and hide that the first may have been applied.
        update.statement.set_retry_policy(Some(Arc::new(Retry)));
        let key_marker = update.markers().iter().position(|marker| marker.name == KEY_MARKER);
        let key_marker = key_marker.ok_or_else(|| unfit("USING IDEMPOTENCY KEY ?"))?;
        let mut partition = update.statement.get_variable_pk_indexes().to_vec();
        partition.sort_by_key(|column| column.sequence);
        let table = update.statement.get_table_spec().filter(|_| !partition.is_empty());
        let table = table.ok_or_else(|| unfit("a marker for each column of the partition key"))?;
        let select = self.key_query(table.ks_name(), table.table_name()).await?;
        let new_key = self.prepare(&select).await?;
        let partition_markers = partition.iter().map(|column| column.index.into()).collect();
        Ok(PreparedIncrement { update, new_key, key_marker, partition_markers })
    }

    /// Executes an UPDATE of counters so that it counts exactly once. The driver fetches an
    /// idempotency key, and retries after timeouts, lost connections and unavailable replicas
    /// until the [time limit](Increment::within). The role needs `SELECT` and `MODIFY`.
    ///
    /// If the future is dropped before it completes, the increment counts once or not at all.
    ///
    /// ```no_run
    /// use starling_driver::{IncrementError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let add = "UPDATE site.hits USING IDEMPOTENCY KEY ? SET n = n + ? WHERE page = ?";
    ///     let add = session.prepare_increment(add).await?;
    ///     // The driver binds the idempotency key, so there is no value for it.
    ///     match session.increment(add.bind_values((1_i64, "/"))?).await {
    ///         Ok(_) => println!("counted once"),
    ///         Err(IncrementError::NotApplied(cause)) => println!("not counted: {cause}"),
    ///         Err(IncrementError::Unknown(cause)) => println!("counted at most once: {cause}"),
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn increment(&self, increment: Increment<'_>) -> Result<Answer, IncrementError> {
        let mut attempts = Attempts::default();
        let retried = async {
            let mut backoff = Backoff::default();
            // If the requests waited themselves, the time limit would make their outcome unknown.
            let mut forming = self.forming_wait(None);
            loop {
                match self.attempt_increment(&increment, &mut attempts).await {
                    Ok(answer) => return Ok::<_, IncrementError>(answer),
                    Err(error) if forming.allows_retry(&error) => attempts.record(error),
                    Err(error) => attempts.fail(error)?,
                }
                backoff.pause().await;
            }
        };
        let outcome = tokio::time::timeout(increment.time_limit, retried).await;
        outcome.unwrap_or_else(|_| Err(attempts.expire(increment.time_limit)))
    }

    async fn attempt_increment(
        &self,
        increment: &Increment<'_>,
        attempts: &mut Attempts,
    ) -> Result<Answer, ExecuteError> {
        let key = if let Some(key) = attempts.key_to_repeat() {
            key
        } else {
            let answer =
                self.execute(increment.key_request().forming_limit(Duration::ZERO)).await?;
            let key = answer.rows.first().and_then(|row| row.raw(0)).cloned();
            key.ok_or_else(|| ExecuteError::malformed("it has no idempotency key"))?
        };
        attempts.send(key.clone());
        self.execute(increment.update_request(key).forming_limit(Duration::ZERO)).await
    }

    /// Returns the statement that selects an idempotency key for a partition of this table.
    async fn key_query(&self, keyspace: &str, table: &str) -> Result<String, ExecuteError> {
        if !self.knows_table(keyspace, table) {
            self.refresh().await?;
        }
        let relations = self.with_table(keyspace, table, |table| {
            let relations = table.partition_key.iter().map(|name| format!("{} = ?", quote(name)));
            relations.collect::<Vec<_>>().join(" AND ")
        });
        let table = format!("{}.{}", quote(keyspace), quote(table));
        let missing = || ExecuteError::Unsent { why: format!("there is no table {table}") };
        let relations = relations.ok_or_else(missing)?;
        Ok(format!("SELECT idempotency_key() FROM {table} WHERE {relations}"))
    }
}

impl PreparedIncrement {
    /// Binds Rust values to all markers except the idempotency key, like
    /// [`Prepared::bind_values`]. The amount for a counter is an `i64`.
    pub fn bind_values(&self, values: impl SerializeRow) -> Result<Increment<'_>, BindError> {
        let mut markers = self.update.statement.get_variable_col_specs().as_slice().to_vec();
        markers.remove(self.key_marker);
        let values = Values::serialized(&values, &markers);
        Ok(self.increment(values.map_err(|why| BindError::Mismatch { why })?))
    }

    /// Binds serialized values to all markers except the idempotency key. `None` binds null.
    pub fn bind_raw(&self, values: Vec<Option<Bytes>>) -> Result<Increment<'_>, BindError> {
        let wanted = self.update.markers().len() - 1;
        let given = values.len();
        if given != wanted {
            return Err(BindError::Count { wanted, given });
        }
        Ok(self.increment(values.into()))
    }

    fn increment(&self, mut values: Values) -> Increment<'_> {
        values.0.insert(self.key_marker, Cell::Null);
        Increment { statement: self, values, level: None, time_limit: TIME_LIMIT }
    }
}

impl Increment<'_> {
    /// Overrides the session's consistency level for this increment.
    pub fn at(self, level: Consistency) -> Self {
        Self { level: Some(level), ..self }
    }

    /// Sets the time limit for all attempts together. The default is 30 seconds. The nodes keep
    /// receipts for `counters.receipt_age`, so a longer limit than that does not help.
    pub fn within(self, time_limit: Duration) -> Self {
        Self { time_limit, ..self }
    }

    fn key_request(&self) -> Request {
        let PreparedIncrement { new_key, partition_markers, .. } = self.statement;
        let partition = partition_markers.iter().map(|marker| self.values.0[*marker].clone());
        let request = new_key.request(Values(partition.collect())).idempotent();
        self.level.into_iter().fold(request, Request::at)
    }

    /// The request is not marked idempotent, so that each uncertain attempt returns its error.
    fn update_request(&self, key: Bytes) -> Request {
        let mut values = self.values.clone();
        values.0[self.statement.key_marker] = Cell::Value(key);
        self.level.into_iter().fold(self.statement.update.request(values), Request::at)
    }
}
