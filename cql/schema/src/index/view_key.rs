//! Derives the row keys of a materialized view from the rows of its base table.
//!
//! A view's row key has the format of any [`RowKey`], with the base's table epoch. Its *term* is
//! that key from its token on. Terms are never cut, because they decide the order of the result.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use repair::version::Siblings;
use ring::{KEY_BYTES_MAX, Token};
use types::CqlType;
use types::key::{decode_component, encode_component};

use crate::key_range::KeyRange;
use crate::keys::RowKey;
use crate::row_copy::RowCopy;
use crate::tables::{Column, ColumnId, ColumnKind, Conflict, Table};

/// The version of the terms of views. A view cannot be read while it is built again, so this
/// version does not depend on the Unicode tables.
pub const VIEW_TERM_VERSION: u32 = 1;

/// The relations of a view's WHERE clause whose result for a row never changes.
pub trait ViewFilter: std::fmt::Debug + Send + Sync {
    /// Whether no query of the view can ever return the base row with this key.
    fn excludes(&self, key: &RowKey) -> bool;
}

/// Converts between the keys of a base table and those of one view.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewKey {
    conflict: Conflict,
    /// The key columns of the base table and of the view, in order.
    base: Vec<Column>,
    view: Vec<Column>,
    /// The view's key column that is outside the base's key, if it has one.
    pub(super) regular: Option<ColumnId>,
}

impl ViewKey {
    /// Returns `None` if `base` lacks a column of `key`.
    pub fn new(base: &Table, key: &[(ColumnId, ColumnKind)]) -> Option<Self> {
        let column = |&(id, kind): &_| Some(Column { kind, ..base.column_by_id(id)?.clone() });
        Some(Self {
            conflict: base.conflict,
            base: base.partition_key().chain(base.clustering_key()).cloned().collect(),
            view: key.iter().map(column).collect::<Option<_>>()?,
            regular: base.regular().map(|it| it.id).find(|id| key.iter().any(|it| it.0 == *id)),
        })
    }

    /// Returns the view's rows for a merged base row. Each sibling is only under its own key.
    pub fn rows(&self, key: &RowKey, row: RowCopy, now_us: i64) -> Vec<(RowKey, RowCopy)> {
        self.split(|regular| self.key(key, regular), row, now_us)
    }

    /// Like [`Self::rows`], given any of the row's keys in the view.
    pub fn rows_beside(&self, key: &RowKey, row: RowCopy, now_us: i64) -> Vec<(RowKey, RowCopy)> {
        self.split(|regular| self.key_from(&self.view, key, regular), row, now_us)
    }

    /// `key_of` returns the view's key for a value of the column outside the base's key.
    fn split(
        &self,
        key_of: impl Fn(&[u8]) -> Option<RowKey>,
        mut row: RowCopy,
        now_us: i64,
    ) -> Vec<(RowKey, RowCopy)> {
        let Some(ColumnId(id)) = self.regular else {
            return key_of(&[]).map(|key| (key, row)).into_iter().collect();
        };
        row.fold(self.conflict);
        let RowCopy::Siblings(siblings) = &row else {
            let value = row.as_cells().and_then(|cells| cells.cell(id, now_us)?.value.as_deref());
            let key = value.and_then(key_of);
            return key.map(|key| (key, row)).into_iter().collect();
        };
        let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for version in siblings.versions() {
            if let Some(key) =
                version.columns.get(id, now_us).and_then(|column| key_of(column.value))
            {
                by_key.entry(key).or_default().push(version.clone());
            }
        }
        let part = |versions| {
            Siblings::from_parts(siblings.vector().clone(), versions, siblings.removed_at())
                .expect("any versions of a valid row form a valid row")
        };
        by_key.into_iter().map(|(key, versions)| (key, RowCopy::Siblings(part(versions)))).collect()
    }

