//! Static rows among the rows of a page.
//!
//! The static row of a partition is shown beside each of its rows, so it has to be there before them:
//!
//! ```text
//! whole partitions, a scan      it is the first row of its partition anyway
//! slices, backwards, the rest   a round of its own before the rows: `unread`
//!   of a partition on the next page
//! ```
//!
//! Where a statement is about whole partitions, the static row is a result row itself if the partition has
//! no other. That is known when the partition has passed by; until then it waits, and a page that ends
//! meanwhile ends in front of it.

use bytes::Bytes;
use ring::Token;
use schema::{Order, PartitionPrefix, RowCopy, RowKey};

use super::{Found, PageOp, Round, State, row_key};
use crate::error::PlanError;
use crate::key::RowRange;

/// What a statement does with static rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StaticRead {
    /// Nothing: it shows none, or the table has none.
    Ignore,
    /// Shows them beside other rows.
    Beside,
    /// Does that, and shows those of partitions that have nothing else by themselves.
    OrAlone,
    /// Shows them and nothing else: SELECT DISTINCT.
    Distinct,
}

/// The static row of the partition that is being read. The row itself is with the answer.
#[derive(Debug, Clone)]
pub(super) struct StaticRows {
    read: StaticRead,
    /// The partition whose static row is known; none before the first one.
    partition: Option<PartitionPrefix>,
    /// The partition whose static row is to be read next.
    unread: Option<(Token, PartitionPrefix)>,
    /// The last key that has passed by while the static row waits; none while it does not.
    waiting: Option<Bytes>,
    /// The partition that the page before has shown something of.
    resumed: Option<PartitionPrefix>,
}

impl StaticRows {
    pub(super) fn new(read: StaticRead) -> Self {
        Self { read, partition: None, unread: None, waiting: None, resumed: None }
    }

    pub(super) fn is_distinct(&self) -> bool {
        self.read == StaticRead::Distinct
    }

    /// Whether it is not known yet if the static row is to be shown by itself.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// A row of the partition passes by, of which so many versions live.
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

impl PageOp {
    /// The round that reads a static row, if one has to be read by itself.
    pub(super) fn static_round(&self) -> Option<Round> {
        let (token, partition) = self.statics.unread.as_ref()?;
        Some(Round { tokens: *token..=*token, range: partition.static_range(), rows_max: 1 })
    }

    /// Takes the answer to [`Self::static_round`]; whether it was one.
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

    /// Sees to it that the static rows of a range that begins are read before its rows.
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

    /// Sees to it that the static row is known of the partition in whose middle a page begins.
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

    /// Leaves the partition before where a row is of another one; whether the page has room for more.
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

    /// Takes a static row.
    pub(super) fn take_static(&mut self, key: &Bytes, row: &RowCopy) -> Result<Found, PlanError> {
        // A table whose static columns were dropped has such rows still.
        if self.statics.read == StaticRead::Ignore {
            return Ok(Found::Deleted);
        }
        let partition = row_key(key.clone())?.partition();
        if !self.has_entered(partition.as_bytes())? {
            return Ok(Found::Shown);
        }
        self.answer.set_static_row(Some(row.clone()));
        let living = self.answer.living_static(row);
        if living > 0 && self.statics.stands_alone(&partition) {
            self.statics.waiting = Some(partition.as_bytes().clone());
        }
        if self.statics.is_distinct() {
            self.show_waiting()?;
        }
        Ok(match (living, self.statics.is_distinct()) {
            (0, _) => Found::Deleted,
            (_, true) => Found::Shown,
            (_, false) => Found::Passed,
        })
    }

    /// Shows the static row that waits, for its partition has nothing else to show.
    pub(super) fn show_waiting(&mut self) -> Result<(), PlanError> {
        let Some(behind) = self.statics.waiting.take() else { return Ok(()) };
        let Some(partition) = &self.statics.partition else { return Ok(()) };
        let (key, row) = (partition.static_row(), self.answer.static_row());
        if self.groups.is_some() {
            return self.take_grouped(key.as_bytes(), &row).map(|_| ());
        }
        if let Some(totals) = &mut self.totals {
            return self.answer.add(totals, key.as_bytes(), &row);
        }
        let mut versions = self.answer.count(key.as_bytes(), &row)?;
        if let Some(limit) = &mut self.of_partition {
            limit.enter(&behind)?;
            // All that SELECT DISTINCT shows of a partition are versions of one row.
            let left = if self.statics.is_distinct() { versions } else { limit.left() };
            versions = versions.min(left);
        }
        versions = self.left.map_or(versions, |left| versions.min(left));
        if versions == 0 { Ok(()) } else { self.show(&behind, &key, &row, versions) }
    }
}
