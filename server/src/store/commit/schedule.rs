//! Chooses the mutations of each group, so that cheap writes do not wait behind expensive ones.
//!
//! ```text
//! one table is written   mutations run in order of arrival, in groups up to the limits
//! several tables         each writes about a quantum per group, and the rest of it waits
//! large rows             get groups of their own, which alternate with the other groups
//! ```
//!
//! Invariant: only writes of rows overtake other mutations. They commute with each other, and an
//! overtaken mutation sees them as if they had arrived earlier. Any other mutation runs after all
//! that were queued before it, which barriers rely on.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::request::{Class, Control, Request, Work};
use super::{Job, QueueLimits};

/// The smallest quantum, in bytes.
const QUANTUM_MIN: usize = 128 << 10;

/// The quantum grows by this many bytes for each microsecond of an fsync, so that a slow disk does
/// not spend its time on fsyncs.
const QUANTUM_PER_US: usize = 100;

/// A lane counts as shared for this many groups after writes of two classes have arrived.
const SHARED_GROUPS: u32 = 16;

/// What one lane remembers of its recent groups.
#[derive(Default)]
pub(super) struct Schedule {
    /// The number of the newest request that it has seen.
    newest: u64,
    last_write: Option<Class>,
    shared_groups: u32,
    was_large: bool,
    quantum: usize,
}

/// The choice of one group.
pub(super) struct Choice<'a> {
    schedule: &'a Schedule,
    limits: &'a QueueLimits,
    waiting: &'a mut VecDeque<Request>,
    passed: Vec<Request>,
    /// The class of the last job.
    class: Class,
    spent: BTreeMap<Class, usize>,
    jobs: usize,
    bytes: usize,
    control: Option<Control>,
}

impl Schedule {
    /// Sets the time of an fsync with little data.
    pub(super) fn set_sync_time(&mut self, time: Duration) {
        self.quantum = usize::try_from(time.as_micros()).map_or(0, |us| us * QUANTUM_PER_US);
    }

    /// Begins to choose a group from `waiting`, which is in order of arrival.
    pub(super) fn choose<'a>(
        &'a mut self,
        waiting: &'a mut VecDeque<Request>,
        limits: &'a QueueLimits,
    ) -> Choice<'a> {
        let mut has_small = false;
        let mut has_large = false;
        for request in waiting.iter().filter(|request| request.work.class() != Class::Ordered) {
            let class = request.work.class();
            has_large |= class == Class::Large;
            has_small |= class != Class::Large;
            if request.number > self.newest {
                self.newest = request.number;
                if self.last_write.replace(class).is_some_and(|last| last != class) {
                    self.shared_groups = SHARED_GROUPS;
                }
            }
        }
        let is_first_large =
            waiting.front().is_some_and(|request| request.work.class() == Class::Large);
        // Large and other groups alternate, so that neither kind starves.
        self.was_large = has_large && (!self.was_large || (!has_small && is_first_large));
        self.shared_groups = self.shared_groups.saturating_sub(1);
        Choice {
            schedule: self,
            limits,
            waiting,
            passed: Vec::new(),
            class: Class::Ordered,
            spent: BTreeMap::new(),
            jobs: 0,
            bytes: 0,
            control: None,
        }
    }
}

impl Choice<'_> {
    /// Returns the next job of the group. `cost` is what the last one has handled, in bytes.
    pub(super) fn next_job(&mut self, cost: usize) -> Option<Job> {
        self.bytes += cost;
        if self.schedule.shared_groups > 0 {
            *self.spent.entry(self.class).or_default() += cost;
        }
        if self.jobs >= self.limits.group_max || self.bytes >= self.limits.group_bytes_max {
            return None;
        }
        loop {
            let request = self.waiting.pop_front()?;
            if !self.admits(request.work.class()) {
                self.passed.push(request);
                continue;
            }
            match request.work {
                Work::Run(job, class) => {
                    self.class = class;
                    self.jobs += 1;
                    return Some(job);
                }
                Work::Control(control) => {
                    self.control = Some(control);
                    return None;
                }
            }
        }
    }

    /// Returns what was passed over to the waiting requests. The result is the control request that
    /// has ended the group.
    pub(super) fn finish(mut self) -> Option<Control> {
        while let Some(request) = self.passed.pop() {
            self.waiting.push_front(request);
        }
        self.control
    }

    fn admits(&self, class: Class) -> bool {
        let quantum = self.schedule.quantum.max(QUANTUM_MIN);
        match class {
            // It must not overtake a request that was passed over.
            Class::Ordered => self.passed.is_empty(),
            Class::Table(_) | Class::Large => {
                (class == Class::Large) == self.schedule.was_large
                    && self.spent.get(&class).is_none_or(|spent| *spent < quantum)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::commit::{Mutation, WriteTxn};

    /// A mutation whose size is its name.
    struct Named(u8);

    impl Mutation for Named {
        type Answer = ();

        fn size(&self) -> usize {
            self.0.into()
        }

        fn run(self, _: &mut WriteTxn<'_>) {}
    }

    /// Returns the groups of some mutations. `L` is large, `|` is ordered, and the others are
    /// tables. Table `b` writes half a quantum each time.
    fn groups(arrived: &str) -> String {
        let mut schedule = Schedule::default();
        let limits = QueueLimits::default();
        let mut waiting = VecDeque::new();
        for (name, number) in arrived.bytes().zip(1..) {
            let class = match name {
                b'L' => Class::Large,
                b'|' => Class::Ordered,
                table => Class::Table(table.into()),
            };
            let work = Work::Run(Job::new(Named(name)).0, class);
            waiting.push_back(Request { number, lane: None, work });
        }
        let mut groups = Vec::new();
        while !waiting.is_empty() {
            let mut choice = schedule.choose(&mut waiting, &limits);
            let mut group = String::new();
            let mut cost = 0;
            while let Some(job) = choice.next_job(cost) {
                let name = u8::try_from(job.0.size()).unwrap();
                group.push(name.into());
                cost = [(b'L', 1 << 20), (b'b', QUANTUM_MIN / 2)]
                    .into_iter()
                    .find_map(|(letter, cost)| (letter == name).then_some(cost))
                    .unwrap_or(1);
            }
            choice.finish();
            groups.push(group);
        }
        groups.join(" ")
    }

    #[test]
    fn cheap_writes_overtake_expensive_ones_and_nothing_else_does() {
        for (arrived, expected) in [
            ("bbb|bbb", "bbb|bbb"),
            ("LLLLLL", "LLLL LL"),
            ("bbbbbaa", "bbaa bb b"),
            ("LLLaa", "L aa L L"),
            ("LL|a|", "L a L||"),
            ("bbb|a", "bba b|"),
        ] {
            assert_eq!(groups(arrived), expected, "{arrived}");
        }
    }
}
