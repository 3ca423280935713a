//! Assembles one result page from successive range reads ("rounds").
//!
//! The ranges are read in order. A page ends before the first row whose versions do not fit. The
//! versions of a row are never split across pages, so a page exceeds the page size only if a single
//! row has more versions than that. Rows without live versions do not count. While most rows are
//! deleted, each round requests more rows than the previous one.
//!
//! As in Cassandra, a full page has a paging state unless LIMIT is reached, so the last page may be
//! empty. A client that reads on while its pages are full would otherwise start again.
//!
//! A page also ends at a byte limit or at its deadline. It may then be short and still have a next
//! page, but it is not empty. The exception is a filtered or grouped read, which may find nothing
//! for a long time and so may return an empty page with a paging state. An unpaged request gets all
//! rows, or an error if they exceed the result size limit.
//!
//! `LIMIT n` counts result rows across all pages and may cut between the versions of the last row.
//! `PER PARTITION LIMIT` counts the result rows of one CQL partition. The paging state carries both
//! counts. SELECT DISTINCT returns one result row per partition. Once a partition reaches its
//! limit, the next round starts after it. Aggregates read to the end and return one page. GROUP BY
//! (`group`) returns as many pages as its groups fill. An ANN ordering (`nearest`) reads to the end
//! and returns its best rows as one page.
//!
//! `output` collects and sorts the result rows, `place` encodes paging states and `static_row`
//! handles static columns. The server's `front` module executes the rounds.

mod encoded;
mod group;
mod guard;
mod joined;
mod nearest;
mod output;
mod partition_limit;
mod place;
mod pushdown;
mod skip;
mod static_row;
mod view_siblings;

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ring::Token;
use schema::{KeyRange, Order, PartitionPrefix, RowCopy, RowKey, Table};

use self::group::Groups;
use self::guard::PageGuard;
pub(super) use self::joined::FirstRangeStreak;
pub use self::joined::JoinedRound;
use self::output::Output;
pub(super) use self::output::Sort;
use self::partition_limit::PartitionLimit;
use self::place::{PagePosition, PagingSeal, PagingState};
pub(super) use self::static_row::StaticRead;
use self::static_row::StaticRows;
use self::view_siblings::ViewSiblings;
use super::answer::{AggregateRow, Group, ResultFormat};
use super::context::BindContext;
use super::error::{DamagedKey, PlanError};
use super::key::RowRange;
use super::nearest::Ranking;
use super::seal::SealError;

/// A page ends once its cells reach this many bytes.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// After a round of mostly deleted rows, the round size is multiplied by 2 to this power.
const SPARSE_STEP: u32 = 2;
const SPARSE_MAX: u32 = 20;

/// The next range read to execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// The token range. It is a single token for a range within one CQL partition.
    pub tokens: RangeInclusive<Token>,
    /// The keys to read.
    pub range: KeyRange,
    /// The maximum number of rows to return.
    pub rows_max: u32,
}

/// A state machine that assembles one page. It performs no I/O.
#[derive(Debug, Clone)]
pub struct PageOp {
    answer: ResultFormat,
    order: Order,
    /// The ranges that are not fully read, in read order.
    row_ranges: VecDeque<RowRange>,
    /// The total number of ranges in the statement.
    ranges_max: usize,
    /// `None` if the statement has only one range.
    streak: Option<FirstRangeStreak>,
    /// The unread part of the first range.
    rest: KeyRange,
    /// The maximum number of result rows in the page.
    page_rows: usize,
    /// The maximum number of rows that one round may request.
    round_rows_max: usize,
    /// The byte limit of an unpaged result. `None` for a paged read, which ends the page instead.
    whole_bytes_max: Option<usize>,
    /// The number of result rows that LIMIT still allows, or `None` without LIMIT.
    left: Option<usize>,
    of_partition: Option<PartitionLimit>,
    statics: StaticRows,
    paging: PagingSeal,
    /// The next round requests 2 to this power times the rows that it needs.
    sparse: u32,
    /// Whether the last round produced result rows.
    has_grown: bool,
    /// The number of deleted or expired rows read.
    deleted: usize,
    /// How many of the last rows of the current range were deleted or expired.
    dead_run: usize,
    /// The number of stored rows that were examined.
    rows_read: u64,
    /// How many of them the replica has left out of the current round.
    omitted: usize,
    guard: PageGuard,
    cells: Output,
    totals: Option<AggregateRow>,
    groups: Option<Groups>,
    view_siblings: Option<ViewSiblings>,
    ranking: Option<Ranking>,
    /// The position at which the page started.
    start: Option<PagePosition>,
    /// The number of result rows in the page.
    shown: usize,
    /// The position after which the next page starts.
    last: Option<PagePosition>,
    state: State,
}

