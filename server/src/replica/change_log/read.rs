//! Reads the next entries of a change log.
//!
//! Invariant: a page has every entry between the cursor and its end that the consumer needs. If
//! one of them was removed, the answer says so instead.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use repair::changes::{ChangeId, Cursor, LogEntry, LogPage};
use ring::{RunPosition, StoreId};
use schema::{LogId, RowKey};
use serde::{Deserialize, Serialize};

use crate::faults::plant;
use crate::replica::{FetchFailure, Reader, Replica};
use crate::store::change_log::{LocalLogId, StoredEntry};
use crate::store::engine::Family;

/// A store that was down when a position was taken is read from this much earlier, in case its
/// clock has been corrected since.
const MARGIN_US: u64 = 60_000_000;

/// What an entry takes in a message and in memory, apart from its key and value.
const ENTRY_BYTES: usize = 128;

/// A read ends after it has passed over this many bytes of entries that the consumer does not need.
const SKIPPED_BYTES_MAX: usize = 4 << 20;

/// A request for the next entries of one store's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogQuery {
    /// The log.
    pub log: LogId,
    /// The store that the cursor belongs to.
    pub store: StoreId,
    /// `None` asks only for the end of the log.
    pub cursor: Option<Cursor>,
    /// The consumer's cursors in other stores. It needs no entry that they hand over up to there.
    pub passed: BTreeMap<StoreId, u64>,
    /// The first and the last token of the rows that the consumer needs.
    pub tokens: (i64, i64),
    /// The maximum number of entries.
    pub entries_max: usize,
    /// The maximum size of the entries. It applies to the first one too.
    pub bytes_max: usize,
    /// The sender's wall time, which relates [`Cursor::Since`] to the clock of this node.
    pub now_us: u64,
    /// The place of the page that the cursor comes from.
    pub place: Option<RunPosition>,
}

/// The response to a [`LogQuery`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogAnswer {
    /// The next entries.
    Page {
        /// The entries.
        page: LogPage,
        /// The size of the next entry if [`LogQuery::bytes_max`] has kept it out, and otherwise 0.
        next_bytes: usize,
        /// A place of the store that covers the page.
        place: Option<RunPosition>,
    },
    /// Retention has removed entries after the cursor.
    Trimmed,
    /// The store lacks the cursor's place, or its log ends before the cursor.
    RolledBack,
}

/// The store is not the one that was asked for, may have been rolled back, has no such log or
/// cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogUnavailable;

impl LogQuery {
    /// What an entry counts towards [`Self::bytes_max`].
    pub fn size_of(key: &[u8], value: &[u8]) -> usize {
        ENTRY_BYTES + key.len() + value.len()
    }
}

impl Replica {
    /// Reads a change log. A store that is recovering its rows does so too: its own log is whole.
    ///
    /// # Errors
    /// [`LogUnavailable`].
    pub async fn read_log(self: &Arc<Self>, query: LogQuery) -> Result<LogAnswer, LogUnavailable> {
        let logs = self.commits.logs();
        let log = query.log;
        let store = query.store;
        let check = || {
            let identity = self.store_identity();
            let is_known = logs
                .snapshot()
                .is_some_and(|snapshot| snapshot.value.change_logs.get(log).is_some());
            let is_served = identity.store == store && identity.is_confirmed && is_known;
            is_served.then_some(()).ok_or(LogUnavailable)
        };
        check()?;
        let runs = self.commits.runs();
        let engine = self.engine().as_ref();
        if query.place.is_some_and(|place| !runs.has(engine, place, self.faults)) {
            return Ok(LogAnswer::RolledBack);
        }
        let answer = if query.cursor.is_some() {
            self.read(move |reader| reader.log_page(&query)).await.map_err(|_| LogUnavailable)?
        } else {
            // Writes that began before this node knew of the log must be visible to a scan.
            self.wait_for_commits().await.map_err(|_| LogUnavailable)?;
            LogAnswer::Page {
                page: LogPage { until: logs.last(), ..LogPage::default() },
                next_bytes: 0,
                place: Some(self.place_report().place),
            }
        };
        // A log that has ended meanwhile may have been removed.
        check().map(|()| answer)
    }
}

