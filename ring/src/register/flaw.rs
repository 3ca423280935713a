//! Bugs that tests inject one at a time, to show that the model checker detects them. Injection is
//! compiled out of non-test builds.

/// A protocol violation that a test can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flaw {
    /// A replacement is chosen by a majority of the new acceptors alone.
    NewMajorityAlone,
    /// A proposer that finds newer acceptors keeps contacting only the old ones.
    NewerAcceptorsIgnored,
    /// An acceptor is replaced although the last replacement may not have been chosen.
    ReplacesUnsettled,
    /// A majority of the seeds is enough to form a cluster.
    FormsWithoutAll,
    /// A seed forgets which stores it promised to form a cluster with.
    ForgetsFormation,
    /// A proposer does not check whether the value already contains its change.
    AppliesTwice,
    /// A change is refused because of a value that may never be chosen.
    RejectsByUnchosen,
    /// A read returns the value that it found without getting it chosen.
    ReadsUnchosen,
    /// An acceptor accepts a ballot lower than the one it promised.
    BreaksPromise,
}

/// Whether a test on this thread has injected `flaw`.
#[cfg(not(test))]
pub(super) const fn is_planted(_flaw: Flaw) -> bool {
    false
}

#[cfg(test)]
pub(super) use planted::{is_planted, plant};

#[cfg(test)]
mod planted {
    use std::cell::Cell;

    use super::Flaw;

    thread_local! {
        static PLANTED: Cell<Option<Flaw>> = const { Cell::new(None) };
    }

    pub(in crate::register) fn is_planted(flaw: Flaw) -> bool {
        PLANTED.get() == Some(flaw)
    }

    /// Runs `test` with `flaw` injected.
    pub(in crate::register) fn plant<T>(flaw: Flaw, test: impl FnOnce() -> T) -> T {
        PLANTED.set(Some(flaw));
        let result = test();
        PLANTED.set(None);
        result
    }
}