/// The stored rows of the current round.
#[derive(Clone, Copy)]
struct RoundCounts {
    count: usize,
    deleted: usize,
    passed: usize,
    /// The number of result rows before the round.
    shown: usize,
}

/// The outcome of processing a stored row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowOutcome {
    /// The row has no live data.
    Deleted,
    /// The row is live but was skipped.
    Passed,
    Shown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Another round is needed.
    Reading,
    /// The page is full or has reached its deadline. More rows may follow.
    Full,
    /// There are no more rows, or LIMIT is reached.
    Ended,
}

/// The parameters of a paged read.
pub(super) struct PageRequest<'a> {
    /// The table.
    pub(super) table: &'a Arc<Table>,
    /// The statement's fingerprint. Equal text in the same keyspace gives the same value on every
    /// node.
    pub(super) statement: &'a [u8; 32],
    /// The ranges to read, in forward order.
    pub(super) row_ranges: Vec<RowRange>,
    /// Where the statement's earlier pages have ended.
    pub(super) streak: &'a FirstRangeStreak,
    /// The read direction.
    pub(super) order: Order,
    /// LIMIT.
    pub(super) limit: Option<usize>,
    /// PER PARTITION LIMIT, and 1 for SELECT DISTINCT.
    pub(super) per_partition: Option<usize>,
    /// Whether it is a SELECT DISTINCT.
    pub(super) is_distinct: bool,
    /// How static rows are handled.
    pub(super) statics: StaticRead,
    /// How the rows are sorted across partitions. It requires an unpaged request.
    pub(super) sort: Option<Sort>,
    /// The ANN ordering.
    pub(super) ranking: Option<Ranking>,
}

impl PageOp {
    /// Starts the first page, or the page that follows the request's paging state.
    pub(super) fn new(
        asked: PageRequest<'_>,
        answer: ResultFormat,
        request: &BindContext<'_>,
    ) -> Result<Self, PlanError> {
        let PageRequest { table, statement, row_ranges, order, limit, per_partition, .. } = asked;
        let PageRequest { is_distinct, statics, sort, ranking, .. } = asked;
        let columns = answer.column_count();
        let (cells, answer) = match &ranking {
            Some(it) => (Output::keeping(it.search.limit as usize, columns), answer.ranked(it)),
            None => (Output::new(sort, columns), answer),
        };
        let groups = answer.is_grouped().then_some(Groups { open: None, is_distinct });
        let totals = answer.is_total().then(|| answer.totals());
        let rows_max = request.limits.page_rows_max;
        let is_whole = (request.page_size.is_none() || ranking.is_some()) && totals.is_none();
        let asked_rows = request.page_size.filter(|_| totals.is_none());
        let page_rows =
            asked_rows.map_or(rows_max, |size| size.get().min(rows_max)).max(1) as usize;
        let paging = PagingSeal::new(statement, &row_ranges, per_partition.is_some(), request)
            .with_groups(groups.is_some());
        let guard = PageGuard::new(table, row_ranges.len(), request)?;
        let takes_all_rows = table.view_of.is_some() && answer.has_aggregates() && !is_distinct;
        let view_siblings = takes_all_rows.then(|| ViewSiblings::new(table, &row_ranges)).flatten();
        let mut op = Self {
            left: limit.filter(|_| totals.is_none() && ranking.is_none()),
            totals,
            answer,
            order,
            ranges_max: row_ranges.len(),
            streak: (row_ranges.len() > 1).then(|| asked.streak.clone()),
            row_ranges: in_order(row_ranges, order),
            rest: nothing(),
            page_rows: if is_whole { usize::MAX } else { page_rows },
            round_rows_max: (rows_max as usize).saturating_add(1),
            whole_bytes_max: is_whole.then_some(request.limits.result_bytes_max),
            of_partition: per_partition
                .map(|limit| PartitionLimit::new(limit, page_rows, groups.is_some())),
            statics: StaticRows::new(statics),
            groups,
            view_siblings,
            ranking,
            start: None,
            paging,
            sparse: 0,
            has_grown: false,
            deleted: 0,
            dead_run: 0,
            rows_read: 0,
            omitted: 0,
            guard,
            cells,
            shown: 0,
            last: None,
            state: State::Reading,
        };
        op.begin_range();
        if let Some(sealed) = request.paging_state {
            let resumed = op.paging.open(sealed, request)?;
            if let (Some(groups), Some(state)) = (&mut op.groups, &resumed.group) {
                let refused = || PlanError::BadPagingState { source: SealError::Forged };
                groups.open = Some(op.answer.read_group(state).ok_or_else(refused)?);
            }
            op.resume(resumed)?;
            op.start.clone_from(&op.last);
        }
        Ok(op)
    }

