//! Compacts the key ranges in which purges and expiry have left much garbage.
//!
//! RocksDB schedules compactions by the volume of new data. A purge writes almost nothing, so the
//! removed values would keep their disk space, and scans would keep stepping over the deleted keys.
//!
//! ```text
//! regions with garbage ──> is a third of the region garbage? ──> join neighbours ──> compact
//!                          no: wait for more                     too small: wait for more
//! ```
//!
//! RocksDB knows how much a range deletion frees, so these count only if little else is written.
//! Dropped tables and swept indexes are compacted in any case. The job uses at most a tenth of a core.
//! The deleted index entries that searches step over (`store/index/gaps`) may take another tenth.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use schema::Order;

use super::emptied::EmptiedRange;
use crate::clock::Clock;
use crate::pacer::Pacer;
use crate::replica::{Garbage, GarbageRegion, Replica};
use crate::store::engine::{Engine, Family};

/// The wait for further garbage before regions are examined.
const GATHER: Duration = Duration::from_millis(100);

/// The same for the gaps of indexes. Each of their compactions may flush a memtable.
const GAPS_GATHER: Duration = Duration::from_secs(1);

/// The wait before an emptied range is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A region is worth compacting if one part in this many is garbage.
const GARBAGE_DIVISOR: u64 = 3;

/// A deleted key counts as this many bytes of garbage, for its cost in scans.
const KEY_BYTES: u64 = 256;

/// A region with this many deleted keys is compacted whatever its size. They may all precede the
/// head of one queue, which then takes several milliseconds to read.
const DELETED_KEYS_MAX: u64 = 32_768;

/// A compaction rewrites whole files, so it must gain a part of the store, within these bounds.
const GAIN_DIVISOR: u64 = 64;
const GAIN_MIN: u64 = 1 << 20;
const GAIN_ENOUGH: u64 = 64 << 20;

/// Regions are joined up to this size, which bounds the duration and the space of a compaction.
const JOINED_BYTES_MAX: u64 = 256 << 20;

/// The time over which range deletions are compared with the writes.
const RANGES_GATHER: Duration = Duration::from_mins(1);

/// Range deletions are left to RocksDB if they remove at most this many bytes per written byte.
const RANGE_BYTES_PER_WRITTEN: u64 = 8;

/// Runs until the task is dropped.
pub async fn run(replica: Arc<Replica>, clock: Arc<dyn Clock>) {
    let ranges = async {
        loop {
            gather_ranges(replica.engine().as_ref(), replica.range_garbage(), replica.garbage())
                .await;
        }
    };
    tokio::select! {
        biased;
        () = keep_compacting(&replica, clock.as_ref()) => {}
        () = ranges => {}
        () = keep_compacting_gaps(&replica, clock.as_ref()) => {}
    }
}

/// Waits for range deletions, and adds them to `garbage` unless writes cause compactions anyway.
async fn gather_ranges(engine: &dyn Engine, ranges: &Garbage, garbage: &Garbage) {
    ranges.added().await;
    let before = engine.maintenance().stats().log_bytes;
    tokio::time::sleep(RANGES_GATHER).await;
    let written = engine.maintenance().stats().log_bytes.saturating_sub(before);
    let regions = ranges.take();
    let removed: u64 = regions.iter().map(|it| it.bytes).sum();
    if written < GAIN_MIN || removed > written * RANGE_BYTES_PER_WRITTEN {
        garbage.extend(regions);
    }
}

