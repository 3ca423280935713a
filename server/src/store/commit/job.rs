//! A mutation of any kind together with whoever waits for its answer.
//!
//! Law: a listener hears exactly once how its mutation has ended, also where the loop ends without a word. Caller:
//! [`super`].

use std::panic::{AssertUnwindSafe, catch_unwind};

use tokio::sync::oneshot;

use super::{CommitError, Mutation, Pending, View};

/// Who hears of a mutation where the loop runs, so that it must be quick, and may not block or panic.
pub trait Listener<A>: Send + 'static {
    /// The change is made and will be committed now. Others may be told of it, but not that it is done.
    /// Not called where a crash could not be told from a store that was rolled back. Answers whether others are
    /// told: then whatever the group has made may live on, for what they hear of may build on it.
    fn on_made(&mut self, _answer: &A) -> bool {
        false
    }

    /// The change is durable, or it is known why not.
    fn on_ended(self, outcome: Result<A, CommitError>);
}

impl<A, T: FnOnce(Result<A, CommitError>) + Send + 'static> Listener<A> for T {
    fn on_ended(self, outcome: Result<A, CommitError>) {
        self(outcome);
    }
}

/// A mutation on its way through the loop, with the caller that waits for its answer.
pub struct Job(pub(super) Box<dyn Errand>);

/// A mutation of any kind, so that rows and the register's records share one log.
pub(super) trait Errand: Send {
    fn size(&self) -> usize;
    fn may_use_reserve(&self) -> bool;
    /// Answers whether others hear of it before it is durable.
    fn run(&mut self, view: &mut View<'_>) -> bool;
    fn end(&mut self, outcome: Result<(), CommitError>);
}

/// A mutation, then its answer, then nothing.
struct Awaited<M: Mutation, T: Listener<M::Answer>> {
    mutation: Option<M>,
    answer: Option<M::Answer>,
    listener: Option<T>,
}

impl<M: Mutation, T: Listener<M::Answer>> Errand for Awaited<M, T> {
    fn size(&self) -> usize {
        self.mutation.as_ref().map_or(0, Mutation::size)
    }

    fn may_use_reserve(&self) -> bool {
        self.mutation.as_ref().is_some_and(Mutation::may_use_reserve)
    }

    fn run(&mut self, view: &mut View<'_>) -> bool {
        self.answer = self.mutation.take().map(|mutation| mutation.run(view));
        match (&mut self.listener, &self.answer) {
            (Some(listener), Some(answer)) if view.identity.may_send_early() => {
                listener.on_made(answer)
            }
            _ => false,
        }
    }

    fn end(&mut self, outcome: Result<(), CommitError>) {
        if let Some(listener) = self.listener.take() {
            listener.on_ended(outcome.and_then(|()| self.answer.take().ok_or(CommitError::Lost)));
        }
    }
}

impl<M: Mutation, T: Listener<M::Answer>> Drop for Awaited<M, T> {
    /// The loop has ended without a message: those that wait hear at least that.
    fn drop(&mut self) {
        if let Some(listener) = self.listener.take() {
            listener.on_ended(Err(CommitError::Lost));
        }
    }
}

/// A listener whose panics concern nobody else: one answer that cannot be given is no reason to stop a node.
struct Guarded<T>(T);

impl<A, T: Listener<A>> Listener<A> for Guarded<T> {
    fn on_made(&mut self, answer: &A) -> bool {
        // One that has panicked may have told somebody before.
        guarded(|| self.0.on_made(answer)).unwrap_or(true)
    }

    fn on_ended(self, outcome: Result<A, CommitError>) {
        guarded(|| self.0.on_ended(outcome));
    }
}

fn guarded<T>(tell: impl FnOnce() -> T) -> Option<T> {
    let told = catch_unwind(AssertUnwindSafe(tell)).ok();
    if told.is_none() {
        tracing::error!("panicked while reporting the outcome of a write");
    }
    told
}

impl Job {
    /// A job, and where to wait for its answer.
    pub fn new<M: Mutation>(mutation: M) -> (Self, Pending<M::Answer>) {
        let (reply, answer) = oneshot::channel();
        let job = Self::with_callback(mutation, move |answer| {
            // A caller that does not wait for the answer needs none.
            let _ = reply.send(answer);
        });
        (job, Pending::new(answer))
    }

    /// A job that a listener hears of.
    pub fn with_callback<M: Mutation>(mutation: M, listener: impl Listener<M::Answer>) -> Self {
        let (mutation, listener) = (Some(mutation), Some(Guarded(listener)));
        Self(Box::new(Awaited { mutation, answer: None, listener }))
    }

    pub(super) fn refuse(mut self, error: CommitError) {
        self.0.end(Err(error));
    }
}