    /// Returns the next read to run, or `None` if the page is complete.
    pub fn next_round(&self) -> Option<Round> {
        let row_range = self.row_ranges.front().filter(|_| self.state == State::Reading)?;
        Some(self.static_round().unwrap_or_else(|| Round {
            tokens: row_range.tokens(),
            range: self.rest.clone(),
            rows_max: self.rows_wanted(),
        }))
    }

    /// Returns the key ranges that later rounds may read, in read order. Static rows may be read
    /// besides.
    pub fn unread_ranges(&self) -> impl Iterator<Item = KeyRange> {
        std::iter::once(self.rest.clone())
            .chain(self.row_ranges.iter().skip(1).map(RowRange::range))
    }

    /// The number of stored rows that were examined, including deleted and filtered ones.
    pub fn rows_read(&self) -> u64 {
        self.rows_read
    }

    /// Returns the CQL partition of the next round, or `None` for a scan.
    pub fn partition(&self) -> Option<&PartitionPrefix> {
        match self.row_ranges.front()? {
            RowRange::Partition { partition, .. } => Some(partition),
            RowRange::Scan { .. } => None,
        }
    }

    /// Returns the number of stored rows that are expected to complete the page.
    pub fn rows_wanted(&self) -> u32 {
        let Some(row_range) = self.row_ranges.front() else { return 0 };
        let wanted = self.rows_missing();
        let wanted = match (&self.of_partition, row_range) {
            (None, _) => wanted,
            // The number of rows in a group is unknown until it is read.
            (Some(limit), _) if limit.is_of_groups => wanted,
            (Some(limit), RowRange::Partition { .. }) => wanted.min(limit.left()),
            (Some(limit), RowRange::Scan { .. }) => wanted.min(limit.guess),
        };
        // The static row does not count as a result row.
        let has_static = RowKey::is_of_static_row(self.rest.start());
        self.with_deleted(wanted.saturating_add(usize::from(has_static)))
    }

    /// Returns the number of live rows that complete the page.
    fn rows_missing(&self) -> usize {
        // Only the first row of another group ends the last one.
        let extra = usize::from(self.groups.is_some());
        let wanted = self.page_rows.saturating_sub(self.shown).saturating_add(extra);
        self.left.map_or(wanted, |left| wanted.min(left))
    }

    /// Returns the size of a round that is expected to have `wanted` live rows.
    fn with_deleted(&self, wanted: usize) -> u32 {
        let wanted = wanted.max(1).saturating_mul(1 << self.sparse).min(self.round_rows_max);
        u32::try_from(wanted).unwrap_or(u32::MAX)
    }

    /// Accepts the rows of a round in read order, including tombstones. `resume_after` is the key
    /// after which the next round starts, or `None` at the end of the range.
    ///
    /// An index search may omit the rows that cannot pass the filter, so a round may have no rows,
    /// and `resume_after` need not be the key of a row. Each row must follow the static row of its
    /// CQL partition. That may be omitted if it lies before the round's range.
    ///
    /// # Errors
    /// Returns [`PlanError::Damaged`] for a corrupt key, [`PlanError::ResultTooLong`], or the error
    /// of a failed function call.
    pub fn on_rows(
        &mut self,
        rows: Vec<(Bytes, RowCopy)>,
        resume_after: Option<Bytes>,
    ) -> Result<(), PlanError> {
        if self.takes_static_rows(&rows)? {
            let deferred = self.statics.take_deferred();
            return deferred.map_or(Ok(()), |(rows, key)| self.on_rows(rows, key));
        }
        let Some((rows, resume_after)) = self.with_static_row((rows, resume_after))? else {
            return Ok(());
        };
        let mut counts = self.begin_round(rows.len());
        self.take_decoded(rows, &mut counts)?;
        self.end_round(counts, resume_after)
    }

