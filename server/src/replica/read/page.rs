//! A page of one replica's rows in a key range.
//!
//! The rows of a page stay in their stored encoding, in one buffer, from the engine's iterator to
//! the planner. The coordinator decodes them if it must merge pages.

use std::sync::OnceLock;

use bytes::Bytes;
use repair::cells::Ranges;
use schema::{Conflict, CopyError, PageRows, ReadDigest, RowCopy};

use crate::row_list::RowList;

/// A page ends with the row that takes it over this size.
pub(super) const PAGE_BYTES_MAX: usize = 4 << 20;

/// The room that a page's buffer gains with its second row. It fits a typical slice of a CQL
/// partition. Until then the buffer has no spare capacity.
const BUFFER_BYTES: usize = 4 << 10;

/// BLAKE3 hashes this many bytes in parallel if it gets them in one call. They fit the CPU's cache.
const HASHED_BYTES: usize = 16 << 10;

/// A page with decoded rows, in read order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicaPage {
    /// For last-write-wins tables, the range tombstones of every CQL partition that the page
    /// touches, even partly. They are keyed by partition prefix, in read order. They may be cut to
    /// the keys of the page, and may already be applied to the rows.
    pub heads: Vec<(Bytes, Ranges)>,
    /// Keys and rows.
    pub rows: Vec<(Bytes, RowCopy)>,
    /// Whether more may follow the last row or, if the page has no rows, the last head.
    pub has_more: bool,
}

/// A [`ReplicaPage`] whose rows are in their stored encoding.
#[derive(Debug)]
pub struct EncodedPage {
    heads: Vec<(Bytes, Ranges)>,
    /// A well-formed [`RowList`].
    rows: Bytes,
    len: usize,
    has_more: bool,
    digest: OnceLock<ReadDigest>,
}

/// A page that a scan is filling.
#[derive(Debug, Default)]
pub(super) struct PageBuilder {
    /// See [`ReplicaPage::heads`].
    pub(super) heads: Vec<(Bytes, Ranges)>,
    pub(super) has_more: bool,
    rows: RowList,
    len: usize,
    /// Where the last entry begins in `rows`.
    last_at: usize,
}

impl EncodedPage {
    /// Parses the body of a response, which begins with `heads` range tombstones. Returns `None` if
    /// it is malformed.
    pub fn from_body(body: &Bytes, heads: usize, has_more: bool) -> Option<Self> {
        let mut entries = RowList::entries(body);
        let mut page = PageBuilder::default().finish();
        let mut rows_at = 0;
        for entry in entries.by_ref().take(heads) {
            let (prefix, ranges) = entry?;
            rows_at += RowList::entry_len(prefix, ranges);
            let ranges = Ranges::decode(&body.slice_ref(ranges)).ok()?;
            page.heads.push((body.slice_ref(prefix), ranges));
        }
        let len = entries.try_fold(0, |len, entry| entry.map(|_| len + 1))?;
        Some(Self { rows: body.slice(rows_at..), len, has_more, ..page })
    }

    /// See [`ReplicaPage::heads`].
    pub fn heads(&self) -> &[(Bytes, Ranges)] {
        &self.heads
    }

    /// The keys and rows, as the body of a message.
    pub fn rows(&self) -> &Bytes {
        &self.rows
    }

    /// The number of rows.
    pub fn row_count(&self) -> usize {
        self.len
    }

    /// See [`ReplicaPage::has_more`].
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// Returns a digest of the whole page. Equal pages have equal digests, in all releases.
    pub fn digest(&self) -> ReadDigest {
        *self.digest.get_or_init(|| {
            let mut hasher = blake3::Hasher::new();
            let mut input =
                Vec::with_capacity((1 + self.rows.len() + 8 * self.len).min(2 * HASHED_BYTES));
            input.push(u8::from(self.has_more));
            let mut add = |key: &[u8], value: &[u8]| {
                for part in [key, value] {
                    input.extend_from_slice(&(part.len() as u64).to_be_bytes());
                    input.extend_from_slice(part);
                }
                let whole = input.len() - input.len() % HASHED_BYTES;
                if whole > 0 {
                    hasher.update(&input[..whole]);
                    input.drain(..whole);
                }
            };
            // Range tombstones and rows have distinct encodings, so the hash needs no separator.
            self.heads.iter().for_each(|(prefix, ranges)| add(prefix, &ranges.encode()));
            RowList::entries(&self.rows).flatten().for_each(|(key, row)| add(key, row));
            hasher.update(&input).finalize().into()
        })
    }

