//! Digests of what this copy holds: one for each bucket, kept as long as it can be trusted.
//!
//! A digest is always computed from disk. Law: it is trusted while nothing was written to its slice
//! since before its scan began (see [`store::marks`](crate::store::marks)), and no longer than
//! [`DigestOptions::trusted_for`], for rows may vanish without a write. A row that cannot be read has
//! no digest, so that copies which can read it differ; a bucket that cannot be scanned to its end has
//! one that no other node's is equal to. The tree over a partition's buckets is kept as well: where
//! nothing was written since, a comparison costs no look at them.
//!
//! Scans go in short pieces and let other threads go first, one scan at a time: foreground work never waits
//! for them. Callers: `upkeep/anti_entropy`.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use repair::bucket::{Slice, buckets_of, slices_of};
use repair::exchange::{PAGE_ROWS_MAX, Wanted};
use repair::is_sound;
use repair::merkle::{BucketDigest, Digest, Tree};
use ring::{HostId, Token};
use schema::{KeyRange, Order, RowKey, TableEpoch};
use tokio::time::Instant;

use super::bulk::yield_between_rows;
use crate::clock::Clock;
use crate::faults::{Fault, Faults};
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::marks::Marks;

/// This many rows are read between two rests, or buckets that have none.
const PIECE: usize = 1_000;

/// What opening a bucket costs, in rows.
const BUCKET_COST: usize = 10;

/// An answer with rows ends with the one that takes it over this size.
const PULL_BYTES_MAX: usize = 512 << 10;

/// How digests are kept.
#[derive(Debug, Clone)]
pub struct DigestOptions {
    /// No digest is trusted for longer. Buckets differ in this, by up to a quarter of it, so that they
    /// do not all have to be read at the same time.
    pub trusted_for: Duration,
    /// This node, whose unreadable buckets are like nobody else's.
    pub host: HostId,
    /// Rows longer than this are not answered.
    pub row_bytes_max: usize,
    /// Injected faults.
    pub faults: Faults,
}

/// What this copy holds of a partition. Clones share it.
#[derive(Debug, Clone)]
pub struct Holding {
    /// The tree over its buckets.
    pub tree: Tree,
    /// How many of its rows can be read.
    pub rows: u64,
}

/// What a bucket holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Leaf {
    /// The digest of its rows.
    digest: Digest,
    /// How many can be read.
    rows: u64,
    /// How many cannot.
    unreadable: u64,
}

/// The digests of this copy.
pub struct Digests {
    engine: Arc<dyn Engine>,
    marks: Arc<Marks>,
    clock: Arc<dyn Clock>,
    options: DigestOptions,
    known: Mutex<BTreeMap<(TableEpoch, u16), Known>>,
    /// Known by the one scan that runs.
    lane: tokio::sync::Mutex<()>,
    /// How many who are in a hurry wait for that.
    hurried: Hurried,
    /// For how many microseconds rows have been read.
    worked_us: AtomicU64,
}

/// What is known of a partition.
struct Known {
    holding: Holding,
    /// The newest mark of its slices before its digests were looked through.
    mark: u64,
    /// None of them is older.
    oldest: Option<Age>,
    /// One for each bucket; none where it has no rows.
    buckets: Vec<CachedLeaf>,
    /// How many rows cannot be read.
    unreadable: u64,
}

impl Known {
    /// Of a partition with these buckets.
    fn new(mark: u64, buckets: Vec<CachedLeaf>) -> Self {
        let leaves: Vec<_> = buckets.iter().map(|(leaf, _)| leaf.digest).collect();
        let rows = buckets.iter().map(|(leaf, _)| leaf.rows).sum();
        let unreadable = buckets.iter().map(|(leaf, _)| leaf.unreadable).sum();
        let oldest = buckets.iter().map(|(_, age)| *age).min().flatten();
        let has_rows = buckets.iter().any(|(leaf, _)| *leaf != Leaf::default());
        let buckets = if has_rows { buckets } else { Vec::new() };
        Self {
            holding: Holding { tree: Tree::new(&leaves), rows },
            mark,
            oldest,
            buckets,
            unreadable,
        }
    }

