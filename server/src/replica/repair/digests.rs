//! The cache of Merkle trees of whole ring partitions, with one digest per bucket. They are computed
//! on demand: for `SHOW REPAIR`, and for anti-entropy with peers of earlier releases.
//!
//! Digests are always computed from disk. An unreadable row is left out of its bucket's digest, so
//! the bucket differs from that of a replica that can read the row. A bucket whose scan fails gets
//! a digest that equals no other node's. The tree above the buckets is cached too, so comparing an
//! unchanged ring partition does not visit its buckets.
//!
//! Invariant: a digest is trusted only if its slice has not been written since before its scan
//! began (see [`store::marks`](crate::store::marks)). It also expires after
//! [`DigestOptions::trusted_for`], because rows can be lost without a write.
//!
//! Only one digest scan runs at a time. It reads in short pieces and yields to other threads, so
//! that foreground work does not wait for it.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use repair::bucket::{Slice, buckets_of, slices_of};
use repair::exchange::{PAGE_ROWS_MAX, Wanted};
use repair::is_sound;
use repair::merkle::{BucketDigest, Digest, Tree};
use ring::{HostId, Token};
use schema::{KeyRange, Order, RowKey, TableEpoch};
use tokio::time::Instant;

use crate::clock::Clock;
use crate::replica::bulk::yield_between_rows;
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::marks::Marks;

/// A scan pauses after this many rows, or after empty buckets of the same cost.
const PIECE: usize = 1_000;

/// The cost of seeking to a bucket, in rows.
const BUCKET_COST: usize = 10;

/// A response ends with the row that takes it over this size.
const PULL_BYTES_MAX: usize = 512 << 10;

/// Options of the digest cache.
#[derive(Debug, Clone)]
pub struct DigestOptions {
    /// The maximum lifetime of a digest. Each bucket's lifetime is shortened by up to a quarter, so
    /// that the buckets do not all expire at once.
    pub trusted_for: Duration,
    /// This node's host id, which makes the digest of an unreadable bucket unique.
    pub host: HostId,
    /// For rows longer than this, only the key is returned.
    pub row_bytes_max: usize,
}

/// A summary of this replica's rows in one ring partition. Clones share the tree.
#[derive(Debug, Clone)]
pub struct PartitionTree {
    /// The Merkle tree over the buckets.
    pub tree: Tree,
    /// The number of readable rows.
    pub rows: u64,
}

/// A summary of one bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Leaf {
    /// The digest of its rows.
    digest: Digest,
    /// The number of readable rows.
    rows: u64,
    /// The number of unreadable rows.
    unreadable: u64,
}

/// The digest cache of this replica.
pub struct Digests {
    engine: Arc<dyn Engine>,
    marks: Arc<Marks>,
    clock: Arc<dyn Clock>,
    options: DigestOptions,
    known: Mutex<BTreeMap<(TableEpoch, u16), CachedPartition>>,
    /// Held by the running digest scan.
    lane: tokio::sync::Mutex<()>,
    /// The number of urgent callers that wait for `lane`.
    hurried: UrgentWaiters,
    /// The total time spent reading rows, in microseconds.
    worked_us: AtomicU64,
}

/// The cache entry of a ring partition.
struct CachedPartition {
    holding: PartitionTree,
    /// The sum of the write marks of its slices, read before the digests were refreshed.
    mark: u64,
    /// The age of its oldest digest.
    oldest: Option<Age>,
    /// When its first digest expires. `None` counts as expired.
    expires: Option<Instant>,
    /// One entry per bucket, or no entries if the ring partition has no rows.
    buckets: Vec<CachedLeaf>,
    /// The number of unreadable rows.
    unreadable: u64,
}

impl CachedPartition {
    /// Builds the entry from its buckets.
    fn new(mark: u64, buckets: Vec<CachedLeaf>) -> Self {
        let leaves: Vec<_> = buckets.iter().map(|(leaf, _)| leaf.digest).collect();
        let rows = buckets.iter().map(|(leaf, _)| leaf.rows).sum();
        let unreadable = buckets.iter().map(|(leaf, _)| leaf.unreadable).sum();
        let oldest = buckets.iter().map(|(_, age)| *age).min().flatten();
        let has_rows = buckets.iter().any(|(leaf, _)| *leaf != Leaf::default());
        let buckets = if has_rows { buckets } else { Vec::new() };
        Self {
            holding: PartitionTree { tree: Tree::new(&leaves), rows },
            mark,
            oldest,
            expires: None,
            buckets,
            unreadable,
        }
    }