    /// Whether the next round gets a fresh deadline. An aggregate and an ANN ordering must read to
    /// the end, and an unpaged read continues while it makes progress. An ordinary page has one
    /// deadline for all its rounds.
    pub fn extends_deadline(&self) -> bool {
        let is_whole = self.whole_bytes_max.is_some();
        self.totals.is_some()
            || self.ranking.is_some()
            || (is_whole && (self.has_grown || self.is_searching()))
            || self.groups.as_ref().is_some_and(|groups| groups.carried().is_none())
    }

    /// Whether the read filters or groups rows. Such a page should be returned, even if empty, once
    /// half of its timeout has elapsed.
    pub fn is_searching(&self) -> bool {
        self.totals.is_none()
            && self.ranking.is_none()
            && (self.groups.is_some() || self.answer.is_filtered())
    }

    /// The time that decides which values have expired.
    pub fn now_us(&self) -> i64 {
        self.answer.now_us()
    }

    /// Whether the page needs no more rounds.
    pub fn is_complete(&self) -> bool {
        self.state != State::Reading
    }

    /// Returns the number of deleted or expired rows read.
    pub fn deleted(&self) -> usize {
        self.deleted
    }

    /// The size of the statement's bound values and keys, in bytes.
    pub(super) fn bound_bytes(&self) -> usize {
        self.answer.bound_bytes()
    }

    /// Returns the size of the page's cells in bytes.
    pub fn bytes(&self) -> usize {
        self.cells.bytes()
    }

    /// Handles an expired deadline. Returns whether the rows so far form a valid page. If not, the
    /// read has timed out.
    pub fn on_late(&mut self) -> bool {
        let is_page = self.totals.is_none() && self.whole_bytes_max.is_none();
        let is_carried = self.groups.as_ref().is_none_or(|groups| groups.carried().is_some());
        // While a static row is pending, the position does not advance. A page that ended at its
        // own start would be requested again without end.
        let has_moved = self.last.is_some()
            && (self.shown > 0 || (self.last != self.start && self.is_searching()));
        if self.state == State::Reading && is_page && is_carried && has_moved {
            self.state = State::Full;
        }
        self.state != State::Reading
    }

    /// Returns the page and its paging state.
    pub fn finish(self) -> Page {
        if let Some(streak) = &self.streak {
            streak.record(self.is_in_first_range());
        }
        let place = self.last.as_ref().filter(|_| self.state == State::Full);
        let carried = self.groups.as_ref().and_then(Groups::carried).unwrap_or_default();
        let paging_state = place.map(|place| self.paging.seal(place, self.left, &carried));
        // If no rows remain, the last group is complete.
        let open = self.groups.and_then(|groups| groups.open);
        let last_group = open.filter(|_| paging_state.is_none());
        let warnings = self.guard.finish(self.deleted);
        let Self { answer, cells, totals, .. } = self;
        Page { answer, cells, totals, last_group, paging_state, warnings }
    }

    fn begin_round(&mut self, rows: usize) -> RoundCounts {
        let passed = std::mem::take(&mut self.omitted);
        RoundCounts { count: rows + passed, deleted: 0, passed, shown: self.shown }
    }

