//! A set for the few concurrent requests of one operation.
//!
//! Every wake-up polls all futures, in insertion order. With about three replicas, that is cheaper
//! than tracking which future was woken, as `FuturesUnordered` does.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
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
}

impl<F: Future> Stream for SmallFutureSet<F> {
    type Item = F::Output;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<F::Output>> {
        for at in 0..self.0.len() {
            if let Poll::Ready(output) = self.0[at].as_mut().poll(cx) {
                self.0.remove(at);
                return Poll::Ready(Some(output));
            }
        }
        if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
    }
}
