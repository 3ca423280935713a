//! Records the last store that is known to lack no acknowledged write.
//!
//! [`crate::store::identity`] writes the record for the first store of a new node, in the batch
//! that creates that store. `replica/repair/fence` writes it when a later store has recovered its
//! rows.
//!
//! ```text
//! local: "exchanged" -> version 1 (u8), store 16 bytes
//! ```

use bytes::Bytes;
use ring::StoreId;

use super::{declared, suspect_ranges};
use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Batch, Engine, EngineError, Family};

const KEY: &[u8] = b"exchanged";
const VERSION: u8 = 1;

/// Returns the recorded store, or `None` if the record is missing or damaged.
///
/// # Errors
/// The disk cannot be read.
pub fn recovered_store(engine: &dyn Engine) -> Result<Option<StoreId>, EngineError> {
    Ok(engine.get(Family::Local, KEY)?.as_deref().and_then(decode))
}

/// Whether the record names the current store.
pub(super) fn is_recovered(txn: &WriteTxn<'_>) -> bool {
    let record = txn.get(Family::Local, KEY).ok().flatten();
    record.as_deref().and_then(decode) == Some(txn.store())
}

/// Records that a store has recovered its rows, unless the store id has changed meanwhile.
#[derive(Debug)]
pub struct NoteRecovered(pub StoreId);

impl Mutation for NoteRecovered {
    type Answer = ();

    fn size(&self) -> usize {
        KEY.len() + 17
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        if txn.store() == self.0 {
            txn.put(Family::Local, KEY, encode(self.0));
            suspect_ranges::forget(txn);
            declared::forget(txn);
        }
    }
}

/// Records in `batch` that `store` has nothing to recover.
pub(in crate::store) fn note_new(batch: &mut Batch, store: StoreId) {
    batch.put(Family::Local, KEY, encode(store));
}

fn encode(store: StoreId) -> Bytes {
    [&[VERSION][..], &store.0.to_be_bytes()].concat().into()
}

fn decode(record: &[u8]) -> Option<StoreId> {
    let (version, store) = record.split_first()?;
    let store = u128::from_be_bytes(store.try_into().ok()?);
    (*version == VERSION).then_some(StoreId(store))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_format_is_stable_and_other_formats_are_rejected() {
        let record = encode(StoreId(0x0102));
        assert_eq!(record.as_ref(), [&[1][..], &[0; 14], &[1, 2]].concat());
        assert_eq!(decode(&record), Some(StoreId(0x0102)));
        assert_eq!(decode(&record[1..]), None);
        assert_eq!(decode(&[&[2][..], &[0; 16]].concat()), None);
    }
}