    /// Adapts the size of the next round, and moves to its start.
    fn end_round(
        &mut self,
        counts: RoundCounts,
        resume_after: Option<Bytes>,
    ) -> Result<(), PlanError> {
        if self.is_complete() {
            return Ok(());
        }
        let RoundCounts { count, deleted, passed, shown } = counts;
        self.guard.check_deleted(self.deleted)?;
        // An aggregate returns no rows from which to learn a round size.
        if let (Some(limit), None) = (&mut self.of_partition, &self.totals) {
            limit.learn(count - deleted - passed, self.shown - shown, self.round_rows_max);
        }
        let idle =
            if self.is_searching() { count.saturating_sub(self.shown - shown) } else { deleted };
        // An index search returns nothing if all the entries that it read were stale.
        self.sparse = if idle * 2 > count || (count == 0 && resume_after.is_some()) {
            (self.sparse + SPARSE_STEP).min(SPARSE_MAX)
        } else {
            self.sparse.saturating_sub(1)
        };
        self.has_grown = self.shown > shown;
        match resume_after {
            None => self.end_range()?,
            Some(key) => self.continue_behind(&key)?,
        }
        self.skip_partition()
    }

    fn take_decoded(
        &mut self,
        rows: Vec<(Bytes, RowCopy)>,
        counts: &mut RoundCounts,
    ) -> Result<(), PlanError> {
        self.guard.meet(self.row_ranges.front(), &rows)?;
        for (key, row) in rows {
            if self.is_complete() {
                break;
            }
            self.take_counted(&key, row, counts)?;
        }
        Ok(())
    }

    fn take_counted(
        &mut self,
        key: &Bytes,
        mut row: RowCopy,
        counts: &mut RoundCounts,
    ) -> Result<(), PlanError> {
        self.answer.fold(&mut row);
        let outcome = self.take_with_siblings(key, &row)?;
        self.count(outcome, counts);
        Ok(())
    }

    fn count(&mut self, outcome: RowOutcome, counts: &mut RoundCounts) {
        self.rows_read += 1;
        counts.passed += usize::from(outcome == RowOutcome::Passed);
        if outcome == RowOutcome::Deleted {
            counts.deleted += 1;
            self.deleted += 1;
            self.dead_run += 1;
        } else {
            self.dead_run = 0;
        }
    }

    /// Processes the next stored row.
    fn take(&mut self, key: &Bytes, row: &RowCopy) -> Result<RowOutcome, PlanError> {
        if RowKey::is_of_static_row(key) {
            return self.take_static(key, row);
        }
        if !self.has_entered(key)? {
            return Ok(RowOutcome::Shown);
        }
        if self.statics.is_waiting() {
            self.statics.pass(key, self.answer.living(row));
        }
        if self.groups.is_some() {
            return self.take_grouped(key, row);
        }
        if self.totals.is_some() {
            // An aggregate reads all rows anyway, so deleted rows need not enlarge its rounds.
            self.deleted += usize::from(self.answer.living(row) == 0);
            self.add_to_totals(key, row)?;
            return Ok(RowOutcome::Shown);
        }
        if self.ranking.is_some() {
            if self.answer.living(row) == 0 {
                return Ok(RowOutcome::Deleted);
            }
            self.rank(key, row)?;
            return Ok(RowOutcome::Shown);
        }
        let count = self.answer.count(key, row)?;
        let mut versions = count;
        if let Some(limit) = &mut self.of_partition {
            limit.enter(key)?;
            versions = versions.min(limit.left());
        }
        versions = self.left.map_or(versions, |left| versions.min(left));
        if versions == 0 {
            self.pause_behind(key);
            return Ok(match count {
                0 if self.answer.living(row) == 0 => RowOutcome::Deleted,
                0 => RowOutcome::Passed,
                _ => RowOutcome::Shown,
            });
        }
        self.show(key, &row_key(key.clone())?, row, versions)?;
        Ok(RowOutcome::Shown)
    }

    /// Adds a stored row to the aggregates. With DISTINCT, they take one row of each CQL
    /// partition.
    fn add_to_totals(&mut self, key: &Bytes, row: &RowCopy) -> Result<(), PlanError> {
        let Some(totals) = &mut self.totals else { return Ok(()) };
        let mut most = usize::MAX;
        if let Some(limit) = &mut self.of_partition {
            limit.enter(key)?;
            // All siblings of the static row are returned.
            if !RowKey::is_of_static_row(key) {
                most = limit.left();
            }
            limit.taken += self.answer.count(key, row)?.min(most);
        }
        self.answer.add(totals, key, row, most)
    }

