//! Handles static rows during paging.
//!
//! The static row of a CQL partition is shown with each of its rows, so it must be read first:
//!
//! - For a scan or a forward read of a whole partition, it is the partition's first row anyway.
//! - For a slice, a reverse read, or a page that starts inside a partition, a separate round reads
//!   it (`unread`).
//! - An index search may enter a partition in one round and find its first row in a later one. The
//!   rows of that round are `deferred` until a separate round has read the static row.
//!
//! If a statement reads whole partitions, the static row is itself a result row when the partition
//! has no live regular rows. That is known only at the end of the partition, so until then the
//! static row is pending (`waiting`). A page that ends meanwhile ends before the static row.

use bytes::Bytes;
use ring::Token;
use schema::{Order, PartitionPrefix, RowCopy, RowKey};

use super::{PageOp, Round, RowOutcome, State, row_key};
use crate::error::PlanError;
use crate::key::RowRange;

/// The rows of a round, and the key after which the next round starts.
type RoundResult = (Vec<(Bytes, RowCopy)>, Option<Bytes>);

/// How a statement handles static rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StaticRead {
    /// Ignores them, because the statement or the table has no static columns.
    Ignore,
    /// Shows them with regular rows.
    Beside,
    /// Like `Beside`, but also returns the static row of a partition without regular rows.
    OrAlone,
    /// Returns only static rows, for SELECT DISTINCT.
    Distinct,
}

/// The static row state of the current CQL partition. The `ResultFormat` holds the row itself.
#[derive(Debug, Clone)]
pub(super) struct StaticRows {
    read: StaticRead,
    /// The partition whose static row is known, or `None` before the first one.
    partition: Option<PartitionPrefix>,
    /// The partition whose static row is to be read next.
    unread: Option<(Token, PartitionPrefix)>,
    /// The last key read while the static row is pending, or `None` if it is not pending.
    waiting: Option<Bytes>,
    /// The partition in which the previous page ended.
    resumed: Option<PartitionPrefix>,
    /// The round that waits for the static row of `unread`.
    deferred: Option<RoundResult>,
}

impl StaticRows {
    pub(super) fn new(read: StaticRead) -> Self {
        Self { read, partition: None, unread: None, waiting: None, resumed: None, deferred: None }
    }

    pub(super) fn is_ignored(&self) -> bool {
        self.read == StaticRead::Ignore
    }

    pub(super) fn take_deferred(&mut self) -> Option<RoundResult> {
        self.deferred.take()
    }

    pub(super) fn is_distinct(&self) -> bool {
        self.read == StaticRead::Distinct
    }

    /// Whether it is still undecided if the static row is a result row by itself.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Records a regular row with `living` live versions. A live row cancels the pending static
    /// row.
    pub(super) fn pass(&mut self, key: &Bytes, living: usize) {
        if self.waiting.is_some() {
            self.waiting = (living == 0).then(|| key.clone());
        }
    }

    fn is_of(&self, key: &[u8]) -> bool {
        self.partition.as_ref().is_some_and(|partition| key.starts_with(partition.as_bytes()))
    }

    fn stands_alone(&self, partition: &PartitionPrefix) -> bool {
        match self.read {
            StaticRead::Ignore | StaticRead::Beside => false,
            StaticRead::OrAlone => self.resumed.as_ref() != Some(partition),
            StaticRead::Distinct => true,
        }
    }
}

impl Round {
    /// Whether the round reads only the static row of one CQL partition. An index search cannot
    /// answer such a round, because the rows that need the static row lie outside its range.
    pub fn is_static(&self) -> bool {
        let start = RowKey::read(self.range.start().clone());
        start.is_ok_and(|key| key.is_static() && key.partition().static_range() == self.range)
    }
}

impl PageOp {
    /// Returns the separate round that reads a static row, if one is needed.
    pub(super) fn static_round(&self) -> Option<Round> {
        let (token, partition) = self.statics.unread.as_ref()?;
        Some(Round { tokens: *token..=*token, range: partition.static_range(), rows_max: 1 })
    }

    /// Provides the static row for a round that starts inside a partition. Returns the rest of the
    /// round, or `None` if it is deferred.
    ///
    /// Such a static row is never a result row by itself. If it could pass the filter alone, an
    /// earlier round would have returned it.
    pub(super) fn with_static_row(
        &mut self,
        (mut rows, resume_after): RoundResult,
    ) -> Result<Option<RoundResult>, PlanError> {
        let is_read = self.statics.read != StaticRead::Ignore;
        match rows.first() {
            Some((key, _)) if key < self.rest.start() && RowKey::is_of_static_row(key) => {
                let (key, row) = rows.remove(0);
                if is_read {
                    self.enter(row_key(key)?.partition());
                    self.answer.set_static_row(Some(row));
                }
            }
            Some((key, _)) if is_read && !self.statics.is_of(key) => {
                let key = row_key(key.clone())?;
                if key.partition().static_row().as_bytes() < self.rest.start() {
                    self.statics.unread = Some((key.token(), key.partition()));
                    self.statics.deferred = Some((rows, resume_after));
                    return Ok(None);
                }
            }
            _ => {}
        }
        Ok(Some((rows, resume_after)))
    }

