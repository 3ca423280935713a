//! A set for the few concurrent requests of one operation.
//!
//! Every wake-up polls all futures, in insertion order. With about three replicas, that is cheaper
//! than tracking which future was woken, as `FuturesUnordered` does.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use smallvec::SmallVec;

/// A small set of futures of one type.
pub(in crate::coord) struct SmallFutureSet<F>(SmallVec<[Pin<Box<F>>; 3]>);

impl<F: Future> SmallFutureSet<F> {
    /// Creates an empty set.
    pub(in crate::coord) fn new() -> Self {
        Self(SmallVec::new())
    }

    /// Adds a future.
    pub(in crate::coord) fn push(&mut self, future: F) {
        self.0.push(Box::pin(future));
    }

    /// Waits for the next future to complete. Returns `None` if the set is empty. This is
    /// cancel-safe.
    pub(in crate::coord) async fn next(&mut self) -> Option<F::Output> {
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
