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

use super::queue::{Control, Request};
use super::{Job, QueueLimits};

/// The smallest quantum, in bytes.
const QUANTUM_MIN: usize = 128 << 10;

/// The quantum grows by this many bytes for each microsecond of an fsync, so that a slow disk does
/// not spend its time on fsyncs.
const QUANTUM_PER_US: usize = 100;

/// The loop counts as shared for this many groups after writes of two lanes have arrived.
const SHARED_GROUPS: u32 = 16;

/// Decides which mutations a mutation may overtake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// None.
    Ordered,
    /// A write of small rows to the table with this id.
    Table(u32),
    /// A write of large rows.
    Large,
}

/// The requests that have arrived and not run, in order of arrival.
#[derive(Default)]
pub(super) struct Schedule {
    waiting: VecDeque<Request>,
    /// How many of them are in the lanes of tables, and in that of large rows.
    small: usize,
    large: usize,
    last_write: Option<Lane>,
    shared_groups: u32,
    was_large: bool,
    quantum: usize,
}

/// The choice of one group. Dropping it returns what it has passed over to the schedule.
pub(super) struct Choice<'a> {
    schedule: &'a mut Schedule,
    limits: &'a QueueLimits,
    passed: Vec<Request>,
    /// The lane of the last job.
    lane: Lane,
    spent: BTreeMap<Lane, usize>,
    jobs: usize,
    bytes: usize,
    /// The request that has ended the group.
    pub(super) control: Option<Control>,
}

impl Schedule {
    pub(super) fn push(&mut self, request: Request) {
        if let Request::Run(_, lane @ (Lane::Table(_) | Lane::Large)) = request {
            *self.count_of(lane) += 1;
            if self.last_write.replace(lane).is_some_and(|last| last != lane) {
                self.shared_groups = SHARED_GROUPS;
            }
        }
        self.waiting.push_back(request);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Removes all requests.
    pub(super) fn take_all(&mut self) -> VecDeque<Request> {
        std::mem::take(self).waiting
    }

    /// Sets the time of an fsync with little data.
    pub(super) fn set_sync_time(&mut self, time: Duration) {
        self.quantum = usize::try_from(time.as_micros()).map_or(0, |us| us * QUANTUM_PER_US);
    }

    /// Begins the next group.
    pub(super) fn choose<'a>(&'a mut self, limits: &'a QueueLimits) -> Choice<'a> {
        let is_first_large = matches!(self.waiting.front(), Some(Request::Run(_, Lane::Large)));
        self.was_large = self.large > 0 && (!self.was_large || (self.small == 0 && is_first_large));
        self.shared_groups = self.shared_groups.saturating_sub(1);
        let (passed, spent, control) = Default::default();
        let lane = Lane::Ordered;
        Choice { schedule: self, limits, passed, lane, spent, jobs: 0, bytes: 0, control }
    }

    fn count_of(&mut self, lane: Lane) -> &mut usize {
        if lane == Lane::Large { &mut self.large } else { &mut self.small }
    }
}

impl Choice<'_> {
    /// Returns the next job of the group. `cost` is what the last one has handled, in bytes.
    pub(super) fn next_job(&mut self, cost: usize) -> Option<Job> {
        self.bytes += cost;
        if self.schedule.shared_groups > 0 {
            *self.spent.entry(self.lane).or_default() += cost;
        }
        if self.jobs >= self.limits.group_max || self.bytes >= self.limits.group_bytes_max {
            return None;
        }
        loop {
            match self.schedule.waiting.pop_front()? {
                Request::Run(job, lane) if self.admits(lane) => {
                    if lane != Lane::Ordered {
                        *self.schedule.count_of(lane) -= 1;
                    }
                    (self.lane, self.jobs) = (lane, self.jobs + 1);
                    return Some(job);
                }
                Request::Control(control) if self.admits(Lane::Ordered) => {
                    self.control = Some(control);
                    return None;
                }
                request => self.passed.push(request),
            }
        }
    }

    fn admits(&self, lane: Lane) -> bool {
        let quantum = self.schedule.quantum.max(QUANTUM_MIN);
        match lane {
            Lane::Ordered => self.passed.is_empty(),
            Lane::Table(_) | Lane::Large => {
                (lane == Lane::Large) == self.schedule.was_large
                    && self.spent.get(&lane).is_none_or(|spent| *spent < quantum)
            }
        }
    }
}

impl Drop for Choice<'_> {
    fn drop(&mut self) {
        while let Some(request) = self.passed.pop() {
            self.schedule.waiting.push_front(request);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::commit::{Mutation, View};

    /// A mutation whose size is its name.
    struct Named(u8);

    impl Mutation for Named {
        type Answer = ();

        fn size(&self) -> usize {
            self.0.into()
        }

        fn run(self, _: &mut View<'_>) {}
    }

    /// Returns the groups of some mutations. `L` is large, `|` is ordered, and the others are tables.
    /// Table `b` writes half a quantum each time.
    fn groups(arrived: &str) -> String {
        let (mut schedule, limits) = (Schedule::default(), QueueLimits::default());
        for name in arrived.bytes() {
            let lane = match name {
                b'L' => Lane::Large,
                b'|' => Lane::Ordered,
                table => Lane::Table(table.into()),
            };
            schedule.push(Request::Run(Job::new(Named(name)).0, lane));
        }
        let mut groups = Vec::new();
        while !schedule.is_empty() {
            let (mut choice, mut group, mut cost) = (schedule.choose(&limits), String::new(), 0);
            while let Some(job) = choice.next_job(cost) {
                let name = u8::try_from(job.0.size()).unwrap();
                group.push(name.into());
                cost = [(b'L', 1 << 20), (b'b', QUANTUM_MIN / 2)]
                    .into_iter()
                    .find_map(|(it, cost)| (it == name).then_some(cost))
                    .unwrap_or(1);
            }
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
