//! Tests of the numbers and the formats of the stored journal.

use futures::FutureExt;
use repair::journal::Journal;
use ring::HostId;

use super::*;
use crate::store::engine::Durability;
use crate::store::simulated::MemoryDisk;

fn changes(hashes: Range<u64>) -> Changes {
    let mut changes = Changes::default();
    hashes.for_each(|hash| changes.push(b"key", hash));
    changes
}

fn append(records: &JournalRecords, engine: &dyn Engine, changes: &Changes) {
    let mut batch = Batch::default();
    let number = records.open(changes, &mut batch);
    engine.commit(&batch, Durability::Synced).unwrap();
    records.close(number, Some(changes));
}

#[test]
fn readers_wait_for_an_open_batch_and_skip_a_failed_one() {
    let engine = MemoryDisk::new().open();
    let records = JournalRecords::load(&engine, Faults::NONE).unwrap();
    append(&records, &engine, &changes(0..2));
    let slow = records.open(&changes(7..9), &mut Batch::default());
    append(&records, &engine, &changes(2..3));
    let mut waiting = std::pin::pin!(records.wait_for_open());
    assert_eq!((records.take(), waiting.as_mut().now_or_never()), ((2, vec![0, 1, 2]), None));
    records.close(slow, None);
    assert_eq!((records.take(), waiting.now_or_never()), ((5, vec![]), Some(())));
    assert_eq!(read(&engine, &(0..5), u64::MAX), Ok((changes(0..3), 5)));
    assert_eq!(read(&engine, &(0..5), 1), Ok((changes(0..2), 4)));
}

#[test]
fn a_start_counts_on_above_the_records_and_the_stored_trust() {
    let engine = MemoryDisk::new().open();
    let start = || JournalRecords::load(&engine, Faults::NONE).unwrap();
    append(&start(), &engine, &changes(0..2));
    append(&start(), &engine, &changes(0..1));
    assert_eq!((start().at_start, start().bytes_from(&engine, 0)), (0..3, Ok(2 * 25 + 3 * 15)));
    let mut batch = Batch::default();
    let trust = StoredTrust::default();
    let record = TrustRecord { store: StoreId(1), epoch: 1, numbers: 3..9, trust };
    batch.put(Family::Local, TRUST, postcard::to_stdvec(&record).unwrap());
    batch.remove_range(Family::Journal, range_of(&(0..3)));
    engine.commit(&batch, Durability::Synced).unwrap();
    assert_eq!(start().at_start, 3..9);
}

#[test]
fn a_record_keeps_its_bytes_and_a_short_one_is_an_error() {
    let engine = MemoryDisk::new().open();
    let mut changes = changes(5..6);
    changes.push_load("a".into().."b".into(), 6);
    let golden = "01 00000001 0000000f 0000000000000005 00000003 6b6579 \
                  0000000000000006 00000001 61 0000000000000006 00000001 62";
    let record = changes.to_record();
    let mut batch = Batch::default();
    assert_eq!(hex::encode(&record), golden.replace(' ', ""));
    assert_eq!(hex::encode(key_of(1, 2)), "00000000000000010000000000000002");
    batch.put(Family::Journal, key_of(2, 0), record[..record.len() - 1].to_vec());
    batch.put(Family::Journal, key_of(0, 0), record);
    engine.commit(&batch, Durability::Synced).unwrap();
    assert_eq!(read(&engine, &(0..2), u64::MAX), Ok((changes, 2)));
    assert!(matches!(read(&engine, &(0..4), u64::MAX), Err(EngineError::Corrupt { .. })));
}

#[test]
fn the_trust_keeps_its_bytes_and_lists_the_spans_of_equal_tables_once() {
    let key = |table: u128, token: u128, rest: &[u8]| {
        Bytes::from([&(table << 96 | token).to_be_bytes()[..], rest].concat())
    };
    let spans = [8, 9].map(|table| key(table, 6, b"")..key(table, 7, b"k"));
    let mut journal = Journal::new(3..4, 0);
    journal.trust(HostId(uuid::Uuid::from_u128(1)), StoreId(5), &spans, journal.end());
    let record =
        TrustRecord { store: StoreId(1), epoch: 2, numbers: 3..4, trust: journal.stored() };
    let golden = "01 02 0304 01 1000000000000000000000000000000001 05 010004 \
                  01 01 0600 0701016b 02 0800 0900";
    assert_eq!(hex::encode(postcard::to_stdvec(&record).unwrap()), golden.replace(' ', ""));
}
