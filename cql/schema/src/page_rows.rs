//! The rows that the coordinator returns for a key range.
//!
//! Rows on which all replicas agree need no merge. They stay in the buffer in which a replica has
//! read them, until the planner writes their values into the result.

use bytes::Bytes;

use super::row_copy::{CopyError, RowCopy};
use super::row_list::RowList;
use super::tables::Conflict;

/// Keys and rows in read order, including tombstones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PageRows {
    /// No part is empty.
    parts: Vec<PagePart>,
    len: usize,
}

/// Consecutive rows of [`PageRows`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PagePart {
    /// A well-formed [`RowList`] of rows in their stored encoding.
    Encoded(Conflict, Bytes),
    /// Rows that were merged or evaluated.
    Decoded(Vec<(Bytes, RowCopy)>),
}

impl PageRows {
    /// Wraps a well-formed [`RowList`] of `len` rows.
    pub fn encoded(conflict: Conflict, list: Bytes, len: usize) -> Self {
        Self::of_part(PagePart::Encoded(conflict, list), len)
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The approximate size of the keys and rows.
    pub fn bytes(&self) -> usize {
        let of_part = |part: &PagePart| match part {
            PagePart::Encoded(_, list) => list.len(),
            PagePart::Decoded(rows) => rows.iter().map(|(key, row)| key.len() + row.bytes()).sum(),
        };
        self.parts.iter().map(of_part).sum()
    }

    /// Returns the key of the last row.
    pub fn last_key(&self) -> Option<Bytes> {
        match self.parts.last()? {
            PagePart::Encoded(_, list) => Some(list.slice_ref(RowList::entries(list).last()??.0)),
            PagePart::Decoded(rows) => rows.last().map(|(key, _)| key.clone()),
        }
    }

    /// Adds the rows that follow.
    pub fn append(&mut self, next: Self) {
        self.len += next.len;
        for part in next.parts {
            match (self.parts.last_mut(), part) {
                (Some(PagePart::Decoded(rows)), PagePart::Decoded(more)) => rows.extend(more),
                (_, part) => self.parts.push(part),
            }
        }
    }

    /// Returns the parts in read order.
    pub fn into_parts(self) -> Vec<PagePart> {
        self.parts
    }

    /// Decodes the rows, which then share their buffers.
    ///
    /// # Errors
    /// A row is not a valid row of its conflict mode.
    pub fn decode(self) -> Result<Vec<(Bytes, RowCopy)>, CopyError> {
        let mut rows = Vec::new();
        for part in self.parts {
            match part {
                PagePart::Decoded(first) if rows.is_empty() => rows = first,
                PagePart::Decoded(more) => rows.extend(more),
                PagePart::Encoded(conflict, list) => {
                    rows.reserve_exact(self.len - rows.len());
                    for (key, row) in RowList::entries(&list).flatten() {
                        let row = RowCopy::decode(conflict, &list.slice_ref(row))?;
                        rows.push((list.slice_ref(key), row));
                    }
                }
            }
        }
        Ok(rows)
    }

    fn of_part(part: PagePart, len: usize) -> Self {
        if len == 0 { Self::default() } else { Self { parts: vec![part], len } }
    }
}

impl From<Vec<(Bytes, RowCopy)>> for PageRows {
    fn from(rows: Vec<(Bytes, RowCopy)>) -> Self {
        let len = rows.len();
        Self::of_part(PagePart::Decoded(rows), len)
    }
}
