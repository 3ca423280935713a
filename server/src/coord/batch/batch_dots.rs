//! Mints the dots for the rows that a logged batch writes to siblings tables.
//!
//! A replay must not stamp. Its dot would look like that of a new write, and a version that was
//! replaced in the meantime would reappear. The coordinator therefore mints the dots before it logs
//! the batch, and the log contains the stamped rows. The dots belong to dedicated actors, whose
//! counters no replica advances. Each actor belongs to one node and one row, and is
//! used until that node's writer id ends (`saved`).
//!
//! Invariant: a dot implies all earlier dots of its actor, so an actor is reused only if the row
//! that was read covers the actor's last dot. There are two ways to know that:
//!
//! * The last dot is remembered. That is the case while its batch may be incomplete, and for a
//!   while afterwards.
//! * The last dot was acknowledged by replicas, and the row was read from all replicas afterwards.
//!   So memory does not grow with the number of rows.
//!
//! Invariant: no dot is minted twice. All actor epochs and counters come from one sequence.

mod saved;

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use repair::version::{
    Actor, ActorRule, CounterOverflow, Dot, EpochSource, MintContext, VersionVector,
};
use ring::StoreId;

/// The maximum number of batches that write a row at once, and so of the actors that they need.
pub(super) const ACTORS_MAX: usize = 8;

/// How many dots of finished batches are remembered.
pub const BATCH_DOTS_MAX: usize = 16_384;

/// How many dots of batches that may be incomplete are remembered. Beyond that, all actors retire.
const UNSETTLED_MAX: usize = 262_144;

/// The counter of an actor that a batch has reserved. No row covers it.
const RESERVED: u64 = u64::MAX;

/// The actors under which this process mints dots for logged batches.
#[derive(Debug)]
pub(in crate::coord) struct BatchDots {
    state: Mutex<State>,
    settled_max: usize,
}

#[derive(Debug, Default)]
struct State {
    /// The store id in the actors. While it is `None`, every batch gets an actor for a single use.
    store: Option<StoreId>,
    /// The last number that was used as an actor epoch, a counter or a time of settling.
    sequence: u64,
    /// The last dots that are remembered, by actor epoch.
    last: BTreeMap<u64, LastDot>,
    /// The actor epochs and counters of settled dots with their times of settling, oldest first.
    settled: VecDeque<(u64, u64, u64)>,
    /// The latest time of settling of a dot that has been forgotten.
    forgotten_at: u64,
    /// Actors up to this epoch are reused only while their last dot is remembered.
    retired_up_to: u64,
    /// The highest epoch of an actor with a dot that fewer replicas than a quorum acknowledged.
    weak_up_to: u64,
    /// The newest metadata epoch seen.
    metadata: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LastDot {
    counter: u64,
    /// Whether replicas have acknowledged it.
    is_settled: bool,
}

/// The moment at which a read of all replicas began.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadStart(u64);

/// An actor that one batch has reserved for one row. It is the [`ActorRule`] of that row.
#[derive(Debug)]
pub(in crate::coord) struct Lane<'a> {
    dots: &'a BatchDots,
    actor: Actor,
}

/// The actors that one batch has reserved. If this is dropped, the batch's outcome is unknown, and
/// each actor is reused only once its dot shows up in a read.
#[derive(Debug)]
pub(in crate::coord) struct Reservations<'a> {
    dots: &'a BatchDots,
    held: Mutex<Vec<Reservation>>,
}

#[derive(Debug)]
struct Reservation {
    epoch: u64,
    before: Option<LastDot>,
    /// The batch's last counter, or [`RESERVED`] before it has minted a dot.
    counter: u64,
    metadata: u64,
}

impl Default for BatchDots {
    fn default() -> Self {
        Self::remembering(BATCH_DOTS_MAX)
    }
}

impl BatchDots {
    /// Creates the actors of a process, which remembers this many dots of finished batches.
    pub(in crate::coord) fn remembering(settled_max: usize) -> Self {
        Self { state: Mutex::default(), settled_max }
    }

    /// Starts a batch.
    pub(in crate::coord) fn begin(&self) -> Reservations<'_> {
        Reservations { dots: self, held: Mutex::default() }
    }

    /// Returns the moment to pass to [`Reservations::reuse`] with the result of a read of all
    /// replicas that begins now.
    pub(super) fn read_start(&self) -> ReadStart {
        ReadStart(self.state.lock().sequence)
    }

    /// Notes the current metadata. A write that missed a quorum can stay behind on a former replica
    /// after a move, where a read of all replicas does not find it. The actors of such writes
    /// therefore retire whenever replica sets may have changed.
    pub(super) fn note_metadata(&self, epoch: u64, is_moving: bool) {
        let mut state = self.state.lock();
        if epoch > state.metadata || is_moving {
            state.metadata = state.metadata.max(epoch);
            state.retired_up_to = state.retired_up_to.max(state.weak_up_to);
        }
    }

    /// Whether a read of all replicas may find an actor to reuse, when `seen` has none. That is not
    /// worthwhile if only a few actors exist and other batches are using them.
    pub(super) fn may_find_actor(&self, seen: &VersionVector) -> bool {
        let state = self.state.lock();
        let mut busy = 0;
        let mut idle = 0;
        for dot in state.own(seen) {
            match state.last.get(&dot.actor.epoch) {
                Some(LastDot { is_settled: false, .. }) => busy += 1,
                None if dot.actor.epoch <= state.retired_up_to => {}
                Some(_) | None => idle += 1,
            }
        }
        idle > 0 || busy >= ACTORS_MAX
    }
}