    /// Appends the newest versions of a row if they fit, and moves the resume position after `key`.
    fn show(
        &mut self,
        key: &Bytes,
        shown: &RowKey,
        row: &RowCopy,
        versions: usize,
    ) -> Result<(), PlanError> {
        if !self.has_room_for(versions) {
            self.state = State::Full;
            return Ok(());
        }
        self.cells.begin_row(shown.as_bytes())?;
        if self.statics.is_distinct() && !shown.is_static() {
            self.answer.write_absent_static(&mut self.cells, &shown.partition().static_row())?;
        } else if self.cells.is_limited() && self.answer.may_spare(row) {
            for version in self.answer.passing(shown, row, versions)? {
                self.cells.defer((shown, row), version, &self.answer);
            }
        } else {
            self.answer.write_versions(&mut self.cells, shown, row, versions)?;
        }
        if let Some(limit) = &mut self.of_partition {
            limit.taken += versions;
        }
        self.last = Some(self.place_behind(key));
        self.count_shown(versions)
    }

    fn has_room_for(&self, rows: usize) -> bool {
        let is_long = self.cells.bytes() >= PAGE_BYTES_MAX && self.whole_bytes_max.is_none();
        self.shown == 0 || (!is_long && self.shown + rows <= self.page_rows)
    }

    /// Counts result rows that were appended.
    fn count_shown(&mut self, rows: usize) -> Result<(), PlanError> {
        self.check_bytes()?;
        self.shown += rows;
        self.left = self.left.map(|left| left - rows);
        self.end_at_limit();
        Ok(())
    }

    /// Ends the page if it has reached LIMIT or the page size.
    fn end_at_limit(&mut self) {
        if self.left == Some(0) {
            self.state = State::Ended;
        } else if self.shown >= self.page_rows {
            self.state = State::Full;
        }
    }

    /// Moves the resume position after this row. It never falls between a pending static row and
    /// the rows that decide whether that is returned.
    fn pause_behind(&mut self, key: &Bytes) {
        if self.statics.is_waiting() {
            return;
        }
        let static_row = RowKey::is_of_static_row(key).then(|| RowKey::read(key.clone()).ok());
        let partition = static_row.flatten().map(|row| row.partition());
        let key = partition.as_ref().map_or(key, PartitionPrefix::as_bytes);
        self.last = Some(self.place_behind(key));
    }

    /// Rejects an unpaged result that exceeds its byte limit.
    fn check_bytes(&self) -> Result<(), PlanError> {
        match self.whole_bytes_max.filter(|max| self.cells.bytes() > *max) {
            Some(max) => Err(PlanError::ResultTooLong { max }),
            None => Ok(()),
        }
    }

    fn place_behind(&self, key: &Bytes) -> PagePosition {
        let row_range = self.row_ranges.front().expect("rows come from a range");
        let taken = self.of_partition.as_ref().map_or(0, |limit| limit.taken_of(key));
        PagePosition { row_range: self.range_number(), behind: Some(row_range.tail(key)), taken }
    }

    /// Returns the index of the current range.
    fn range_number(&self) -> usize {
        self.ranges_max - self.row_ranges.len()
    }

    fn continue_behind(&mut self, key: &Bytes) -> Result<(), PlanError> {
        self.rest = match self.order {
            Order::Forward => self.rest.after(key),
            Order::Reverse => self.rest.before(key),
        };
        if self.rest.is_empty() {
            return self.end_range();
        }
        self.leave_static_row()?;
        if self.state == State::Reading {
            self.pause_behind(key);
        }
        Ok(())
    }

    fn end_range(&mut self) -> Result<(), PlanError> {
        self.show_waiting()?;
        if self.row_ranges.len() == 1 {
            self.close_last_group()?;
        }
        if self.state == State::Full {
            return Ok(());
        }
        self.row_ranges.pop_front();
        if self.row_ranges.is_empty() && self.cells.is_sorted() {
            self.close_group()?;
            self.format_deferred()?;
        }
        // The next range may be in the same CQL partition.
        let taken = match (&self.of_partition, self.row_ranges.front()) {
            (Some(limit), Some(RowRange::Partition { partition, .. })) => {
                limit.taken_of(partition.as_bytes())
            }
            _ => 0,
        };
        self.last = Some(PagePosition { row_range: self.range_number(), behind: None, taken });
        self.begin_range();
        Ok(())
    }

