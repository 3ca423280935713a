//! Reads the static row and several slices of one CQL partition as one page, at one instant.
//!
//! Each part is read as it would be alone, so the caches and the range index serve it.

use std::sync::Arc;

use repair::cells::Ranges;
use schema::{Conflict, KeyRange, Order, RowCopy, RowKey};

use super::page::{PAGE_BYTES_MAX, PageBuilder};
use super::reader::ReadSource;
use crate::memory::LARGE_BYTES;
use crate::replica::{EncodedPage, FetchFailure, PageQuery, Reader};
use crate::row_list::RowList;

impl Reader<'_> {
    /// Reads up to `rows_max` rows of `ranges`, which are disjoint and in read order. The table has
    /// clustering columns.
    ///
    /// The first range may be that of the static row. That row then comes first in either order,
    /// does not count, and never ends an incomplete page.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn slices(
        &self,
        conflict: Conflict,
        ranges: &[KeyRange],
        order: Order,
        rows_max: u32,
    ) -> Result<Arc<EncodedPage>, FetchFailure> {
        let first = ranges.first().and_then(|range| RowKey::read(range.start().clone()).ok());
        let first = first.filter(|_| !self.replica.is_fenced()).ok_or(FetchFailure)?;
        let slices = &ranges[usize::from(first.is_static())..];
        let omits_shadowed = conflict == Conflict::Lww;
        if let ([_], [range]) = (ranges, slices)
            && !range.is_single_key()
        {
            let range = range.clone();
            let page =
                self.page(&PageQuery { conflict, range, order, rows_max, omits_shadowed })?;
            return self.count_total(page.rows().len()).map(|()| page);
        }
        self.at_one_instant(&first, |source| {
            let mut page = PageBuilder::default();
            let mut rows_max = rows_max.max(1);
            if first.is_static() {
                self.add_row(source, conflict, &first, &mut page)?;
            }
            let bytes_max = page.row_bytes() + PAGE_BYTES_MAX;
            for range in slices.iter().cloned() {
                page.has_more |= rows_max == 0 || page.row_bytes() >= bytes_max;
                if page.has_more {
                    break;
                }
                let before = page.row_count();
                let query = PageQuery { conflict, range, order, rows_max, omits_shadowed };
                self.add_slice(source, &query, &mut page)?;
                rows_max -= u32::try_from(page.row_count() - before).unwrap_or(rows_max);
                // Cached pages have not been counted.
                self.count_total(page.row_bytes())?;
            }
            Ok(finish(page))
        })
    }

    /// Like [`Self::slices`] for a table without clustering columns. It is a point read.
    ///
    /// # Errors
    /// As [`Self::slices`].
    pub fn only_row(
        &self,
        conflict: Conflict,
        range: &KeyRange,
    ) -> Result<Arc<EncodedPage>, FetchFailure> {
        let key = RowKey::read(range.start().clone()).ok();
        let key = key.filter(|_| !self.replica.is_fenced()).ok_or(FetchFailure)?;
        let mut page = PageBuilder::default();
        // The range starts after the row if the previous page has ended with it.
        if key.clustering().is_empty() {
            self.add_row(ReadSource::Latest, conflict, &key, &mut page)?;
        }
        Ok(finish(page))
    }

    fn add_slice(
        &self,
        source: ReadSource<'_>,
        query: &PageQuery,
        page: &mut PageBuilder,
    ) -> Result<(), FetchFailure> {
        let PageQuery { conflict, ref range, order, rows_max, omits_shadowed } = *query;
        let key = range.is_single_key().then(|| RowKey::read(range.start().clone()).ok());
        if let Some(key) = key.flatten().filter(|key| !key.clustering().is_empty()) {
            return self.add_row(source, conflict, &key, page);
        }
        let slice = match source {
            ReadSource::Latest => self.page(query)?,
            ReadSource::Snapshot(snapshot) if omits_shadowed => {
                Arc::new(self.seek_snapshot(snapshot, range, order, rows_max)?)
            }
            ReadSource::Snapshot(snapshot) => {
                Arc::new(self.scan_snapshot(snapshot, conflict, range, order, rows_max)?)
            }
        };
        slice.heads().iter().for_each(|(prefix, ranges)| page.push_ranges(prefix, ranges.clone()));
        RowList::entries(slice.rows()).flatten().for_each(|(key, row)| page.push(key, row));
        page.has_more = slice.has_more();
        Ok(())
    }

    /// Adds one row like a point read, which can use the row cache.
    fn add_row(
        &self,
        source: ReadSource<'_>,
        conflict: Conflict,
        key: &RowKey,
        page: &mut PageBuilder,
    ) -> Result<(), FetchFailure> {
        let (mut row, deletion) = self.row_and_deletion(source, conflict, key)?;
        if let Some(deletion) = deletion {
            let keys = KeyRange::single(key.clustering());
            let mut ranges = Ranges::default();
            ranges.cover(keys.start().clone(), keys.end().cloned(), deletion);
            page.push_ranges(key.partition().as_bytes(), ranges);
            row = row.map(|row| self.with_deletion(key, Some(&row), deletion)).transpose()?;
        }
        if let Some(row) = row {
            let verified = RowCopy::verify(conflict, &row);
            verified.map_err(|error| self.replica.counters.damaged(key.as_ref(), &error))?;
            page.push(key.as_ref(), &row);
        }
        Ok(())
    }
}

/// A round holds many small pages, whose spare capacity the memory budget would miss.
fn finish(page: PageBuilder) -> Arc<EncodedPage> {
    let mut page = page.finish();
    if page.row_count() > 1 && page.rows().len() < LARGE_BYTES {
        page.shrink();
    }
    Arc::new(page)
}
