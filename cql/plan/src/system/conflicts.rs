//! `system_views.conflicts`: finds rows with siblings or hidden values in this node's local data.
//!
//! ```text
//! tables in id order -> rounds of rows -> rows with concurrent writes
//!                           \ after PAGE_ROUNDS rounds: a page, possibly empty
//! ```
//!
//! Invariant: each page scans a bounded number of rows, and its paging state records where the next
//! page resumes. So a client that pages sees every conflict, and no request scans the whole store.
//!
//! A paging state is valid only on the node that issued it, because other nodes hold different
//! rows.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use repair::version::RowConflicts;
use ring::HostId;
use schema::{Conflict, KeyRange, RowCopy, RowKey, Secret, Table, TableId};
use types::Value;

use super::bound::BoundSelect;
use super::table::{Record, text};
use crate::column::key_relations;
use crate::context::BindContext;
use crate::error::{DamagedKey, PlanError};
use crate::rows::LocalRows;
use crate::seal::{Purpose, SealError, seal};
use crate::using;
use crate::writers::Writers;

/// The number of rows per round.
const ROUND_ROWS: u32 = 1_000;
/// The maximum number of rounds per page.
const PAGE_ROUNDS: u32 = 20;
/// The subject that this table's paging states are sealed for.
const SUBJECT: &[u8] = b"system_views.conflicts";

/// The next local read to execute.
#[derive(Debug, Clone)]
pub struct ConflictsRound {
    /// The keys to read.
    pub range: KeyRange,
    /// The maximum number of rows to return.
    pub rows_max: u32,
}

/// A state machine that assembles one page of conflicts. It performs no I/O.
#[derive(Debug, Clone)]
pub struct ConflictsOp {
    select: BoundSelect,
    /// The tables still to scan. `rest` is the unread part of the first.
    tables: VecDeque<Arc<Table>>,
    rest: KeyRange,
    rounds: u32,
    page_rows: usize,
    /// The remaining LIMIT after earlier pages.
    left: usize,
    found: Vec<Record>,
    writers: Writers,
    host: HostId,
    now_us: i64,
    secret: Secret,
}

impl ConflictsOp {
    pub(super) fn new(select: BoundSelect, request: &BindContext<'_>) -> Result<Self, PlanError> {
        if select.is_total() {
            return Err(PlanError::unsupported("counting or grouping system_views.conflicts"));
        }
        let rows_max = request.limits.page_rows_max;
        let page_rows = request.page_size.map_or(rows_max, |size| size.get().min(rows_max));
        let mut op = Self {
            tables: tables(&select, request),
            rest: KeyRange::all(),
            rounds: 0,
            page_rows: page_rows.max(1) as usize,
            left: select.limit,
            found: Vec::new(),
            writers: Writers::of(request.snapshot),
            host: request.local.host,
            now_us: request.wall_us,
            secret: request.snapshot.value.secrets.current.clone(),
            select,
        };
        op.begin_table();
        if let Some(sealed) = request.paging_state {
            let refused = |source| PlanError::BadPagingState { source };
            let opened = using::opener(request).open(Purpose::Paging, SUBJECT, sealed);
            let (host, content) =
                opened.map_err(refused)?.split_first_chunk().ok_or(refused(SealError::Forged))?;
            if host != op.host.0.as_bytes() {
                return Err(PlanError::PageOfOtherNode);
            }
            op.resume(content).ok_or(refused(SealError::Forged))?;
        }
        Ok(op)
    }

    /// Returns the next read to run, or `None` if the page is complete.
    pub fn next_round(&self) -> Option<ConflictsRound> {
        if self.tables.is_empty() || self.rounds >= PAGE_ROUNDS || self.is_full() {
            return None;
        }
        Some(ConflictsRound { range: self.rest.clone(), rows_max: ROUND_ROWS })
    }

    /// Accepts the rows of a round in key order. `has_more` says whether the table may have further
    /// rows.
    ///
    /// # Errors
    /// Returns [`PlanError::Damaged`] for a corrupt key.
    pub fn on_rows(&mut self, rows: &[(Bytes, RowCopy)], has_more: bool) -> Result<(), PlanError> {
        self.rounds += 1;
        for (key, row) in rows {
            self.take(key, row)?;
            if self.is_full() {
                self.rest = self.rest.after(key);
                return Ok(());
            }
        }
        match rows.last() {
            Some((last, _)) if has_more => self.rest = self.rest.after(last),
            _ => {
                self.tables.pop_front();
                self.begin_table();
            }
        }
        Ok(())
    }