    /// Decodes the rows, which then share the page's buffer.
    ///
    /// # Errors
    /// A row is not a valid row of this conflict mode.
    pub fn decode(&self, conflict: Conflict) -> Result<ReplicaPage, CopyError> {
        let rows = PageRows::encoded(conflict, self.rows.clone(), self.len).decode()?;
        Ok(ReplicaPage { heads: self.heads.clone(), rows, has_more: self.has_more })
    }

    /// Copies the rows into a buffer that has no spare capacity.
    pub(super) fn shrink(&mut self) {
        self.rows = Bytes::copy_from_slice(&self.rows);
    }
}

impl From<&ReplicaPage> for EncodedPage {
    fn from(page: &ReplicaPage) -> Self {
        let heads = page.heads.clone();
        let has_more = page.has_more;
        let mut builder = PageBuilder { heads, has_more, ..PageBuilder::default() };
        page.rows.iter().for_each(|(key, row)| builder.push(key, &row.encode()));
        builder.finish()
    }
}

impl PageBuilder {
    /// Appends a row in its stored encoding.
    pub(in crate::replica) fn push(&mut self, key: &[u8], row: &[u8]) {
        if self.len == 1 {
            self.rows.reserve(BUFFER_BYTES);
        }
        self.last_at = self.rows.len();
        self.rows.push(key, row);
        self.len += 1;
    }

    /// Adds range tombstones to those of the last CQL partition, or of a later one.
    pub(super) fn push_ranges(&mut self, prefix: &Bytes, ranges: Ranges) {
        match self.heads.last_mut() {
            _ if ranges.is_empty() => {}
            Some((last, known)) if last == prefix => known.merge(&ranges),
            _ => self.heads.push((prefix.clone(), ranges)),
        }
    }

    /// The size of the keys and rows.
    pub(super) fn row_bytes(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn row_count(&self) -> usize {
        self.len
    }

    /// The key of the last row, if the page has rows and more may follow.
    pub(super) fn cut_after(&self) -> Option<Bytes> {
        self.rows.key_at(self.last_at).filter(|_| self.has_more).map(Bytes::copy_from_slice)
    }

    pub(in crate::replica) fn finish(self) -> EncodedPage {
        let Self { heads, has_more, rows, len, .. } = self;
        EncodedPage { heads, rows: rows.into_body(), len, has_more, digest: OnceLock::new() }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::fixture::{cell_row, range_tombstone};

    fn page() -> ReplicaPage {
        let row = cell_row(1, 7, "v");
        let ranges = range_tombstone(b"b", None, 5);
        let rows = ["pa", "pc"].map(|key| (key.into(), RowCopy::Cells(row.clone())));
        ReplicaPage { heads: vec![("p".into(), ranges)], rows: rows.into(), has_more: true }
    }

    #[test]
    fn the_digest_is_the_one_that_earlier_releases_compute() {
        let mut page = page();
        // This is long enough to be hashed in pieces.
        page.rows = page.rows.iter().cycle().take(2_000).cloned().collect();
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[1]);
        let heads = page.heads.iter().map(|(key, ranges)| (key, ranges.encode()));
        for (key, value) in heads.chain(page.rows.iter().map(|(key, row)| (key, row.encode()))) {
            hasher.update(&key.len().to_be_bytes()).update(key);
            hasher.update(&value.len().to_be_bytes()).update(&value);
        }
        assert_eq!(EncodedPage::from(&page).digest(), hasher.finalize().into());
    }

    #[test]
    fn a_body_is_parsed_only_if_it_ends_after_an_entry() {
        let page = page();
        let mut list = RowList::default();
        list.push(&page.heads[0].0, &page.heads[0].1.encode());
        let mut ends = vec![0, list.len()];
        for (key, row) in &page.rows {
            list.push(key, &row.encode());
            ends.push(list.len());
        }
        let body = list.into_body();
        let parsed = EncodedPage::from_body(&body, 1, true).unwrap();
        assert_eq!(parsed.decode(Conflict::Lww), Ok(page));
        for len in 0..body.len() {
            let parsed = EncodedPage::from_body(&body.slice(..len), 1, true);
            assert_eq!(parsed.is_some(), ends.contains(&len), "{len}");
        }
    }
}
