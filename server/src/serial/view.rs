//! A part of a CQL partition at one instant, from which all rounds of a page are answered.
//!
//! A page can take several rounds: for the static row, for each range, and to get past deleted
//! rows. If each round were a SERIAL read of its own, a page could show half of a batch.

use std::collections::BTreeMap;

use bytes::Bytes;
use schema::{KeyRange, Order, PartitionPrefix, RowCopy};

use crate::coord::MergedPage;

/// The result of [`Serial::read_ranges`](super::Serial::read_ranges).
#[derive(Debug)]
pub struct PartitionView {
    rows: BTreeMap<Bytes, RowCopy>,
    /// The ranges of which all rows are known.
    covered: Vec<KeyRange>,
    static_range: KeyRange,
    order: Order,
    /// The key after which the read ended, if it did not reach the end of the ranges.
    cut: Option<Bytes>,
    can_grow: bool,
}

impl PartitionView {
    pub(super) fn new(
        partition: &PartitionPrefix,
        mut covered: Vec<KeyRange>,
        order: Order,
        rows_max: u32,
        MergedPage { rows, resume_after: cut, .. }: MergedPage,
    ) -> Self {
        if let Some(cut) = &cut {
            for range in &mut covered {
                *range = range.through(cut, order);
            }
        }
        let can_grow = cut.is_some() && rows.len() >= rows_max as usize;
        Self {
            rows: rows.into_iter().collect(),
            covered,
            static_range: partition.static_range(),
            order,
            cut,
            can_grow,
        }
    }

    /// Whether the row limit has ended the read, so that a higher one would show more.
    pub fn can_grow(&self) -> bool {
        self.can_grow
    }

    /// Returns the known rows from the beginning of `range`, or `None` if that is not covered.
    pub fn read(&self, range: &KeyRange) -> Option<MergedPage> {
        if range.is_empty() {
            return Some(MergedPage::default());
        }
        let of_static = (*range == self.static_range).then_some(range);
        let mut parts =
            of_static.into_iter().chain(&self.covered).map(|covered| covered.within(range));
        let part = parts.find(|part| {
            let is_first = match self.order {
                Order::Forward => part.start() == range.start(),
                Order::Reverse => part.end() == range.end(),
            };
            is_first && !part.is_empty()
        })?;
        let resume_after = if part == *range { None } else { Some(self.cut.clone()?) };
        let rows =
            self.rows.range(part.start().clone()..).take_while(|(key, _)| part.contains(key));
        let mut rows: Vec<_> = rows.map(|(key, row)| (key.clone(), row.clone())).collect();
        if self.order == Order::Reverse {
            rows.reverse();
        }
        Some(MergedPage::new(rows, resume_after))
    }
}

#[cfg(test)]
mod tests {
    use ring::Token;
    use schema::{Conflict, TableEpoch};

    use super::*;

    #[test]
    fn rounds_are_answered_up_to_the_cut_in_both_orders() {
        let partition = PartitionPrefix::new(TableEpoch { table: 1, epoch: 0 }, Token::MAX, b"p");
        let key = |clustering: u8| Bytes::from(partition.row(&[clustering]));
        let low = KeyRange::between(key(1), key(3));
        let high = KeyRange::between(key(5), key(9));
        let cases = [
            (Order::Forward, [low.clone(), high.clone()], [1, 2, 5], high.after(&key(5))),
            (Order::Reverse, [high, low.clone()], [7, 5, 2], low.before(&key(2))),
        ];
        for (order, ranges, read, unread) in cases {
            let keys = [partition.static_row().into()].into_iter().chain(read.map(key));
            let rows = keys.map(|key| (key, RowCopy::new(Conflict::Lww))).collect();
            let page = MergedPage::new(rows, Some(key(read[2])));
            let view = PartitionView::new(&partition, ranges.to_vec(), order, 3, page);
            let keys_of = |range| {
                let MergedPage { rows, resume_after, .. } = view.read(range).unwrap();
                (rows.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), resume_after)
            };
            assert_eq!(keys_of(&ranges[0]), (vec![key(read[0]), key(read[1])], None));
            assert_eq!(keys_of(&ranges[1]), (vec![key(read[2])], Some(key(read[2]))));
            assert_eq!(view.read(&partition.static_range()).unwrap().rows.len(), 1);
            assert!(view.read(&unread).is_none() && view.can_grow());
        }
    }
}
