//! Sends the requests of a change stream: the polls, and the reads of rows.
//!
//! Every statement is a `SELECT *`, so its result has the columns that the table has at that time.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use scylla::deserialize::row::DeserializeRow;
use scylla::frame::response::result::ColumnSpec;
use scylla::response::query_result::QueryResult;
use types::Consistency;

use super::{ChangePosition, ChangesRef, Event, EventKind, Items};
use crate::kind::counters_as_bigints;
use crate::pace::Backoff;
use crate::stream::decode_cells;
use crate::table::cells::Cells;
use crate::table::place::{full_name, statements_of};
use crate::table::shape::{Shape, short_name};
use crate::table::statements::Statements;
use crate::table::{TableError, TypedRow, quote};
use crate::{Answer, Column, ExecuteError, Pages, Row, ServerErrorKind};

/// The pause after a page without events.
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of log entries in a page.
const PAGE_ENTRIES: u32 = 1_000;
/// The maximum number of attempts of one request. The pauses between them add up to five minutes.
const ATTEMPTS_MAX: u32 = 1_200;
/// A warning reports the failure of this attempt.
const WARNING_ATTEMPT: u32 = 8;
/// The columns that follow those of the table, in this order.
const CHANGE_COLUMNS: [&str; 5] =
    ["change_kind()", "change_id()", "change_position()", "change_is_repair()", "change_details()"];
/// The protocol's code for a statement that must be prepared again, as after an ALTER TABLE.
const UNPREPARED: i32 = 0x2500;

/// Converts rows of a result to values.
pub(super) type Decode<T> = fn(&Reader<'_>, &QueryResult, Vec<Row>) -> Result<Vec<T>, TableError>;

/// A table whose changes are read.
pub(super) struct Reader<'s> {
    options: ChangesRef<'s>,
    statements: Arc<Statements>,
    /// The quoted names of the key columns, which ALTER TABLE can change.
    key_names: Mutex<Vec<String>>,
    /// The last warning, which is not reported again.
    warned: Mutex<String>,
}

/// The response to one poll.
pub(super) struct ChangePage {
    pub(super) events: Vec<Event>,
    pub(super) position: ChangePosition,
    pub(super) result: QueryResult,
    /// Whether more events may follow although the page has none.
    is_pending: bool,
}

/// A statement with its values, and how far its result has been read.
pub(super) struct Query<'s> {
    kind: QueryKind,
    text: String,
    values: Cells,
    pages: Option<Pages<'s>>,
}

#[derive(Clone, Copy)]
enum QueryKind {
    Poll,
    Scan,
    /// A read by this many columns of the primary key.
    Select(usize),
}

impl<'s> Reader<'s> {
    fn new(options: ChangesRef<'s>, statements: Arc<Statements>) -> Arc<Self> {
        let key_names =
            Mutex::new(statements.shape.key.iter().map(|column| quote(column.name())).collect());
        Arc::new(Self { options, statements, key_names, warned: Mutex::default() })
    }

    pub(super) async fn typed<T: TypedRow>(
        options: ChangesRef<'s>,
    ) -> Result<Arc<Self>, TableError> {
        let statements = statements_of::<T>(&options.table, Shape::of::<T>).await?;
        Ok(Self::new(options, statements))
    }

    pub(super) async fn untyped(options: ChangesRef<'s>) -> Result<Arc<Self>, TableError> {
        let statements = statements_of::<()>(&options.table, |keyspace, name, table| {
            Ok(Shape::of_key(keyspace, name, table))
        });
        let statements = statements.await?;
        Ok(Self::new(options, statements))
    }

    /// Returns the number of columns of the partition key.
    pub(super) fn partition_len(&self) -> usize {
        self.statements.shape.partition_len
    }

    /// Returns the number of columns of the primary key.
    pub(super) fn key_len(&self) -> usize {
        self.statements.shape.key.len()
    }

