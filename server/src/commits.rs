//! The way to the commit loop, for mutations of every kind.
//!
//! One loop commits the rows of `replica` and the records of `register`, so that they share one log and
//! one fsync.

pub use crate::store::commit::Listener;
use crate::store::commit::{CommitError, CommitHandle, Mutation};
pub use crate::store::identity::StoreIdentity;

/// Where mutations are handed in.
#[derive(Clone)]
pub struct Commits(CommitHandle);

impl std::fmt::Debug for Commits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Commits")
    }
}

impl Commits {
    /// The way to the loop behind `handle`.
    pub fn new(handle: CommitHandle) -> Self {
        Self(handle)
    }

    /// Whose store it is, now.
    pub fn store_identity(&self) -> StoreIdentity {
        self.0.store_identity()
    }

    /// The handle itself: for its counters, and for what concerns the identity of the store.
    pub fn handle(&self) -> &CommitHandle {
        &self.0
    }

    /// Hands a mutation in and waits until it is durable. Dropping the future does not take it
    /// back.
    ///
    /// # Errors
    /// [`CommitError`]; [`CommitError::may_have_applied`] tells what is known of it then.
    pub async fn submit<M: Mutation>(&self, mutation: M) -> Result<M::Answer, CommitError> {
        self.0.submit(mutation)?.await
    }

    /// The same for one who does not wait: a listener hears of it on the thread of the loop.
    pub fn submit_with_callback<M: Mutation>(
        &self,
        mutation: M,
        listener: impl Listener<M::Answer>,
    ) {
        self.0.submit_with_callback(mutation, listener);
    }
}