    /// Returns the page and its paging state.
    ///
    /// # Errors
    /// Returns the error of a failed function call.
    pub fn finish(self) -> Result<LocalRows, PlanError> {
        let left = self.left.saturating_sub(self.found.len());
        let next = self.tables.front().filter(|_| left > 0);
        let paging_state = next.map(|table| {
            let mut content = self.host.0.as_bytes().to_vec();
            content.extend_from_slice(&(left as u64).to_be_bytes());
            content.extend_from_slice(&table.id.0.to_be_bytes());
            content.extend_from_slice(self.rest.start());
            seal(&self.secret, Purpose::Paging, SUBJECT, self.now_us, &content).into()
        });
        Ok(LocalRows { paging_state, ..self.select.rows(self.found)? })
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.page_rows.min(self.left)
    }

    fn take(&mut self, key: &Bytes, row: &RowCopy) -> Result<(), PlanError> {
        let (Some(table), Some(row)) = (self.tables.front(), row.as_siblings()) else {
            return Ok(());
        };
        let RowConflicts { columns, writes: living } = table.conflicts_in(row, self.now_us);
        if living.len() < 2 {
            return Ok(());
        }
        let damaged = || DamagedKey { len: key.len() };
        let key = RowKey::read(key.clone()).map_err(|_| damaged())?;
        let times = living.iter().map(|version| version.write_time / 1_000);
        let (oldest, newest) = (times.clone().min(), times.max());
        let at: BTreeSet<_> =
            living.iter().map(|version| self.writers.name(version.dot.actor.store)).collect();
        let siblings = i32::try_from(living.len()).unwrap_or(i32::MAX);
        let mut record = vec![
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("token", Value::Bigint(key.token().value())),
            ("key", text(key_relations(table, &key).ok_or_else(damaged)?)),
            ("siblings", Value::Int(siblings)),
            ("written_at", Value::Set(at.into_iter().map(text).collect())),
        ];
        let names = table.columns.iter().filter(|column| columns.contains(&column.id.0));
        let names: BTreeSet<_> = names.map(|column| &column.name).collect();
        if !names.is_empty() {
            record.push(("columns", Value::Set(names.into_iter().map(text).collect())));
        }
        record.extend(oldest.map(|at| ("oldest", Value::Timestamp(at))));
        record.extend(newest.map(|at| ("newest", Value::Timestamp(at))));
        if self.select.matches(&record) {
            self.found.push(record);
        }
        Ok(())
    }

    fn begin_table(&mut self) {
        if let Some(table) = self.tables.front() {
            self.rest = table.table_epoch().range();
        }
    }

    /// Resumes where the previous page ended. Returns `None` if the paging state is malformed.
    fn resume(&mut self, content: &[u8]) -> Option<()> {
        let (left, content) = content.split_first_chunk()?;
        let (id, start) = content.split_first_chunk()?;
        self.left = usize::try_from(u64::from_be_bytes(*left)).ok()?;
        let id = TableId(u32::from_be_bytes(*id));
        while self.tables.front().is_some_and(|table| table.id < id) {
            self.tables.pop_front();
        }
        self.begin_table();
        if self.tables.front().is_some_and(|table| table.id == id) {
            let from = KeyRange::from(Bytes::copy_from_slice(start));
            self.rest = from.within(&self.rest);
        }
        Some(())
    }
}

/// Returns the siblings tables and merge tables that the WHERE clause allows, sorted by id.
fn tables(select: &BoundSelect, request: &BindContext<'_>) -> VecDeque<Arc<Table>> {
    let is_wanted = |column: &str, name: &str| {
        select.allowed(column).is_none_or(|allowed| allowed.contains(name.as_bytes()))
    };
    let all = request.snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
    let mut tables: Vec<_> = all
        .filter(|table| table.conflict != Conflict::Lww)
        .filter(|table| is_wanted("keyspace_name", &table.keyspace))
        .filter(|table| is_wanted("table_name", &table.name))
        .cloned()
        .collect();
    tables.sort_by_key(|table| table.id);
    tables.into()
}

#[cfg(test)]
mod tests;
