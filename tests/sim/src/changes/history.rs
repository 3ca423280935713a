//! The writes of a run, and the check that each has an event of its own.
//!
//! A row of siblings or a counter also shows other writes than the one that the event is for. The
//! check therefore looks for a matching that gives each write another event.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use harness::checkers::WriteOutcome;

use crate::tables::Table;

/// The increments of a counter are distinct powers of two. This many fit into a `bigint`.
const INCREMENTS_MAX: usize = 63;

/// A row, or a range of the rows of one CQL partition if `c` is `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) table: Table,
    pub(super) k: i32,
    pub(super) c: Option<i32>,
}

impl Target {
    /// Returns the WHERE clause of the row, or of the whole CQL partition.
    pub(super) fn condition(self) -> String {
        let row = self.c.map(|c| format!(" AND c = {c}")).unwrap_or_default();
        format!("k = {}{row}", self.k)
    }
}

/// The rows of a page that have one `change_id()`.
#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) id: Vec<u8>,
    pub(super) target: Target,
    pub(super) is_repair: bool,
    /// The writes whose values the rows show.
    pub(super) shown: Vec<usize>,
    /// The number of writes that had begun when the event arrived.
    pub(super) received: usize,
}

/// All writes, in the order in which they began. The index of a write is its id.
#[derive(Default)]
pub(super) struct History {
    writes: Vec<Write>,
}

#[derive(Debug)]
struct Write {
    target: Target,
    /// The value or the increment, which is unique in its row. A delete has none.
    value: Option<i64>,
    outcome: WriteOutcome,
    /// If it was acknowledged at QUORUM, the number of writes that had begun by then.
    promised: Option<usize>,
    is_shown: bool,
}

impl History {
    /// Returns the number of writes that have begun.
    pub(super) fn now(&self) -> usize {
        self.writes.len()
    }

    /// Returns the value for the next write of a row, or `None` if its counter is full.
    pub(super) fn next_value(&self, target: Target) -> Option<i64> {
        if !target.table.has_counter() {
            return self.now().try_into().ok();
        }
        let count = self.values_of(target).count();
        (count < INCREMENTS_MAX).then(|| 1 << count)
    }

    /// Records the start of a write, and returns its id.
    pub(super) fn begin(&mut self, target: Target, value: Option<i64>) -> usize {
        let outcome = WriteOutcome::Open;
        self.writes.push(Write { target, value, outcome, promised: None, is_shown: false });
        self.writes.len() - 1
    }

    pub(super) fn end(&mut self, id: usize, outcome: WriteOutcome, is_at_quorum: bool) {
        let is_promised = is_at_quorum && outcome == WriteOutcome::Acknowledged;
        self.writes[id].promised = is_promised.then_some(self.now());
        self.writes[id].outcome = outcome;
    }

    /// Notes that an event shows a value, and returns the writes that the value consists of.
    ///
    /// # Errors
    /// If no client has written the value to this row.
    pub(super) fn show(&mut self, target: Target, value: i64) -> Result<Vec<usize>> {
        let is_part =
            |it: i64| if target.table.has_counter() { value & it > 0 } else { value == it };
        let (ids, parts): (Vec<_>, Vec<_>) =
            self.values_of(target).filter(|(_, it)| is_part(*it)).unzip();
        let is_written =
            parts.iter().sum::<i64>() == value && (!ids.is_empty() || target.table.has_counter());
        ensure!(is_written, "an event of {target:?} shows {value}, which was never written");
        for id in &ids {
            self.writes[*id].is_shown = true;
        }
        Ok(ids)
    }

    /// Reports the refused writes that an event has shown.
    pub(super) fn phantoms(&self) -> Vec<String> {
        let refused = self.writes.iter().filter(|it| it.outcome == WriteOutcome::Refused);
        refused.filter(|it| it.is_shown).map(|it| format!("an event shows {it:?}")).collect()
    }

