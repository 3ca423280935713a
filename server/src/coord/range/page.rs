//! Merges the pages that several replicas return for a key range. It performs no I/O.
//!
//! One replica sends its page and the others send digests. [`PageResponses`] finds the replicas whose
//! digests mismatch, so that their pages can be fetched too.
//!
//! A replica that returned a full page may have more rows, and nothing is known about them. Rows
//! are therefore merged only up to the earliest last key of the full pages, and the next round
//! starts after that key. Otherwise a deleted row could be returned because the page of the replica
//! with its tombstone ended earlier (Cassandra calls this short read protection).
//!
//! Pages of last-write-wins tables carry the range tombstones of every CQL partition that they
//! touch. These are merged across replicas and applied to the merged rows, so one replica's range
//! tombstone deletes another replica's row. Read repair sends such rows with the deletion applied.
//!
//! A page may omit the rows that its own range tombstones shadow. Read repair therefore also sends
//! the range tombstones that a replica lacks, or a later read could return an omitted row.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use repair::cells::Ranges;
use ring::{HOSTS_INLINE, HostId};
use schema::{Conflict, KeyRange, Omitted, Order, PageRows, ReadDigest, RowCopy, RowKey};
use smallvec::SmallVec;

use crate::coord::error::ReadError;
use crate::coord::read::gather::Hosts;
use crate::replica::{EncodedPage, ReplicaPage};

/// The result of merging the replicas' pages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergedPage<Rows = Vec<(Bytes, RowCopy)>> {
    /// Keys and merged rows, including tombstones.
    pub rows: Rows,
    /// The key after which the next round starts. `None` at the end of the range.
    pub resume_after: Option<Bytes>,
    /// What a [pushdown](schema::Pushdown) has left out.
    pub omitted: Omitted,
}

impl MergedPage {
    /// Creates a page from which nothing was left out.
    pub fn new(rows: Vec<(Bytes, RowCopy)>, resume_after: Option<Bytes>) -> Self {
        Self { rows, resume_after, omitted: Omitted::default() }
    }
}

/// A [`MergedPage`] whose rows may still be in their stored encoding.
pub type RangePage = MergedPage<PageRows>;

impl RangePage {
    /// Converts a page that all replicas have. Its rows stay encoded unless range tombstones apply.
    pub(super) fn agreed(
        page: &EncodedPage,
        conflict: Conflict,
        order: Order,
    ) -> Result<Self, ReadError> {
        if !page.heads().is_empty() {
            return Ok(merge_pages(vec![page.decode(conflict)?], order).into());
        }
        let rows = PageRows::encoded(conflict, page.rows().clone(), page.row_count());
        let resume_after = if page.has_more() { rows.last_key() } else { None };
        Ok(Self { rows, resume_after, omitted: Omitted::default() })
    }

    /// Decodes all rows.
    ///
    /// # Errors
    /// [`ReadError::Unreadable`].
    pub fn decoded(self) -> Result<MergedPage, ReadError> {
        let Self { rows, resume_after, omitted } = self;
        Ok(MergedPage { rows: rows.decode()?, resume_after, omitted })
    }
}

impl From<MergedPage> for RangePage {
    fn from(MergedPage { rows, resume_after, omitted }: MergedPage) -> Self {
        Self { rows: rows.into(), resume_after, omitted }
    }
}

/// One replica's response to a range request.
#[derive(Debug)]
pub(in crate::coord) enum PageResponse {
    Page(Arc<EncodedPage>),
    /// A page without its range tombstones, or without what a pushdown has left out, and the digest of
    /// the whole page. It cannot be merged with other pages.
    Abridged(MergedPage, ReadDigest),
    Digest(ReadDigest),
}

/// The replicas' responses in one round.
#[derive(Debug, Default)]
pub(super) struct PageResponses {
    /// Each distinct page, with the replicas that have it.
    pages: Vec<(Hosts, Arc<EncodedPage>)>,
    digests: SmallVec<[(HostId, ReadDigest); HOSTS_INLINE]>,
    /// The abridged page, unless a replica disagrees with it. Its digest is in `digests`.
    abridged: Option<MergedPage>,
}

