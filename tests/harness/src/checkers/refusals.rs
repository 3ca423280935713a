//! Checks which errors a client may receive, and what each implies about the write.
//!
//! ```text
//! read     unavailable, read timeout, overloaded, bootstrapping
//! write    unavailable, write timeout, overloaded, bootstrapping; invalid if the context expired
//! ```
//!
//! After an unavailable or overloaded error, nothing was written. After a timeout, the write may
//! have been applied, unless the message denies that.
//!
//! The counts must be consistent: the required count matches the consistency
//! level, and fewer replicas were live or responded. All replicas are in one data center.

use types::Consistency;

use super::WriteOutcome;
use crate::cql::code::{
    BOOTSTRAPPING, INVALID, OVERLOADED, READ_TIMEOUT, UNAVAILABLE, WRITE_TIMEOUT,
};
use crate::cql::{Refusal, Reply};

/// The promise in the error of a logged batch that no node has logged.
const NOTHING_WRITTEN: &str = "nothing was written";

/// The kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// A read.
    Read,
    /// A write.
    Write,
}

/// Returns the outcome of a write that received `reply`.
pub fn fate(reply: &Reply) -> WriteOutcome {
    match reply {
        Reply::Refused(refusal) => match refusal.code {
            UNAVAILABLE | OVERLOADED | BOOTSTRAPPING | INVALID => WriteOutcome::Refused,
            _ if refusal.message.contains(NOTHING_WRITTEN) => WriteOutcome::Refused,
            _ => WriteOutcome::Open,
        },
        _ => WriteOutcome::Acknowledged,
    }
}

/// Whether `reply` is an error that an idempotency key adds to the usual ones: the replica that the
/// key names is down, or can no longer tell whether it has counted the increment.
pub fn concerns_key(reply: &Reply) -> bool {
    let Reply::Refused(refusal) = reply else { return false };
    refusal.code == UNAVAILABLE
        || refusal.code == INVALID && refusal.message.starts_with("the outcome is unknown")
}

/// Returns why the error is invalid for this replication factor, or `None` if it is allowed.
pub fn objection(
    asked: RequestKind,
    level: Consistency,
    replicas: i32,
    refusal: &Refusal,
) -> Option<String> {
    let needed = needed(level, replicas);
    let fits = |(first, second): (i32, i32)| match refusal.code {
        UNAVAILABLE => first == needed && second < first,
        _ => second == needed && first < second,
    };
    let is_allowed = match (asked, refusal.code) {
        // A logged batch that was not logged: the counts refer to the batch log nodes or to a read.
        (RequestKind::Write, WRITE_TIMEOUT | UNAVAILABLE)
            if [NOTHING_WRITTEN, "batch log"].iter().any(|it| refusal.message.contains(it)) =>
        {
            true
        }
        (_, OVERLOADED | BOOTSTRAPPING) => true,
        (_, UNAVAILABLE)
        | (RequestKind::Read, READ_TIMEOUT)
        | (RequestKind::Write, WRITE_TIMEOUT) => refusal.counts.is_some_and(fits),
        (RequestKind::Write, INVALID) => refusal.message.contains("expired context"),
        _ => false,
    };
    (!is_allowed).then(|| format!("{asked:?} at {level} refused with {refusal:?}"))
}

/// Returns the number of replicas that a consistency level requires.
fn needed(level: Consistency, replicas: i32) -> i32 {
    match level {
        Consistency::Any | Consistency::One | Consistency::LocalOne => 1,
        Consistency::Two => 2,
        Consistency::Three => 3,
        Consistency::All => replicas,
        _ => replicas / 2 + 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(code: i32, message: &str, counts: Option<(i32, i32)>) -> Refusal {
        Refusal { code, message: message.to_owned(), counts }
    }

    fn is_allowed(asked: RequestKind, code: i32, counts: Option<(i32, i32)>) -> bool {
        objection(asked, Consistency::Quorum, 3, &refusal(code, "", counts)).is_none()
    }

    #[test]
    fn numbers_must_fit_the_level() {
        assert!(is_allowed(RequestKind::Write, UNAVAILABLE, Some((2, 1))));
        assert!(!is_allowed(RequestKind::Write, UNAVAILABLE, Some((2, 2))), "enough were alive");
        assert!(!is_allowed(RequestKind::Write, UNAVAILABLE, Some((1, 0))), "the level needs two");
        assert!(!is_allowed(RequestKind::Write, UNAVAILABLE, None));
        assert!(is_allowed(RequestKind::Read, READ_TIMEOUT, Some((1, 2))));
        assert!(!is_allowed(RequestKind::Read, READ_TIMEOUT, Some((2, 2))), "enough had answered");
    }

    #[test]
    fn required_counts_follow_from_the_replicas() {
        let asked = |level, counts| {
            let refusal = refusal(UNAVAILABLE, "", Some(counts));
            objection(RequestKind::Write, level, 1, &refusal).is_none()
        };
        assert!(asked(Consistency::Quorum, (1, 0)) && !asked(Consistency::Quorum, (2, 1)));
        assert!(asked(Consistency::All, (1, 0)) && asked(Consistency::Two, (2, 1)));
    }

    #[test]
    fn errors_must_match_the_request_kind_and_never_be_internal() {
        assert!(!is_allowed(RequestKind::Read, WRITE_TIMEOUT, Some((1, 2))));
        assert!(!is_allowed(RequestKind::Write, READ_TIMEOUT, Some((1, 2))));
        assert!(!is_allowed(RequestKind::Write, 0x0000, None));
        assert!(is_allowed(RequestKind::Write, OVERLOADED, None));
    }

    #[test]
    fn only_a_context_that_is_too_old_is_invalid() {
        let level = Consistency::One;
        let old = refusal(INVALID, "expired context: read the row again", None);
        assert_eq!(objection(RequestKind::Write, level, 3, &old), None);
        assert!(objection(RequestKind::Read, level, 3, &old).is_some());
        assert!(
            objection(RequestKind::Write, level, 3, &refusal(INVALID, "syntax", None)).is_some()
        );
    }

    #[test]
    fn an_error_says_whether_the_write_may_have_been_applied() {
        let of = |code| fate(&Reply::Refused(refusal(code, "", None)));
        for code in [UNAVAILABLE, OVERLOADED, BOOTSTRAPPING, INVALID] {
            assert_eq!(of(code), WriteOutcome::Refused);
        }
        assert_eq!((of(WRITE_TIMEOUT), of(0x0000)), (WriteOutcome::Open, WriteOutcome::Open));
        let denied = refusal(WRITE_TIMEOUT, "no log: nothing was written", None);
        assert_eq!(fate(&Reply::Refused(denied)), WriteOutcome::Refused);
        assert_eq!(fate(&Reply::Void), WriteOutcome::Acknowledged);
    }
}
