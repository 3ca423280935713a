//! The writer id and the actor epochs under which a store mints dots.
//!
//! A process cannot tell whether its disk is an old copy, so it starts with a random writer id. The
//! exception is a clean restart that a notary has approved (`membership/notary`).
//!
//! Invariant: the processes that use one writer id form a chain. Each starts with exactly the rows
//! and the next epoch that the one before has left. So no dot is minted twice, and a write needs to
//! store nothing about its epoch.

mod stop_record;

use ring::{HostId, StoreId};
use serde::{Deserialize, Serialize};

use super::engine::{Engine, EngineError};
use super::identity::StoreIdentity;
use crate::faults::{Faults, plant};
use stop_record::StopRecord;

/// The distance between the writer ids of one process. It is odd, so they never repeat.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

/// The right of one start to keep a writer id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The peer that has the number in its memory.
    pub notary: HostId,
    /// A random number.
    pub number: u64,
}

/// The source of a store's actors. The commit lanes share it.
#[derive(Debug)]
pub struct Writer {
    store: StoreId,
    id: StoreId,
    /// The random half of the last id that was drawn.
    drawn: u64,
    /// It continues under a new id, because other lanes may still be using the old one.
    next_epoch: u64,
    /// Set while `id` is that of the last process, and the notary has not approved it.
    unredeemed: Option<Ticket>,
    /// The ticket for the next start.
    deposited: Option<Ticket>,
    /// Whether the store may mint dots although no peer has confirmed it.
    pub(super) may_mint_alone: bool,
}

impl Writer {
    /// Starts with the id in the stop record, or else with one made from the random bits `drawn`.
    ///
    /// The epochs of a new id start above the engine's `sequence`. That only serves people, who see
    /// an actor as a node and an epoch.
    pub(super) fn boot(
        engine: &dyn Engine,
        identity: StoreIdentity,
        sequence: u64,
        drawn: u128,
    ) -> Result<Self, EngineError> {
        let store = identity.store;
        #[expect(clippy::cast_possible_truncation, reason = "all bits are random")]
        let drawn = drawn as u64;
        let stopped = if identity.is_kept() { stop_record::take(engine, store)? } else { None };
        Ok(Self {
            store,
            id: stopped.map_or(store.writer_id(drawn), |record| record.writer),
            drawn,
            next_epoch: stopped.map_or(sequence + 1, |record| record.next_epoch),
            unredeemed: stopped.map(|record| record.ticket),
            deposited: None,
            may_mint_alone: false,
        })
    }

    /// Injects the faults that concern a start.
    pub(super) fn with_faults(mut self, faults: Faults) -> Self {
        plant!(faults, KeepWriterUnasked, self.keep());
        plant!(faults, KeepWriterAfterCrash, {
            if self.unredeemed.is_none() {
                self.id = self.store.writer_id(0);
            }
        });
        self
    }

    /// The writer id of the latest commit group.
    pub fn id(&self) -> StoreId {
        self.id
    }

    /// The ticket that must be redeemed before the store is confirmed, or the id ends.
    pub fn unredeemed(&self) -> Option<Ticket> {
        self.unredeemed
    }

    /// Called when the notary has redeemed the ticket.
    pub fn keep(&mut self) {
        self.unredeemed = None;
    }

    /// Lets an unconfirmed store mint dots. Another copy of the disk may have redeemed the ticket,
    /// so the id of the last process ends.
    pub fn mint_alone(&mut self) {
        if self.unredeemed.is_some() {
            self.renew();
        }
        self.may_mint_alone = true;
    }

    /// Called when a notary has accepted a ticket for the next start.
    pub fn note_deposit(&mut self, ticket: Ticket) {
        self.deposited = Some(ticket);
    }

    /// Returns the writer id for a commit group that runs under `identity`.
    ///
    /// A store that may not mint yet still merges rows under the id that it may keep, so
    /// that a row which needs a fresh epoch is refused.
    pub(super) fn id_for(&mut self, identity: StoreIdentity) -> StoreId {
        if identity.store != self.store || (identity.is_confirmed && self.unredeemed.is_some()) {
            self.store = identity.store;
            self.renew();
        }
        self.id
    }

    /// Ends the writer id, because peers may have dots of it that the disk lacks.
    pub(super) fn renew(&mut self) {
        self.drawn = self.drawn.wrapping_add(STRIDE);
        (self.id, self.unredeemed) = (self.store.writer_id(self.drawn), None);
    }

    /// Issues an actor epoch.
    pub(super) fn next_epoch(&mut self) -> u64 {
        self.next_epoch += 1;
        self.next_epoch - 1
    }

    /// Stores the stop record, if a notary has a ticket, and syncs. No row may change afterwards.
    pub(super) fn stop(&self, engine: &dyn Engine) -> Result<(), EngineError> {
        let Some(ticket) = self.deposited.filter(|_| self.unredeemed.is_none()) else {
            return engine.sync();
        };
        let record = StopRecord { writer: self.id, next_epoch: self.next_epoch, ticket };
        stop_record::put(engine, self.store, record)
    }
}

#[cfg(test)]
mod tests;
