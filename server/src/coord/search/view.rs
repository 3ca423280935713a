//! The rule of one round of a query on a materialized view. It performs no I/O.
//!
//! The replicas offer base rows in the order of the view. These rows are read in the order of the
//! base table, and their merged values decide where they belong in the view.
//!
//! Invariant: all rows that were offered up to the frontier are read, and the result has no key
//! beyond the frontier.

use bytes::Bytes;
use schema::{KeyRange, Order, RowCopy};

use super::Selection;
use crate::coord::range::page::MergedPage;
use crate::faults::{Faults, plant};
use crate::replica::CANDIDATE_BYTES_MAX;

/// The candidates of one round, and the view's rows that they have given so far.
#[derive(Debug)]
pub(super) struct ViewRound {
    /// The view keys from the cursor to the frontier.
    range: KeyRange,
    order: Order,
    frontier: Option<Bytes>,
    /// The offered view keys in read order, each with the key of its base row.
    offered: Vec<(Bytes, Bytes)>,
    /// The base keys that no read has covered yet.
    unread: KeyRange,
    rows: Vec<(Bytes, RowCopy)>,
    faults: Faults,
}

impl ViewRound {
    /// Takes the first `keys_max` of the `offered` keys, up to the replicas' nearest frontier.
    pub(super) fn new(
        range: KeyRange,
        order: Order,
        mut offered: Vec<(Bytes, Bytes)>,
        frontier: Option<Bytes>,
        keys_max: usize,
        faults: Faults,
    ) -> Self {
        offered.sort_unstable();
        offered.dedup();
        if order == Order::Reverse {
            offered.reverse();
        }
        let mut bytes = 0;
        let too_long = offered.iter().position(|(_, row)| {
            bytes += row.len();
            bytes > CANDIDATE_BYTES_MAX
        });
        let unread = KeyRange::all();
        let rows = Vec::new();
        let mut round = Self { range, order, frontier: None, offered, unread, rows, faults };
        if let Some(frontier) = frontier {
            round.end_at(frontier);
        }
        round.keep_first(too_long.unwrap_or(keys_max).min(keys_max));
        round
    }

    /// Returns the base rows to read next, or `None` if the round is complete.
    pub(super) fn next_read(&self) -> Option<Selection> {
        let mut keys: Vec<_> = self.unread_keys().collect();
        keys.sort_unstable();
        keys.dedup();
        let ranges: Vec<_> = keys.into_iter().map(|key| KeyRange::single(key)).collect();
        (!ranges.is_empty()).then_some(Selection { ranges, resume_after: None })
    }

    /// Takes the view's rows from a read that has ended after the base key `resume_after`, if any.
    ///
    /// A row need not have the key under which it was offered. Otherwise it would vanish from the
    /// result if its value changed between the search and the read.
    pub(super) fn on_rows(
        &mut self,
        rows: impl Iterator<Item = (Bytes, RowCopy)>,
        resume_after: Option<Bytes>,
    ) {
        self.rows.extend(rows.filter(|(key, _)| {
            plant!(self.faults, KeepOutsideRound, return true);
            self.range.contains(key)
        }));
        plant!(self.faults, ShortReadKeepsFrontier, return self.offered.clear());
        let Some(last) = resume_after else { return self.offered.clear() };
        self.unread = self.unread.after(&last);
        let all = self.offered.len();
        let unread = self.unread_keys().count();
        if unread > 0 {
            // The rows are large, so the round shrinks to about as many as one read returns.
            self.keep_first((all - unread).min(all / 2));
        }
    }

    /// Returns the rows in read order, and the frontier.
    pub(super) fn finish(mut self) -> MergedPage {
        self.rows.sort_by(|one, other| one.0.cmp(&other.0));
        if self.order == Order::Reverse {
            self.rows.reverse();
        }
        MergedPage::new(self.rows, self.frontier)
    }

    fn unread_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.offered.iter().map(|(_, row)| row).filter(|row| self.unread.contains(row))
    }

    /// Keeps at least one candidate, so that every round advances.
    fn keep_first(&mut self, count: usize) {
        if self.offered.len() > count.max(1) {
            self.end_at(self.offered[count.saturating_sub(1)].0.clone());
        }
    }

    fn end_at(&mut self, frontier: Bytes) {
        self.range = self.range.through(&frontier, self.order);
        self.offered.retain(|(key, _)| self.range.contains(key));
        self.rows.retain(|(key, _)| self.range.contains(key));
        self.frontier = Some(frontier);
    }
}
