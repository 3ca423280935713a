//! The hosts for which the store has hints, and how many, in memory.
//!
//! Asking the disk would step over every delivered hint that no compaction has removed yet.
//!
//! Invariant: a host is listed before a hint for it is acknowledged, and until all its hints are
//! deleted. Handoff, purging and decommission rely on that. The counts are only shown to operators.
//!
//! A row that is written again replaces its hint, and only a lookup reveals that. The commit loop
//! never waits for the disk to find out. It counts such a hint as new, and a recount corrects that.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use parking_lot::Mutex;
use repair::hint::Hint;
use ring::HostId;
use schema::{KeyRange, Order};
use uuid::Uuid;

use super::engine::{Batch, Engine, EngineError, Family, StoreOp, Tier};

/// The number of hints that one step of a recount reads.
const PIECE: u64 = 10_000;

/// Above this many hints, the commit loop saves the lookups.
const LOOKED_UP_MAX: u64 = 100_000;

/// The hosts that have hints.
#[derive(Debug, Default)]
pub struct HintTargets(Mutex<State>);

/// Identifies the last write of a hint for one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LastHint(u64);

/// What a batch does to one hint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HintChange {
    Added,
    Replaced,
    AddedOrReplaced,
    Deleted,
}

#[derive(Debug, Default)]
struct State {
    targets: BTreeMap<HostId, Target>,
    batches: u64,
}

#[derive(Debug, Default)]
struct Target {
    last: LastHint,
    pending: u64,
    is_estimate: bool,
    recount: Option<Recount>,
}

#[derive(Debug)]
struct Recount {
    rest: KeyRange,
    /// The number of hints before `rest`.
    found: u64,
    /// Whether hints have changed since the recount began.
    is_estimate: bool,
}

impl HintTargets {
    /// Returns the hosts that may have hints.
    pub fn hosts(&self) -> Vec<HostId> {
        self.0.lock().targets.keys().copied().collect()
    }

    /// Returns the number of hints for each of these hosts, which is at least one.
    pub fn pending(&self) -> BTreeMap<HostId, u64> {
        self.0.lock().targets.iter().map(|(host, target)| (*host, target.pending.max(1))).collect()
    }

    /// Returns the last write of a hint for `host`.
    pub fn last(&self, host: HostId) -> Option<LastHint> {
        self.0.lock().targets.get(&host).map(|target| target.last)
    }

    /// Records that all hints up to `last` are deleted. Removes the host unless it has later ones.
    pub fn clear(&self, host: HostId, last: Option<LastHint>) {
        self.0.lock().targets.retain(|other, target| (*other, Some(target.last)) != (host, last));
    }

    /// Whether the count for `host` may be wrong.
    pub fn needs_recount(&self, host: HostId) -> bool {
        self.0
            .lock()
            .targets
            .get(&host)
            .is_some_and(|target| target.is_estimate || target.pending == 0)
    }