    /// Emits the pending static row once the unread keys lie outside its partition. Otherwise it
    /// would hold back the resume position until an index search finds another row.
    pub(super) fn leave_static_row(&mut self) -> Result<(), PlanError> {
        let is_left = |partition: &PartitionPrefix| self.rest.within(&partition.range()).is_empty();
        if self.statics.is_waiting() && self.statics.partition.as_ref().is_some_and(is_left) {
            self.show_waiting()?;
        }
        Ok(())
    }

    /// Accepts the result of [`Self::static_round`]. Returns `false` if no such round was pending.
    pub(super) fn takes_static_rows(
        &mut self,
        rows: &[(Bytes, RowCopy)],
    ) -> Result<bool, PlanError> {
        let Some((_, partition)) = self.statics.unread.take() else { return Ok(false) };
        self.enter(partition);
        for (key, row) in rows.iter().filter(|(key, _)| RowKey::is_of_static_row(key)) {
            self.take_static(key, row)?;
        }
        self.skip_partition()?;
        Ok(true)
    }

    /// At the start of a range, arranges for its static row to be read before its regular rows.
    pub(super) fn begin_static(&mut self) {
        self.statics.unread = None;
        if self.statics.read == StaticRead::Ignore {
            return;
        }
        let Some(RowRange::Partition { token, partition, has_static, .. }) =
            self.row_ranges.front()
        else {
            return;
        };
        if *has_static && self.order == Order::Forward {
            return;
        }
        if *has_static {
            self.rest = self.rest.within(&partition.range());
        }
        if self.statics.partition.as_ref() != Some(partition) {
            self.statics.unread = Some((*token, partition.clone()));
        }
    }

    /// Arranges to read the static row again when a page starts inside a partition.
    pub(super) fn resume_static(&mut self, behind: &Bytes) {
        let Ok(key) = RowKey::read(behind.clone()) else { return };
        let partition = key.partition();
        let is_left = !self.rest.within(&partition.range()).is_empty();
        if self.statics.read == StaticRead::Ignore || self.state != State::Reading || !is_left {
            return;
        }
        self.statics.unread = Some((key.token(), partition.clone()));
        self.statics.resumed = Some(partition);
    }

    /// Finishes the previous partition if `key` starts a new one. Returns whether the page has room
    /// for more rows.
    pub(super) fn has_entered(&mut self, key: &Bytes) -> Result<bool, PlanError> {
        if self.statics.read == StaticRead::Ignore || self.statics.is_of(key) {
            return Ok(true);
        }
        self.show_waiting()?;
        if self.state == State::Reading {
            self.enter(row_key(key.clone())?.partition());
        }
        Ok(self.state == State::Reading)
    }

    fn enter(&mut self, partition: PartitionPrefix) {
        self.statics.partition = Some(partition);
        self.answer.set_static_row(None);
    }

    /// Processes a static row.
    pub(super) fn take_static(
        &mut self,
        key: &Bytes,
        row: &RowCopy,
    ) -> Result<RowOutcome, PlanError> {
        // Static rows remain after a table's static columns are dropped.
        if self.statics.read == StaticRead::Ignore {
            return Ok(RowOutcome::Deleted);
        }
        let partition = row_key(key.clone())?.partition();
        if !self.has_entered(partition.as_bytes())? {
            return Ok(RowOutcome::Shown);
        }
        let mut row = row.clone();
        self.answer.fold(&mut row);
        let living = self.answer.living_static(&row);
        // A pending row holds back the resume position, so it must be able to pass the filter.
        let is_pending = self.statics.stands_alone(&partition) && self.answer.count(key, &row)? > 0;
        self.answer.set_static_row(Some(row));
        if is_pending {
            self.statics.waiting = Some(partition.as_bytes().clone());
        }
        if self.statics.is_distinct() {
            self.show_waiting()?;
        }
        Ok(match (living, self.statics.is_distinct()) {
            (0, _) => RowOutcome::Deleted,
            (_, true) => RowOutcome::Shown,
            (_, false) => RowOutcome::Passed,
        })
    }

    /// Emits the pending static row, because its partition has no other result rows.
    pub(super) fn show_waiting(&mut self) -> Result<(), PlanError> {
        let Some(behind) = self.statics.waiting.take() else { return Ok(()) };
        let Some(partition) = &self.statics.partition else { return Ok(()) };
        let (key, row) = (partition.static_row(), self.answer.static_row());
        if self.groups.is_some() {
            return self.take_grouped(key.as_bytes(), &row).map(|_| ());
        }
        if self.totals.is_some() {
            return self.add_to_totals(key.as_bytes(), &row);
        }
        if self.ranking.is_some() {
            return self.rank(key.as_bytes(), &row);
        }
        let mut versions = self.answer.count(key.as_bytes(), &row)?;
        if let Some(limit) = &mut self.of_partition {
            limit.enter(&behind)?;
            // For SELECT DISTINCT, all siblings of the static row count as one row.
            let left = if self.statics.is_distinct() { versions } else { limit.left() };
            versions = versions.min(left);
        }
        versions = self.left.map_or(versions, |left| versions.min(left));
        if versions == 0 { Ok(()) } else { self.show(&behind, &key, &row, versions) }
    }
}