    /// Polls for one page after the other.
    pub(super) fn pages(self: Arc<Self>) -> Items<'s, ChangePage> {
        let start = (self.options.after.clone(), false, false, self);
        Box::pin(stream::try_unfold(start, |(after, is_idle, is_pending, reader)| async move {
            if is_idle {
                if reader.options.ends_when_idle && !is_pending {
                    return Ok(None);
                }
                tokio::time::sleep(IDLE_PAUSE).await;
            }
            let page = reader.poll(after).await?;
            let next =
                (Some(page.position.clone()), page.events.is_empty(), page.is_pending, reader);
            Ok(Some((page, next)))
        }))
    }

    pub(super) async fn poll(
        &self,
        after: Option<ChangePosition>,
    ) -> Result<ChangePage, TableError> {
        let values = [after.map(|position| position.0)].into_iter().chain(self.token_bounds());
        let (result, answer) =
            self.fetch(&mut self.query(QueryKind::Poll, values.collect())).await?;
        self.warn(&answer.warnings.join("; "));
        let malformed = || self.failed(ExecuteError::malformed("invalid page of changes"));
        let (events, position) = split_page(&answer, self.key_len()).ok_or_else(malformed)?;
        self.set_key_names(answer.columns.iter().map(|column| &column.name));
        let details = answer.rows.last().and_then(|row| row.raw(answer.columns.len() - 1));
        Ok(ChangePage { events, position, result, is_pending: details.is_some() })
    }

    /// Returns the query for all rows within the token bounds.
    pub(super) fn scan(&self) -> Query<'s> {
        self.query(QueryKind::Scan, self.token_bounds().collect())
    }

    /// Returns the query for the rows with this primary key or partition key.
    pub(super) fn select(&self, key: &Row) -> Query<'s> {
        self.query(QueryKind::Select(key.columns().len()), key.cells().to_vec())
    }

    /// Fetches the next page of a query, and retries transient errors.
    pub(super) async fn fetch(
        &self,
        query: &mut Query<'s>,
    ) -> Result<(QueryResult, Answer), TableError> {
        let mut backoff = Backoff::default();
        let mut attempts = 0;
        loop {
            attempts += 1;
            match self.attempt(query).await {
                Ok(page) => return Ok(page),
                Err(error) if is_transient(&error) && attempts < ATTEMPTS_MAX => {
                    if attempts == WARNING_ATTEMPT {
                        self.warn(&format!("{}; retrying", self.failed(error)));
                    }
                    backoff.pause().await;
                }
                Err(error) => {
                    if attempts >= ATTEMPTS_MAX || !self.follow_rename(query).await {
                        return Err(self.failed(error));
                    }
                }
            }
        }
    }

    pub(super) fn failed(&self, source: ExecuteError) -> TableError {
        let table = self.statements.table.clone();
        let is_about_position = matches!(&source, ExecuteError::Server(error)
            if error.kind == ServerErrorKind::Invalid
                && error.message.starts_with("change position "));
        if is_about_position {
            TableError::Position { table, source }
        } else {
            TableError::Read { table, source }
        }
    }

    async fn attempt(&self, query: &mut Query<'s>) -> Result<(QueryResult, Answer), ExecuteError> {
        let table = &self.options.table;
        let pages = if let Some(pages) = &mut query.pages {
            pages
        } else {
            let statement = self.statements.cached(query.text.clone());
            let prepared = statement.prepared(table.session).await?;
            let request = prepared.request(query.values.clone().into()).idempotent();
            let level = table.level.unwrap_or(Consistency::Quorum);
            query.pages.insert(table.session.pages(request.at(level)))
        };
        let result = pages.fetch_raw().await?;
        Ok((result.clone(), Answer::read(result)?))
    }

    /// Begins a query again if a column that it names was renamed. Returns whether that was so.
    async fn follow_rename(&self, query: &mut Query<'s>) -> bool {
        let session = self.options.table.session;
        let name = &self.statements.quoted_table;
        if let Ok((keyspace, name)) = full_name(name, None)
            && session.refresh().await.is_ok()
        {
            session.with_table(&keyspace, &name, |table| {
                self.set_key_names(table.partition_key.iter().chain(&table.clustering_key));
            });
        }
        let renamed = self.query(query.kind, query.values.clone());
        std::mem::replace(query, renamed).text != query.text
    }

    fn set_key_names<'n>(&self, names: impl Iterator<Item = &'n String>) {
        let mut known = self.key_names.lock().unwrap_or_else(PoisonError::into_inner);
        known.iter_mut().zip(names).for_each(|(known, name)| *known = quote(name));
    }

    fn query(&self, kind: QueryKind, values: Cells) -> Query<'s> {
        let names = self.key_names.lock().unwrap_or_else(PoisonError::into_inner);
        let tokens = self.options.tokens.map_or_else(String::new, |_| {
            let key = names[..self.partition_len()].join(", ");
            format!(" WHERE token({key}) > ? AND token({key}) <= ?")
        });
        let clauses = match kind {
            QueryKind::Poll => format!(" USING CHANGES AFTER ?{tokens} LIMIT {PAGE_ENTRIES}"),
            QueryKind::Scan => tokens,
            QueryKind::Select(len) => format!(" WHERE {} = ?", names[..len].join(" = ? AND ")),
        };
        let text = format!("SELECT * FROM {}{clauses}", self.statements.quoted_table);
        Query { kind, text, values, pages: None }
    }

    /// Returns the values of the token bounds, if there are any.
    fn token_bounds(&self) -> impl Iterator<Item = Option<Bytes>> {
        let bounds = self.options.tokens.into_iter().flatten();
        bounds.map(|token| Some(Bytes::copy_from_slice(&token.to_be_bytes())))
    }

    /// Reports a warning, unless it is empty or equals the last one.
    fn warn(&self, warning: &str) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if *warned != warning {
            warning.clone_into(&mut warned);
            if !warning.is_empty() {
                (self.options.on_warning)(warning);
            }
        }
    }
}

