//! Formats [plain rows](PlainRow) for a statement that selects only columns, without decoding them.
//!
//! Invariant: the result equals that of [`ResultFormat::write_versions`] on the decoded row. A row
//! that is not plain or not valid is left to that function.

use repair::PlainRow;
use schema::{Column, Conflict, PartitionPrefix};
use smallvec::SmallVec;
use types::key::decode_component_into;

use super::{ResultFormat, write_cell};
use crate::column::order_of;
use crate::error::PlanError;
use crate::project::{Item, Projection, ResolvedSelector, ValueSource, is_collection};

/// The current row of a buffer. Each row reuses the memory of the previous one.
#[derive(Default)]
pub(crate) struct PlainCursor<'a> {
    row: PlainRow<'a>,
    /// The prefix of the CQL partition whose key is in `partition`.
    prefix: Option<&'a [u8]>,
    partition: PackedValues,
    clustering: PackedValues,
}

/// The values of key columns in one buffer.
#[derive(Default)]
struct PackedValues {
    bytes: Vec<u8>,
    ends: SmallVec<[usize; 4]>,
}

impl ResultFormat {
    /// Whether each live row is one result row, which has only unchanged values of that row.
    pub(crate) fn is_plain(&self) -> bool {
        let Projection { table, items, statics, counters, .. } = &*self.execution.projection;
        let is_plain = |item: &Item| match item {
            Item::Each(ResolvedSelector { of: ValueSource::Regular(id), kind, .. }) => {
                !is_collection(kind) && !statics.contains(id) && !counters.contains(id)
            }
            Item::Each(it) => {
                matches!(it.of, ValueSource::Partition(_) | ValueSource::Clustering(_))
            }
            Item::Aggregate(..) | Item::Made(..) => false,
        };
        table.conflict != Conflict::Siblings
            && table.view_of.is_none()
            && !self.is_filtered()
            && !self.is_grouped()
            && items.iter().all(is_plain)
    }

    /// Moves the cursor to a row, and returns whether it is live. Returns `None` if the row must be
    /// decoded. That includes static rows.
    pub(crate) fn read_plain<'a>(
        &self,
        cursor: &mut PlainCursor<'a>,
        key: &'a [u8],
        row: &'a [u8],
    ) -> Option<bool> {
        let Projection { table, dropped, .. } = &*self.execution.projection;
        if table.conflict.is_merge() {
            cursor.row.read_merge(row)?;
        } else {
            cursor.row.read_lww(row)?;
        }
        if cursor.prefix.is_none_or(|prefix| !key.starts_with(prefix)) {
            cursor.prefix = cursor.partition.read_partition(key, table.partition_key().count());
        }
        cursor.clustering.read_clustering(&key[cursor.prefix?.len()..], table.clustering_key())?;
        Some(!cursor.row.expiry(dropped).is_over(self.execution.now_us))
    }

    /// Appends the live row at the cursor. The format must be [plain](Self::is_plain).
    pub(crate) fn write_plain(
        &self,
        out: &mut impl wire::CellWriter,
        cursor: &PlainCursor<'_>,
    ) -> Result<(), PlanError> {
        let Projection { items, user_types, .. } = &*self.execution.projection;
        let size = self.row_budget();
        for (item, kind) in items.iter().zip(user_types) {
            let Item::Each(shown) = item else { continue };
            let value = match shown.of {
                ValueSource::Partition(at) => Some(cursor.partition.get(at)),
                ValueSource::Clustering(at) => Some(cursor.clustering.get(at)),
                ValueSource::Regular(id) => cursor.row.value(id, self.execution.now_us),
                _ => unreachable!("a plain format selects only columns"),
            };
            write_cell(out, value, kind.as_ref(), &size)?;
        }
        Ok(())
    }
}

impl PlainCursor<'_> {
    /// See [`PlainRow::bytes`].
    pub(crate) fn row_bytes(&self) -> usize {
        self.row.bytes()
    }
}

impl PackedValues {
    /// Reads the partition key of a stored key, and returns the prefix that contains it.
    fn read_partition<'k>(&mut self, key: &'k [u8], columns: usize) -> Option<&'k [u8]> {
        self.clear();
        let prefix = PartitionPrefix::decode_into(key, &mut self.bytes)?;
        if columns == 1 {
            self.ends.push(self.bytes.len());
            return Some(prefix);
        }
        let composite = SmallVec::<[u8; 128]>::from_slice(&self.bytes);
        self.clear();
        for value in ring::partition_key_components(&composite, columns).ok()? {
            self.bytes.extend_from_slice(value);
            self.ends.push(self.bytes.len());
        }
        Some(prefix)
    }

    fn read_clustering<'c>(
        &mut self,
        mut key: &[u8],
        columns: impl Iterator<Item = &'c Column>,
    ) -> Option<()> {
        self.clear();
        for column in columns {
            decode_component_into(&column.ty, order_of(column), &mut key, &mut self.bytes).ok()?;
            self.ends.push(self.bytes.len());
        }
        key.is_empty().then_some(())
    }

    fn get(&self, at: usize) -> &[u8] {
        &self.bytes[self.ends[..at].last().copied().unwrap_or(0)..self.ends[at]]
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}
