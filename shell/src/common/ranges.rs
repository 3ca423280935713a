//! Splits the ring into consecutive token ranges of a few pages each.
//!
//! The table's size is unknown. So the first ranges are narrow, and the row count of each range
//! adjusts the width of the next ones. An empty table takes few requests, and a large one is never
//! read by a sequence of long requests.

use serde::{Deserialize, Serialize};

/// The token range `(after, last]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRange {
    /// The exclusive start.
    pub after: i64,
    /// The inclusive end.
    pub last: i64,
}

impl TokenRange {
    /// The whole ring.
    pub const RING: Self = Self { after: i64::MIN, last: i64::MAX };

    /// Returns the number of tokens.
    pub fn width(self) -> u64 {
        self.last.wrapping_sub(self.after).cast_unsigned()
    }
}

/// The initial range width is the ring divided by this number.
const PARTS: u64 = 1_024;
/// The maximum range width is the ring divided by this number, so that the progress bar keeps
/// moving.
const PARTS_MIN: u64 = 16;
/// The largest factor by which one observation can change the width.
const FACTOR_MAX: u64 = 4;

/// An iterator over adaptively sized ranges.
#[derive(Debug, Clone)]
pub struct TokenRanges {
    rest: TokenRange,
    width: u64,
    /// The target number of rows per range.
    rows: u64,
}

impl TokenRanges {
    /// Splits `whole` into ranges of about `rows` rows each.
    pub fn new(whole: TokenRange, rows: u64) -> Self {
        Self { rest: whole, width: u64::MAX / PARTS, rows: rows.max(1) }
    }

    /// Adjusts the width, given that a range of `width` tokens had `rows` rows.
    pub fn learn(&mut self, width: u64, rows: u64) {
        let wanted = u128::from(width) * u128::from(self.rows) / u128::from(rows.max(1));
        let narrowest = self.width / FACTOR_MAX;
        let widest = self.width.saturating_mul(FACTOR_MAX).min(u64::MAX / PARTS_MIN);
        let wanted = u64::try_from(wanted).unwrap_or(u64::MAX);
        self.width = wanted.clamp(narrowest.min(widest), widest).max(1);
    }
}

impl Iterator for TokenRanges {
    type Item = TokenRange;

    fn next(&mut self) -> Option<TokenRange> {
        let left = self.rest.width();
        if left == 0 {
            return None;
        }
        let after = self.rest.after;
        let last = after.wrapping_add_unsigned(self.width.min(left));
        self.rest.after = last;
        Some(TokenRange { after, last })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ranges_are_the_whole_without_gap_or_overlap(
            after in any::<i64>(),
            tokens in 0_u64..,
            rows in prop::collection::vec(0_u64..100_000, 1..20),
        ) {
            let last = after.saturating_add_unsigned(tokens);
            let mut ranges = TokenRanges::new(TokenRange { after, last }, 2_000);
            let (mut at, mut rows) = (after, rows.into_iter().cycle());
            // However narrow the ranges were, this many empty ones bring them to the maximum width.
            for step in 0..10_000 {
                let Some(range) = ranges.next() else { break };
                prop_assert_eq!(range.after, at);
                prop_assert!(range.last > range.after && range.last <= last);
                at = range.last;
                let rows = rows.next().filter(|_| step < 1_000).unwrap_or(0);
                ranges.learn(range.width(), rows);
            }
            prop_assert_eq!(at, last);
        }

        #[test]
        fn ranges_come_to_hold_as_many_rows_as_they_should(rows_of_ring in 100_000_u64..1 << 40) {
            let whole = TokenRange { after: i64::MIN, last: i64::MAX };
            let mut ranges = TokenRanges::new(whole, 2_000);
            let rows_of = |range: TokenRange| {
                let rows = (u128::from(range.width()) * u128::from(rows_of_ring)) >> 64;
                u64::try_from(rows).unwrap()
            };
            for _ in 0..15 {
                let range = ranges.next().unwrap();
                ranges.learn(range.width(), rows_of(range));
            }
            let rows = rows_of(ranges.next().unwrap());
            prop_assert!((1_000..=2_100).contains(&rows) || rows < 1_000 && rows_of_ring < 40_000, "{}", rows);
        }
    }
}