impl PageResponses {
    /// Records a replica's response.
    pub(in crate::coord) fn add(&mut self, from: HostId, found: PageResponse) {
        match found {
            PageResponse::Digest(digest) => self.digests.push((from, digest)),
            PageResponse::Abridged(page, digest) => {
                self.digests.push((from, digest));
                self.abridged = Some(page);
            }
            PageResponse::Page(page) => {
                let same = self.pages.iter_mut().find(|(_, known)| known.digest() == page.digest());
                if let Some((hosts, _)) = same {
                    hosts.push(from);
                } else {
                    self.pages.push((Hosts::from_iter([from]), page));
                }
            }
        }
    }

    /// Matches the digests against the received pages. Discards those that match none, and returns
    /// their senders. An abridged page is used if all responses agree, and otherwise counts as a
    /// digest.
    pub(super) fn take_different(&mut self) -> Hosts {
        let mut different = Hosts::new();
        if self.digests.is_empty() {
            return different;
        }
        let are_equal = self.digests.iter().all(|(_, digest)| *digest == self.digests[0].1);
        if self.abridged.is_some() && self.pages.is_empty() && are_equal {
            return different;
        }
        self.abridged = None;
        for (host, digest) in self.digests.drain(..) {
            match self.pages.iter().position(|(_, page)| page.digest() == digest) {
                Some(at) => self.pages[at].0.push(host),
                None => different.push(host),
            }
        }
        different
    }

    /// Returns the abridged page, if [`Self::take_different`] has found that all replicas have it.
    pub(super) fn take_abridged(&mut self) -> Option<MergedPage> {
        self.abridged.take()
    }

    /// Fault injection: ignores the digests, if there is an abridged page.
    pub(super) fn trust_abridged(&mut self) {
        if self.abridged.is_some() {
            self.digests.clear();
        }
    }

    /// Returns each distinct page, with the replicas that have it.
    pub(super) fn into_pages(self) -> Vec<(Hosts, Arc<EncodedPage>)> {
        self.pages
    }
}

/// Merges the pages of one round. If there are several, all must be sorted in `order`.
pub fn merge_pages(mut pages: Vec<ReplicaPage>, order: Order) -> MergedPage {
    let compare = |one: &Bytes, other: &Bytes| match order {
        Order::Forward => one.cmp(other),
        Order::Reverse => other.cmp(one),
    };
    let ends = pages.iter().filter(|page| page.has_more).filter_map(last_key);
    let known_to = ends.min_by(compare);
    let heads = merge_heads(pages.iter_mut().flat_map(|page| std::mem::take(&mut page.heads)));
    // Usually the replicas agree, and the rows of their one page stay where they are.
    let mut pages = pages.into_iter().map(|page| page.rows);
    let mut rows = pages.next().unwrap_or_default();
    if pages.len() > 0 {
        rows.extend(pages.flatten());
        rows.sort_by(|(one, _), (other, _)| compare(one, other));
        if let Some(end) = &known_to {
            rows.truncate(rows.partition_point(|(key, _)| compare(key, end) != Ordering::Greater));
        }
    }
    rows.dedup_by(|(key, row), (kept_key, kept)| {
        let is_same = key == kept_key;
        if is_same {
            kept.merge(row);
        }
        is_same
    });
    for (key, row) in &mut rows {
        cover(key, row, &heads);
    }
    MergedPage::new(rows, known_to)
}

/// Like [`merge_pages`] for pages of one CQL partition whose static row is first in either order.
pub(super) fn merge_slices(mut pages: Vec<ReplicaPage>, order: Order) -> MergedPage {
    let take_static = |page: &mut ReplicaPage| {
        let has_static = page.rows.first().is_some_and(|(key, _)| RowKey::is_of_static_row(key));
        let rows = page.rows.drain(..usize::from(has_static)).collect();
        ReplicaPage { rows, ..ReplicaPage::default() }
    };
    let static_row = merge_pages(pages.iter_mut().map(take_static).collect(), order).rows;
    let mut merged = merge_pages(pages, order);
    merged.rows.splice(..0, static_row);
    merged
}

