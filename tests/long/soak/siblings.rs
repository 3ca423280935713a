//! Hot rows of a siblings table, which several clients read and then write with the context.
//!
//! A row is a grow-only counter with one column per writer. Siblings are resolved by taking the
//! maximum of each column, so a lost write shows as a column that is too low.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::cql::blob_literal;
use harness::wait;

use super::report::Size;
use super::session::Session;
use super::{WRITERS, Workload};

pub(super) const TABLE: &str = "CREATE TABLE soak.hot (id int PRIMARY KEY, a int, b int, \
                                c int) WITH conflict = 'siblings'";

/// How long a failed logged batch may stay partial before its replay must have completed it.
const REPLAY_LIMIT: Duration = Duration::from_mins(1);

/// Increments one writer's column. Several rows are written in a logged batch.
pub(super) struct HotRows {
    writer: usize,
    ids: &'static [i32],
    acknowledged: i64,
    sent: i64,
    /// Since when the rows have had different values in the writer's column.
    partial_since: Option<Instant>,
}

/// A row with its siblings resolved.
struct ResolvedRow {
    id: i32,
    counts: [i64; WRITERS],
    context: Vec<u8>,
}

impl HotRows {
    pub(super) fn new(writer: usize, ids: &'static [i32]) -> Self {
        Self { writer, ids, acknowledged: 0, sent: 0, partial_since: None }
    }

    /// Reads and checks the rows. Returns `None` while a failed batch awaits its replay.
    fn read_all(&mut self, session: &mut Session<'_>) -> Result<Option<Vec<ResolvedRow>>> {
        let rows: Vec<_> = self.ids.iter().map(|id| read(session, *id)).collect::<Result<_>>()?;
        let own: Vec<_> = rows.iter().map(|row| row.counts[self.writer]).collect();
        let allowed = self.acknowledged..=self.sent;
        ensure!(own.iter().all(|it| allowed.contains(it)), "counts {own:?} are not in {allowed:?}");
        if own.iter().all(|count| *count == own[0]) {
            self.partial_since = None;
            return Ok(Some(rows));
        }
        let since = self.partial_since.get_or_insert_with(wait::now);
        ensure!(since.elapsed() < REPLAY_LIMIT, "a logged batch stays partial: counts {own:?}");
        Ok(None)
    }

    fn insert(&self, row: &ResolvedRow) -> String {
        let mut counts = row.counts;
        counts[self.writer] = self.sent;
        let (id, [a, b, c]) = (row.id, counts);
        let context = blob_literal(&row.context);
        format!(
            "INSERT INTO soak.hot (id, a, b, c) VALUES ({id}, {a}, {b}, {c}) \
             USING CONTEXT {context}"
        )
    }
}

impl Workload for HotRows {
    fn period(&self) -> Duration {
        Duration::from_millis(250)
    }

    fn step(&mut self, session: &mut Session<'_>) -> Result<()> {
        let Some(rows) = self.read_all(session)? else { return Ok(()) };
        self.sent += 1;
        let inserts: Vec<_> = rows.iter().map(|row| self.insert(row)).collect();
        match &inserts[..] {
            [insert] => session.write(insert)?,
            _ => session.write(&format!("BEGIN BATCH {}; APPLY BATCH", inserts.join("; ")))?,
        }
        self.acknowledged = self.sent;
        Ok(())
    }

    fn verify(&mut self, session: &mut Session<'_>) -> Result<()> {
        while self.read_all(session)?.is_none() {
            std::thread::sleep(self.period());
        }
        Ok(())
    }
}

fn read(session: &mut Session<'_>, id: i32) -> Result<ResolvedRow> {
    let select = format!("SELECT a, b, c, context() AS context FROM soak.hot WHERE id = {id}");
    let siblings = session.read(&select)?;
    let context = siblings.bytes(0, "context")?.to_vec();
    session.record(Size::ContextBytes, context.len() as u64);
    let mut counts = [0; WRITERS];
    for sibling in 0..siblings.count() {
        for (column, count) in counts.iter_mut().enumerate() {
            // A row that was never written is returned as nulls, with a context.
            if siblings.cells[sibling][column].is_some() {
                *count = siblings.integer_at(sibling, column)?.max(*count);
            }
        }
    }
    Ok(ResolvedRow { id, counts, context })
}
