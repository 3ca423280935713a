//! Checks the history of one row against the four session guarantees.
//!
//! Every value is written once, and each write records which values it replaced. A state contains a
//! value if the value is live in it, or if a live value replaced it, directly or transitively.
//!
//! ```text
//! read your writes      every state that a session reads contains its earlier writes
//! monotonic reads       every state that a session reads contains its earlier reads
//! monotonic writes      a state that contains a write contains its session's earlier writes
//! writes follow reads   a state that contains a write contains its session's earlier reads
//! ```
//!
//! A write with an unknown outcome need not be visible, but a state that contains it must satisfy
//! the last two guarantees. This module is pure: no I/O, no clock.

use std::collections::BTreeMap;
use std::fmt;

/// The operations on one row, ordered so that no write is read before it began.
#[derive(Debug, Clone, Default)]
pub struct RowHistory {
    writes: Vec<Write>,
    by_name: BTreeMap<String, usize>,
    reads: Vec<Read>,
    /// What each session has written and read.
    known: BTreeMap<usize, Known>,
}

#[derive(Debug, Clone)]
struct Write {
    name: String,
    session: usize,
    /// The values that the write replaced, transitively.
    past: Bits,
    /// The session's writes and reads before this write began.
    known: Known,
}

#[derive(Debug, Clone)]
struct Read {
    session: usize,
    /// The values that the returned state contains.
    state: Bits,
    /// The session's writes and reads before this read began.
    known: Known,
}

/// A session's acknowledged writes and the values that it has read.
#[derive(Debug, Clone, Default)]
struct Known {
    written: Bits,
    read: Bits,
}

/// A session guarantee.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// A session sees its own writes.
    ReadYourWrites,
    /// A session never sees an older state than before.
    MonotonicReads,
    /// A session's writes become visible in order.
    MonotonicWrites,
    /// A session's writes become visible only with the values that it had read.
    WritesFollowReads,
}

/// A violation of a session guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuaranteeViolation {
    /// The violated guarantee.
    pub guarantee: Guarantee,
    /// The affected session.
    pub session: usize,
    /// The value that is missing.
    pub missing: String,
}

impl fmt::Display for GuaranteeViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { guarantee, session, missing } = self;
        write!(f, "{guarantee:?} of session {session}: {missing} is missing")
    }
}

impl RowHistory {
    /// Records the start of a write that replaces the values `over`.
    ///
    /// # Panics
    /// If the value was written before, or a value in `over` was never written.
    pub fn begin_write(&mut self, session: usize, name: &str, over: &[String]) {
        let past = self.state(over);
        let known = self.known.entry(session).or_default().clone();
        let is_new = self.by_name.insert(name.to_owned(), self.writes.len()).is_none();
        assert!(is_new, "{name} was written before");
        self.writes.push(Write { name: name.to_owned(), session, past, known });
    }

    /// Records that a write was acknowledged.
    pub fn acknowledge(&mut self, session: usize, name: &str) {
        let at = self.by_name[name];
        self.known.entry(session).or_default().written.set(at);
    }

    /// Starts a read, capturing the session's earlier writes and reads.
    pub fn begin_read(&self, session: usize) -> PendingRead {
        PendingRead { session, known: self.known.get(&session).cloned().unwrap_or_default() }
    }

    /// Records the values that a read returned.
    pub fn end_read(&mut self, begun: PendingRead, found: &[String]) {
        let PendingRead { session, known } = begun;
        let state = self.state(found);
        self.known.entry(session).or_default().read.join(&state);
        self.reads.push(Read { session, state, known });
    }

    /// How many reads there were.
    pub fn read_count(&self) -> usize {
        self.reads.len()
    }

    /// How many writes were acknowledged.
    pub fn written_count(&self) -> usize {
        self.known.values().map(|known| known.written.count()).sum()
    }

    /// Returns all violations, at most one per read and guarantee.
    pub fn check(&self) -> Vec<GuaranteeViolation> {
        self.reads.iter().flat_map(|read| self.check_read(read)).collect()
    }

    fn check_read(&self, read: &Read) -> Vec<GuaranteeViolation> {
        let lacks = |guarantee, session, owed: &Bits| {
            let missing = read.state.first_missing(owed)?;
            Some(GuaranteeViolation {
                guarantee,
                session,
                missing: self.writes[missing].name.clone(),
            })
        };
        let held = || read.state.ones().map(|at| &self.writes[at]);
        let own = lacks(Guarantee::ReadYourWrites, read.session, &read.known.written);
        let seen = lacks(Guarantee::MonotonicReads, read.session, &read.known.read);
        let order = held().find_map(|write| {
            lacks(Guarantee::MonotonicWrites, write.session, &write.known.written)
        });
        let cause = held().find_map(|write| {
            lacks(Guarantee::WritesFollowReads, write.session, &write.known.read)
        });
        [own, seen, order, cause].into_iter().flatten().collect()
    }

    /// Returns the values contained in a state whose live values are `living`.
    fn state(&self, living: &[String]) -> Bits {
        let mut state = Bits::default();
        for name in living {
            let at = *self.by_name.get(name).unwrap_or_else(|| panic!("nobody wrote {name}"));
            state.set(at);
            state.join(&self.writes[at].past);
        }
        state
    }
}

/// A read in progress.
#[derive(Debug)]
pub struct PendingRead {
    session: usize,
    known: Known,
}

/// A set of small numbers.
#[derive(Debug, Clone, Default)]
struct Bits(Vec<u64>);

const WORD: usize = 64;

impl Bits {
    fn set(&mut self, at: usize) {
        if self.0.len() <= at / WORD {
            self.0.resize(at / WORD + 1, 0);
        }
        self.0[at / WORD] |= 1 << (at % WORD);
    }

    fn join(&mut self, other: &Self) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine |= theirs;
        }
    }

    fn count(&self) -> usize {
        self.ones().count()
    }

    fn ones(&self) -> impl Iterator<Item = usize> {
        let bits = |(word, bits): (usize, &u64)| {
            let bits = *bits;
            (0..WORD).filter(move |at| bits & (1 << at) != 0).map(move |at| word * WORD + at)
        };
        self.0.iter().enumerate().flat_map(bits)
    }

    /// Returns the first element of `other` that is not in this set.
    fn first_missing(&self, other: &Self) -> Option<usize> {
        other.0.iter().enumerate().find_map(|(word, theirs)| {
            let missing = theirs & !self.0.get(word).copied().unwrap_or_default();
            (missing != 0).then(|| word * WORD + missing.trailing_zeros() as usize)
        })
    }
}

#[cfg(test)]
mod tests;
