//! Writes the rows of a page to the target, in unlogged batches.
//!
//! Invariant: a list, a counter or a sibling is written only after a lookup of its row, and every
//! retry looks again. Writing a page twice therefore doubles nothing. One read shows that a token
//! range is empty, so a first import looks up few single rows.
//!
//! A write without a response may be on any one replica, or still in flight. The next lookup waits
//! for [`SETTLE_TIME`] and reads at `ALL`. A further round then corrects what arrived even later.

use std::time::Duration;

use driver::{ConflictMode, Request, Session};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use shell::common::clock::wall_us;
use shell::common::ranges::TokenRange;
use types::Consistency;

use super::edits::{Edit, Stale, Verb, edits};
use super::error::ImportError;
use super::layout::Layout;
use super::marker;
use super::reader::{Reader, is_invalid};
use super::row::Row;
use super::state::Tally;
use super::statements::Statements;
use super::{RETRIES, say};

/// How long a write without a response is given to arrive. It is a node's default write timeout.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The rows and the estimated bytes of a batch, unless it has only one row.
const BATCH_ROWS_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 512 << 10;
/// The bytes that one batch may rewrite in a merge table, where each statement rewrites its row.
const REWRITTEN_BYTES_MAX: usize = 16 << 20;
/// How many batches of one page are in flight.
const BATCHES_AT_ONCE: usize = 4;

/// Writes the rows or the static columns of one table.
pub(super) struct Writer<'a> {
    layout: &'a Layout,
    source: &'a Reader<'a>,
    target: &'a Reader<'a>,
    session: &'a Session,
    statements: Statements,
    stale: Stale,
    /// The consistency level of the first lookup of a row.
    level: Consistency,
}

/// How the target's rows are looked up.
#[derive(Debug, Clone, Copy)]
struct Lookup {
    level: Consistency,
    /// The target has no rows with a greater token.
    last_token: i64,
}

impl<'a> Writer<'a> {
    pub(super) async fn new(
        layout: &'a Layout,
        (source, target): (&'a Reader<'a>, &'a Reader<'a>),
        stale: Stale,
    ) -> Result<Self, ImportError> {
        let endpoint = target.endpoint;
        let statements = Statements::prepare(endpoint, layout).await?;
        // An earlier import may have written a row to a single replica.
        let level = if layout.planned.exists { Consistency::All } else { endpoint.level };
        Ok(Self { layout, source, target, session: endpoint.session, statements, stale, level })
    }

