//! Keys and rows in one buffer: the body of internode messages, and the rows of a page.

use bytes::{Bytes, BytesMut};

/// Keys and rows in one body.
///
/// Each entry is `key length u32, row length u32, key, row`, big endian.
#[derive(Debug, Default)]
pub struct RowList {
    bytes: BytesMut,
}

impl RowList {
    /// Returns the span from the first to the last key of a body, if it is valid and has one.
    pub fn span(body: &[u8]) -> Option<repair::compare::Span> {
        let (first, last) = (Self::entries(body).next()??.0, Self::entries(body).last()??.0);
        Some(Bytes::copy_from_slice(first)..[last, &[0]].concat().into())
    }

    /// Creates an empty list with room for `bytes`.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { bytes: BytesMut::with_capacity(bytes) }
    }

    /// The size of the entry for a key and its row.
    pub fn entry_len(key: &[u8], row: &[u8]) -> usize {
        8 + key.len() + row.len()
    }

    /// Makes room for this many further bytes.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// Adds a key and its row.
    #[inline]
    pub fn push(&mut self, key: &[u8], row: &[u8]) {
        let len =
            |part: &[u8]| u32::try_from(part.len()).expect("keys and rows are far below 4 GiB");
        self.bytes.reserve(Self::entry_len(key, row));
        self.bytes.extend_from_slice(&len(key).to_be_bytes());
        self.bytes.extend_from_slice(&len(row).to_be_bytes());
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(row);
    }

    /// Returns the key of the entry that begins at this offset, if there is one.
    pub fn key_at(&self, offset: usize) -> Option<&[u8]> {
        Self::keys(self.bytes.get(offset..)?).next()
    }

    /// The length of the body so far, in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether nothing was added.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the encoded body.
    pub fn into_body(self) -> Bytes {
        self.bytes.freeze()
    }

    /// Decodes the keys and rows of a body as slices of it. Returns `None` if it is malformed.
    #[expect(clippy::needless_pass_by_value, reason = "the result takes over the buffer")]
    pub fn read(body: Bytes) -> Option<Vec<(Bytes, Bytes)>> {
        let mut rows = Vec::with_capacity(Self::entries(&body).count());
        for entry in Self::entries(&body) {
            let (key, row) = entry?;
            rows.push((body.slice_ref(key), body.slice_ref(row)));
        }
        Some(rows)
    }

    /// Iterates over the keys and rows of a body. The last item is `None` if it is malformed.
    pub fn entries(mut body: &[u8]) -> impl Iterator<Item = Option<(&[u8], &[u8])>> {
        std::iter::from_fn(move || {
            let entry = Some(std::mem::take(&mut body)).filter(|rest| !rest.is_empty())?;
            Some(split_entry(entry).map(|(key, row, rest)| {
                body = rest;
                (key, row)
            }))
        })
    }

    /// Iterates over the keys of an encoded list, up to the first malformed entry.
    pub fn keys(body: &[u8]) -> impl Iterator<Item = &[u8]> {
        Self::entries(body).map_while(|entry| Some(entry?.0))
    }
}

impl<K: AsRef<[u8]>, V: AsRef<[u8]>> FromIterator<(K, V)> for RowList {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(rows: I) -> Self {
        let mut list = Self::default();
        rows.into_iter().for_each(|(key, row)| list.push(key.as_ref(), row.as_ref()));
        list
    }
}

/// Splits a body into its first key, its first row and the rest.
#[inline]
fn split_entry(body: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (key_len, rest) = body.split_first_chunk()?;
    let (row_len, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u32::from_be_bytes(*key_len) as usize)?;
    let (row, rest) = rest.split_at_checked(u32::from_be_bytes(*row_len) as usize)?;
    Some((key, row, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_lists_round_trip_and_wrong_lengths_are_rejected() {
        let mut list = RowList::default();
        list.push(b"k1", b"row");
        list.push(b"", b"");
        let body = list.into_body();
        let rows = RowList::read(body.clone()).unwrap();
        assert_eq!(rows, [(Bytes::from("k1"), Bytes::from("row")), (Bytes::new(), Bytes::new())]);
        for cut in 1..body.len() {
            let cut_list = RowList::read(body.slice(..cut));
            assert!(cut_list.is_none_or(|rows| rows.len() < 2), "{cut}");
        }
        assert_eq!(RowList::read(Bytes::from_static(&[255; 8])), None);
    }
}
