//! The proofs with which a connection may change roles.
//!
//! A connection begins with the proof of its login. Before it replaces its own role's password, it
//! adds the new one, and so do its peers: the connections of that role from the same address that
//! have the current password. A driver sends the next statement on any of them.
//!
//! Invariant: a connection has at most two proofs, the current one and one that may follow it.

use parking_lot::Mutex;
use schema::access::{Access, AccessError, Actor, Proof};

/// The proofs of one connection. An anonymous connection has none.
#[derive(Debug, Default)]
pub struct Proofs(Mutex<Vec<HeldProof>>);

/// One proof of a connection.
#[derive(Debug, Clone)]
pub struct HeldProof {
    /// The password or the identity.
    pub proof: Proof,
    /// Whether another connection has set this password. The client may then not know it.
    pub is_inherited: bool,
}

impl Proofs {
    /// Sets the proof of the login.
    pub fn log_in(&self, proof: Option<Proof>) {
        *self.0.lock() =
            Vec::from_iter(proof.map(|proof| HeldProof { proof, is_inherited: false }));
    }

    /// Returns the proof that the role of `actor` has now, or `None` for an anonymous connection.
    ///
    /// # Errors
    /// The role has none of the proofs.
    pub fn current(
        &self,
        access: &Access,
        actor: &Actor,
    ) -> Result<Option<HeldProof>, AccessError> {
        let mut outcome = Ok(None);
        for held in self.0.lock().iter() {
            outcome = access.require_proof(actor, &held.proof).map(|()| Some(held.clone()));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// Adds the proof that is about to replace `current`, if the connection has `current`.
    pub fn expect(&self, current: &Proof, next: HeldProof) {
        let mut held = self.0.lock();
        if let Some(kept) = held.iter().find(|it| it.proof == *current).cloned() {
            *held = vec![kept, next];
        }
    }

    /// Whether the connection has `proof`.
    pub(super) fn contains(&self, proof: &Proof) -> bool {
        self.0.lock().iter().any(|it| it.proof == *proof)
    }
}
