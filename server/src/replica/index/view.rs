//! Walks the entries of a materialized view in the order of its key, in either direction.
//!
//! The cost depends on the rows that are wanted, and not on the size of the view's CQL partition.

use std::ops::ControlFlow;

use bytes::Bytes;
use schema::{KeyRange, Order, TableEpoch, ViewSearch};

use super::{CANDIDATE_BYTES_MAX, Candidates, ReplicaIndexes, has_term};
use crate::replica::FetchFailure;
use crate::store::engine::{EngineError, Tier, Visitor};
use crate::store::index::entry::{self, Entry, TABLE_EPOCH_LEN};
use crate::store::index::{GapMeter, LocalIndex, RowCheck};

/// A walk ends with a frontier after this many entries, even if all are stale or of other segments.
const VISITS_MAX: usize = 4_096;
const VISITS_MAX_SIMULATED: usize = 5;

/// It also ends once the rows that it has checked have this size. A round reads no more than that.
const ROW_BYTES_MAX: usize = 4 << 20;

impl Candidates {
    /// Returns the keys in the view and in the base table that a search of a view has found.
    pub fn view_and_row_keys(&self, table_epoch: TableEpoch) -> Vec<(Bytes, Bytes)> {
        self.keys.iter().filter_map(|key| entry::view_and_row_key(table_epoch, key)).collect()
    }
}

impl ReplicaIndexes<'_> {
    /// Returns the first entries of `search` whose rows are in `ranges` and still have their term.
    pub(super) fn find_in_view(
        &self,
        index: &LocalIndex,
        search: &ViewSearch,
        ranges: &[KeyRange],
        keys_max: usize,
    ) -> Result<Candidates, FetchFailure> {
        let [of_damaged, of_terms] = entry::view_ranges(index.id(), &search.terms);
        let failed = |error: EngineError| self.replica.counters.damaged(of_terms.start(), &error);
        // Without one snapshot, a row that is rewritten during the walk could escape.
        let snapshot = self.replica.engine.snapshot(Tier::Disk).map_err(failed)?;
        let walk = |range: &KeyRange, order: Order, visit: &mut Visitor<'_>| {
            snapshot.scan_derived(range, order, visit).map_err(failed)
        };
        let is_asked = |row: &Bytes| {
            let after = ranges.partition_point(|range| range.start() <= row);
            ranges[..after].last().is_some_and(|range| range.contains(row))
        };
        // A damaged row could be anywhere in the order, so another replica must search.
        let mut damaged: Option<Bytes> = None;
        walk(&of_damaged, Order::Forward, &mut |key, _| {
            index.suspects.push(key);
            let row = Entry::read(key).map(|entry| entry::row_key(index.table_epoch(), entry.tail));
            damaged = damaged.take().or(row.filter(is_asked));
            ControlFlow::Continue(())
        })?;
        if let Some(row) = damaged {
            let cause = format!("the view {} cannot index it", index.definition.index.name());
            return Err(self.replica.counters.damaged(&row, &cause));
        }
        let visits_max =
            if self.replica.is_simulated() { VISITS_MAX_SIMULATED } else { VISITS_MAX };
        let mut check = RowCheck::new(index, |key| snapshot.get(key));
        let mut found = Candidates::default();
        let mut last = Bytes::new();
        let mut visits = 0;
        let mut bytes = 0;
        let mut meter = GapMeter::new(snapshot.as_ref(), &of_terms, search.order());
        walk(&of_terms, search.order(), &mut |key, _| {
            meter.move_to(key);
            let Some((view_key, row)) = entry::view_and_row_key(index.table_epoch(), key) else {
                return ControlFlow::Continue(());
            };
            let is_full = found.keys.len() >= keys_max
                || bytes >= CANDIDATE_BYTES_MAX
                || visits >= visits_max
                || check.read_bytes() >= ROW_BYTES_MAX;
            // The frontier covers all rows with its key.
            if is_full && view_key != last {
                found.frontier = Some(last.clone());
                return ControlFlow::Break(());
            }
            let is_own = |term: &[u8]| *term == view_key[TABLE_EPOCH_LEN..];
            if index.excludes(&row) {
                index.suspects.push(key);
            } else if is_asked(&row) && has_term(index, &mut check, &row, key, is_own) {
                bytes += key.len();
                found.keys.push(Bytes::copy_from_slice(key));
            }
            (visits, last) = (visits + 1, view_key);
            ControlFlow::Continue(())
        })?;
        meter.finish(&self.replica.garbage.gaps);
        Ok(found)
    }
}