    /// Checks that `events` has an event for each write that is promised, has the id `first` or a
    /// later one, and whose target passes `is_followed`. Returns the number of these writes.
    ///
    /// `is_strict` tells whether a quorum of a partition key has every promised write.
    ///
    /// # Errors
    /// Names the first write without an event.
    pub(super) fn check(
        &self,
        first: usize,
        events: &[Event],
        is_followed: impl Fn(Target) -> bool,
        is_strict: impl Fn(i32) -> bool,
    ) -> Result<u32> {
        let own = events.iter().filter(|event| !event.is_repair);
        let distinct: BTreeMap<_, _> = own.map(|event| (&event.id, event)).collect();
        let (mut matching, mut checked) = (Matching::default(), 0);
        for (id, write) in self.writes.iter().enumerate().skip(first) {
            let Write { target, value, promised: Some(promised), .. } = *write else { continue };
            // Only an LWW table stores a delete that finds no row.
            let has_written = value.is_some()
                || target.table.is_lww()
                || is_strict(target.k) && self.has_found_row(first, id, promised);
            if !is_followed(target) || !has_written {
                continue;
            }
            let may_be_own = |event: &Event| {
                let is_in_time = event.received > id && event.shown.iter().all(|it| *it < promised);
                let shows_write = match value {
                    Some(_) => event.shown.contains(&id),
                    // The siblings that a delete has not seen remain.
                    None => event.shown.is_empty() || target.table.keeps_siblings(),
                };
                event.target == target && is_in_time && shows_write
            };
            let events = distinct.values().enumerate();
            let candidates = events.filter(|it| may_be_own(it.1)).map(|it| it.0).collect();
            ensure!(matching.add(candidates), "no event is for write {id}: {write:?}");
            checked += 1;
        }
        Ok(checked)
    }

    /// Whether the delete `id` of one row began after a promised write of that row, which no other
    /// write can have removed. Writes before `first` may have been truncated.
    fn has_found_row(&self, first: usize, id: usize, promised: usize) -> bool {
        let target = self.writes[id].target;
        let may_remove = |write: &Write| {
            // A concurrent write with a context can replace the siblings that the delete has read.
            let may_replace =
                target.table.keeps_siblings() && write.promised.is_none_or(|end| end > id);
            (write.value.is_none() || may_replace)
                && write.outcome != WriteOutcome::Refused
                && [target, Target { c: None, ..target }].contains(&write.target)
        };
        let others = self.writes[..promised].iter().enumerate().filter(|(other, _)| *other != id);
        let ends = others.filter(|it| may_remove(it.1)).map(|it| it.1.promised.unwrap_or(id));
        let first = ends.fold(first, usize::max);
        let mut later = self.values_of(target).filter(|(write, _)| *write >= first);
        later.any(|(write, _)| self.writes[write].promised.is_some_and(|end| end <= id))
    }

    fn values_of(&self, target: Target) -> impl Iterator<Item = (usize, i64)> {
        let writes = self.writes.iter().enumerate().filter(move |(_, it)| it.target == target);
        writes.filter_map(|(id, write)| Some((id, write.value?)))
    }
}

/// A bipartite matching of writes and events, built with augmenting paths (Kuhn's algorithm).
#[derive(Default)]
struct Matching {
    /// For each write, the events that may be its own.
    candidates: Vec<Vec<usize>>,
    /// The write of each matched event.
    owners: BTreeMap<usize, usize>,
}

impl Matching {
    /// Adds a write. Returns whether all writes still have an event.
    fn add(&mut self, candidates: Vec<usize>) -> bool {
        self.candidates.push(candidates);
        self.assign(self.candidates.len() - 1, &mut BTreeSet::new())
    }

    fn assign(&mut self, write: usize, tried: &mut BTreeSet<usize>) -> bool {
        for event in self.candidates[write].clone() {
            let owner = self.owners.get(&event).copied();
            if tried.insert(event) && owner.is_none_or(|owner| self.assign(owner, tried)) {
                self.owners.insert(event, write);
                return true;
            }
        }
        false
    }
}
