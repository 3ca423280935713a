//! A connection's queue of responses, which any thread can fill.
//!
//! ```text
//! links, commit loop ── put ──> Outbox ── take ──> the connection's task ──> one write
//! ```
//!
//! A request that waits for another node or for the disk needs no future. The thread that completes
//! it puts the response here and wakes the connection's task, which takes all ready responses at
//! once. Both client and internode connections use an outbox.
//!
//! Invariant: the queue is bounded by the number of requests that the task has started.

use std::task::{Context, Poll};

use bytes::BytesMut;
use futures::task::AtomicWaker;
use parking_lot::Mutex;

/// Responses that wait to be written. `T` is a request that is returned to the connection's task
/// for further processing.
#[derive(Debug)]
pub struct Outbox<T> {
    ready: Mutex<Ready<T>>,
    task: AtomicWaker,
}

/// Everything queued since the task last emptied the outbox.
#[derive(Debug)]
pub struct Ready<T> {
    /// Complete encoded frames.
    pub bytes: BytesMut,
    /// The number of requests that were answered or returned.
    pub ended: usize,
    /// The returned requests.
    pub rest: Vec<T>,
}

impl<T> Default for Outbox<T> {
    fn default() -> Self {
        let ready = Ready { bytes: BytesMut::new(), ended: 0, rest: Vec::new() };
        Self { ready: Mutex::new(ready), task: AtomicWaker::new() }
    }
}

impl<T> Outbox<T> {
    /// Completes a request with the response that `write` appends.
    pub fn answer(&self, write: impl FnOnce(&mut BytesMut)) {
        let mut ready = self.ready.lock();
        write(&mut ready.bytes);
        ready.ended += 1;
        drop(ready);
        self.task.wake();
    }

    /// Returns a request to the connection's task for further processing.
    pub fn give_back(&self, rest: T) {
        let mut ready = self.ready.lock();
        ready.rest.push(rest);
        ready.ended += 1;
        drop(ready);
        self.task.wake();
    }

    /// Appends the queued frames to `out`. Returns the number of requests that were answered or
    /// returned, and the returned requests themselves.
    pub fn take(&self, out: &mut BytesMut) -> (usize, Vec<T>) {
        let mut ready = self.ready.lock();
        if out.is_empty() {
            std::mem::swap(out, &mut ready.bytes);
        } else {
            out.extend_from_slice(&ready.bytes);
        }
        ready.bytes.clear();
        (std::mem::take(&mut ready.ended), std::mem::take(&mut ready.rest))
    }

    /// Takes the returned requests. This is for connections that never queue frames.
    pub fn take_back(&self) -> Vec<T> {
        let mut ready = self.ready.lock();
        ready.ended = 0;
        // The next batch is probably as long. Growing it step by step would copy large items.
        let next = Vec::with_capacity(ready.rest.len());
        std::mem::replace(&mut ready.rest, next)
    }

    /// Returns `Ready` if there is something to take. Otherwise registers the task's waker.
    pub fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        if self.ready.lock().ended > 0 {
            return Poll::Ready(());
        }
        self.task.register(cx.waker());
        // An entry may have arrived before the waker was registered.
        if self.ready.lock().ended > 0 { Poll::Ready(()) } else { Poll::Pending }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    #[expect(clippy::disallowed_methods, reason = "the test needs a producer thread")]
    async fn responses_from_another_thread_wake_the_task_and_arrive_in_order() {
        let outbox = Arc::new(Outbox::<u8>::default());
        let far = Arc::clone(&outbox);
        let putting = std::thread::spawn(move || {
            for byte in 0..100 {
                far.answer(|out| out.extend_from_slice(&[byte]));
            }
            far.give_back(7);
        });
        let (mut out, mut ended, mut rest) = (BytesMut::from(&b"x"[..]), 0, Vec::new());
        while ended < 101 {
            poll_fn(|cx| outbox.poll(cx)).await;
            let (more, left) = outbox.take(&mut out);
            ended += more;
            rest.extend(left);
        }
        putting.join().unwrap();
        assert_eq!(out[0], b'x');
        assert_eq!(out[1..], (0..100).collect::<Vec<u8>>());
        assert_eq!(rest, [7]);
    }
}