/// Merges range tombstones by CQL partition.
pub(super) fn merge_heads(heads: impl Iterator<Item = (Bytes, Ranges)>) -> BTreeMap<Bytes, Ranges> {
    let mut merged: BTreeMap<Bytes, Ranges> = BTreeMap::new();
    for (prefix, ranges) in heads {
        match merged.entry(prefix) {
            Entry::Vacant(place) => drop(place.insert(ranges)),
            Entry::Occupied(mut known) => known.get_mut().merge(&ranges),
        }
    }
    merged
}

/// Returns the `merged` range tombstones within `spanned` that `page` lacks, in their stored
/// encoding.
pub(super) fn missing_heads(
    page: &ReplicaPage,
    merged: &BTreeMap<Bytes, Ranges>,
    spanned: &KeyRange,
) -> Vec<(Bytes, Bytes)> {
    let own: BTreeMap<&Bytes, &Ranges> =
        page.heads.iter().map(|(key, ranges)| (key, ranges)).collect();
    let missing = |(prefix, ranges): (&Bytes, &Ranges)| {
        let keys = spanned.strip_prefix(prefix);
        let mut missing = ranges.within(keys.start(), keys.end());
        if let Some(own) = own.get(prefix) {
            missing = missing.newer_than(own);
        }
        (!missing.is_empty()).then(|| (prefix.clone(), missing.encode().into()))
    };
    merged.iter().filter_map(missing).collect()
}

/// Returns the merged rows that `page` lacks or has in a different state.
pub(in crate::coord) fn behind(page: &ReplicaPage, merged: &MergedPage) -> Vec<(Bytes, RowCopy)> {
    let heads: BTreeMap<Bytes, Ranges> = page.heads.iter().cloned().collect();
    let rows: BTreeMap<&Bytes, &RowCopy> = page.rows.iter().map(|(key, row)| (key, row)).collect();
    let is_behind = |(key, row): &&(Bytes, RowCopy)| match rows.get(key) {
        None if row.as_cells().is_some() => {
            let mut own = RowCopy::new(Conflict::Lww);
            cover(key, &mut own, &heads);
            own != *row
        }
        None => !row.is_unwritten(),
        Some(RowCopy::Siblings(own)) => row.as_siblings() != Some(own),
        Some(own) => {
            let mut own = RowCopy::clone(own);
            cover(key, &mut own, &heads);
            own != *row
        }
    };
    merged.rows.iter().filter(is_behind).cloned().collect()
}

/// Returns the last key that an incomplete page covers, normally that of its last row. A page
/// without rows is a forward page over CQL partitions that hold only range tombstones.
fn last_key(page: &ReplicaPage) -> Option<Bytes> {
    let row = page.rows.last().map(|(key, _)| key);
    row.or(page.heads.last().map(|(prefix, _)| prefix)).cloned()
}

/// Applies the range tombstone that covers the row, if there is one.
fn cover(key: &Bytes, row: &mut RowCopy, heads: &BTreeMap<Bytes, Ranges>) {
    if let (RowCopy::Cells(row), Some(timestamp)) = (row, range_deletion(key, heads)) {
        row.delete(timestamp);
    }
}

/// Returns the timestamp of the range tombstone that covers a key, if there is one.
pub(super) fn range_deletion(key: &[u8], heads: &BTreeMap<Bytes, Ranges>) -> Option<i64> {
    // Partition prefixes are prefix-free, so only the last head before the row can be the row's.
    let (prefix, ranges) = heads.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
    ranges.at(key.strip_prefix(&prefix[..])?)
}

#[cfg(test)]
mod tests;