    /// Writes rows that are in token order.
    pub(super) async fn write(&self, rows: &[Row]) -> Result<Tally, ImportError> {
        let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
            return Ok(Tally::default());
        };
        // The first partition may have begun on the previous page.
        let rest = TokenRange { after: first.token, last: last.token };
        let is_fresh = self.layout.needs_lookups()
            && self.layout.has_same_tokens()
            && rest.after < rest.last
            && self.target.is_empty(rest, self.level).await?;
        let last_token = if is_fresh { first.token } else { i64::MAX };
        let lookup = Lookup { level: self.level, last_token };
        let batches = stream::iter(batches(rows)).map(|rows| self.write_batch(rows, lookup));
        let add = |sum: Tally, tally| async move { Ok(sum.plus(tally)) };
        batches.buffer_unordered(BATCHES_AT_ONCE).try_fold(Tally::default(), add).await
    }

    /// Writes rows together. If the target refuses that, it finds and reports the invalid ones.
    async fn write_batch(&self, rows: &[Row], lookup: Lookup) -> Result<Tally, ImportError> {
        let why = match self.write_with_retries(rows, lookup).await {
            Ok(replaced) => return Ok(Tally { replaced, ..Tally::of(rows, self.layout) }),
            Err(ImportError::Target(error)) if is_invalid(&error) => error.to_string(),
            Err(error @ (ImportError::Value(_) | ImportError::Siblings { .. })) => {
                error.to_string()
            }
            Err(error) => return Err(error),
        };
        if let [row] = rows {
            let (table, key) = (self.layout.shown(), self.layout.shown_key(&row.key));
            say(&format!("{table}: {key}: not imported: {why}"));
            return Ok(Tally { refused: 1, ..Tally::default() });
        }
        let (mut tally, lookup) = (Tally::default(), Lookup { last_token: i64::MAX, ..lookup });
        for row in rows.chunks(1) {
            tally = tally.plus(Box::pin(self.write_batch(row, lookup)).await?);
        }
        Ok(tally)
    }

    /// Returns how many rows have replaced different ones.
    async fn write_with_retries(&self, rows: &[Row], lookup: Lookup) -> Result<u64, ImportError> {
        let (mut attempts, mut lookup) = (RETRIES.begin(), lookup);
        let mut may_arrive_late = false;
        loop {
            match self.attempt(rows, lookup).await {
                Ok(_) if may_arrive_late => may_arrive_late = false,
                Err(ImportError::Write(error)) if attempts.again(&error).await => {
                    lookup.last_token = i64::MAX;
                    if error.may_have_applied() && self.layout.needs_lookups() {
                        (lookup.level, may_arrive_late) = (Consistency::All, true);
                    }
                }
                Err(ImportError::Write(error)) => return Err(ImportError::Target(error)),
                outcome => return outcome,
            }
            if may_arrive_late {
                tokio::time::sleep(SETTLE_TIME).await;
            }
        }
    }

    async fn attempt(&self, rows: &[Row], lookup: Lookup) -> Result<u64, ImportError> {
        rows.iter().try_for_each(|row| row.check(self.layout))?;
        let is_known = |row: &Row| self.layout.needs_lookups() && row.token <= lookup.last_token;
        let (known, fresh) = rows.split_at(rows.partition_point(is_known));
        let found = try_join_all(known.iter().map(|row| self.look_up(row, lookup.level))).await?;
        let found = found.iter().flatten().map(|(row, present)| (row, present.as_ref()));
        let is_replaced = |(row, present): &(&Row, Option<&Row>)| {
            !self.layout.is_lww()
                && present.is_some_and(|it| row.difference(it, self.layout).is_some())
        };
        let replaced = found.clone().filter(is_replaced).count();
        self.send_rows(found.chain(fresh.iter().map(|row| (row, None)))).await?;
        Ok(replaced as u64)
    }

    /// Deletes a row of the target. Only an LWW table uses the time. It does not retry.
    pub(super) async fn delete(&self, present: &Row, time_us: i64) -> Result<(), ImportError> {
        self.send_each(present, vec![Edit::bare(Verb::Delete, time_us)], Some(present)).await
    }

    /// Writes rows, each over the row that the target has. It does not retry.
    pub(super) async fn send_rows<'r>(
        &self,
        rows: impl IntoIterator<Item = (&'r Row, Option<&'r Row>)>,
    ) -> Result<(), ImportError> {
        let (mut batch, mut sequences, now_us) = (Vec::new(), Vec::new(), wall_us());
        for (row, present) in rows {
            row.check(self.layout)?;
            let bytes = row.bytes().max(present.map_or(0, Row::bytes));
            let is_batched = bytes <= BATCH_BYTES_MAX;
            let edits = edits(self.layout, row, present, self.stale, is_batched)?;
            let edits_max = match self.layout.target.mode {
                ConflictMode::Lww => usize::MAX,
                ConflictMode::Merge => REWRITTEN_BYTES_MAX / bytes,
                _ => 1,
            };
            if !is_batched || edits.len() > edits_max {
                sequences.push(self.send_each(row, edits, present));
                continue;
            }
            let context = present.and_then(|it| it.context.as_ref());
            for edit in edits {
                batch.push(self.statements.bind(edit, &row.key, context, now_us)?);
            }
        }
        // No request is abandoned after an error, because a retry must come after all of them.
        let (batch, sequences) =
            futures::join!(self.send(batch), futures::future::join_all(sequences));
        sequences.into_iter().chain([batch]).collect()
    }

    /// Returns the row to write and the target's row, or `None` if nothing is to be written.
    async fn look_up(
        &self,
        row: &Row,
        level: Consistency,
    ) -> Result<Option<(Row, Option<Row>)>, ImportError> {
        let Some(present) = self.target.row_at(&row.key, level).await? else {
            return Ok(Some((row.clone(), None)));
        };
        let differs = |row: &Row| row.difference(&present, self.layout).is_some();
        // The application may have written to both sides since the source was read.
        let row = if differs(row) { self.source.row(&row.key).await? } else { Some(row.clone()) };
        // An unreported lifetime cannot be compared, so the user's choice goes to equal rows too.
        let needs_marker = |row: &Row| marker::is_in_doubt(self.layout, row);
        let row = row.filter(|row| self.layout.is_lww() || differs(row) || needs_marker(row));
        Ok(row.map(|row| (row, Some(present))))
    }

    async fn send(&self, batch: Vec<Request>) -> Result<(), ImportError> {
        if batch.is_empty() {
            return Ok(());
        }
        self.session.execute_batch(batch).await.map_err(ImportError::Write)
    }

    /// Sends the statements of a row one after the other, because they are too large for a batch or
    /// need each other's contexts.
    async fn send_each(
        &self,
        row: &Row,
        edits: Vec<Edit>,
        present: Option<&Row>,
    ) -> Result<(), ImportError> {
        let mut context = present.and_then(|it| it.context.clone());
        for edit in edits {
            if edit.verb == Verb::Set && self.layout.target.keeps_siblings() {
                // An UPDATE must not replace a version that the application has added.
                let written = self.target.row(&row.key).await?;
                let Some(only) = written.filter(|it| it.versions.len() == 1) else { break };
                context = only.context;
            }
            let request =
                self.statements.bind(edit, &row.key, context.take().as_ref(), wall_us())?;
            self.session.execute(request).await.map_err(ImportError::Write)?;
        }
        Ok(())
    }
}

/// Splits rows into batches. Neighbors on the ring mostly have the same replicas.
fn batches(mut rows: &[Row]) -> impl Iterator<Item = &[Row]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = rows.iter().take(BATCH_ROWS_MAX).take_while(|row| {
            bytes += row.bytes();
            bytes <= BATCH_BYTES_MAX
        });
        let count = fitting.count().max(1);
        rows.split_off(..count)
    })
}