    /// Returns the token of the base rows, if all view keys in `range` have one base partition key.
    pub fn base_token(&self, range: &KeyRange) -> Option<Token> {
        let first = RowKey::read(range.start().clone()).ok()?;
        let partition_key = first.partition_key();
        let is_shared = |rest: &[u8]| {
            let prefix: Bytes = range.start().slice(..range.start().len() - rest.len());
            KeyRange::prefix(prefix).within(range) == *range
        };
        let fixed = decode(&self.view, &partition_key, first.clustering(), is_shared);
        let value = |column: &Column| {
            let (own, value) = self.view.iter().zip(&fixed).find(|(it, _)| it.id == column.id)?;
            (is_partition(own) || has_one_form(&own.ty)).then_some(value)
        };
        let values: Option<Vec<_>> =
            self.base.iter().filter(|it| is_partition(it)).map(value).collect();
        Some(Token::of_key(&ring::partition_key(&values?).ok()?))
    }

    /// Returns the values of a base row's key columns, each with its kind in the view.
    pub fn base_values(&self, base: &RowKey) -> Vec<(ColumnKind, Vec<u8>)> {
        let partition_key = base.partition_key();
        let values = decode(&self.base, &partition_key, base.clustering(), |_| true);
        let placed = self.base.iter().zip(values).filter_map(|(column, value)| {
            let kind = self.view.iter().find(|it| it.id == column.id)?.kind;
            Some((kind, value.into_owned()))
        });
        placed.collect()
    }

    /// Returns the view's key for a base row that has `regular` in the column outside its key.
    /// Returns `None` if a value is too long for a key, or is an empty value without an encoding.
    pub(super) fn key(&self, base: &RowKey, regular: &[u8]) -> Option<RowKey> {
        self.key_from(&self.base, base, regular)
    }

    /// Like [`Self::key`], but takes the other values from a `known` key of these `columns`.
    fn key_from(&self, columns: &[Column], known: &RowKey, regular: &[u8]) -> Option<RowKey> {
        if regular.len() > KEY_BYTES_MAX {
            return None;
        }
        let partition_key = known.partition_key();
        let values = decode(columns, &partition_key, known.clustering(), |_| true);
        let is_composite = self.view.get(1).is_some_and(is_partition);
        let (mut partition, mut clustering) = (Vec::new(), Vec::with_capacity(64));
        for column in &self.view {
            let value: &[u8] = match columns.iter().position(|other| other.id == column.id) {
                Some(at) if self.regular != Some(column.id) => values.get(at)?.as_ref(),
                _ => regular,
            };
            if let ColumnKind::Clustering(_, order) = column.kind {
                encode_component(&column.ty, value, order, &mut clustering).ok()?;
            } else if is_composite {
                // `ring::partition_key` would also limit the sum, which no write can check.
                partition.extend(u16::try_from(value.len()).ok()?.to_be_bytes());
                partition.extend_from_slice(value);
                partition.push(0);
            } else {
                partition.extend_from_slice(value);
            }
        }
        Some(RowKey::new(known.table_epoch(), Token::of_key(&partition), &partition, &clustering))
    }
}

/// Decodes the leading columns of a key, as long as `accepts` accepts the rest after each of them.
fn decode<'a>(
    columns: &[Column],
    partition_key: &'a [u8],
    mut rest: &[u8],
    accepts: impl Fn(&[u8]) -> bool,
) -> Vec<Cow<'a, [u8]>> {
    let count = columns.partition_point(is_partition);
    let components = ring::partition_key_components(partition_key, count).unwrap_or_default();
    let value = |column: &Column| {
        let value = match column.kind {
            ColumnKind::Partition(at) => Cow::Borrowed(*components.get(usize::from(at))?),
            ColumnKind::Clustering(_, order) => {
                Cow::Owned(decode_component(&column.ty, order, &mut rest).ok()?)
            }
            ColumnKind::Regular | ColumnKind::Static => return None,
        };
        accepts(rest).then_some(value)
    };
    columns.iter().map_while(value).collect()
}

fn is_partition(column: &Column) -> bool {
    matches!(column.kind, ColumnKind::Partition(_))
}

/// Whether equal values have equal bytes. 1.5 and 1.50 are one clustering key, but have two tokens.
fn has_one_form(ty: &CqlType) -> bool {
    use CqlType::{Ascii, Bigint, Blob, Date, Int, Text, Timestamp, Timeuuid, Uuid};
    matches!(ty, Ascii | Bigint | Blob | Date | Int | Text | Timestamp | Timeuuid | Uuid)
}
