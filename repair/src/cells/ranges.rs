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

use bytes::Bytes;

/// The newest deletion timestamp for the keys from `start` up to the next step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Step {
    pub(super) start: Bytes,
    pub(super) deletion: Option<i64>,
}

/// The range tombstones of one partition. The default covers nothing.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Ranges {
    /// Sorted by start. The first step is a deletion, and adjacent steps have different timestamps.
    pub(super) steps: Vec<Step>,
}

impl Ranges {
    /// Deletes all data written at or before `timestamp` in the range from `start` (inclusive) to
    /// `end` (exclusive). The bounds are the clustering part of row keys. If `end` is `None`, the
    /// range extends to the end of the partition.
    pub fn cover(&mut self, start: Bytes, end: Option<Bytes>, timestamp: i64) {
        if end.as_ref().is_some_and(|end| *end <= start) {
            return;
        }
        let mut steps = vec![Step { start, deletion: Some(timestamp) }];
        steps.extend(end.map(|end| Step { start: end, deletion: None }));
        self.merge(&Self { steps });
    }

    /// Returns the deletion timestamp for the row with this clustering key, if any.
    pub fn at(&self, clustering: &[u8]) -> Option<i64> {
        let behind = self.steps.partition_point(|step| step.start.as_ref() <= clustering);
        self.steps[..behind].last()?.deletion
    }

    /// Merges the tombstones of `other` into `self`. This is a join.
    pub fn merge(&mut self, other: &Self) {
        let (mut mine, mut theirs) = (self.steps.iter().peekable(), other.steps.iter().peekable());
        let (mut in_mine, mut in_theirs) = (None, None);
        let mut merged = Vec::with_capacity(self.steps.len() + other.steps.len());
        while let Some(start) = first_start(mine.peek(), theirs.peek()) {
            if let Some(step) = mine.next_if(|step| step.start == start) {
                in_mine = step.deletion;
            }
            if let Some(step) = theirs.next_if(|step| step.start == start) {
                in_theirs = step.deletion;
            }
            push(&mut merged, Step { start, deletion: in_mine.max(in_theirs) });
        }
        self.steps = merged;
    }

    /// Whether nothing is covered.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }
}

fn first_start(mine: Option<&&Step>, theirs: Option<&&Step>) -> Option<Bytes> {
    mine.into_iter().chain(theirs).map(|step| &step.start).min().cloned()
}

/// Appends a step, unless it has the same deletion timestamp as the previous step.
fn push(steps: &mut Vec<Step>, step: Step) {
    if steps.last().and_then(|last| last.deletion) != step.deletion {
        steps.push(step);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::samples::ranges;
    use super::*;

    fn covered(covers: &[(&'static str, Option<&'static str>, i64)]) -> Ranges {
        let mut ranges = Ranges::default();
        for (start, end, timestamp) in covers {
            ranges.cover((*start).into(), end.map(Bytes::from), *timestamp);
        }
        ranges
    }

    #[test]
    fn a_range_is_covered_from_its_start_up_to_its_end() {
        let ranges = covered(&[("b", Some("d"), 3)]);
        assert_eq!(ranges.at(b"a\xff"), None);
        assert_eq!(ranges.at(b"b"), Some(3));
        assert_eq!(ranges.at(b"c\xff"), Some(3));
        assert_eq!(ranges.at(b"d"), None);
        let whole = covered(&[("", None, -5)]);
        assert_eq!((whole.at(b""), whole.at(b"\xff\xff")), (Some(-5), Some(-5)));
    }

    #[test]
    fn an_empty_range_covers_nothing() {
        assert!(covered(&[("b", Some("b"), 3), ("c", Some("b"), 3)]).is_empty());
    }

    #[test]
    fn the_later_deletion_wins_at_every_key() {
        let ranges = covered(&[("a", Some("d"), 3), ("b", Some("c"), 5), ("c", None, 1)]);
        let at = ["a", "b", "c", "d"].map(|key| ranges.at(key.as_bytes()));
        assert_eq!(at, [Some(3), Some(5), Some(3), Some(1)]);
    }

    #[test]
    fn neighbours_of_one_time_become_one_range() {
        let pieces = covered(&[("c", Some("d"), 3), ("a", Some("b"), 3), ("b", Some("c"), 3)]);
        assert_eq!(pieces, covered(&[("a", Some("d"), 3)]));
    }

    #[test]
    fn a_later_deletion_absorbs_the_ranges_it_covers() {
        let ranges = covered(&[("b", Some("c"), 3), ("d", None, 4), ("", None, 4)]);
        assert_eq!(ranges, covered(&[("", None, 4)]));
    }

    proptest! {
        #[test]
        fn merge_is_a_join(a in ranges(), b in ranges(), c in ranges()) {
            let merged = |one: &Ranges, other: &Ranges| {
                let mut merged = one.clone();
                merged.merge(other);
                merged
            };
            prop_assert_eq!(merged(&a, &b), merged(&b, &a));
            prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
            prop_assert_eq!(merged(&a, &a), a.clone());
            prop_assert_eq!(merged(&a, &Ranges::default()), a);
        }
    }
}