async fn keep_compacting(replica: &Replica, clock: &dyn Clock) {
    let garbage = replica.garbage();
    let pacer = Pacer::one_in(10);
    let mut emptied = Vec::new();
    loop {
        // New ranges stay in their bounded queue until the earlier ones are done.
        if emptied.is_empty() {
            garbage.added().await;
            tokio::time::sleep(GATHER).await;
            emptied = EmptiedRange::take_all(garbage, replica.engine().as_ref());
        } else {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        for range in std::mem::take(&mut emptied) {
            let engine = Arc::clone(replica.engine());
            let begun = clock.now();
            let step = tokio::task::spawn_blocking(move || range.compact(engine.as_ref()));
            emptied.extend(step.await.ok().flatten());
            pacer.rest(begun, clock.now()).await;
        }
        let mut regions = garbage.take();
        while !regions.is_empty() {
            let engine = Arc::clone(replica.engine());
            let begun = clock.now();
            let step = tokio::task::spawn_blocking(move || {
                let waiting = compact_first(engine.as_ref(), &mut regions);
                (regions, waiting)
            });
            let Ok((rest, waiting)) = step.await else { return };
            regions = rest;
            for region in waiting {
                garbage.put_back(region);
            }
            pacer.rest(begun, clock.now()).await;
        }
    }
}

/// Queries are slow until this work is done, so it does not wait behind that for disk space.
async fn keep_compacting_gaps(replica: &Arc<Replica>, clock: &dyn Clock) {
    let pacer = Pacer::one_in(10);
    loop {
        replica.garbage().gaps.added().await;
        tokio::time::sleep(GAPS_GATHER).await;
        let begun = clock.now();
        let replica = Arc::clone(replica);
        let step = move || replica.garbage().gaps.compact_worst(replica.engine().as_ref());
        if tokio::task::spawn_blocking(step).await.is_err() {
            return;
        }
        pacer.rest(begun, clock.now()).await;
    }
}

/// Removes regions from the start of `regions`, and compacts at most one range of them. Returns
/// those that must wait for more garbage.
fn compact_first(engine: &dyn Engine, regions: &mut Vec<GarbageRegion>) -> Vec<GarbageRegion> {
    let mut joined = Vec::<GarbageRegion>::new();
    let mut waiting = Vec::new();
    let mut gain = 0;
    let mut bytes = 0;
    let mut scanned = 0;
    let mut rest = std::mem::take(regions).into_iter();
    while scanned < JOINED_BYTES_MAX
        && let Some(mut region) = rest.next()
    {
        let own = region.gain.unwrap_or_else(|| {
            scanned += engine.maintenance().bytes_of(Family::Rows, &region.range());
            gain_of(engine, &mut region)
        });
        region.gain = Some(own);
        if own == 0 {
            waiting.push(region);
            continue;
        }
        let with = engine
            .maintenance()
            .bytes_of(Family::Rows, &joined.first().unwrap_or(&region).up_to(&region));
        let is_dense =
            with <= JOINED_BYTES_MAX && with <= (gain + own) * GARBAGE_DIVISOR + GAIN_MIN;
        if !joined.is_empty() && !is_dense {
            regions.push(region);
            break;
        }
        (gain, bytes) = (gain + own, with);
        joined.push(region);
    }
    regions.extend(rest);
    let (Some(first), Some(last)) = (joined.first(), joined.last()) else { return waiting };
    let space = engine.maintenance().space().unwrap_or_default();
    let is_worthwhile = gain >= (space.used_bytes / GAIN_DIVISOR).clamp(GAIN_MIN, GAIN_ENOUGH)
        || joined.iter().any(|region| region.deleted_keys >= DELETED_KEYS_MAX);
    // On a nearly full disk, `disk_room` compacts in smaller steps.
    if is_worthwhile && engine.room().is_ok() && space.free_bytes / 2 > bytes {
        engine.maintenance().compact(&first.up_to(last));
        tracing::debug!(gain, bytes, "compacted a range with purged or expired rows");
    } else {
        waiting.extend(joined);
    }
    waiting
}

/// Estimates the bytes that compacting a region frees. Returns 0 if that is too small a part of it.
fn gain_of(engine: &dyn Engine, region: &mut GarbageRegion) -> u64 {
    let range = region.range();
    let known = region.bytes + region.deleted_keys * KEY_BYTES;
    let stored = engine.maintenance().bytes_of(Family::Rows, &range);
    // A purged tombstone can hide a large value that no compaction has removed yet. Only the size
    // of the remaining rows reveals that. They are read again when the known garbage has doubled.
    if known < stored && region.scanned.is_none_or(|(before, _)| known >= 2 * before) {
        let mut live = 0;
        let scan = engine.scan_once(Family::Rows, &range, Order::Forward, &mut |key, value| {
            live += (key.len() + value.len()) as u64;
            if live < stored { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        region.scanned = Some((known, scan.map_or(0, |()| stored.saturating_sub(live))));
    }
    let found =
        region.scanned.and_then(|(before, gain)| gain.saturating_mul(known).checked_div(before));
    let gain = known.max(found.unwrap_or(0).min(stored));
    if gain * GARBAGE_DIVISOR >= stored || region.deleted_keys >= DELETED_KEYS_MAX {
        gain
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ring::Token;
    use schema::{KeyRange, RowKey, TableEpoch};

    use super::*;
    use crate::clock::Random;
    use crate::fixture::open_rocks;
    use crate::store::engine::{Batch, Durability};

    const ROWS: u32 = 2_000;

    fn key(number: u32) -> Bytes {
        let table_epoch = TableEpoch { table: 1, epoch: 0 };
        let partition = number.to_be_bytes();
        RowKey::new(table_epoch, Token::of_key(&partition), &partition, b"").into()
    }

    /// Stores 8 MiB of rows, purges every `step`-th of them as a tombstone of a few bytes, and runs
    /// the job. Returns the size of the rows on disk in MiB, and the number of waiting regions.
    fn after_purging_every(step: usize) -> (u64, usize) {
        let (_folder, engine) = open_rocks();
        let random = Random::seeded(1);
        let garbage = Garbage::default();
        let mut written = Batch::default();
        let mut purged = Batch::default();
        for number in 0..ROWS {
            let value: Vec<u8> = (0..550).flat_map(|_| random.next_u64().to_le_bytes()).collect();
            written.put(Family::Rows, key(number), value);
        }
        for number in (0..ROWS).step_by(step) {
            purged.delete(Family::Rows, key(number));
            garbage.add(&key(number), 20, true);
        }
        engine.commit(&written, Durability::Unsynced).unwrap();
        engine.flush().unwrap();
        engine.commit(&purged, Durability::Unsynced).unwrap();
        let mut regions = garbage.take();
        let mut waiting = 0;
        while !regions.is_empty() {
            waiting += compact_first(&engine, &mut regions).len();
        }
        let rows = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, usize::MAX).unwrap();
        assert_eq!(rows.len(), ROWS as usize - (ROWS as usize).div_ceil(step));
        (engine.maintenance().bytes_of(Family::Rows, &KeyRange::all()) >> 20, waiting)
    }

    #[tokio::test(start_paused = true)]
    async fn range_deletions_are_compacted_only_if_little_is_written() {
        let engine = crate::store::simulated::MemoryDisk::new().open();
        for (removed, written, regions) in
            [(10, 10, 1), (9 << 20, 1 << 20, 1), (8 << 20, 1 << 20, 0)]
        {
            let ranges = Garbage::default();
            let garbage = Garbage::default();
            let mut batch = Batch::default();
            ranges.add(&key(1), removed, true);
            batch.put(Family::Rows, key(2), vec![0_u8; written]);
            let write = async { engine.commit(&batch, Durability::Synced).unwrap() };
            futures::future::join(gather_ranges(&engine, &ranges, &garbage), write).await;
            assert_eq!((ranges.take().len(), garbage.take().len()), (0, regions));
        }
    }

    #[test]
    fn purged_rows_give_their_space_back_but_a_few_do_not_rewrite_the_table() {
        assert_eq!(after_purging_every(1), (0, 0));
        let (mib, waiting) = after_purging_every(50);
        assert!(mib == 8 && waiting > 30, "{mib} MiB, {waiting} regions");
    }
}