    /// Of one with this many buckets and no row.
    fn empty(mark: u64, len: usize, age: Age) -> Self {
        let holding = Holding { tree: Tree::empty(len), rows: 0 };
        Self { holding, mark, oldest: Some(age), buckets: Vec::new(), unreadable: 0 }
    }
}

/// The digest of a bucket; one without an age was never computed.
type CachedLeaf = (Leaf, Option<Age>);

/// When a digest was computed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Age {
    /// The sequence number of the store before the scan.
    sequence: u64,
    at: Instant,
}

/// A range of a partition without rows.
#[derive(Clone, Copy)]
struct Gap {
    /// The slice of the next row; none where there is none before the end of the partition.
    until: Option<Slice>,
    age: Age,
}

/// Digests of rows in the order of their keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RowDigests {
    /// Keys and digests.
    pub rows: Vec<(Bytes, Digest)>,
    /// The last key where there may be more behind it.
    pub until: Option<Bytes>,
}

/// Rows that were asked for by their digests.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FoundRows {
    /// Keys and stored values, of long rows none.
    pub rows: Vec<(Bytes, Bytes)>,
    /// The keys of the long ones.
    pub long: Vec<Bytes>,
    /// The last key that was looked at where there may be more behind it.
    pub until: Option<Bytes>,
}

impl std::fmt::Debug for Digests {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Digests").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Digests {
    /// No digests yet of what `engine` holds.
    pub fn new(
        engine: Arc<dyn Engine>,
        marks: Arc<Marks>,
        clock: Arc<dyn Clock>,
        options: DigestOptions,
    ) -> Self {
        let (known, lane, hurried, worked_us) = Default::default();
        Self { engine, marks, clock, options, known, lane, hurried, worked_us }
    }

    /// What there is of a partition of an epoch of a table, whose number and tokens these are.
    /// Buckets whose digests cannot be trusted, or are older than `age_max`, are read from disk.
    pub async fn of(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        tokens: &RangeInclusive<Token>,
        age_max: Duration,
    ) -> Holding {
        if let Some(holding) = self.unchanged(table_epoch, partition, tokens, age_max) {
            return holding;
        }
        let in_a_hurry = (age_max < Duration::MAX).then(|| self.hurried.one_more());
        let _lane = self.lane.lock().await;
        drop(in_a_hurry);
        // Read first: what is written from now on raises it.
        let mark = self.marks.newest(table_epoch, tokens);
        let count = slices_of(tokens).len();
        let known = self.known().remove(&(table_epoch, partition));
        let known = match known.filter(|known| known.holding.tree.buckets() == count) {
            Some(Known { buckets, .. }) if !buckets.is_empty() => {
                Known::new(mark, self.renew(table_epoch, tokens, buckets, None, age_max).await)
            }
            // Most partitions of most tables are empty: that takes one look, not one for each bucket.
            known => match self.gap(table_epoch, tokens.clone()) {
                Some(Gap { until: None, age }) => Known::empty(mark, count, age),
                gap => {
                    let empty = (Leaf::default(), known.and_then(|known| known.oldest));
                    let buckets = vec![empty; count];
                    Known::new(mark, self.renew(table_epoch, tokens, buckets, gap, age_max).await)
                }
            },
        };
        let holding = known.holding.clone();
        self.known().insert((table_epoch, partition), known);
        holding
    }

