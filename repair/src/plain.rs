//! Reads the values of a stored row in place, without building its decoded form.
//!
//! A row is *plain* if it has only single-value columns, each with one cell. Rows with collections,
//! counters or concurrent cells must be decoded.
//!
//! Invariant: a row is read as plain only if its decoder accepts it, and then has the same values.

use smallvec::SmallVec;

use crate::version::{Expiry, VersionColumn};

/// The expiry of a null cell, and of a missing row marker.
pub(crate) const ABSENT: Expiry = Expiry::At(i64::MIN);

/// The last row that [`Self::read_lww`] or [`Self::read_merge`] has read. Reading the next row
/// reuses its memory.
#[derive(Debug, Default)]
pub struct PlainRow<'a> {
    pub(crate) marker: Option<Expiry>,
    /// Strictly ascending by id.
    pub(crate) columns: SmallVec<[VersionColumn<'a>; 8]>,
    pub(crate) bytes: usize,
}

impl<'a> PlainRow<'a> {
    /// Returns the value of a column, unless it is null or expired at `now`.
    #[inline]
    pub fn value(&self, id: u32, now: i64) -> Option<&'a [u8]> {
        let column =
            self.columns[self.columns.binary_search_by_key(&id, |column| column.id).ok()?];
        (!column.expiry.is_over(now)).then_some(column.value)
    }

    /// Returns when the marker and all values have expired, apart from the `dropped` columns.
    #[inline]
    pub fn expiry(&self, dropped: &[u32]) -> Expiry {
        let columns = self.columns.iter().filter(|column| !dropped.contains(&column.id));
        columns.map(|column| column.expiry).fold(self.marker.unwrap_or(ABSENT), Ord::max)
    }

    /// The approximate size that the decoded row would report.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn clear(&mut self) {
        self.columns.clear();
        (self.marker, self.bytes) = (None, 0);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cells::Row;
    use crate::cells::samples::row;
    use crate::codec::seal;
    use crate::forecast::Garbage;

    proptest! {
        #[test]
        fn a_plain_row_reads_like_the_decoded_row_even_with_a_changed_byte(
            row in row(),
            change in prop::option::of((0..99_usize, 0..8_u8)),
        ) {
            let mut bytes = row.encode();
            bytes.truncate(bytes.len() - 4);
            if let Some((at, byte)) = change {
                let at = at % bytes.len();
                bytes[at] = byte;
            }
            seal(&mut bytes);
            let mut plain = PlainRow::default();
            if plain.read_lww(&bytes).is_some() {
                let row = Row::decode(&bytes.clone().into()).unwrap();
                prop_assert_eq!((plain.expiry(&[]), plain.bytes()), (row.expiry(), row.bytes()));
                let garbage = Garbage::of_encoded(&row.encode().into());
                prop_assert_eq!(garbage, Ok(Garbage::of_row(&row)));
                for id in 0..8 {
                    let value = row.cell(id, 1).and_then(|cell| cell.value.as_deref());
                    prop_assert_eq!(plain.value(id, 1), value);
                }
            }
        }
    }
}
