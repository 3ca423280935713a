//! Ranges of storage keys, and the direction in which a scan reads them.

use bytes::Bytes;

/// The direction of a scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// From the first key to the last.
    Forward,
    /// From the last key to the first.
    Reverse,
}

/// A half-open range of keys: `start` is included and `end` is excluded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRange {
    start: Bytes,
    end: Option<Bytes>,
}

impl KeyRange {
    /// The keys from `start` (inclusive) to `end` (exclusive). Without `end`, it is unbounded.
    pub fn new(start: impl Into<Bytes>, end: Option<Bytes>) -> Self {
        Self { start: start.into(), end }
    }

    /// All keys.
    pub fn all() -> Self {
        Self { start: Bytes::new(), end: None }
    }

    /// The keys from `start` (inclusive) to `end` (exclusive).
    pub fn between(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: Some(end.into()) }
    }

    /// All keys greater than or equal to `start`.
    pub fn from(start: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: None }
    }

    /// The range that contains only `key`.
    pub fn single(key: &[u8]) -> Self {
        let end = Bytes::from([key, &[0]].concat());
        Self { start: end.slice(..key.len()), end: Some(end) }
    }

    /// The keys that begin with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let start = prefix.into();
        let end = first_after_prefix(&start);
        Self { start, end }
    }

    /// Returns the part of the range after `key`, for the next page of a forward scan.
    #[must_use]
    pub fn after(&self, key: &[u8]) -> Self {
        let mut start = Vec::with_capacity(key.len() + 1);
        start.extend_from_slice(key);
        start.push(0);
        Self { start: self.start.clone().max(start.into()), end: self.end.clone() }
    }

    /// Returns the part of the range before `key`, for the next page of a reverse scan.
    #[must_use]
    pub fn before(&self, key: &[u8]) -> Self {
        let end = match &self.end {
            Some(end) if end.as_ref() <= key => end.clone(),
            _ => Bytes::copy_from_slice(key),
        };
        Self { start: self.start.clone(), end: Some(end) }
    }

    /// Returns the part of the range that a scan in `order` reads up to and including `key`.
    #[must_use]
    pub fn through(&self, key: &[u8], order: Order) -> Self {
        match order {
            Order::Forward => self.before(&[key, &[0]].concat()),
            Order::Reverse => self.within(&Self::from(Bytes::copy_from_slice(key))),
        }
    }

    /// Splits the range into what a scan in `order` reads before `key`, and the rest.
    pub fn split_at(&self, key: &[u8], order: Order) -> (Self, Self) {
        match order {
            Order::Forward => (self.before(key), self.through(key, Order::Reverse)),
            Order::Reverse => (self.after(key), self.through(key, Order::Forward)),
        }
    }

    /// Returns the keys of the range that begin with `prefix`, without that prefix.
    #[must_use]
    pub fn strip_prefix(&self, prefix: &Bytes) -> Self {
        let part = self.within(&Self::prefix(prefix.clone()));
        if part.is_empty() {
            return Self::between(Bytes::new(), Bytes::new());
        }
        let end = part.end.filter(|end| end.starts_with(prefix));
        Self {
            start: part.start.slice(prefix.len()..),
            end: end.map(|it| it.slice(prefix.len()..)),
        }
    }

    /// Returns the intersection with `other`.
    #[must_use]
    pub fn within(&self, other: &Self) -> Self {
        let ends = self.end.iter().chain(&other.end);
        Self { start: self.start.clone().max(other.start.clone()), end: ends.min().cloned() }
    }

    /// The inclusive lower bound.
    #[inline]
    pub fn start(&self) -> &Bytes {
        &self.start
    }

    /// The exclusive upper bound, or `None` if the range is unbounded.
    #[inline]
    pub fn end(&self) -> Option<&Bytes> {
        self.end.as_ref()
    }

    /// Whether `key` lies in the range.
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start.as_ref() <= key && self.end.as_ref().is_none_or(|end| key < end.as_ref())
    }

    /// Whether the range contains only its start.
    pub fn is_single_key(&self) -> bool {
        self.end.as_ref().is_some_and(|end| end.strip_suffix(&[0]) == Some(&self.start))
    }

    /// Whether no key can lie in the range.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }
}

/// Returns the smallest key greater than all keys that begin with `prefix`, or `None` if the prefix
/// consists only of 0xFF bytes.
fn first_after_prefix(prefix: &[u8]) -> Option<Bytes> {
    let kept = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut end = prefix[..=kept].to_vec();
    end[kept] += 1; // Less than 0xFF by the search above.
    Some(end.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_within_another_holds_the_keys_of_both() {
        let ranges = [
            KeyRange::all(),
            KeyRange::from(&b"b"[..]),
            KeyRange::between(&b"a"[..], &b"c"[..]),
            KeyRange::between(&b"b"[..], &b"d"[..]),
            KeyRange::between(&b"d"[..], &b"e"[..]),
        ];
        for (one, other) in ranges.iter().flat_map(|one| ranges.iter().map(move |two| (one, two))) {
            let both = one.within(other);
            for key in [&b"a"[..], b"b", b"c", b"d", b"e"] {
                assert_eq!(both.contains(key), one.contains(key) && other.contains(key));
            }
        }
    }

    #[test]
    fn prefix_range_holds_exactly_the_keys_with_the_prefix() {
        let range = KeyRange::prefix(&b"a\xff"[..]);
        assert!(range.contains(b"a\xff") && range.contains(b"a\xff\xff\xff"));
        assert!(!range.contains(b"a\xfe\xff") && !range.contains(b"b"));
        assert_eq!(KeyRange::prefix(&b"\xff\xff"[..]).end(), None);
        assert_eq!(KeyRange::prefix(Bytes::new()), KeyRange::all());
    }

    #[test]
    fn pages_of_a_range_neither_repeat_nor_skip_a_key() {
        let range = KeyRange::between(&b"b"[..], &b"d"[..]);
        let rest = range.after(b"b");
        assert!(!rest.contains(b"b") && rest.contains(b"b\0") && !rest.contains(b"d"));
        assert_eq!(range.after(b"a"), range);
        let front = range.before(b"c");
        assert!(front.contains(b"b\xff") && !front.contains(b"c"));
        assert_eq!(range.before(b"e"), range);
        assert!(range.before(b"b").is_empty());
    }
}