    /// Reads the buckets again whose digests cannot be trusted; there are no rows in `gap`.
    async fn renew(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        mut held: Vec<CachedLeaf>,
        mut gap: Option<Gap>,
        age_max: Duration,
    ) -> Vec<CachedLeaf> {
        if self.options.faults.on(Fault::ClearMarkEarly) {
            let digested = slices_of(tokens).zip(&held).filter(|(_, (_, age))| age.is_some());
            digested.for_each(|(slice, _)| self.marks.clear(table_epoch, slice));
        }
        let trusted = self.are_trusted(table_epoch, tokens, &held, age_max);
        // What is written all the time is out of date again at once, so there is no hurry with it.
        // A caller that asks for what was never digested would not wait for so long.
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

    /// For how long rows have been read for digests, all in all.
    pub fn worked(&self) -> Duration {
        Duration::from_micros(self.worked_us.load(Ordering::Relaxed))
    }

    /// How many rows are known that cannot be read.
    pub fn unreadable(&self) -> u64 {
        let held = self.known();
        let buckets = held.values().flat_map(|known| &known.buckets);
        buckets.map(|(leaf, _)| leaf.unreadable).sum()
    }

    /// Whether no row of these partitions is known that cannot be read.
    pub fn are_readable(&self, table_epoch: TableEpoch, partitions: &[u16]) -> bool {
        let held = self.known();
        partitions.iter().all(|partition| {
            let known = held.get(&(table_epoch, *partition));
            known.is_none_or(|known| known.unreadable == 0)
        })
    }

    /// Forgets tables that are gone.
    pub fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        self.known().retain(|(table_epoch, _), _| is_kept(*table_epoch));
        self.marks.retain(is_kept);
    }

    /// The digests of the first rows that can be read in these ranges, which ascend.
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

    /// The first rows in these ranges, which ascend, that are wanted.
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

    /// The row under a key as it is stored; none where it cannot be read.
    pub fn row(&self, key: &[u8]) -> Option<Bytes> {
        self.engine.get_stored(Family::Rows, key).ok().flatten().filter(|value| is_sound(value))
    }

    /// Whether each of the digests that are known of a partition can be trusted now.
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

    /// Between three quarters of the option and all of it, always the same for one slice.
    fn trusted_for(&self, slice: Slice) -> Duration {
        let longest = self.options.trusted_for;
        // Neighbours lie far from each other.
        let part = u32::from(slice.number().wrapping_mul(40_503)) % 1_024;
        longest.saturating_sub(longest / 4 * part / 1_024)
    }

    /// Up to where these tokens have no rows; none if that cannot be read.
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

    /// Shows the rows of ranges in pieces. A range that cannot be read to its end ends there.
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

    /// What is known of a partition, if all of it can be trusted at a glance.
    fn unchanged(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        tokens: &RangeInclusive<Token>,
        age_max: Duration,
    ) -> Option<Holding> {
        let (now, mark) = (self.clock.now(), self.marks.newest(table_epoch, tokens));
        let held = self.known();
        let known = held.get(&(table_epoch, partition))?;
        let age = now.saturating_duration_since(known.oldest?.at);
        let is_young = age < age_max.min(self.options.trusted_for / 4 * 3);
        let is_same = known.mark == mark && known.holding.tree.buckets() == slices_of(tokens).len();
        (is_young && is_same).then(|| known.holding.clone())
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<(TableEpoch, u16), Known>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How many wait who are in a hurry.
#[derive(Default)]
struct Hurried(AtomicUsize);

impl Hurried {
    /// Counts one for as long as the answer exists.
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

/// Rests between pieces of a scan, each this many times as long as the piece took, but not while
/// somebody waits who is in a hurry.
struct Pause<'a> {
    digests: &'a Digests,
    rest: u32,
    since: Instant,
    cost: usize,
    /// How long pieces took for which no rest was long enough yet.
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

/// A scan that somebody waits for only lets other threads go first.
const NO_REST: u32 = 0;

/// A scan of what was written since the last one rests this many times as long as it works: it takes 2 % of a
/// core at most, where it would take a fifth of all that a node under constant writes does.
const CHURN_REST: u32 = 50;

/// Timers know no shorter one.
const REST_MIN: Duration = Duration::from_millis(1);

/// No rest is longer for each part, however long a busy machine or a pause of the process made the
/// work look.
const REST_MAX: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
