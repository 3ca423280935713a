//! Records whether a store was shut down cleanly, and which actor epochs are still safe to use.
//!
//! Rows are sent to other replicas during the local fsync. So after a crash, replicas may have dots
//! that this disk lacks. The first stamp of each row after a crash therefore uses a fresh epoch.
//!
//! ```text
//! local: "in-use" -> version 1 (u8), store 16 bytes, in use u8, first epoch of this run u64,
//!                    first safe epoch u64
//! ```

use bytes::{BufMut, Bytes};
use ring::StoreId;

use crate::store::engine::{Batch, Engine, EngineError, Family};

const KEY: &str = "in-use";
const VERSION: u8 = 1;
const RECORD_BYTES: usize = 1 + 16 + 1 + 8 + 8;

/// The state in which the last run left a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ShutdownState {
    /// True unless the store was shut down cleanly.
    pub(super) in_use: bool,
    /// The first epoch that its last run could issue.
    pub(super) since: u64,
    /// The first epoch under which a row's counter may still be incremented.
    pub(super) first_safe_epoch: u64,
}

/// Records the shutdown state of `store` in `batch`.
pub(super) fn note(batch: &mut Batch, store: StoreId, left: ShutdownState) {
    batch.put(Family::Local, KEY, encode(store, left));
}

/// Returns the shutdown state of `store`. A missing record counts as a clean shutdown, because
/// releases without this record sent no rows before their fsync.
///
/// An unreadable record counts as a crash, after which no earlier epoch is safe.
pub(super) fn read(engine: &dyn Engine, store: StoreId) -> Result<ShutdownState, EngineError> {
    let in_order = ShutdownState { in_use: false, since: 0, first_safe_epoch: 0 };
    let Some(record) = engine.get(Family::Local, KEY.as_bytes())? else { return Ok(in_order) };
    let Some((noted, left)) = decode(&record) else {
        tracing::error!("the record of the last shutdown cannot be read: assuming a crash");
        return Ok(ShutdownState { in_use: true, ..in_order });
    };
    Ok(if noted == store { left } else { in_order })
}

fn encode(store: StoreId, left: ShutdownState) -> Bytes {
    let mut record = Vec::with_capacity(RECORD_BYTES);
    record.put_u8(VERSION);
    record.put_u128(store.0);
    record.put_u8(left.in_use.into());
    record.put_u64(left.since);
    record.put_u64(left.first_safe_epoch);
    record.into()
}

fn decode(record: &[u8]) -> Option<(StoreId, ShutdownState)> {
    let (&[VERSION], rest) = record.split_first_chunk()? else { return None };
    let (store, rest) = rest.split_first_chunk()?;
    let (&[in_use], rest) = rest.split_first_chunk()?;
    let (since, first_safe_epoch) = rest.split_first_chunk()?;
    let since = u64::from_be_bytes(*since);
    let first_safe_epoch = u64::from_be_bytes(first_safe_epoch.try_into().ok()?);
    let in_use = match in_use {
        0 => false,
        1 => true,
        _ => return None,
    };
    Some((StoreId(u128::from_be_bytes(*store)), ShutdownState { in_use, since, first_safe_epoch }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::engine::Durability;
    use crate::store::simulated::MemoryDisk;

    const STORE: StoreId = StoreId(0x0102);
    const LEFT: ShutdownState = ShutdownState { in_use: true, since: 5, first_safe_epoch: 0x0304 };

    #[test]
    fn record_format_is_stable() {
        let record = encode(STORE, LEFT);
        let epochs = [&[0; 7][..], &[5], &[0; 6], &[3, 4]].concat();
        assert_eq!(record.as_ref(), [&[1][..], &[0; 14], &[1, 2, 1], &epochs].concat());
        assert_eq!(decode(&record), Some((STORE, LEFT)));
    }

    #[test]
    fn record_applies_to_its_store_and_a_damaged_one_means_a_crash() {
        let engine = MemoryDisk::new().open();
        let keep = |record: Bytes| {
            let mut batch = Batch::default();
            batch.put(Family::Local, KEY, record);
            engine.commit(&batch, Durability::Synced).unwrap();
        };
        let in_order = ShutdownState { in_use: false, since: 0, first_safe_epoch: 0 };
        assert_eq!(read(&engine, STORE), Ok(in_order));
        let good = encode(STORE, LEFT);
        keep(good.clone());
        assert_eq!(read(&engine, STORE), Ok(LEFT));
        assert_eq!(read(&engine, StoreId(3)), Ok(in_order));
        let newer = [&[2][..], &good[1..]].concat().into();
        for bad in [Bytes::new(), good.slice(..33), newer] {
            keep(bad);
            assert_eq!(read(&engine, STORE), Ok(ShutdownState { in_use: true, ..in_order }));
        }
    }
}
