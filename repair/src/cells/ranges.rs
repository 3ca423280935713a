//! The range tombstones of one CQL partition.
//!
//! [`Ranges`] is a step function from clustering keys to the timestamp of the newest deletion. The
//! form is canonical, because adjacent steps always differ, so equal functions have equal bytes.
//! The merge takes the pointwise maximum, so it is a join.
//!
//! ```text
//! cover [b, d) @3, cover [c, end) @5           b: 3   c: 5
//! at:   a none, b 3, c 5, d 5 …
//! ```
//!
//! A DELETE of a partition or of a range writes these tombstones. Reads apply them to the rows that
//! they cover.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use super::Row;

/// The approximate memory of a step in bytes, excluding its key.
const STEP_BYTES: usize = 96;

/// A merge inserts the other side's ranges one by one if it has this many times fewer steps.
const FEW_STEPS: usize = 16;

/// A key, and the newest deletion timestamp for the keys from there up to the next step.
pub(super) type Step = (Bytes, Option<i64>);

/// The range tombstones of one partition. The default covers nothing.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Ranges {
    /// The first step is a deletion, and adjacent steps have different timestamps.
    steps: BTreeMap<Bytes, Option<i64>>,
    /// The total length of the keys in `steps`.
    key_bytes: usize,
}

impl Ranges {
    /// Deletes all data written at or before `timestamp` in the range from `start` (inclusive) to
    /// `end` (exclusive). The bounds are the clustering part of row keys. If `end` is `None`, the
    /// range extends to the end of the partition.
    ///
    /// Cost: O(log n) for each step in the range.
    pub fn cover(&mut self, start: Bytes, end: Option<Bytes>, timestamp: i64) {
        let mut previous = self.before(&start);
        let mut steps = self.steps_within(start, end.as_deref());
        if steps.is_empty() {
            return;
        }
        for (_, deletion) in &mut steps {
            *deletion = Some(timestamp).max(*deletion);
        }
        steps.extend(end.map(|end| (end.clone(), self.at(&end))));
        for (key, deletion) in steps {
            let len = key.len();
            if self.steps.remove(&key).is_some() {
                self.key_bytes -= len;
            }
            if deletion != previous {
                self.steps.insert(key, deletion);
                self.key_bytes += len;
            }
            previous = deletion;
        }
    }

    /// Returns the deletion timestamp for the row with this clustering key, if any.
    pub fn at(&self, clustering: &[u8]) -> Option<i64> {
        *self.steps.range::<[u8], _>((Unbounded, Included(clustering))).next_back()?.1
    }

    /// Merges the tombstones of `other` into `self`. This is a join. If `other` is small, the cost
    /// is that of [`Self::cover`] for each of its ranges.
    pub fn merge(&mut self, other: &Self) {
        if other.steps.len() * FEW_STEPS > self.steps.len() {
            *self = self.combine(other, Ord::max);
            return;
        }
        for (start, end, timestamp) in other.ranges() {
            self.cover(start.clone(), end.cloned(), timestamp);
        }
    }

    /// Returns the start, the end and the timestamp of each deleted range, in order.
    pub fn ranges(&self) -> impl Iterator<Item = (&Bytes, Option<&Bytes>, i64)> {
        let ends = self.steps.keys().skip(1).map(Some).chain([None]);
        self.steps().zip(ends).filter_map(|((start, at), end)| Some((start, end, (*at)?)))
    }

    /// Removes the tombstones that `confirmed` has too, with the same timestamps. Returns the number
    /// of its ranges that are affected.
    pub fn purge(&mut self, confirmed: &Self) -> usize {
        let same = self.combine(confirmed, |mine, theirs| mine.filter(|_| mine == theirs));
        *self = self.newer_than(&same);
        same.ranges().count()
    }