impl Reader<'_> {
    fn log_page(&self, query: &LogQuery) -> Result<LogAnswer, FetchFailure> {
        let logs = self.replica.commits.logs();
        let id = LocalLogId::new(query.log, query.store);
        let last = logs.last();
        let now_us = logs.now_us();
        let trimmed = logs.head(id).trimmed;
        let cursor = query.cursor.as_ref().unwrap_or(const { &Cursor::START });
        let mut is_rolled_back = matches!(*cursor, Cursor::After { number, .. } if number > last);
        plant!(self.replica.faults, OneTimeAsPosition, is_rolled_back = false);
        if is_rolled_back {
            return Ok(LogAnswer::RolledBack);
        }
        let (needed, after) = match *cursor {
            Cursor::After { number, .. } => (number, number),
            Cursor::Since(taken_us) => {
                let taken_us = taken_us.saturating_sub(query.now_us.saturating_sub(now_us));
                let taken_us = taken_us.min(now_us);
                (taken_us, taken_us.saturating_sub(MARGIN_US))
            }
        };
        let mut page = PageBuilder::new(query, last, now_us);
        let range = id.range(after.max(trimmed), last);
        let mut failure = None;
        self.scan_once(Family::Changes, &range, &mut |key, value| match StoredEntry::decode(
            key, value,
        ) {
            Ok(entry) => page.add(&entry),
            Err(error) => {
                failure = Some(self.replica.counters.damaged(key, &error));
                ControlFlow::Break(())
            }
        })?;
        failure.map_or(Ok(()), Err)?;
        if let Some(entry) = page.page.entries.iter().find(|entry| !repair::is_sound(&entry.value))
        {
            return Err(self.replica.counters.damaged(&entry.key, &"a logged row is damaged"));
        }
        // Entries may have been removed during the scan.
        let mut is_trimmed = logs.head(id).trimmed > needed;
        plant!(self.replica.faults, TrimSilently, is_trimmed = false);
        if is_trimmed {
            return Ok(LogAnswer::Trimmed);
        }
        let place = Some(self.replica.place_report().place);
        Ok(LogAnswer::Page { page: page.page, next_bytes: page.next_bytes, place })
    }
}

/// A page while its entries are scanned.
struct PageBuilder<'a> {
    query: &'a LogQuery,
    delivered: BTreeSet<u64>,
    page: LogPage,
    bytes: usize,
    skipped_bytes: usize,
    next_bytes: usize,
}

impl<'a> PageBuilder<'a> {
    fn new(query: &'a LogQuery, last: u64, now_us: u64) -> Self {
        let delivered = query.cursor.iter().flat_map(Cursor::delivered).collect();
        let page = LogPage { until: last, now_us, ..LogPage::default() };
        Self { query, delivered, page, bytes: 0, skipped_bytes: 0, next_bytes: 0 }
    }

    fn add(&mut self, entry: &StoredEntry<'_>) -> ControlFlow<()> {
        let StoredEntry { number, row, .. } = *entry;
        let query = self.query;
        let bytes = LogQuery::size_of(row.key, row.value);
        if !self.is_needed(entry) {
            self.skipped_bytes += bytes;
            let is_over = self.skipped_bytes > SKIPPED_BYTES_MAX;
            return if is_over { self.end_at(number) } else { ControlFlow::Continue(()) };
        }
        if self.page.entries.len() >= query.entries_max {
            return self.end_at(number - 1);
        }
        self.bytes += bytes;
        if self.bytes > query.bytes_max {
            self.next_bytes = bytes;
            return self.end_at(number - 1);
        }
        self.page.entries.push(LogEntry {
            number,
            id: ChangeId::of(row.is_repair, row.key, row.value),
            is_repair: row.is_repair,
            is_inherited: row.origin.is_some(),
            key: Bytes::copy_from_slice(row.key),
            value: Bytes::copy_from_slice(row.value),
        });
        ControlFlow::Continue(())
    }

    fn is_needed(&self, entry: &StoredEntry<'_>) -> bool {
        let LogQuery { passed, tokens: (first, last), .. } = self.query;
        let is_passed =
            |(store, number)| passed.get(&store).is_some_and(|last_passed| *last_passed >= number);
        RowKey::token_of(entry.row.key)
            .is_none_or(|token| (*first..=*last).contains(&token.value()))
            && !entry.row.origin.is_some_and(is_passed)
            && !self.delivered.contains(&entry.number)
    }

    fn end_at(&mut self, until: u64) -> ControlFlow<()> {
        (self.page.until, self.page.has_more) = (until, true);
        ControlFlow::Break(())
    }
}
