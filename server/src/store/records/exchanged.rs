//! Records when anti-entropy last gave this store everything that another replica held of a table.
//!
//! The times survive restarts. If a store has seen a row and no longer has it, the row was purged.
//! `upkeep/anti_entropy/suspect_ranges` relies on this.
//!
//! ```text
//! local: "exchanged-with/" table u32, epoch u32, host 16 bytes
//!            -> version 1 (u8), store 16 bytes, time i64
//! ```
//!
//! A record is valid only for the store id in it, because a successor store may have lost data.
//! Times are in microseconds since the Unix epoch.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::{Buf, BufMut, Bytes};
use ring::{HostId, StoreId};
use schema::{KeyRange, Order, TableEpoch};

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};

const PREFIX: &[u8] = b"exchanged-with/";
const VERSION: u8 = 1;
const NOTE_BYTES: usize = 1 + 16 + 8;

/// For each table and peer, the time by which all shared ring partitions had been fully repaired.
pub type ExchangeTimes = BTreeMap<(TableEpoch, HostId), i64>;

/// Returns the times recorded by `store`. Unreadable records are skipped.
///
/// # Errors
/// The disk cannot be read.
pub fn exchange_times(engine: &dyn Engine, store: StoreId) -> Result<ExchangeTimes, EngineError> {
    let mut times = BTreeMap::new();
    let range = KeyRange::prefix(PREFIX);
    engine.scan(Family::Local, &range, Order::Forward, &mut |key, note| {
        if let Some((key, (noted, time))) = read_key(key).zip(read_note(note))
            && noted == store
        {
            times.insert(key, time);
        }
        ControlFlow::Continue(())
    })?;
    Ok(times)
}

/// Records times under the current store id. A time of `None` deletes the record.
#[derive(Debug)]
pub struct NoteExchangeTimes(pub Vec<(TableEpoch, HostId, Option<i64>)>);

impl Mutation for NoteExchangeTimes {
    type Answer = ();

    fn size(&self) -> usize {
        self.0.len() * (PREFIX.len() + 24 + NOTE_BYTES)
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        let store = txn.store();
        for (table_epoch, host, time) in self.0 {
            match time {
                Some(time) => txn.put(Family::Local, key(table_epoch, host), note(store, time)),
                None => txn.delete(Family::Local, key(table_epoch, host)),
            }
        }
    }
}

fn key(TableEpoch { table, epoch }: TableEpoch, host: HostId) -> Bytes {
    let table_epoch = [table.to_be_bytes(), epoch.to_be_bytes()].concat();
    [PREFIX, &table_epoch, host.0.as_bytes()].concat().into()
}

fn read_key(key: &[u8]) -> Option<(TableEpoch, HostId)> {
    let mut rest = key.strip_prefix(PREFIX)?;
    let table_epoch =
        TableEpoch { table: rest.try_get_u32().ok()?, epoch: rest.try_get_u32().ok()? };
    Some((table_epoch, HostId(uuid::Uuid::from_slice(rest).ok()?)))
}

fn note(store: StoreId, time: i64) -> Bytes {
    let mut note = Vec::with_capacity(NOTE_BYTES);
    note.put_u8(VERSION);
    note.put_u128(store.0);
    note.put_i64(time);
    note.into()
}

fn read_note(note: &[u8]) -> Option<(StoreId, i64)> {
    let (&[VERSION], mut rest) = note.split_first_chunk()? else { return None };
    let store = StoreId(rest.try_get_u128().ok()?);
    let time = rest.try_get_i64().ok()?;
    rest.is_empty().then_some((store, time))
}

#[cfg(test)]
mod tests {
    use schema::testing::host;

    use super::*;
    use crate::fixture::{commit_synced, open_committer};
    use crate::store::simulated::MemoryDisk;

    const TABLE_EPOCH: TableEpoch = TableEpoch { table: 1, epoch: 2 };

    #[test]
    fn times_survive_a_restart_and_apply_to_one_store_id() {
        let disk = MemoryDisk::new();
        let mut committer = open_committer(&disk, 7);
        let mut run =
            |host, time| committer.run(NoteExchangeTimes(vec![(TABLE_EPOCH, host, time)]));
        run(host(1), Some(5)).unwrap();
        run(host(1), Some(6)).unwrap();
        run(host(2), Some(9)).unwrap();
        run(host(2), None).unwrap();
        disk.crash(0);
        let times = BTreeMap::from([((TABLE_EPOCH, host(1)), 6)]);
        assert_eq!(exchange_times(&disk.open(), StoreId(7)), Ok(times));
        assert_eq!(exchange_times(&disk.open(), StoreId(8)), Ok(BTreeMap::new()));
    }

    #[test]
    fn record_format_is_stable_and_a_damaged_record_is_skipped() {
        assert_eq!(
            key(TABLE_EPOCH, host(3))[..PREFIX.len() + 8],
            *b"exchanged-with/\0\0\0\x01\0\0\0\x02"
        );
        assert_eq!(read_key(&key(TABLE_EPOCH, host(3))), Some((TABLE_EPOCH, host(3))));
        let good = note(StoreId(7), 5);
        assert_eq!(good.as_ref(), [&[1][..], &[0; 15], &[7], &[0; 7], &[5]].concat());
        let engine = MemoryDisk::new().open();
        for bad in [&b""[..], &good[..24], &[&good[..], &[0]].concat(), &[2; NOTE_BYTES]] {
            commit_synced(&engine, |batch| {
                batch.put(Family::Local, key(TABLE_EPOCH, host(3)), bad.to_vec());
            });
            assert_eq!(exchange_times(&engine, StoreId(7)), Ok(BTreeMap::new()));
        }
    }
}