impl Query<'_> {
    pub(super) fn has_more(&self) -> bool {
        self.pages.as_ref().is_none_or(Pages::has_more)
    }
}

/// The [`Decode`] function of dynamic rows.
#[expect(clippy::unnecessary_wraps, reason = "it has the signature of `Decode`")]
pub(super) fn untyped(
    _: &Reader<'_>,
    _: &QueryResult,
    rows: Vec<Row>,
) -> Result<Vec<Row>, TableError> {
    Ok(rows)
}

/// The [`Decode`] function of a Rust type. It ignores the columns that the type does not map.
pub(super) fn typed<T: TypedRow>(
    reader: &Reader<'_>,
    result: &QueryResult,
    rows: Vec<Row>,
) -> Result<Vec<T>, TableError> {
    let Statements { shape, table, .. } = &*reader.statements;
    let unfit = |why: &dyn ToString| TableError::Value {
        table: table.clone(),
        type_name: short_name::<T>(),
        why: why.to_string(),
        was_written: false,
    };
    let result = result.clone().into_rows_result().map_err(|error| unfit(&error))?;
    let all = result.column_specs();
    let mapped = shape.named.iter().filter_map(|column| all.get_by_name(column.name()));
    let (places, mut columns): (Vec<usize>, Vec<ColumnSpec<'_>>) =
        mapped.map(|(place, column)| (place, column.clone())).unzip();
    let check = <T as DeserializeRow<'_, '_>>::type_check;
    if let Err(error) = check(&columns) {
        let as_bigints = counters_as_bigints(&columns).filter(|columns| check(columns).is_ok());
        columns = as_bigints.ok_or_else(|| unfit(&error))?;
    }
    let decode = |row: Row| {
        let cells = places.iter().map(|place| row.raw(*place).cloned()).collect();
        decode_cells(&columns, cells).map_err(|error| unfit(&error))
    };
    rows.into_iter().map(decode).collect()
}

fn is_transient(error: &ExecuteError) -> bool {
    let unprepared = ServerErrorKind::Other { code: UNPREPARED };
    error.is_passing() || matches!(error, ExecuteError::Server(error) if error.kind == unprepared)
}

/// Returns the events and the position of a page, or `None` if the page is malformed.
fn split_page(answer: &Answer, key_len: usize) -> Option<(Vec<Event>, ChangePosition)> {
    let (columns, appended) = answer.columns.split_last_chunk::<{ CHANGE_COLUMNS.len() }>()?;
    if !appended.iter().map(|column| &column.name).eq(CHANGE_COLUMNS) {
        return None;
    }
    let [kind, id, position, is_repair, details] = std::array::from_fn(|at| columns.len() + at);
    let key_columns: Arc<[Column]> = columns.get(..key_len)?.into();
    let columns: Arc<[Column]> = columns.into();
    let event = |row: &Row| {
        Some(Event {
            kind: EventKind::from_name(row.raw(kind)?)?,
            id: row.raw(id)?[..].try_into().ok()?,
            is_repair: row.raw(is_repair)?[..] != [0],
            key: row.prefix(&key_columns),
            row: row.prefix(&columns),
            value: None,
            details: row.raw(details).map(|text| String::from_utf8_lossy(text).into_owned()),
        })
    };
    let (last, rows) = answer.rows.split_last()?;
    let events = rows.iter().map(event).collect::<Option<_>>()?;
    Some((events, ChangePosition(last.raw(position)?.clone())))
}