impl State {
    fn own<'a>(&self, seen: &'a VersionVector) -> impl Iterator<Item = Dot> + use<'a> {
        self.store.into_iter().flat_map(|store| seen.dots_of(store))
    }

    fn next(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Records an acknowledged dot, and forgets the oldest such dots.
    fn settle(&mut self, epoch: u64, counter: u64, settled_max: usize) {
        self.last.insert(epoch, LastDot { counter, is_settled: true });
        let now = self.next();
        self.settled.push_back((epoch, counter, now));
        while self.settled.len() > settled_max
            && let Some((epoch, counter, at)) = self.settled.pop_front()
        {
            if self.is_last(epoch, counter) {
                self.last.remove(&epoch);
                self.forgotten_at = at;
            }
        }
    }

    fn is_last(&self, epoch: u64, counter: u64) -> bool {
        self.last.get(&epoch).is_some_and(|last| last.counter == counter)
    }
}

impl<'a> Reservations<'a> {
    /// Reserves an actor whose last dot `seen` is known to cover. `of_all` is set if `seen` was
    /// read from all replicas.
    pub(super) fn reuse(
        &self,
        seen: &VersionVector,
        of_all: Option<ReadStart>,
    ) -> Option<Lane<'a>> {
        let mut state = self.dots.state.lock();
        let is_complete = of_all.is_some_and(|ReadStart(start)| state.forgotten_at <= start);
        let is_covered = |dot: &Dot| match state.last.get(&dot.actor.epoch) {
            Some(last) => last.counter == dot.counter.get(),
            None => is_complete && dot.actor.epoch > state.retired_up_to,
        };
        let actor = state.own(seen).find(is_covered)?.actor;
        Some(self.reserve(&mut state, actor))
    }

    /// Reserves a new actor. `name` creates the store id of an actor for a single use.
    pub(in crate::coord) fn fresh(&self, name: impl FnOnce() -> StoreId) -> Lane<'a> {
        let mut state = self.dots.state.lock();
        let Some(store) = state.store else {
            return Lane { dots: self.dots, actor: Actor { store: name(), epoch: 0 } };
        };
        if state.last.len() >= self.dots.settled_max + UNSETTLED_MAX {
            state.last.clear();
            state.retired_up_to = state.sequence;
        }
        let epoch = state.next();
        self.reserve(&mut state, Actor { store, epoch })
    }

    /// Records the last dot that the batch has minted in a lane, if any.
    pub(super) fn minted(&self, lane: &Lane<'_>, last: Option<Dot>) {
        let mut state = self.dots.state.lock();
        let mut held = self.held.lock();
        let Some(at) = held.iter().rposition(|held_lane| held_lane.epoch == lane.actor.epoch)
        else {
            return;
        };
        let Some(dot) = last else { return self.dots.undo(&mut state, &held.swap_remove(at)) };
        let counter = dot.counter.get();
        held[at].counter = counter;
        state.last.insert(dot.actor.epoch, LastDot { counter, is_settled: false });
    }

    /// Ends a batch that replicas have acknowledged, on every row by a quorum if `has_quorums`.
    pub(in crate::coord) fn settle(self, has_quorums: bool) {
        let mut state = self.dots.state.lock();
        for Reservation { epoch, counter, metadata, .. } in self.held.lock().drain(..) {
            if !has_quorums {
                state.weak_up_to = state.weak_up_to.max(epoch);
                if metadata != state.metadata {
                    state.retired_up_to = state.retired_up_to.max(epoch);
                }
            }
            if state.is_last(epoch, counter) {
                state.settle(epoch, counter, self.dots.settled_max);
            }
        }
    }

    /// Ends a batch that no node has logged, so that its dots will never appear.
    pub(super) fn cancel(self) {
        let mut state = self.dots.state.lock();
        for reservation in self.held.lock().drain(..) {
            self.dots.undo(&mut state, &reservation);
        }
    }

    fn reserve(&self, state: &mut State, actor: Actor) -> Lane<'a> {
        let epoch = actor.epoch;
        let counter = RESERVED;
        let metadata = state.metadata;
        let before = state.last.insert(epoch, LastDot { counter, is_settled: false });
        self.held.lock().push(Reservation { epoch, before, counter, metadata });
        Lane { dots: self.dots, actor }
    }
}

impl BatchDots {
    /// Restores what was known about an actor before it was reserved.
    fn undo(&self, state: &mut State, reservation: &Reservation) {
        let epoch = reservation.epoch;
        match reservation.before {
            Some(last) if last.is_settled => state.settle(epoch, last.counter, self.settled_max),
            Some(last) => _ = state.last.insert(epoch, last),
            None => _ = state.last.remove(&epoch),
        }
    }
}

impl Lane<'_> {
    /// The store id in the actor.
    pub(in crate::coord) fn store(&self) -> StoreId {
        self.actor.store
    }
}

impl ActorRule for Lane<'_> {
    fn mint(&self, seen: MintContext<'_>, _: &mut dyn EpochSource) -> Result<Dot, CounterOverflow> {
        let mut state = self.dots.state.lock();
        // A row or a context is ahead of the sequence only if the whole cluster was rolled back.
        let dot = seen.next_dot(self.actor)?.max(Dot::after(self.actor, state.sequence)?);
        state.sequence = dot.counter.get();
        Ok(dot)
    }

    fn needs_fresh_epoch(&self, _: MintContext<'_>) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
