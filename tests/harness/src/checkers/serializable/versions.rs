//! Finds the committed writes of a history, and the order of each key's versions.
//!
//! Operations are named by their position in the history. The *life* of a row is the chain of
//! writes from an insert to a delete. A row can have several lives.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::{Anomaly, Effect, Event, History, Operation, Outcome, Step, Violation, WriteId};

/// A write that may have replaced a value.
#[derive(Clone, Copy)]
struct Successor {
    at: usize,
    /// The value that it leaves.
    value: Option<WriteId>,
}

/// The versions of all keys.
pub(super) struct Versions<'a, K> {
    operations: &'a [Operation<K>],
    /// The time by which each operation has taken effect, if it certainly has.
    done_by: Vec<Option<Duration>>,
    /// The write that may have stored each value.
    writers: BTreeMap<(K, WriteId), usize>,
    /// The writes that may have replaced each value.
    successors: BTreeMap<(K, Option<WriteId>), Vec<Successor>>,
}

impl<'a, K: Copy + Ord + fmt::Debug> Versions<'a, K> {
    /// Fails if a response shows a value that no write may have stored.
    pub(super) fn of(history: &'a History<K>) -> Result<Self, Violation> {
        let operations = history.operations.as_slice();
        let done_by = operations.iter().map(|operation| match operation.event {
            Event::Write(_, _, Outcome::Failed(_) | Outcome::Refused | Outcome::Unknown) => None,
            _ => Some(operation.end),
        });
        let mut versions = Self {
            operations,
            done_by: done_by.collect(),
            writers: BTreeMap::new(),
            successors: BTreeMap::new(),
        };
        for (at, operation) in operations.iter().enumerate() {
            if let Event::Write(id, steps, outcome) = &operation.event
                && !matches!(outcome, Outcome::Failed(_) | Outcome::Refused)
            {
                versions.add_write(at, *id, steps);
            }
        }
        for (at, operation) in operations.iter().enumerate() {
            for value in shown(&operation.event) {
                let Some(&writer) = versions.writers.get(&value) else {
                    return Err(history.violation(Anomaly::Phantom, [at]));
                };
                let done_by = versions.done_by[writer].get_or_insert(operation.end);
                *done_by = operation.end.min(*done_by);
            }
        }
        Ok(versions)
    }

    /// The time by which an operation has taken effect. It is `None` unless it certainly has.
    pub(super) fn done_by(&self, at: usize) -> Option<Duration> {
        self.done_by[at]
    }

    /// The committed write that has stored a value.
    pub(super) fn writer(&self, key: K, id: WriteId) -> Option<usize> {
        self.writers.get(&(key, id)).copied().filter(|at| self.is_committed(*at))
    }

    /// The committed writes that have replaced a value. Only `None` may have several.
    pub(super) fn replacers(&self, key: K, value: Option<WriteId>) -> Vec<usize> {
        self.committed(key, value).map(|successor| successor.at).collect()
    }

    /// The committed write that has replaced a value, or else those that may have.
    pub(super) fn ends_of_value(&self, key: K, id: WriteId) -> Vec<usize> {
        match self.committed(key, Some(id)).next() {
            Some(successor) => vec![successor.at],
            None => self.possible(key, Some(id)).map(|successor| successor.at).collect(),
        }
    }

    /// Each life of a row: its committed writes in order, and the deletes that may have ended it.
    pub(super) fn lives(&self, key: K) -> Vec<(Vec<usize>, Vec<usize>)> {
        let life = |insert: Successor| {
            let chain = self.chain(key, insert);
            let last = chain.last().copied().unwrap_or(insert);
            let ends = if last.value.is_some() {
                let deletes = self.possible(key, last.value).filter(|next| next.value.is_none());
                deletes.map(|delete| delete.at).collect()
            } else {
                vec![last.at]
            };
            (chain.iter().map(|write| write.at).collect(), ends)
        };
        self.committed(key, None).map(life).collect()
    }

    /// Whether any of these writes began before `time`.
    pub(super) fn has_begun(&self, writes: &[usize], time: Duration) -> bool {
        writes.iter().any(|at| self.operations[*at].start <= time)
    }

    /// Returns a write that was answered as applied before a read began, and that the read misses.
    pub(super) fn missed_by(
        &self,
        read: &Operation<K>,
        key: K,
        found: Option<WriteId>,
    ) -> Option<usize> {
        let is_owed = |at: &usize| {
            let write = &self.operations[*at];
            write.end < read.start && matches!(write.event, Event::Write(_, _, Outcome::Applied))
        };
        if found.is_some() {
            let later = self.chain(key, self.committed(key, found).next()?);
            return later.iter().map(|write| write.at).find(is_owed);
        }
        let lives = self.lives(key).into_iter();
        let lasting = lives.filter(|(_, ends)| !self.has_begun(ends, read.end));
        lasting.flat_map(|(writes, _)| writes).find(is_owed)
    }

    fn add_write(&mut self, at: usize, id: WriteId, steps: &[Step<K>]) {
        for step in steps.iter().filter(|step| step.effect != Effect::Check) {
            let value = (step.effect == Effect::Put).then_some(id);
            self.writers.extend(value.map(|id| ((step.key, id), at)));
            let successors = self.successors.entry((step.key, step.expected)).or_default();
            successors.push(Successor { at, value });
        }
    }

    fn is_committed(&self, at: usize) -> bool {
        self.done_by[at].is_some()
    }

    fn possible(&self, key: K, value: Option<WriteId>) -> impl Iterator<Item = Successor> {
        self.successors.get(&(key, value)).into_iter().flatten().copied()
    }

    fn committed(&self, key: K, value: Option<WriteId>) -> impl Iterator<Item = Successor> {
        self.possible(key, value).filter(move |successor| self.is_committed(successor.at))
    }

    /// Returns a write and the committed ones that follow it, up to a delete.
    fn chain(&self, key: K, first: Successor) -> Vec<Successor> {
        let next = |write: &Successor| self.committed(key, Some(write.value?)).next();
        std::iter::successors(Some(first), next).take(self.operations.len()).collect()
    }
}

/// Returns the values that a response proves to have been stored.
fn shown<K: Copy>(event: &Event<K>) -> Vec<(K, WriteId)> {
    let value = |step: &Step<K>| Some((step.key, step.expected?));
    match event {
        Event::Read(_, key, found) => found.iter().map(|id| (*key, *id)).collect(),
        Event::Write(_, steps, Outcome::Applied | Outcome::Committed) => {
            steps.iter().filter_map(value).collect()
        }
        Event::Write(_, steps, Outcome::Failed(failed)) => {
            let held = steps.iter().enumerate().filter(|(at, _)| !failed.contains(at));
            held.filter_map(|(_, step)| value(step)).collect()
        }
        Event::Write(_, _, Outcome::Refused | Outcome::Unknown) => Vec::new(),
    }
}