    /// Splits the tombstones into parts of about `bytes_max` bytes of memory.
    pub(crate) fn cut(&self, bytes_max: usize) -> Vec<Self> {
        let mut parts = vec![Self::default()];
        for (start, end, timestamp) in self.ranges() {
            let part = parts.last_mut().expect("`parts` is never empty");
            part.cover(start.clone(), end.cloned(), timestamp);
            if part.bytes() >= bytes_max {
                parts.push(Self::default());
            }
        }
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Returns the tombstones from `start` (inclusive) to `end` (exclusive), cut at those bounds.
    #[must_use]
    pub fn within(&self, start: &Bytes, end: Option<&Bytes>) -> Self {
        let steps = self.steps_within(start.clone(), end.map(AsRef::as_ref));
        Self::from_steps(steps.into_iter().chain(end.map(|end| (end.clone(), None))))
    }

    /// Returns the tombstones that `other` lacks: those at the keys where `self` is newer.
    #[must_use]
    pub fn newer_than(&self, other: &Self) -> Self {
        self.combine(other, |mine, theirs| mine.filter(|_| mine > theirs))
    }

    /// Returns a copy that does not keep alive the buffer that `self` was decoded from.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self::from_steps(self.steps().map(|(key, at)| (Bytes::copy_from_slice(key), *at)))
    }

    /// Whether nothing is covered.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// The approximate size in memory, in bytes.
    pub fn bytes(&self) -> usize {
        self.steps.len() * STEP_BYTES + self.key_bytes
    }

    /// Builds the canonical form of steps that are in ascending order.
    pub(super) fn from_steps(steps: impl IntoIterator<Item = Step>) -> Self {
        let mut previous = None;
        let changes =
            |(_, deletion): &Step| std::mem::replace(&mut previous, *deletion) != *deletion;
        let steps: BTreeMap<_, _> = steps.into_iter().filter(changes).collect();
        Self { key_bytes: steps.keys().map(Bytes::len).sum(), steps }
    }

    /// The steps in ascending order.
    pub(super) fn steps(&self) -> impl Iterator<Item = (&Bytes, &Option<i64>)> {
        self.steps.iter()
    }

    /// Returns the deletion timestamp for the keys just below `key`.
    fn before(&self, key: &[u8]) -> Option<i64> {
        *self.steps.range::<[u8], _>((Unbounded, Excluded(key))).next_back()?.1
    }

    /// Returns a step at `start`, and the steps between it and `end`. An empty range has none.
    fn steps_within(&self, start: Bytes, end: Option<&[u8]>) -> Vec<Step> {
        if end.is_some_and(|end| *end <= *start) {
            return Vec::new();
        }
        let first = self.at(&start);
        let bounds = (Excluded(&start[..]), end.map_or(Unbounded, Excluded));
        let inner = self.steps.range::<[u8], _>(bounds).map(|(key, at)| (key.clone(), *at));
        [(start, first)].into_iter().chain(inner).collect()
    }

    /// Applies `rule` to the two deletion timestamps at every key.
    fn combine(&self, other: &Self, rule: fn(Option<i64>, Option<i64>) -> Option<i64>) -> Self {
        let mut mine = self.steps().peekable();
        let mut theirs = other.steps().peekable();
        let mut in_mine = None;
        let mut in_theirs = None;
        Self::from_steps(std::iter::from_fn(|| {
            let start = mine.peek().into_iter().chain(theirs.peek()).map(|step| step.0).min()?;
            if let Some((_, deletion)) = mine.next_if(|step| step.0 == start) {
                in_mine = *deletion;
            }
            if let Some((_, deletion)) = theirs.next_if(|step| step.0 == start) {
                in_theirs = *deletion;
            }
            Some((start.clone(), rule(in_mine, in_theirs)))
        }))
    }
}

impl Row {
    /// Applies a range tombstone. Returns whether the row is *shadowed*: it holds nothing newer
    /// than the tombstone, so it is equivalent to a row that is not stored at all.
    pub fn apply_range_tombstone(&mut self, timestamp: i64) -> bool {
        let mut absent = Self::default();
        absent.delete(timestamp);
        self.delete(timestamp);
        *self == absent
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Expiry, WriteStamp};
    use super::*;