    /// Builds the entry of a ring partition with `len` buckets and no rows.
    fn empty(mark: u64, len: usize, age: Age) -> Self {
        let holding = PartitionTree { tree: Tree::empty(len), rows: 0 };
        Self { holding, mark, oldest: Some(age), expires: None, buckets: Vec::new(), unreadable: 0 }
    }

    /// Whether all digests can be trusted, given the ring partition's current sum of marks.
    fn is_current(&self, mark: u64, now: Instant) -> bool {
        self.mark == mark && self.expires.is_some_and(|expires| now < expires)
    }
}

/// The digest of a bucket and its age. Without an age, the digest has never been computed.
type CachedLeaf = (Leaf, Option<Age>);

/// When a digest was computed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Age {
    /// The sequence number of the store before the scan.
    sequence: u64,
    at: Instant,
}

/// A part of a ring partition that has no rows.
#[derive(Clone, Copy)]
struct Gap {
    /// The slice of the next row, or `None` if the gap reaches the end of the ring partition.
    until: Option<Slice>,
    age: Age,
}

/// A page of row digests, in key order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RowDigests {
    /// Keys and digests.
    pub rows: Vec<(Bytes, Digest)>,
    /// The last key of the page, if more rows may follow.
    pub until: Option<Bytes>,
}

/// A page of rows that were requested by digest.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FoundRows {
    /// Keys and stored values. The value of a row over the size limit is empty.
    pub rows: Vec<(Bytes, Bytes)>,
    /// The keys of the rows over the size limit.
    pub long: Vec<Bytes>,
    /// The last key of the page, if more rows may follow.
    pub until: Option<Bytes>,
}

impl std::fmt::Debug for Digests {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Digests").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Digests {
    /// Creates an empty cache over `engine`.
    pub fn new(
        engine: Arc<dyn Engine>,
        marks: Arc<Marks>,
        clock: Arc<dyn Clock>,
        options: DigestOptions,
    ) -> Self {
        let (known, lane, hurried, worked_us) = Default::default();
        Self { engine, marks, clock, options, known, lane, hurried, worked_us }
    }

    /// Returns the Merkle tree and row count of a table epoch in the ring partition with this
    /// number and these tokens. Buckets whose digests are untrusted or older than `age_max` are
    /// rescanned.
    pub async fn of(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        tokens: &RangeInclusive<Token>,
        age_max: Duration,
    ) -> PartitionTree {
        if let Some(holding) = self.unchanged(table_epoch, partition, tokens, age_max) {
            return holding;
        }
        let in_a_hurry = (age_max < Duration::MAX).then(|| self.hurried.one_more());
        let _lane = self.lane.lock().await;
        drop(in_a_hurry);
        // Read the mark first, so that any write during the scan raises it.
        let mark = self.marks.total(table_epoch, tokens);
        let count = slices_of(tokens).len();
        let known = self.known().remove(&(table_epoch, partition));
        let mut known = match known.filter(|known| known.holding.tree.buckets() == count) {
            Some(CachedPartition { buckets, .. }) if !buckets.is_empty() => CachedPartition::new(
                mark,
                self.renew(table_epoch, tokens, buckets, None, age_max).await,
            ),
            // Most ring partitions of most tables are empty. One seek finds that out, instead of
            // one per bucket.
            known => match self.gap(table_epoch, tokens.clone()) {
                Some(Gap { until: None, age }) => CachedPartition::empty(mark, count, age),
                gap => {
                    let empty = (Leaf::default(), known.and_then(|known| known.oldest));
                    let buckets = vec![empty; count];
                    CachedPartition::new(
                        mark,
                        self.renew(table_epoch, tokens, buckets, gap, age_max).await,
                    )
                }
            },
        };
        known.expires = self.expiry(tokens, &known);
        let holding = known.holding.clone();
        self.known().insert((table_epoch, partition), known);
        holding
    }

