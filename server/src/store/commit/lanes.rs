//! Divides the queued requests among the commit lanes, and decides which lanes may run.
//!
//! ```text
//! writes of one token ──> queue of the token's lane ──> the lanes run beside each other
//! all other requests ───> exclusive queue ────────────> one lane runs alone, and takes all queues
//! ```
//!
//! An exclusive group also takes the waiting writes. A steady flow of exclusive requests therefore
//! makes the lanes work like a single one, and adds no fsyncs.
//!
//! Invariant: two groups that run at the same time share no token. So a mutation sees every earlier
//! change of its CQL partition, in its own batch or in the engine.

use std::collections::VecDeque;
use std::ops::Range;

use ring::Token;

use super::request::{Request, Work};
use crate::faults::{Faults, plant};

/// The lanes stop for an exclusive request once at most this many writes are ahead of it. Until
/// then, running these writes in parallel serves it sooner.
const AHEAD_MAX: usize = 128;

/// What a lane may run next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LaneMode {
    /// The writes in its own queue.
    Own,
    /// The requests in all queues, while no other lane runs.
    Exclusive,
}

/// The requests that have not run, and the lanes that are running.
pub(super) struct Lanes {
    states: Vec<LaneState>,
    exclusive: VecDeque<Request>,
    /// The number of requests so far.
    arrived: u64,
    faults: Faults,
}

#[derive(Default)]
struct LaneState {
    waiting: VecDeque<Request>,
    /// How many of the requests that the lane has taken, and may return, are ahead of the first
    /// exclusive request.
    taken_ahead: usize,
    /// Set from the start of a group until its commit has ended.
    mode: Option<LaneMode>,
    /// The number of the oldest request that the lane has taken for that turn.
    oldest_taken: Option<u64>,
}

impl Lanes {
    pub(super) fn new(count: u8, faults: Faults) -> Self {
        let states = (0..count.max(1)).map(|_| LaneState::default()).collect();
        Self { states, exclusive: VecDeque::new(), arrived: 0, faults }
    }

    pub(super) fn count(&self) -> usize {
        self.states.len()
    }

    /// Queues a request, which is exclusive unless it has a `token`. Returns the lane to wake.
    pub(super) fn push(&mut self, work: Work, token: Option<Token>) -> usize {
        self.arrived += 1;
        let lane = token.map(|token| {
            // All writes of a token use one lane, so lanes that run in parallel share no row.
            let mut hash = token.value().cast_unsigned();
            plant!(self.faults, LaneByArrival, hash = self.arrived);
            usize::try_from(hash % self.states.len() as u64).expect("it is below a length")
        });
        let request = Request { number: self.arrived, lane, work };
        self.queue_of(lane).push_back(request);
        lane.unwrap_or(0)
    }

    /// Returns what a lane may run now.
    pub(super) fn next_mode(&self, lane: usize) -> Option<LaneMode> {
        let own = &self.states[lane];
        if own.mode.is_some()
            || self.states.iter().any(|state| state.mode == Some(LaneMode::Exclusive))
        {
            return None;
        }
        if self.is_exclusive_due() {
            // No lane starts its own writes now, so the exclusive request cannot starve.
            let mut are_idle = self.states.iter().all(|state| state.mode.is_none());
            plant!(self.faults, ExclusiveBesideLanes, are_idle = true);
            return are_idle.then_some(LaneMode::Exclusive);
        }
        (!own.waiting.is_empty()).then_some(LaneMode::Own)
    }

    /// Starts a lane's turn if it has one, and moves the requests of that turn to `taken`. They are
    /// not in order of arrival if they come from several queues.
    pub(super) fn start(&mut self, lane: usize, taken: &mut VecDeque<Request>) -> Option<LaneMode> {
        let mode = self.next_mode(lane)?;
        self.states[lane].mode = Some(mode);
        self.states[lane].oldest_taken = match mode {
            LaneMode::Own => self.states[lane].waiting.front().map(|request| request.number),
            LaneMode::Exclusive => self.oldest_waiting(),
        };
        match mode {
            LaneMode::Own => {
                self.states[lane].taken_ahead = self.ahead_in(&self.states[lane]);
                taken.append(&mut self.states[lane].waiting);
            }
            LaneMode::Exclusive => {
                taken.append(&mut self.exclusive);
                self.states.iter_mut().for_each(|state| taken.append(&mut state.waiting));
            }
        }
        Some(mode)
    }

    /// Takes back the requests that a lane's group had no room for. They are in order of arrival.
    pub(super) fn put_back(&mut self, lane: usize, rest: &mut VecDeque<Request>) {
        self.states[lane].taken_ahead = 0;
        // They are older than the requests that arrived meanwhile, so they go to the front.
        while let Some(request) = rest.pop_back() {
            self.queue_of(request.lane).push_front(request);
        }
    }

    /// Ends a lane's turn.
    pub(super) fn end(&mut self, lane: usize) {
        self.states[lane].mode = None;
        self.states[lane].oldest_taken = None;
    }

