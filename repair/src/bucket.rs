//! Divides the tokens of a ring partition into buckets, the leaves of its Merkle tree.
//!
//! ```text
//! slices       |   |   |   |   |   |   |   |   |     2¹⁴ equal parts of the ring
//! partitions   |         |         |         |
//! buckets      |   |   | |   |   | | |   |   |       intersections of slices and partitions
//! ```
//!
//! Slices are independent of the partitioning, so the code that tracks writes per slice needs no
//! metadata. In a ring of 256 partitions, each partition has 64 buckets. A partition that is
//! smaller than a slice has one or two.

use std::ops::RangeInclusive;

use ring::Token;

/// The number of high bits of a token's ring position that select its slice.
const SLICE_BITS: u32 = 14;

/// A slice of the ring, counted clockwise from 0 at [`Token::MIN`]; below 2¹⁴.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Slice(u16);

impl Slice {
    /// The number of slices.
    pub const COUNT: usize = 1 << SLICE_BITS;

    /// The slice that holds `token`.
    pub fn of(token: Token) -> Self {
        Self::of_place(Token::MIN.distance_to(token))
    }

    /// Returns the slice of the token at distance `place` from [`Token::MIN`].
    pub fn of_place(place: u64) -> Self {
        Self(u16::try_from(place >> (u64::BITS - SLICE_BITS)).expect("fourteen bits are left"))
    }

    /// Its number.
    pub fn number(self) -> u16 {
        self.0
    }

    /// The tokens that it holds.
    pub fn tokens(self) -> RangeInclusive<Token> {
        let first = u64::from(self.0) << (u64::BITS - SLICE_BITS);
        let last = first | (u64::MAX >> SLICE_BITS);
        token_at(first)..=token_at(last)
    }
}

fn token_at(place: u64) -> Token {
    Token::new((place ^ (1 << 63)).cast_signed())
}

/// Returns the slices that overlap a partition's token range, one for each bucket.
pub fn slices_of(
    partition: &RangeInclusive<Token>,
) -> impl ExactSizeIterator<Item = Slice> + use<> {
    let first = Slice::of(*partition.start()).0;
    let last = Slice::of(*partition.end()).0;
    (first..=last).map(Slice)
}

/// Returns the token range of each bucket of a partition.
pub fn buckets_of(
    partition: &RangeInclusive<Token>,
) -> impl ExactSizeIterator<Item = RangeInclusive<Token>> + use<> {
    let first = *partition.start();
    let last = *partition.end();
    slices_of(partition).map(move |slice| {
        let tokens = slice.tokens();
        first.max(*tokens.start())..=last.min(*tokens.end())
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use ring::Partitions;

    use super::*;

    #[test]
    fn slices_are_equal_and_close_the_ring() {
        assert_eq!(Slice::of(Token::MIN), Slice(0));
        assert_eq!(Slice::of(Token::MAX), Slice((1 << 14) - 1));
        assert_eq!(*Slice(0).tokens().start(), Token::MIN);
        assert_eq!(*Slice((1 << 14) - 1).tokens().end(), Token::MAX);
        for slice in 1..1 << 14 {
            let before = Slice(slice - 1).tokens();
            let tokens = Slice(slice).tokens();
            assert_eq!(before.end().value() + 1, tokens.start().value());
            assert_eq!(tokens.start().distance_to(*tokens.end()), (1 << 50) - 1);
            assert_eq!(Slice::of(*tokens.start()), Slice::of(*tokens.end()));
        }
    }

    #[test]
    fn partitions_of_the_usual_ring_have_64_buckets() {
        let partitions = Partitions::new(256).unwrap();
        for partition in partitions.iter() {
            assert_eq!(buckets_of(&partitions.tokens_of(partition)).len(), 64);
        }
    }

    proptest! {
        #[test]
        fn buckets_of_a_partition_hold_its_tokens_once_each(
            count in 1..65_536_usize, number: u16, token: i64,
        ) {
            let partitions = Partitions::new(count).unwrap();
            let number = u16::try_from(usize::from(number) % count).unwrap();
            let tokens = partitions.tokens_of(partitions.numbered(number).unwrap());
            let buckets: Vec<_> = buckets_of(&tokens).collect();
            prop_assert!(buckets.len() <= Slice::COUNT / count + 2);
            prop_assert_eq!(buckets[0].start(), tokens.start());
            prop_assert_eq!(buckets[buckets.len() - 1].end(), tokens.end());
            for pair in buckets.windows(2) {
                prop_assert_eq!(pair[0].end().value() + 1, pair[1].start().value());
            }
            let token = Token::new(token);
            let holding = buckets.iter().filter(|bucket| bucket.contains(&token)).count();
            prop_assert_eq!(holding, usize::from(tokens.contains(&token)));
        }
    }
}
