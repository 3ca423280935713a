//! Rows of time series, and an obvious builder of blocks. The golden blocks depend on both.

use std::num::NonZeroU64;

use bytes::Bytes;
use ring::StoreId;
use twox_hash::XxHash3_64;

use crate::cells::{Expiry, Row, WriteStamp};
use crate::codec::put_number;
use crate::version::{Actor, Dot, Siblings, Version, VersionColumn};

/// An internal key and its value.
pub(super) type Entry = (Vec<u8>, Vec<u8>);

/// RocksDB's types of entry.
pub(super) const DELETION: u8 = 0;
pub(super) const PUT: u8 = 1;
pub(super) const OPERAND: u8 = 2;

const START_US: i64 = 1_800_000_000_000_000;
const DAY_US: i64 = 86_400_000_000;
const EXPIRED: Expiry = Expiry::At(i64::MIN);

/// Builds a data block as RocksDB does.
pub(super) fn block(entries: &[Entry]) -> Vec<u8> {
    let mut block = Vec::new();
    let mut restarts = Vec::new();
    for run in entries.chunks(16) {
        restarts.push(block.len());
        let mut previous: &[u8] = &[];
        for (key, value) in run {
            let shared = key.iter().zip(previous).take_while(|(one, other)| one == other).count();
            for length in [shared, key.len() - shared, value.len()] {
                put_number(&mut block, length as u64);
            }
            block.extend_from_slice(&key[shared..]);
            block.extend_from_slice(value);
            previous = key;
        }
    }
    for number in restarts.iter().chain([&restarts.len()]) {
        block.extend_from_slice(&u32::try_from(*number).unwrap().to_le_bytes());
    }
    block
}

/// Returns a number that looks random.
pub(super) fn noise(seed: u32) -> u64 {
    XxHash3_64::oneshot(&seed.to_be_bytes())
}

fn below(bound: u64, seed: u32) -> i64 {
    (noise(seed) % bound).cast_signed()
}

/// Returns the key of a sensor's point, of which it has one per second.
pub(super) fn key(sensor: &str, point: u32, kind: u8, sequence: u64) -> Vec<u8> {
    let token = XxHash3_64::oneshot(sensor.as_bytes());
    let time_ms = (START_US / 1000 + i64::from(point) * 1000) ^ i64::MIN;
    let trailer = sequence << 8 | u64::from(kind);
    let head = [7_u64.to_be_bytes(), token.to_be_bytes()].concat();
    [&head, sensor.as_bytes(), &[0, 1], &time_ms.to_be_bytes(), &trailer.to_le_bytes()].concat()
}

/// Returns the rows of one sensor.
pub(super) fn series(points: u32, value: impl Fn(u32) -> Vec<u8>) -> Vec<Entry> {
    (0..points).map(|point| (key("sensor", point, PUT, 0), value(point))).collect()
}

/// Returns a write time that is up to 4 ms late.
fn written_at(point: u32) -> i64 {
    START_US + i64::from(point) * 1_000_000 + below(4000, point)
}

/// Returns a double with one digit after the point.
pub(super) fn temperature(point: u32) -> [u8; 8] {
    (f64::from(i32::try_from(below(200, !point)).unwrap() - 50) / 10.0).to_be_bytes()
}

/// Returns the stamp of a statement that one of several coordinators has executed.
pub(super) fn stamp(point: u32, coordinators: u32) -> WriteStamp {
    let coordinator = u32::try_from(below(coordinators.into(), point + 7)).unwrap();
    WriteStamp { timestamp: written_at(point), operation: noise(coordinator) << 24 }
}

pub(super) fn after_a_day(point: u32) -> Expiry {
    Expiry::At(written_at(point) + DAY_US)
}

/// Returns what an INSERT writes to an LWW table.
pub(super) fn lww_row(stamp: WriteStamp, expiry: Expiry, value: &[u8]) -> Vec<u8> {
    let mut row = Row::default();
    row.mark(stamp, expiry);
    row.set(3, stamp, expiry, Some(Bytes::copy_from_slice(value)));
    row.encode()
}

pub(super) fn lww_point(point: u32) -> Vec<u8> {
    lww_row(stamp(point, 1), Expiry::Never, &temperature(point))
}

pub(super) fn siblings_point(point: u32) -> Vec<u8> {
    let column = VersionColumn { id: 3, value: &temperature(point), expiry: Expiry::Never };
    versioned_row(point, &[(Expiry::Never, Some(column))])
}

/// Returns a row of a merge table, with a marker, a cell and an order record.
pub(super) fn merge_point(point: u32) -> Vec<u8> {
    let cell = [&[0][..], &temperature(point)].concat();
    let mut record = [&[6][..], &noise(0).to_be_bytes()].concat();
    for (bound, seed) in [(3, 1000), (40_000, 2000), (9000, 3000), (30_000, 4000)] {
        put_number(&mut record, noise(point + seed) % bound);
    }
    record.extend_from_slice(&[1, 1, 3, 0]);
    let cell = VersionColumn { id: 3, value: &cell, expiry: Expiry::Never };
    let record = VersionColumn { id: u32::MAX, value: &record, expiry: EXPIRED };
    versioned_row(point, &[(Expiry::Never, None), (EXPIRED, Some(cell)), (EXPIRED, Some(record))])
}

/// Returns a row of a merge table that has one shard of a counter.
pub(super) fn counter(point: u32) -> Vec<u8> {
    let shard = [&[3][..], &i128::from(below(200, point) - 100).to_be_bytes()].concat();
    let shard = VersionColumn { id: 2, value: &shard, expiry: Expiry::Never };
    versioned_row(point, &[(EXPIRED, Some(shard))])
}

/// Returns a row with one version for each marker and column.
fn versioned_row(point: u32, versions: &[(Expiry, Option<VersionColumn<'_>>)]) -> Vec<u8> {
    let store = StoreId(u128::from(noise(1)) << 64 | u128::from(noise(2)));
    let actor = Actor { store, epoch: 10_000 + 500 * u64::from(point) };
    let dot = |counter| Dot { actor, counter: NonZeroU64::new(counter).unwrap() };
    let vector = [dot(versions.len() as u64)].into_iter().collect();
    let versions = versions.iter().zip(1..).map(|((marker, column), counter)| Version {
        dot: dot(counter),
        write_time: written_at(point),
        marker: Some(*marker),
        columns: column.iter().copied().collect(),
    });
    Siblings::from_parts(vector, versions.collect(), 0).unwrap().encode()
}

/// Returns rows whose golden block has every kind of step and of column.
pub(super) fn every_feature() -> Vec<Entry> {
    let entry = |point: u32| {
        let sensor = if point < 40 { "sensor 9" } else { "sensor 10" };
        let (kind, value) = match point % 8 {
            0 => (DELETION, Vec::new()),
            1 => (PUT, siblings_point(point)),
            2 => (PUT, merge_point(point)),
            3 => (OPERAND, lww_row(stamp(0, 1), Expiry::Never, &noise(point).to_be_bytes())),
            _ => (OPERAND, lww_row(stamp(point, 3), after_a_day(point), &temperature(point))),
        };
        (key(sensor, point, kind, 70_000 + 3 * u64::from(point)), value)
    };
    let mut entries: Vec<Entry> = (0..64).map(entry).collect();
    // The length of this key takes two bytes in the block.
    entries.push((key(&"x".repeat(100), 64, DELETION, 1 << 55), Vec::new()));
    entries
}
