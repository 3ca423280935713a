//! Marks the failures that a busy machine can cause, after which `tests/attempt` runs a test again.
//!
//! Invariant: a test is retried only if the root cause of the error that it returns is a mark. A
//! panic or a line of [`forbid_retry`] prevents the retry, and [`crate::wait`] drops a probe's mark.
//! A test with several threads must therefore return a checker's error before any other.

use std::fmt::Display;

use anyhow::{Error, anyhow};

/// A kind of failure that says nothing about the product's answers.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Transient {
    /// A new cluster has not formed. A restart is not marked, because it recovers data.
    Start,
    /// A node has not accepted a connection.
    Connection,
    /// A request has timed out, in the node or in the client.
    Timeout,
}

impl Transient {
    /// Returns an error with this text, and with the mark as its root cause.
    pub(crate) fn mark(self, text: impl Display) -> Error {
        let kind = match self {
            Self::Start => "failed start",
            Self::Connection => "failed connection",
            Self::Timeout => "request timeout",
        };
        anyhow!("transient: {kind}").context(format!("{text:#}"))
    }
}

/// Makes the failure of this test final, whatever error it returns.
pub(crate) fn forbid_retry(reason: impl Display) {
    eprintln!("not transient: {reason}");
}
