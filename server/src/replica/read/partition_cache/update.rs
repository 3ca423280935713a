//! Applies committed changes to a page that has no range tombstones, without reading the engine.
//!
//! A page has every stored row from the start of its query to its last row. A key in that span that
//! the page lacks is therefore absent from the store, and an operand for it is the whole row.

use bytes::Bytes;
use repair::cells::{Kind, kind_of};
use schema::{Order, RowCopy};

use super::{CACHED_BYTES_MAX, PageQuery};
use crate::replica::EncodedPage;
use crate::replica::read::page::PageBuilder;
use crate::row_list::RowList;
use crate::store::engine::StoreOp;

/// A key and what a commit has done to it.
pub(super) type RowChange<'a> = (&'a Bytes, &'a StoreOp);

/// What a commit means for a cached page.
pub(super) enum PageUpdate {
    Unchanged,
    Changed(EncodedPage),
    /// The new page is too large, or only the engine knows it.
    Evict,
}

/// Returns the effect of the `changes` to the page's token, which are in ascending order of keys.
pub(super) fn update(
    query: &PageQuery,
    page: &EncodedPage,
    changes: &[RowChange<'_>],
) -> PageUpdate {
    // A deletion uncovers a row beyond the page, and a range tombstone must be added to the page.
    let is_row =
        |change: &StoreOp| matches!(kind_of(change.bytes()), Some(Kind::Row | Kind::Siblings));
    if !changes.iter().all(|(_, change)| is_row(change)) {
        return PageUpdate::Evict;
    }
    let rows = || RowList::entries(page.rows()).flatten();
    let last = page.has_more().then(|| rows().last()).flatten().map(|(key, _)| key);
    let is_spanned = |(key, _): &RowChange<'_>| {
        query.range.contains(key) && !last.is_some_and(|last| precedes(query.order, last, key))
    };
    let spanned = changes.iter().copied().filter(is_spanned);
    if spanned.clone().next().is_none() {
        return PageUpdate::Unchanged;
    }
    let merged = match query.order {
        Order::Forward => merge(query, page, spanned),
        Order::Reverse => merge(query, page, spanned.rev()),
    };
    merged.map_or(PageUpdate::Evict, PageUpdate::Changed)
}

/// Merges changes, given in read order, into the rows of a page. Returns `None` if the result is
/// too large or has an unreadable row.
fn merge<'a>(
    query: &PageQuery,
    page: &EncodedPage,
    changes: impl Iterator<Item = RowChange<'a>>,
) -> Option<EncodedPage> {
    let mut rows = RowList::entries(page.rows()).flatten().peekable();
    let mut changes = changes.peekable();
    let mut merged = PageBuilder::default();
    let mut bytes = 0;
    let rows_max = (query.rows_max as usize).max(1);
    let mut push = |merged: &mut PageBuilder, key: &[u8], row: &[u8]| {
        bytes += RowList::entry_len(key, row);
        (bytes <= CACHED_BYTES_MAX).then(|| merged.push(key, row))
    };
    while merged.row_count() < rows_max {
        let changed = changes.peek().map(|(key, _)| *key);
        let is_next =
            |key: &[u8]| changed.is_none_or(|changed| precedes(query.order, key, changed));
        if let Some((key, row)) = rows.next_if(|(key, _)| is_next(key)) {
            push(&mut merged, key, row)?;
            continue;
        }
        let Some((key, change)) = changes.next() else { break };
        let before = rows.next_if(|(stored, _)| key == stored).map(|(_, row)| row);
        if change.bytes().len() > CACHED_BYTES_MAX {
            return None;
        }
        let row = change.applied_to(before)?;
        RowCopy::verify(query.conflict, &row).ok()?;
        push(&mut merged, key, &row)?;
    }
    // A read that omits shadowed rows does not look beyond a full page.
    let is_cut = merged.row_count() == rows_max && query.seeks();
    merged.has_more =
        page.has_more() || is_cut || rows.peek().is_some() || changes.peek().is_some();
    let mut merged = merged.finish();
    merged.shrink();
    Some(merged)
}

/// Whether a read in `order` reaches `key` before `other`.
fn precedes(order: Order, key: &[u8], other: &[u8]) -> bool {
    match order {
        Order::Forward => key < other,
        Order::Reverse => key > other,
    }
}
