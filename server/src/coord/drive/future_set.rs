//! The few sends of one operation, waited for together.
//!
//! All of them are looked at whenever one has something new: with three replicas that is less work than to
//! keep a list of who has. They are looked at in the order in which they came. Callers: the files of
//! `drive` that ask the replicas of one row.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use smallvec::SmallVec;

/// Futures of one kind.
pub(super) struct SmallFutureSet<F>(SmallVec<[Pin<Box<F>>; 3]>);

impl<F: Future> SmallFutureSet<F> {
    /// None yet.
    pub(super) fn new() -> Self {
        Self(SmallVec::new())
    }

    /// One more.
    pub(super) fn push(&mut self, future: F) {
        self.0.push(Box::pin(future));
    }

    /// What the first of them gives that is done; none where there is none left. Dropping the future
    /// loses nothing.
    pub(super) async fn next(&mut self) -> Option<F::Output> {
        poll_fn(|cx| {
            for at in 0..self.0.len() {
                if let Poll::Ready(output) = self.0[at].as_mut().poll(cx) {
                    self.0.remove(at);
                    return Poll::Ready(Some(output));
                }
            }
            if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
        })
        .await
    }
}
