//! The cache of Merkle trees of whole ring partitions, with one digest per bucket. They are computed
//! on demand, for `SHOW REPAIR` and `/api/digests`.
//!
//! Digests are always computed from disk. An unreadable row is left out of its bucket's digest, so
//! the bucket differs from that of a replica that can read the row. A bucket whose scan fails gets
//! a digest that equals no other node's. The root above the buckets is cached too, so comparing an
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
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use repair::bucket::{Slice, buckets_of, slices_of};
use repair::is_sound;
use repair::merkle::{BucketDigest, Digest, Tree};
use ring::{HostId, Token};
use schema::{KeyRange, Order, RowKey, TableEpoch};
use tokio::time::Instant;

use crate::clock::Clock;
use crate::replica::bulk::yield_between_rows;
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::marks::Marks;

/// A scan yields after this many rows, or after empty buckets of the same cost.
const PIECE: usize = 1_000;

/// The cost of seeking to a bucket, in rows.
const BUCKET_COST: usize = 10;

/// Options of the digest cache.
#[derive(Debug, Clone)]
pub struct DigestOptions {
    /// The maximum lifetime of a digest. Each bucket's lifetime is shortened by up to a quarter, so
    /// that the buckets do not all expire at once.
    pub trusted_for: Duration,
    /// This node's host id, which makes the digest of an unreadable bucket unique.
    pub host: HostId,
}

/// A summary of one bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Leaf {
    /// The digest of its rows.
    digest: Digest,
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
    scan_lock: tokio::sync::Mutex<()>,
}

/// The cache entry of a ring partition.
struct CachedPartition {
    root: Digest,
    /// The number of its buckets.
    len: usize,
    /// The sum of the write marks of its slices, read before the digests were refreshed.
    mark: u64,
    /// The age of its oldest digest.
    oldest: Option<Age>,
    /// When its first digest expires. `None` counts as expired.
    expires: Option<Instant>,
    /// One entry per bucket, or no entries if the ring partition has no rows.
    buckets: Vec<CachedLeaf>,
}

impl CachedPartition {
    /// Builds the entry from its buckets.
    fn new(mark: u64, buckets: Vec<CachedLeaf>) -> Self {
        let leaves: Vec<_> = buckets.iter().map(|(leaf, _)| leaf.digest).collect();
        let oldest = buckets.iter().map(|(_, age)| *age).min().flatten();
        let has_rows = buckets.iter().any(|(leaf, _)| *leaf != Leaf::default());
        let buckets = if has_rows { buckets } else { Vec::new() };
        let root = Tree::new(&leaves).root();
        Self { root, len: leaves.len(), mark, oldest, expires: None, buckets }
    }

    /// Builds the entry of a ring partition with `len` buckets and no rows.
    fn empty(mark: u64, len: usize, age: Age) -> Self {
        let root = Digest::ZERO;
        Self { root, len, mark, oldest: Some(age), expires: None, buckets: Vec::new() }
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
        let scan_lock = tokio::sync::Mutex::default();
        Self { engine, marks, clock, options, known: Mutex::default(), scan_lock }
    }

    /// Returns the Merkle root of a table epoch in the ring partition with this number and these
    /// tokens. Buckets whose digests are untrusted are rescanned.
    pub async fn of(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        tokens: &RangeInclusive<Token>,
    ) -> Digest {
        if let Some(root) = self.unchanged(table_epoch, partition, tokens) {
            return root;
        }
        let _scanning = self.scan_lock.lock().await;
        // Read the mark first, so that any write during the scan raises it.
        let mark = self.marks.total(table_epoch, tokens);
        let count = slices_of(tokens).len();
        let known = self.known.lock().remove(&(table_epoch, partition));
        let mut known = match known.filter(|known| known.len == count) {
            Some(CachedPartition { buckets, .. }) if !buckets.is_empty() => {
                CachedPartition::new(mark, self.renew(table_epoch, tokens, buckets, None).await)
            }
            // Most ring partitions of most tables are empty. One seek finds that out, instead of
            // one per bucket.
            known => match self.gap(table_epoch, tokens.clone()) {
                Some(Gap { until: None, age }) => CachedPartition::empty(mark, count, age),
                gap => {
                    let empty = (Leaf::default(), known.and_then(|known| known.oldest));
                    let buckets = vec![empty; count];
                    CachedPartition::new(mark, self.renew(table_epoch, tokens, buckets, gap).await)
                }
            },
        };
        known.expires = self.expiry(tokens, &known);
        let root = known.root;
        self.known.lock().insert((table_epoch, partition), known);
        root
    }

    /// Rescans the buckets whose digests are untrusted. `gap` is already known to have no rows.
    async fn renew(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        mut held: Vec<CachedLeaf>,
        mut gap: Option<Gap>,
    ) -> Vec<CachedLeaf> {
        let trusted = self.are_trusted(table_epoch, tokens, &held);
        let mut cost = 0;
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
            let scanned = self.scan(table_epoch.range_of_tokens(&bucket), &mut cost).await;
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

    /// Drops the digests and write marks of table epochs that have ended.
    pub fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        // The entries of one table epoch are adjacent, so `is_kept` runs once for all of them.
        let mut last: Option<(TableEpoch, bool)> = None;
        self.known.lock().retain(|(table_epoch, _), _| {
            last.take_if(|(last, _)| last != table_epoch);
            last.get_or_insert_with(|| (*table_epoch, is_kept(*table_epoch))).1
        });
        self.marks.retain(is_kept);
    }

    /// Returns, for each bucket of a ring partition, whether its cached digest can be trusted now.
    fn are_trusted(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        held: &[CachedLeaf],
    ) -> Vec<bool> {
        let now = self.clock.now();
        let marks = self.marks.of(table_epoch, tokens).into_iter();
        let ages = held.iter().map(|(_, age)| age);
        let trusted = slices_of(tokens).zip(marks).zip(ages).map(|((slice, mark), age)| {
            age.is_some_and(|Age { sequence, at }| {
                let age = now.saturating_duration_since(at);
                mark <= sequence && age < self.trusted_for(slice)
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

    /// Reads a bucket. `cost` is the work since the last yield, in rows.
    async fn scan(&self, range: KeyRange, cost: &mut usize) -> Result<Leaf, EngineError> {
        let mut digest = BucketDigest::default();
        let mut unreadable = 0;
        let mut rest = Some(range);
        *cost += BUCKET_COST;
        while let Some(range) = rest {
            let mut last = None;
            let mut seen = 0;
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
            *cost += seen;
            if *cost >= PIECE {
                *cost = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(Leaf { digest: digest.finish(), unreadable })
    }

    fn unscannable(&self, slice: Slice, error: &EngineError) -> Leaf {
        tracing::error!(%error, "a range of rows cannot be read completely");
        let host = self.options.host.0.into_bytes();
        let digest = Digest::of_row(&host, &slice.number().to_be_bytes());
        Leaf { digest, unreadable: 1 }
    }

    /// Returns the cached root of a ring partition if it can be trusted without checking each
    /// bucket.
    pub fn unchanged(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        tokens: &RangeInclusive<Token>,
    ) -> Option<Digest> {
        let now = self.clock.now();
        let mark = self.marks.total(table_epoch, tokens);
        let held = self.known.lock();
        let known = held.get(&(table_epoch, partition))?;
        let is_same = known.len == slices_of(tokens).len();
        (is_same && known.is_current(mark, now)).then_some(known.root)
    }
}

#[cfg(test)]
mod tests;