    /// The numbers from the oldest unfinished request up to the next one that will arrive.
    pub(super) fn unfinished(&self) -> Range<u64> {
        let next = self.arrived + 1;
        let taken = self.states.iter().filter_map(|state| state.oldest_taken);
        taken.chain(self.oldest_waiting()).min().unwrap_or(next)..next
    }

    /// Removes all waiting requests.
    pub(super) fn take_all(&mut self) -> Vec<Request> {
        let own = self.states.iter_mut().flat_map(|state| state.waiting.drain(..));
        self.exclusive.drain(..).chain(own).collect()
    }

    fn oldest_waiting(&self) -> Option<u64> {
        let queues = self.states.iter().map(|state| &state.waiting).chain([&self.exclusive]);
        queues.filter_map(VecDeque::front).map(|request| request.number).min()
    }

    fn is_exclusive_due(&self) -> bool {
        let ahead = self.states.iter().map(|state| state.taken_ahead + self.ahead_in(state));
        !self.exclusive.is_empty() && ahead.sum::<usize>() <= AHEAD_MAX
    }

    /// The number of a lane's waiting writes that arrived before every waiting exclusive request.
    fn ahead_in(&self, lane: &LaneState) -> usize {
        let Some(first) = self.exclusive.front() else { return lane.waiting.len() };
        lane.waiting.partition_point(|request| request.number < first.number)
    }

    fn queue_of(&mut self, lane: Option<usize>) -> &mut VecDeque<Request> {
        match lane {
            Some(lane) => &mut self.states[lane].waiting,
            None => &mut self.exclusive,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::commit::request::Control;

    const LANES: u8 = 3;

    fn push(lanes: &mut Lanes, token: Option<i64>) {
        lanes.push(Work::Control(Control::Stop), token.map(Token::new));
    }

    /// Starts a turn and keeps its first `most` requests.
    fn start(lanes: &mut Lanes, lane: usize, most: usize) -> Option<Vec<Request>> {
        let mut taken = VecDeque::new();
        lanes.start(lane, &mut taken)?;
        taken.make_contiguous().sort_by_key(|request| request.number);
        let mut rest = taken.split_off(most.min(taken.len()));
        lanes.put_back(lane, &mut rest);
        Some(taken.into())
    }

    #[test]
    fn an_exclusive_request_waits_for_a_long_backlog_and_then_stops_the_lanes() {
        let mut lanes = Lanes::new(2, Faults::NONE);
        (0..400).for_each(|token| push(&mut lanes, Some(token)));
        push(&mut lanes, None);
        (0..400).for_each(|token| push(&mut lanes, Some(token)));
        for lane in [0, 1] {
            assert_eq!(lanes.next_mode(lane), Some(LaneMode::Own));
            start(&mut lanes, lane, 150);
        }
        lanes.end(0);
        assert_eq!(lanes.next_mode(0), None);
        lanes.end(1);
        assert_eq!(start(&mut lanes, 1, usize::MAX).map(|group| group.len()), Some(501));
        push(&mut lanes, Some(0));
        assert_eq!(lanes.next_mode(0), None);
    }

    proptest! {
        #[test]
        fn concurrent_groups_share_no_token_and_every_request_runs_in_order(
            steps in prop::collection::vec((0..8_i64, 0..usize::from(LANES), 1..200_usize), 1..80),
        ) {
            let mut lanes = Lanes::new(LANES, Faults::NONE);
            let mut running: [Option<Vec<Request>>; LANES as usize] = Default::default();
            // The token of each request that has not ended, by number.
            let mut open = std::collections::BTreeMap::new();
            let drain = (0..10_000).map(|number| (7, number % usize::from(LANES), 200));
            for (action, lane, count) in steps.into_iter().chain(drain) {
                if action < 4 {
                    let token = (action > 0).then_some(action + i64::try_from(lane).unwrap());
                    for _ in 0..token.map_or(1, |_| count) {
                        push(&mut lanes, token);
                        open.insert(lanes.arrived, token);
                    }
                } else if let Some(group) = running[lane].take() {
                    for request in group {
                        open.remove(&request.number);
                    }
                    lanes.end(lane);
                } else if let Some(group) = start(&mut lanes, lane, count) {
                    let tokens: std::collections::BTreeSet<_> =
                        group.iter().map(|request| open[&request.number]).collect();
                    let requests = running.iter().flatten().flatten();
                    for other in requests.map(|request| open[&request.number]) {
                        prop_assert!(other.is_some() && !tokens.contains(&None));
                        prop_assert!(!tokens.contains(&other));
                    }
                    if let Some(last) = group.iter().rfind(|request| request.lane.is_none()) {
                        let earlier = open.range(..last.number).count();
                        prop_assert_eq!(group[earlier].number, last.number);
                    }
                    running[lane] = Some(group);
                }
            }
            prop_assert!(open.is_empty());
        }
    }
}
