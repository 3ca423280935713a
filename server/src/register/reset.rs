//! Gives a stopped store the register of a new cluster, whose first value is already chosen.

use ring::StoreId;
use ring::register::{AcceptorState, Ballot, Generation, Vote};
use schema::{ClusterMetadata, EncodedMetadata, KeyRange, Order, Snapshot};

use super::metadata_cache::EPOCH_PREFIX;
use super::{CHOSEN, LoadError, acceptor, kept_tables};
use crate::store::engine::{Batch, Engine, Family};

/// Returns the batch that replaces all votes and cached values with `first`.
pub(crate) fn reset(engine: &dyn Engine, first: &ClusterMetadata) -> Result<Batch, LoadError> {
    let mut batch = Batch::default();
    let digests = KeyRange::prefix(EPOCH_PREFIX);
    for (key, _) in engine.rows(Family::Register, &digests, Order::Forward, usize::MAX)? {
        batch.delete(Family::Register, key);
    }
    let value = EncodedMetadata::from(first);
    batch.put(Family::Register, CHOSEN, value.bytes().clone());
    let ballot =
        Ballot { generation: Generation::FIRST, counter: 0, proposer: StoreId(0), nonce: 0 };
    let accepted = Some(Vote { ballot, value });
    let state = AcceptorState { promised: Some(ballot), accepted, forming: Vec::new() };
    batch.put(Family::Register, acceptor::ACCEPTOR, acceptor::encode(&state));
    kept_tables::keep_in_clone(engine, &Snapshot::new(first.clone())?, &mut batch)?;
    Ok(batch)
}