    /// Counts the next hints for `host`, and returns whether more follow. Only one call at a time
    /// may run.
    ///
    /// # Errors
    /// Hints cannot be read.
    pub fn recount_piece(&self, engine: &dyn Engine, host: HostId) -> Result<bool, EngineError> {
        let new = || Recount { rest: hints_of(host), found: 0, is_estimate: false };
        let rest = match self.0.lock().targets.get_mut(&host) {
            Some(target) => target.recount.get_or_insert_with(new).rest.clone(),
            None => return Ok(false),
        };
        let mut found = 0;
        let mut next = None;
        engine.scan_once(Family::Hints, &rest, Order::Forward, &mut |key, _| {
            found += 1;
            next = (found == PIECE).then(|| rest.after(key));
            if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let targets = &mut self.0.lock().targets;
        let Some(target) = targets.get_mut(&host) else { return Ok(false) };
        let Some(recount) = target.recount.take() else { return Ok(false) };
        let found = recount.found + found;
        if let Some(rest) = next {
            (target.pending, target.is_estimate) = (target.pending.max(found), true);
            target.recount = Some(Recount { rest, found, ..recount });
            return Ok(true);
        }
        (target.pending, target.is_estimate) = (found, recount.is_estimate);
        if found == 0 && !recount.is_estimate {
            targets.remove(&host);
        }
        Ok(false)
    }

    /// Finds the hosts, and counts the first hints of each.
    pub(super) fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let loaded = Self::default();
        let mut rest = Some(KeyRange::all());
        while let Some(range) = rest.take()
            && let Some((key, _)) = engine.rows(Family::Hints, &range, Order::Forward, 1)?.pop()
        {
            rest = Some(range.after(&key));
            if let Some(host) = host_of(&key) {
                loaded.0.lock().targets.insert(host, Target::default());
                loaded.recount_piece(engine, host)?;
                rest = hints_of(host).end().cloned().map(KeyRange::from);
            }
        }
        Ok(loaded)
    }

    /// Classifies the hints of a batch that is about to be committed.
    pub(super) fn stage(&self, engine: &dyn Engine, batch: &Batch) -> Vec<HintChange> {
        let total = || self.0.lock().targets.values().map(|target| target.pending).sum::<u64>();
        let looks_up = batch.keys(Family::Hints).next().is_some() && total() < LOOKED_UP_MAX;
        let classify = |(key, change): (&Bytes, &StoreOp)| {
            if *change == StoreOp::Delete {
                return HintChange::Deleted;
            }
            match looks_up.then(|| engine.get_in(Tier::Cache, Family::Hints, key)) {
                Some(Ok(None)) => HintChange::Added,
                Some(Ok(Some(_))) => HintChange::Replaced,
                _ => HintChange::AddedOrReplaced,
            }
        };
        batch.changes(Family::Hints).map(classify).collect()
    }

    /// Applies the result of [`Self::stage`], once the batch is visible.
    pub(super) fn committed(&self, batch: &Batch, changes: Vec<HintChange>) {
        if changes.is_empty() {
            return;
        }
        let State { targets, batches } = &mut *self.0.lock();
        *batches += 1;
        for (key, change) in batch.keys(Family::Hints).zip(changes) {
            let Some(host) = host_of(key) else { continue };
            let target = targets.entry(host).or_default();
            let mut added = -1;
            if change != HintChange::Deleted {
                target.last = LastHint(*batches);
                added = i64::from(change != HintChange::Replaced);
            }
            target.pending = target.pending.saturating_add_signed(added);
            target.is_estimate |= change == HintChange::AddedOrReplaced;
            if let Some(recount) = &mut target.recount {
                recount.is_estimate = true;
                if !recount.rest.contains(key) {
                    recount.found = recount.found.saturating_add_signed(added);
                }
            }
        }
    }
}

/// Returns the keys of all hints for `host`.
pub fn hints_of(host: HostId) -> KeyRange {
    KeyRange::prefix(Hint::prefix(host).to_vec())
}

fn host_of(key: &[u8]) -> Option<HostId> {
    Some(HostId(Uuid::from_bytes(*key.first_chunk()?)))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::store::engine::Durability;
    use crate::store::simulated::MemoryDisk;

    const HOST: HostId = HostId(Uuid::from_u128(7));

    fn commit(targets: &HintTargets, engine: &dyn Engine, put: Range<u64>, deleted: Range<u64>) {
        let key = |row: u64| Hint { host: HOST, row: &row.to_be_bytes(), sequence: 0 }.key();
        let mut batch = Batch::default();
        put.for_each(|row| batch.put(Family::Hints, key(row), "hint"));
        deleted.for_each(|row| batch.delete(Family::Hints, key(row)));
        let changes = targets.stage(engine, &batch);
        engine.commit(&batch, Durability::Unsynced).unwrap();
        targets.committed(&batch, changes);
    }

    #[test]
    fn few_hints_are_counted_without_a_scan_and_a_late_one_keeps_its_host_listed() {
        let targets = HintTargets::default();
        let engine = MemoryDisk::new().open();
        commit(&targets, &engine, 0..10, 0..0);
        let last = targets.last(HOST);
        commit(&targets, &engine, 5..12, 0..3);
        targets.clear(HOST, last);
        assert_eq!((targets.pending()[&HOST], targets.needs_recount(HOST)), (9, false));
        assert_eq!(HintTargets::load(&engine).unwrap().pending(), targets.pending());
        let last = targets.last(HOST);
        commit(&targets, &engine, 0..0, 3..12);
        targets.clear(HOST, last);
        assert!(targets.hosts().is_empty());
    }

    #[test]
    fn a_recount_corrects_an_estimate_while_hints_change_on_both_sides_of_it() {
        let targets = HintTargets::default();
        let engine = MemoryDisk::new().open();
        commit(&targets, &engine, 0..LOOKED_UP_MAX, 0..0);
        commit(&targets, &engine, 0..50, 0..0);
        assert_eq!(targets.pending()[&HOST], LOOKED_UP_MAX + 50);
        assert!(targets.needs_recount(HOST) && targets.recount_piece(&engine, HOST).unwrap());
        commit(&targets, &engine, 0..0, PIECE - 10..PIECE + 10);
        for is_estimate in [true, false] {
            while targets.recount_piece(&engine, HOST).unwrap() {}
            assert_eq!(targets.pending()[&HOST], LOOKED_UP_MAX - 20);
            assert_eq!(targets.needs_recount(HOST), is_estimate);
        }
        let loaded = HintTargets::load(&engine).unwrap();
        assert_eq!((loaded.pending()[&HOST], loaded.needs_recount(HOST)), (PIECE, true));
    }
}