    /// Rescans the buckets whose digests are untrusted. `gap` is already known to have no rows.
    async fn renew(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        mut held: Vec<CachedLeaf>,
        mut gap: Option<Gap>,
        age_max: Duration,
    ) -> Vec<CachedLeaf> {
        let trusted = self.are_trusted(table_epoch, tokens, &held, age_max);
        // Throttle routine rescans: under constant writes the digests are outdated again at once. A
        // first scan is not throttled, because its caller would time out.
        let is_churn = age_max == Duration::MAX && held.iter().all(|(_, age)| age.is_some());
        let rest = if is_churn { CHURN_REST } else { NO_REST };
        let mut pause = Pause::new(self, rest);
        for (at, (slice, bucket)) in slices_of(tokens).zip(buckets_of(tokens)).enumerate() {
            if trusted[at] {
                continue;
            }
            if let Some(Gap { until, age }) = gap
                && until.is_none_or(|until| slice < until)
            {
                held[at] = (Leaf::default(), Some(age));
                continue;
            }
            let age = self.age();
            let before = held[at].0;
            let scanned = self.scan(table_epoch.range_of_tokens(&bucket), &mut pause).await;
            let leaf = scanned.unwrap_or_else(|error| self.unscannable(slice, &error));
            if leaf.unreadable > before.unreadable {
                let count = leaf.unreadable;
                tracing::error!(
                    table = table_epoch.table,
                    count,
                    "rows cannot be read: repair will replace them"
                );
            }
            held[at] = (leaf, Some(age));
            let is_empty = leaf == Leaf::default();
            gap = is_empty.then(|| self.gap(table_epoch, *bucket.end()..=*tokens.end())).flatten();
        }
        held
    }

    /// The total time spent reading rows for digests.
    pub fn worked(&self) -> Duration {
        Duration::from_micros(self.worked_us.load(Ordering::Relaxed))
    }

    /// Whether these ring partitions have no row that is known to be unreadable.
    pub fn are_readable(&self, table_epoch: TableEpoch, partitions: &[u16]) -> bool {
        let held = self.known();
        partitions.iter().all(|partition| {
            let known = held.get(&(table_epoch, *partition));
            known.is_none_or(|known| known.unreadable == 0)
        })
    }

