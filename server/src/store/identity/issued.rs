//! Records in the store itself how many actor epochs it has issued.
//!
//! A copy that was restored within one lease has the same lease as the store that it replaces. It
//! lacks only the most recently issued epochs. So this record is written in the batch that uses
//! those epochs. Peers can be ahead of it by at most [`super::EARLY_MAX`] epochs, unless the store
//! was rolled back. Each commit lane has [its own copy](lane_records) of the record.
//!
//! ```text
//! local: "dealt-epochs" -> version 1 (u8), store 16 bytes, first epoch not issued u64
//! ```

use bytes::{BufMut, Bytes};
use ring::StoreId;

use crate::store::engine::{Batch, Engine, EngineError, Family};
use crate::store::records::lane_records;

const KEY: &str = "dealt-epochs";
const VERSION: u8 = 1;
const RECORD_BYTES: usize = 1 + 16 + 8;

/// Records in a lane's `batch` that `store` has issued the epochs below `end`.
pub(super) fn note(batch: &mut Batch, lane: u8, store: StoreId, end: u64) {
    batch.put(Family::Local, lane_records::key(KEY.as_bytes(), lane), encode(store, end));
}

/// Returns the first epoch that `store` has not issued. Returns `None` if it has no record, because
/// an older release wrote the rows.
///
/// An unreadable record is treated as "no epoch issued". If a peer has seen any epoch, the store
/// then gets a new id, which is safe.
pub(super) fn read(engine: &dyn Engine, store: StoreId) -> Result<Option<u64>, EngineError> {
    let end_in = |(_, record): &(Bytes, Bytes)| {
        let Some((noted, end)) = decode(record) else {
            tracing::error!("the record of used write epochs cannot be read");
            return Some(0);
        };
        (noted == store).then_some(end)
    };
    Ok(lane_records::read(engine, KEY.as_bytes())?.iter().filter_map(end_in).max())
}

fn encode(store: StoreId, end: u64) -> Bytes {
    let mut record = Vec::with_capacity(RECORD_BYTES);
    record.put_u8(VERSION);
    record.put_u128(store.0);
    record.put_u64(end);
    record.into()
}

fn decode(record: &[u8]) -> Option<(StoreId, u64)> {
    let (&[VERSION], rest) = record.split_first_chunk()? else { return None };
    let (store, end) = rest.split_first_chunk()?;
    Some((StoreId(u128::from_be_bytes(*store)), u64::from_be_bytes(end.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::engine::Durability;
    use crate::store::simulated::MemoryDisk;

    const STORE: StoreId = StoreId(0x0102);

    #[test]
    fn record_format_is_stable() {
        let record = encode(STORE, 0x0304);
        assert_eq!(record.as_ref(), [&[1][..], &[0; 14], &[1, 2], &[0; 6], &[3, 4]].concat());
        assert_eq!(decode(&record), Some((STORE, 0x0304)));
    }

    #[test]
    fn record_applies_to_its_store_and_a_damaged_one_means_no_epoch() {
        let engine = MemoryDisk::new().open();
        let keep = |record: Bytes| {
            let mut batch = Batch::default();
            batch.put(Family::Local, KEY, record);
            engine.commit(&batch, Durability::Synced).unwrap();
        };
        assert_eq!(read(&engine, STORE), Ok(None));
        let good = encode(STORE, 7);
        keep(good.clone());
        assert_eq!(read(&engine, STORE), Ok(Some(7)));
        assert_eq!(read(&engine, StoreId(3)), Ok(None));
        let newer = [&[2][..], &good[1..]].concat().into();
        for bad in [Bytes::new(), good.slice(..24), newer] {
            keep(bad);
            assert_eq!(read(&engine, STORE), Ok(Some(0)));
        }
    }
}