    #[test]
    fn an_empty_range_covers_nothing() {
        assert!(built(&[(2, Some(2), 3), (3, Some(2), 3)]).is_empty());
    }

    #[test]
    fn a_row_is_shadowed_only_if_it_holds_nothing_newer() {
        fn stamp(timestamp: i64) -> WriteStamp {
            WriteStamp { timestamp, operation: 1 }
        }
        let changes: [fn(&mut Row, i64); 5] = [
            |row, at| row.mark(stamp(at), Expiry::Never),
            |row, at| row.set(1, stamp(at), Expiry::Never, None),
            |row, at| row.set_element(1, "a".into(), stamp(at), Expiry::Never, Some("v".into())),
            |row, at| row.reset(1, stamp(at)),
            |row, at| row.delete(at),
        ];
        for change in changes {
            let is_shadowed = [4, 5, 6].map(|at| {
                let mut row = Row::default();
                change(&mut row, at);
                row.apply_range_tombstone(5)
            });
            assert_eq!(is_shadowed, [true, true, false]);
        }
    }

    /// A short range of one-byte keys, or one without an end, and its timestamp.
    type Cover = (u8, Option<u8>, i64);

    fn covers(count_max: usize) -> impl Strategy<Value = Vec<Cover>> {
        let cover = (0..200_u8, prop::option::weighted(0.98, 0..9_u8), 0..4_i64);
        let cover = cover.prop_map(|(start, len, at)| (start, len.map(|len| start + len), at));
        prop::collection::vec(cover, 0..count_max)
    }

    fn key(byte: u8) -> Bytes {
        vec![byte].into()
    }

    fn built(covers: &[Cover]) -> Ranges {
        let mut ranges = Ranges::default();
        for (start, end, timestamp) in covers {
            ranges.cover(key(*start), end.map(key), *timestamp);
        }
        ranges
    }

    /// The oracle: examines every range.
    fn newest(covers: &[Cover], at: u8) -> Option<i64> {
        let contains = |(start, end, _): &&Cover| *start <= at && end.is_none_or(|end| at < end);
        covers.iter().filter(contains).map(|cover| cover.2).max()
    }

    fn tabulated(deletion: impl Fn(u8) -> Option<i64>) -> Ranges {
        Ranges::from_steps((0..=u8::MAX).map(|at| (key(at), deletion(at))))
    }

    proptest! {
        #[test]
        fn every_operation_agrees_with_a_list_of_ranges(
            many in covers(80), few in covers(4), start: u8, end: Option<u8>,
        ) {
            let large = built(&many);
            let small = built(&few);
            prop_assert_eq!(&large, &tabulated(|at| newest(&many, at)));
            prop_assert!((0..=u8::MAX).all(|at| large.at(&[at]) == newest(&many, at)));
            let joined = tabulated(|at| newest(&many, at).max(newest(&few, at)));
            for (mut one, other) in [(large.clone(), &small), (small.clone(), &large)] {
                one.merge(other);
                prop_assert_eq!(&one, &joined);
            }
            let is_within = |at| start <= at && end.is_none_or(|end| at < end);
            let cut = tabulated(|at| newest(&many, at).filter(|_| is_within(at)));
            prop_assert_eq!(large.within(&key(start), end.map(key).as_ref()), cut);
            let newer =
                tabulated(|at| newest(&many, at).filter(|stamp| Some(*stamp) > newest(&few, at)));
            prop_assert_eq!(large.newer_than(&small), newer);
            let mut purged = large.clone();
            purged.purge(&small);
            let other =
                tabulated(|at| newest(&many, at).filter(|stamp| Some(*stamp) != newest(&few, at)));
            prop_assert_eq!(purged, other);
            let mut joined = Ranges::default();
            large.cut(start.into()).iter().for_each(|part| joined.merge(part));
            prop_assert_eq!(joined, large);
        }
    }
}