    fn begin_range(&mut self) {
        self.dead_run = 0;
        match self.row_ranges.front() {
            Some(row_range) => self.rest = row_range.range(),
            None => self.state = State::Ended,
        }
        self.begin_static();
    }

    /// Skips the rest of a CQL partition that has reached its limit.
    fn skip_partition(&mut self) -> Result<(), PlanError> {
        let Some(limit) = self.of_partition.as_ref().filter(|limit| limit.is_over()) else {
            return Ok(());
        };
        let Some(partition) = limit.partition.clone() else { return Ok(()) };
        if let Some(RowRange::Scan { .. }) = self.row_ranges.front() {
            let behind = partition.range().end().cloned().unwrap_or_default();
            if *self.rest.start() < behind {
                self.rest = KeyRange::new(behind, self.rest.end().cloned());
            }
            return if self.rest.is_empty() { self.end_range() } else { Ok(()) };
        }
        let is_of = |row_range: &RowRange| row_range.is_of(&partition);
        while self.state != State::Full && self.row_ranges.front().is_some_and(is_of) {
            self.end_range()?;
        }
        Ok(())
    }

    /// Resumes where the previous page ended.
    fn resume(&mut self, resumed: PagingState) -> Result<(), PlanError> {
        let PagingState { left, place, .. } = resumed;
        self.left = left;
        for _ in 0..place.row_range {
            self.end_range()?;
        }
        self.last = Some(place.clone());
        let Some(row_range) = self.row_ranges.front() else { return Ok(()) };
        let key = match (place.behind, row_range) {
            (Some(tail), row_range) => row_range.key_of(&tail),
            (None, RowRange::Partition { partition, .. }) => {
                let partition = partition.as_bytes().clone();
                if let Some(limit) = &mut self.of_partition {
                    limit.resume(&partition, place.taken);
                }
                return self.skip_partition();
            }
            (None, RowRange::Scan { .. }) => return Ok(()),
        };
        if let Some(limit) = &mut self.of_partition {
            limit.resume(&key, place.taken);
        }
        self.continue_behind(&key)?;
        self.skip_partition()?;
        self.resume_static(&key);
        Ok(())
    }
}

/// Arranges the ranges for reading. The direction applies within each CQL partition.
fn in_order(mut row_ranges: Vec<RowRange>, order: Order) -> VecDeque<RowRange> {
    if order == Order::Reverse {
        let is_same = |one: &RowRange, other: &RowRange| match one {
            RowRange::Partition { partition, .. } => other.is_of(partition),
            RowRange::Scan { .. } => false,
        };
        row_ranges.chunk_by_mut(is_same).for_each(<[RowRange]>::reverse);
    }
    row_ranges.into()
}

fn nothing() -> KeyRange {
    KeyRange::between(Bytes::new(), Bytes::new())
}

fn row_key(key: Bytes) -> Result<RowKey, DamagedKey> {
    let len = key.len();
    RowKey::read(key).map_err(|_| DamagedKey { len })
}

/// One page of rows.
#[derive(Debug, Clone)]
pub struct Page {
    answer: ResultFormat,
    cells: Output,
    totals: Option<AggregateRow>,
    /// The final group, which follows the groups in `cells`.
    last_group: Option<Group>,
    paging_state: Option<Bytes>,
    warnings: Vec<String>,
}

impl Page {
    /// The columns of the result.
    pub fn columns(&self) -> &wire::Columns {
        self.answer.columns()
    }

    /// The paging state for the next page, or `None` on the last page.
    pub fn paging_state(&self) -> Option<&[u8]> {
        self.paging_state.as_deref()
    }

    /// The size of the page's cells in bytes.
    pub fn bytes(&self) -> usize {
        self.cells.bytes()
    }

    /// Warnings for the client.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Appends the page's rows to a result with [`Self::columns`].
    ///
    /// # Errors
    /// Fails if an aggregate cannot be computed, for example on overflow.
    pub fn write(&self, out: &mut wire::RowsWriter<'_>) -> Result<(), PlanError> {
        if let Some(totals) = &self.totals {
            return self.answer.write_totals(out, totals);
        }
        self.cells.write(out);
        self.last_group.as_ref().map_or(Ok(()), |group| self.answer.write_group(out, group))
    }
}
