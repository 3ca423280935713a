//! The stop record, which passes a writer id from a clean shutdown to the next start.
//!
//! ```text
//! local: "stopped/1" -> writer id, next epoch, notary, ticket number    (postcard)
//!        "in-use"    -> version 1 (u8), store id 16 bytes, 1 (u8), 16 zero bytes
//! ```
//!
//! Release 0.1.4 reads that value of `in-use` as a crash, so it takes fresh epochs after a downgrade.
//! It also replaces the value. A stop record is void then, because the rows have changed since.

use ring::StoreId;
use serde::{Deserialize, Serialize};

use super::Ticket;
use crate::store::engine::{Batch, Durability, Engine, EngineError, Family};

const KEY: &str = "stopped/1";
const IN_USE: &str = "in-use";

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct StopRecord {
    pub(super) writer: StoreId,
    pub(super) next_epoch: u64,
    pub(super) ticket: Ticket,
}

/// Stores the record of `store`.
pub(super) fn put(
    engine: &dyn Engine,
    store: StoreId,
    record: StopRecord,
) -> Result<(), EngineError> {
    let mut batch = Batch::default();
    batch.put(Family::Local, KEY, postcard::to_stdvec(&record).expect("memory accepts any value"));
    batch.put(Family::Local, IN_USE, in_use(store));
    engine.commit(&batch, Durability::Synced)
}

/// Deletes the record, and returns it if it is valid for `store`.
pub(super) fn take(engine: &dyn Engine, store: StoreId) -> Result<Option<StopRecord>, EngineError> {
    let get = |key: &str| engine.get(Family::Local, key.as_bytes());
    let stored = get(KEY)?;
    let is_valid = get(IN_USE)?.is_some_and(|value| value == in_use(store));
    let mut batch = Batch::default();
    batch.delete(Family::Local, KEY);
    batch.put(Family::Local, IN_USE, in_use(store));
    engine.commit(&batch, Durability::Synced)?;
    Ok(stored.filter(|_| is_valid).and_then(|bytes| postcard::from_bytes(&bytes).ok()))
}

fn in_use(store: StoreId) -> Vec<u8> {
    [&[1][..], &store.0.to_be_bytes(), &[1], &[0; 16]].concat()
}