    /// Drops the digests and write marks of table epochs that have ended.
    pub fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        // The entries of one table epoch are adjacent, so `is_kept` runs once for all of them.
        let mut last: Option<(TableEpoch, bool)> = None;
        self.known().retain(|(table_epoch, _), _| {
            last.take_if(|(last, _)| last != table_epoch);
            last.get_or_insert_with(|| (*table_epoch, is_kept(*table_epoch))).1
        });
        self.marks.retain(is_kept);
    }

    /// Returns the first page of digests of the readable rows in `ranges`, which must be ascending.
    pub async fn rows(&self, ranges: &[KeyRange]) -> RowDigests {
        let mut page = RowDigests::default();
        self.visit(ranges, |key, value| {
            if page.rows.len() == PAGE_ROWS_MAX {
                page.until = page.rows.last().map(|(key, _)| key.clone());
                return ControlFlow::Break(());
            }
            if is_sound(value) {
                page.rows.push((Bytes::copy_from_slice(key), Digest::of_row(key, value)));
            }
            ControlFlow::Continue(())
        })
        .await;
        page
    }

    /// Returns the first page of `wanted` rows in `ranges`, which must be ascending.
    pub async fn find(&self, ranges: &[KeyRange], wanted: &Wanted, keys_only: bool) -> FoundRows {
        let mut found = FoundRows::default();
        let mut bytes = 0;
        let mut last = None;
        self.visit(ranges, |key, value| {
            if bytes >= PULL_BYTES_MAX {
                found.until = last.take();
                return ControlFlow::Break(());
            }
            if is_sound(value) && (wanted.is_all() || wanted.has(&Digest::of_row(key, value))) {
                let value = if keys_only { &[] } else { value };
                let key = Bytes::copy_from_slice(key);
                bytes += key.len() + value.len();
                last = Some(key.clone());
                let is_long = value.len() > self.options.row_bytes_max;
                if is_long {
                    found.long.push(key.clone());
                }
                let value = if is_long { &[] } else { value };
                found.rows.push((key, Bytes::copy_from_slice(value)));
            }
            ControlFlow::Continue(())
        })
        .await;
        found
    }

    /// Returns the stored value of a row, or `None` if it is missing or unreadable.
    pub fn row(&self, key: &[u8]) -> Option<Bytes> {
        self.engine.get_stored(Family::Rows, key).ok().flatten().filter(|value| is_sound(value))
    }

    /// Returns, for each bucket of a ring partition, whether its cached digest can be trusted now.
    fn are_trusted(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        held: &[CachedLeaf],
        age_max: Duration,
    ) -> Vec<bool> {
        let now = self.clock.now();
        let marks = self.marks.of(table_epoch, tokens).into_iter();
        let ages = held.iter().map(|(_, age)| age);
        let trusted = slices_of(tokens).zip(marks).zip(ages).map(|((slice, mark), age)| {
            age.is_some_and(|Age { sequence, at }| {
                let age = now.saturating_duration_since(at);
                mark <= sequence && age < age_max && age < self.trusted_for(slice)
            })
        });
        trusted.collect()
    }

    /// Returns when the first digest of a ring partition expires.
    fn expiry(&self, tokens: &RangeInclusive<Token>, known: &CachedPartition) -> Option<Instant> {
        if known.buckets.is_empty() {
            return Some(known.oldest?.at + self.options.trusted_for / 4 * 3);
        }
        let buckets = slices_of(tokens).zip(&known.buckets);
        buckets.map(|(slice, (_, age))| age.map(|age| age.at + self.trusted_for(slice))).min()?
    }

    /// The lifetime of a slice's digest: a fixed 75 % to 100 % of [`DigestOptions::trusted_for`].
    fn trusted_for(&self, slice: Slice) -> Duration {
        let longest = self.options.trusted_for;
        // The multiplier gives neighbouring slices very different lifetimes.
        let part = u32::from(slice.number().wrapping_mul(40_503)) % 1_024;
        longest.saturating_sub(longest / 4 * part / 1_024)
    }

    /// Finds the empty range at the start of `tokens`. Returns `None` on a read error.
    fn gap(&self, table_epoch: TableEpoch, tokens: RangeInclusive<Token>) -> Option<Gap> {
        let age = self.age();
        let range = table_epoch.range_of_tokens(&tokens);
        let first = self.engine.rows(Family::Rows, &range, Order::Forward, 1).ok()?.pop();
        let until = match first {
            Some((key, _)) => Some(RowKey::slice_of(&key)?.1),
            None => None,
        };
        Some(Gap { until, age })
    }

    /// The age of a digest whose scan begins now.
    fn age(&self) -> Age {
        Age { sequence: self.engine.sequence(), at: self.clock.now() }
    }

    async fn scan(&self, range: KeyRange, pause: &mut Pause<'_>) -> Result<Leaf, EngineError> {
        let (mut digest, mut unreadable) = (BucketDigest::default(), 0);
        let mut rest = Some(range);
        pause.after(BUCKET_COST).await;
        while let Some(range) = rest {
            let (mut last, mut seen) = (None, 0);
            self.engine.scan_once(Family::Rows, &range, Order::Forward, &mut |key, value| {
                if is_sound(value) {
                    digest.push(Digest::of_row(key, value));
                } else {
                    unreadable += 1;
                }
                seen += 1;
                yield_between_rows();
                if seen < PIECE {
                    return ControlFlow::Continue(());
                }
                last = Some(Bytes::copy_from_slice(key));
                ControlFlow::Break(())
            })?;
            rest = last.map(|last| range.after(&last));
            pause.after(seen).await;
        }
        Ok(Leaf { digest: digest.finish(), rows: digest.rows(), unreadable })
    }

    fn unscannable(&self, slice: Slice, error: &EngineError) -> Leaf {
        tracing::error!(%error, "a range of rows cannot be read completely");
        let host = self.options.host.0.into_bytes();
        let digest = Digest::of_row(&host, &slice.number().to_be_bytes());
        Leaf { digest, rows: 0, unreadable: 1 }
    }

    /// Calls `visit` for the rows of `ranges`, in pieces. A read error skips the rest of its range.
    async fn visit(
        &self,
        ranges: &[KeyRange],
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) {
        let mut pause = Pause::new(self, NO_REST);
        for range in ranges {
            let mut rest = Some(range.clone());
            pause.after(BUCKET_COST).await;
            while let Some(range) = rest {
                let (mut last, mut seen, mut flow) = (None, 0, ControlFlow::Continue(()));
                let scan =
                    self.engine.scan_once(Family::Rows, &range, Order::Forward, &mut |key, it| {
                        flow = visit(key, it);
                        seen += 1;
                        yield_between_rows();
                        if flow.is_continue() && seen < PIECE {
                            return ControlFlow::Continue(());
                        }
                        last = Some(Bytes::copy_from_slice(key));
                        ControlFlow::Break(())
                    });
                if let Err(error) = scan {
                    tracing::error!(%error, "a range of rows cannot be read completely");
                }
                if flow.is_break() {
                    return;
                }
                rest = last.map(|last| range.after(&last));
                pause.after(seen).await;
            }
        }
    }

    /// Returns the cached tree of a ring partition if it can be trusted without checking each
    /// bucket.
    pub fn unchanged(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        tokens: &RangeInclusive<Token>,
        age_max: Duration,
    ) -> Option<PartitionTree> {
        let (now, mark) = (self.clock.now(), self.marks.total(table_epoch, tokens));
        let held = self.known();
        let known = held.get(&(table_epoch, partition))?;
        let age = now.saturating_duration_since(known.oldest?.at);
        let is_same = known.holding.tree.buckets() == slices_of(tokens).len();
        (age < age_max && is_same && known.is_current(mark, now)).then(|| known.holding.clone())
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<(TableEpoch, u16), CachedPartition>> {
        self.known.lock()
    }
}

