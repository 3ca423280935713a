//! The mutation that stores the trust in the peers, and removes the journal's oldest records.
//!
//! Invariant: the peers' places are stored with the trust. A peer that goes back to before it
//! earned that trust lacks its place, and takes a new store id.

use std::ops::Range;

use super::{Mutation, WriteTxn};
use crate::faults::plant;
use crate::store::engine::Family;
use crate::store::journal::{TRUST, TrustRecord, range_of};

/// Replaces the [`TrustRecord`]. The records that it no longer needs go in the same batch.
#[derive(Debug)]
pub struct SaveTrust {
    record: Vec<u8>,
    removed: Option<Range<u64>>,
}

impl SaveTrust {
    /// The records below the number `first` have been removed before.
    pub fn new(record: &TrustRecord, first: u64) -> Self {
        let removed = (first < record.numbers.start).then_some(0..record.numbers.start);
        Self { record: postcard::to_stdvec(record).expect("memory accepts any value"), removed }
    }
}

impl Mutation for SaveTrust {
    type Answer = ();

    fn size(&self) -> usize {
        self.record.len()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        txn.put(Family::Local, TRUST, self.record);
        stage_peer_places(txn);
        if let Some(removed) = self.removed {
            txn.batch.remove_range(Family::Journal, range_of(&removed));
        }
    }
}

fn stage_peer_places(txn: &mut WriteTxn<'_>) {
    plant!(txn.faults, TrustWithoutPlace, return);
    let shared = txn.shared;
    shared.peer_places.stage(txn);
}
