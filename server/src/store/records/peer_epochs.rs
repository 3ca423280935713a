//! A durable record of the highest actor epoch that this node has seen from each peer's store.
//!
//! A store cannot detect by itself that it was rolled back, for example by a restored backup or by
//! a disk that lost synced writes. It would issue the same epochs and mint the same dots again. So
//! every commit that stores a peer's dot records the dot's epoch in the same batch. After a
//! restart, a node asks its peers before it mints any dot
//! ([`crate::store::identity::Identity::confirm`]), and they respond with [`peer_epoch`]. Each
//! commit lane has [its own copies](lane_records).
//!
//! ```text
//! local: "peer-epoch/" store id (16 bytes) -> version 1 (u8), epoch u64
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ring::StoreId;

use super::lane_records;
use crate::store::engine::{Batch, Engine, EngineError, Family};

const PREFIX: &[u8] = b"peer-epoch/";
const VERSION: u8 = 1;

/// Returns the highest epoch of `store` that this node has committed.
pub fn peer_epoch(engine: &dyn Engine, store: StoreId) -> Result<Option<u64>, EngineError> {
    let copies = lane_records::read(engine, &key(store))?;
    copies.iter().try_fold(None, |highest, (_, value)| Ok(highest.max(Some(decode(value)?))))
}

/// The highest epoch of each peer store that one lane knows, and which are not on disk yet.
#[derive(Debug, Clone, Default)]
pub(in crate::store) struct PeerEpochs {
    highest: BTreeMap<StoreId, u64>,
    raised: BTreeSet<StoreId>,
}

impl PeerEpochs {
    /// Loads the epochs from disk.
    pub(in crate::store) fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let mut highest = BTreeMap::<StoreId, u64>::new();
        for (key, value) in lane_records::read(engine, PREFIX)? {
            let (store, epoch) = entry(&key, &value)?;
            highest.entry(store).and_modify(|it| *it = epoch.max(*it)).or_insert(epoch);
        }
        Ok(Self { highest, raised: BTreeSet::new() })
    }

    /// Records that a dot of `store` with this epoch was seen.
    pub(in crate::store) fn note(&mut self, store: StoreId, epoch: u64) {
        let highest = self.highest.entry(store).or_default();
        if epoch > *highest {
            *highest = epoch;
            self.raised.insert(store);
        }
    }

    /// Adds the epochs that are not on disk yet to a lane's `batch`.
    pub(in crate::store) fn stage(&self, lane: u8, batch: &mut Batch) {
        for store in &self.raised {
            let key = lane_records::key(&key(*store), lane);
            batch.put(Family::Local, key, encode(self.highest[store]));
        }
    }

    /// Called when the batch is on disk.
    pub(in crate::store) fn committed(&mut self) {
        self.raised.clear();
    }
}

fn key(store: StoreId) -> Vec<u8> {
    [PREFIX, &store.0.to_be_bytes()].concat()
}

fn entry(key: &[u8], value: &[u8]) -> Result<(StoreId, u64), EngineError> {
    let store = key[PREFIX.len()..].try_into().map_err(|_| damaged())?;
    Ok((StoreId(u128::from_be_bytes(store)), decode(value)?))
}

fn encode(epoch: u64) -> Bytes {
    let mut value = vec![VERSION];
    value.extend_from_slice(&epoch.to_be_bytes());
    value.into()
}

fn decode(value: &[u8]) -> Result<u64, EngineError> {
    match value.split_first() {
        Some((&VERSION, epoch)) => Ok(u64::from_be_bytes(epoch.try_into().map_err(|_| damaged())?)),
        _ => Err(damaged()),
    }
}

fn damaged() -> EngineError {
    EngineError::Corrupt { reason: "the highest epoch of a peer cannot be read".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::engine::Durability;
    use crate::store::simulated::MemoryDisk;

    const PEER: StoreId = StoreId(0x0102);

    fn committed(epochs: &mut PeerEpochs, engine: &dyn Engine) {
        let mut batch = Batch::default();
        epochs.stage(0, &mut batch);
        engine.commit(&batch, Durability::Synced).unwrap();
        epochs.committed();
    }

    #[test]
    fn highest_epoch_of_a_peer_outlives_a_crash() {
        let disk = MemoryDisk::new();
        let engine = disk.open();
        let mut epochs = PeerEpochs::load(&engine).unwrap();
        epochs.note(PEER, 9);
        epochs.note(PEER, 4);
        epochs.note(StoreId(u128::MAX), 1);
        committed(&mut epochs, &engine);
        disk.crash(0);
        let engine = disk.open();
        assert_eq!(peer_epoch(&engine, PEER), Ok(Some(9)));
        assert_eq!(peer_epoch(&engine, StoreId(3)), Ok(None));
        let mut epochs = PeerEpochs::load(&engine).unwrap();
        epochs.note(PEER, 8);
        epochs.note(StoreId(u128::MAX), 2);
        committed(&mut epochs, &engine);
        assert_eq!(peer_epoch(&engine, PEER), Ok(Some(9)));
        assert_eq!(peer_epoch(&engine, StoreId(u128::MAX)), Ok(Some(2)));
    }

    #[test]
    fn epoch_that_was_not_committed_is_staged_again() {
        let mut epochs = PeerEpochs::default();
        epochs.note(PEER, 5);
        for _ in 0..2 {
            let mut batch = Batch::default();
            epochs.stage(0, &mut batch);
            assert_eq!(batch.len(), 1);
        }
        epochs.committed();
        let mut batch = Batch::default();
        epochs.stage(0, &mut batch);
        assert!(batch.is_empty());
    }

    #[test]
    fn record_format_is_stable_and_damage_is_an_error() {
        assert_eq!(key(PEER), b"peer-epoch/\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\x02");
        assert_eq!(encode(0x0304).as_ref(), [1, 0, 0, 0, 0, 0, 0, 3, 4]);
        let engine = MemoryDisk::new().open();
        for bad in [&b""[..], &[2, 0, 0, 0, 0, 0, 0, 0, 1], &[1, 0]] {
            let mut batch = Batch::default();
            batch.put(Family::Local, key(PEER), bad.to_vec());
            engine.commit(&batch, Durability::Synced).unwrap();
            assert_eq!(peer_epoch(&engine, PEER), Err(damaged()));
            assert_eq!(PeerEpochs::load(&engine).unwrap_err(), damaged());
        }
    }
}
