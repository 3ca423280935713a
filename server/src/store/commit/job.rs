//! A type-erased mutation, together with the listener for its result.
//!
//! Invariant: a listener receives the outcome of its mutation exactly once, even if the loop ends
//! unexpectedly.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

use super::{CommitError, Mutation, WriteTxn};

/// Callbacks for a mutation. They run in the commit loop, so they must be fast and must not block
/// or panic.
pub trait Listener<A>: Send + 'static {
    /// Called when the change is in the pending batch, before the commit. The listener may send the
    /// change to other nodes, but must not acknowledge it.
    ///
    /// Returns whether the change was sent. If so, any write of the group may survive a failed
    /// commit, because the sent rows may build on it.
    fn before_sync(&mut self, _answer: &A) -> bool {
        false
    }

    /// Called when the change is durable or has failed.
    fn on_complete(self, outcome: Result<A, CommitError>);
}

impl<A, T: FnOnce(Result<A, CommitError>) + Send + 'static> Listener<A> for T {
    fn on_complete(self, outcome: Result<A, CommitError>) {
        self(outcome);
    }
}

/// A future for the result of a mutation. The mutation runs even if this is dropped.
#[derive(Debug)]
pub struct Pending<A>(oneshot::Receiver<Result<A, CommitError>>);

impl<A> Pending<A> {
    /// Returns the result of a mutation whose group has already run.
    pub(super) fn into_ready(mut self) -> Result<A, CommitError> {
        self.0.try_recv().unwrap_or(Err(CommitError::Lost))
    }

    /// Blocks the current thread until the result is available.
    pub fn wait(self) -> Result<A, CommitError> {
        self.0.blocking_recv().unwrap_or(Err(CommitError::Lost))
    }
}

impl<A> Future for Pending<A> {
    type Output = Result<A, CommitError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = Pin::new(&mut self.0).poll(context);
        answer.map(|answer| answer.unwrap_or(Err(CommitError::Lost)))
    }
}

/// A mutation in the commit loop, with the listener for its result.
pub struct Job(pub(super) Box<dyn ErasedJob>);

/// A type-erased mutation, so that rows and register records share one WAL.
pub(super) trait ErasedJob: Send {
    fn size(&self) -> usize;
    fn may_use_reserve(&self) -> bool;
    /// Returns whether the output was sent to other nodes before it is durable.
    fn run(&mut self, txn: &mut WriteTxn<'_>) -> bool;
    fn end(&mut self, outcome: Result<(), CommitError>);
}

/// Holds the mutation until it runs, and then its result until that is reported.
struct TypedJob<M: Mutation, T: Listener<M::Answer>> {
    mutation: Option<M>,
    size: usize,
    answer: Option<M::Answer>,
    listener: Option<T>,
}

impl<M: Mutation, T: Listener<M::Answer>> ErasedJob for TypedJob<M, T> {
    fn size(&self) -> usize {
        self.size
    }

    fn may_use_reserve(&self) -> bool {
        self.mutation.as_ref().is_some_and(Mutation::may_use_reserve)
    }

    fn run(&mut self, txn: &mut WriteTxn<'_>) -> bool {
        self.answer = self.mutation.take().map(|mutation| mutation.run(txn));
        match (&mut self.listener, &self.answer) {
            (Some(listener), Some(answer)) => listener.before_sync(answer),
            _ => false,
        }
    }

    fn end(&mut self, outcome: Result<(), CommitError>) {
        if let Some(listener) = self.listener.take() {
            listener
                .on_complete(outcome.and_then(|()| self.answer.take().ok_or(CommitError::Lost)));
        }
    }
}

impl<M: Mutation, T: Listener<M::Answer>> Drop for TypedJob<M, T> {
    /// Reports [`CommitError::Lost`] if the job is dropped without an outcome.
    fn drop(&mut self) {
        if let Some(listener) = self.listener.take() {
            listener.on_complete(Err(CommitError::Lost));
        }
    }
}

/// Catches a listener's panics, so that one undeliverable result does not stop the node.
struct PanicGuard<T>(T);

impl<A, T: Listener<A>> Listener<A> for PanicGuard<T> {
    fn before_sync(&mut self, answer: &A) -> bool {
        // The listener may have sent the change before it panicked.
        guarded(|| self.0.before_sync(answer)).unwrap_or(true)
    }

    fn on_complete(self, outcome: Result<A, CommitError>) {
        guarded(|| self.0.on_complete(outcome));
    }
}

fn guarded<T>(callback: impl FnOnce() -> T) -> Option<T> {
    let returned = catch_unwind(AssertUnwindSafe(callback)).ok();
    if returned.is_none() {
        tracing::error!("panicked while reporting the outcome of a write");
    }
    returned
}

impl Job {
    /// Creates a job and a future for its result.
    pub fn new<M: Mutation>(mutation: M) -> (Self, Pending<M::Answer>) {
        let (reply, answer) = oneshot::channel();
        let job = Self::with_callback(mutation, move |answer| {
            // The caller may have stopped waiting.
            let _ = reply.send(answer);
        });
        (job, Pending(answer))
    }

    /// Creates a job that reports to `listener`.
    pub fn with_callback<M: Mutation>(mutation: M, listener: impl Listener<M::Answer>) -> Self {
        let size = mutation.size();
        let mutation = Some(mutation);
        let listener = Some(PanicGuard(listener));
        Self(Box::new(TypedJob { mutation, size, answer: None, listener }))
    }

    pub(super) fn refuse(mut self, error: CommitError) {
        self.0.end(Err(error));
    }
}