/// The number of urgent callers that are waiting.
#[derive(Default)]
struct UrgentWaiters(AtomicUsize);

impl UrgentWaiters {
    /// Counts one more caller until the returned guard is dropped.
    fn one_more(&self) -> impl Drop + '_ {
        struct One<'a>(&'a AtomicUsize);
        impl Drop for One<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }
        self.0.fetch_add(1, Ordering::Relaxed);
        One(&self.0)
    }
}

/// Throttles a scan: after each piece it sleeps `rest` times as long as the piece took. It does not
/// sleep while an urgent caller is waiting.
struct Pause<'a> {
    digests: &'a Digests,
    rest: u32,
    since: Instant,
    cost: usize,
    /// The work time accumulated since the last sleep.
    worked: Duration,
}

impl<'a> Pause<'a> {
    fn new(digests: &'a Digests, rest: u32) -> Self {
        let since = digests.clock.now();
        Self { digests, rest, since, cost: 0, worked: Duration::ZERO }
    }

    async fn after(&mut self, cost: usize) {
        self.cost += cost;
        if self.cost < PIECE {
            return;
        }
        let clock = &self.digests.clock;
        let worked = clock.now().saturating_duration_since(self.since);
        let worked_us = u64::try_from(worked.as_micros()).unwrap_or(u64::MAX);
        self.digests.worked_us.fetch_add(worked_us, Ordering::Relaxed);
        let is_hurried = self.digests.hurried.0.load(Ordering::Relaxed) > 0;
        let rest = if is_hurried { NO_REST } else { self.rest };
        if rest != NO_REST {
            self.worked += worked;
        }
        if self.worked * rest < REST_MIN {
            tokio::task::yield_now().await;
        } else {
            tokio::time::sleep((self.worked * rest).min(REST_MAX * rest)).await;
            self.worked = Duration::ZERO;
        }
        (self.cost, self.since) = (0, clock.now());
    }
}

/// A scan that a caller waits for never sleeps. It only yields.
const NO_REST: u32 = 0;

/// A routine rescan sleeps this many times as long as it works, so it uses at most 2 % of a core.
/// Unthrottled, it would use a fifth of the CPU time of a node under constant writes.
const CHURN_REST: u32 = 50;

/// The shortest sleep, which is the timer's resolution.
const REST_MIN: Duration = Duration::from_millis(1);

/// Caps the work time that one sleep is based on. A busy machine or a paused process can inflate
/// the measurement.
const REST_MAX: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
