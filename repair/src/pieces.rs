//! Splits rows that are too large for one message, for hinted handoff and anti-entropy.
//!
//! An LWW row is the join of its cells, and a siblings row is the join of its per-actor parts. Each
//! piece is therefore a valid row, and merging all pieces restores the whole row.
//!
//! During a transfer a reader may see only part of an atomic write, so only oversized rows are
//! split. Deletions are sent last, so that old data is removed only after its replacement has
//! arrived.

use bytes::Bytes;

use crate::cells::{self, Kind, kind_of};
use crate::version::Siblings;

/// Splits a stored row into pieces to be merged in order. A row of at most `whole_max` bytes stays
/// in one piece. Otherwise a piece has at most a quarter of that size, unless it is a single cell
/// or the versions of a single actor.
///
/// A corrupt value cannot be split and stays whole. Cost: a few copies of the row if it is split,
/// and none otherwise.
pub fn pieces(row: &Bytes, whole_max: usize) -> Vec<Bytes> {
    if row.len() <= whole_max {
        return vec![row.clone()];
    }
    let bytes_max = whole_max / 4;
    let pieces: Option<Vec<Bytes>> = match kind_of(row) {
        Some(Kind::Siblings) => Siblings::decode(row)
            .ok()
            .map(|row| row.cut(bytes_max).iter().map(|piece| piece.encode().into()).collect()),
        Some(Kind::Row) => cells::Row::decode(row)
            .ok()
            .map(|row| row.cut(bytes_max).iter().map(|piece| piece.encode().into()).collect()),
        Some(Kind::Ranges) => cells::Ranges::decode(row)
            .ok()
            .map(|row| row.cut(bytes_max).iter().map(|piece| piece.encode().into()).collect()),
        Some(Kind::Poisoned) | None => None,
    };
    pieces.unwrap_or_else(|| vec![row.clone()])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cells::samples as cell_samples;
    use crate::version::samples as version_samples;

    proptest! {
        #[test]
        fn cell_pieces_merge_to_the_row_in_any_order(
            row in cell_samples::row(),
            whole_max in 0..200_usize,
            first in any::<prop::sample::Index>(),
        ) {
            let whole = Bytes::from(row.encode());
            let mut pieces = pieces(&whole, whole_max);
            let first = first.index(pieces.len().max(1));
            pieces.rotate_left(first);
            let merged = cells::merge_encoded(None, pieces.iter().map(AsRef::as_ref));
            prop_assert_eq!(merged, whole);
        }

        #[test]
        fn merging_sibling_pieces_equals_merging_the_row(
            row in version_samples::siblings(),
            other in version_samples::siblings(),
            whole_max in 0..200_usize,
            first in any::<prop::sample::Index>(),
        ) {
            let mut pieces = pieces(&row.encode().into(), whole_max);
            let first = first.index(pieces.len().max(1));
            pieces.rotate_left(first);
            let mut whole = other.clone();
            let mut merged = other;
            whole.merge(&row);
            for piece in &pieces {
                merged.merge(&Siblings::decode(piece).unwrap());
            }
            prop_assert_eq!(merged, whole);
        }
    }

    #[test]
    fn a_long_row_is_cut_where_it_has_to_be() {
        let mut row = cells::Row::default();
        let stamp = cells::WriteStamp { timestamp: 1, operation: 1 };
        for column in 0..6 {
            let value = Bytes::from(vec![7; 100]);
            row.set(column, stamp, cells::Expiry::Never, Some(value));
        }
        let row = Bytes::from(row.encode());
        assert_eq!(pieces(&row, row.len()).len(), 1);
        assert_eq!(pieces(&row, 600).len(), 6, "each may have 150 bytes");
        assert_eq!(pieces(&row, 4).len(), 6);
    }

    #[test]
    fn deletions_are_in_the_last_piece() {
        let at = |timestamp| cells::WriteStamp { timestamp, operation: 1 };
        let mut row = cells::Row::default();
        row.delete(1);
        row.reset(7, at(2));
        let element = || Some(Bytes::from(vec![7; 100]));
        row.set_element(7, Bytes::from_static(b"a"), at(3), cells::Expiry::Never, element());
        row.set_element(7, Bytes::from_static(b"b"), at(3), cells::Expiry::Never, element());
        let pieces = pieces(&row.encode().into(), 200);
        let read = |piece: &Bytes| cells::Row::decode(piece).unwrap();
        let (last, first) = pieces.split_last().unwrap();
        assert!(first.len() == 2 && first.iter().all(|piece| read(piece).deletion().is_none()));
        assert!(read(last).is_removal());
    }

    #[test]
    fn an_unsplittable_value_stays_whole() {
        let damaged = Bytes::from_static(&[0x10, 1, 2]);
        assert_eq!(pieces(&damaged, 1), [damaged]);
    }
}
