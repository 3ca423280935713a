//! Computes ranges of encoded clustering keys: the slice applied to each combination of `=` and IN
//! values.
//!
//! A slice compares values, and compares tuples column by column, regardless of each column's
//! storage order. A tuple bound therefore splits into one range per column:
//!
//! ```text
//! (c, d) > (1, 2)     c > 1,  and  c = 1 with d > 2
//! ```
//!
//! If all columns have the same order, the pieces are adjacent and merge into one range.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use ring::KEY_BYTES_MAX;
use schema::{Column, KeyRange};
use types::key::encode_component;
use types::{CqlType, Order};

use super::{Limit, check_product};
use crate::bind::BoundValues;
use crate::column::order_of;
use crate::error::PlanError;
use crate::key::KeyPlan;

/// The memory limit for the encoded combinations of one statement.
const COMBINATIONS_BYTES_MAX: usize = 16 << 20;

/// The side of a bound on which the matching values lie.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Above,
    Below,
}

impl KeyPlan {
    /// Binds the clustering key ranges, which are sorted and disjoint.
    pub(super) fn bind_spans(
        &self,
        values: &BoundValues<'_>,
        max: u32,
    ) -> Result<Vec<KeyRange>, PlanError> {
        let chosen = self.bind_chosen(values, max)?;
        let lower = self.bind_limit(self.slice.lower.as_ref(), values)?;
        let upper = self.bind_limit(self.slice.upper.as_ref(), values)?;
        let mut spans = Vec::new();
        for prefix in chosen {
            let above = lower.as_ref().map(|limit| limit.pieces(&prefix, Side::Above, values));
            let below = upper.as_ref().map(|limit| limit.pieces(&prefix, Side::Below, values));
            match (above.transpose()?, below.transpose()?) {
                (None, None) => spans.push(KeyRange::prefix(prefix)),
                (Some(pieces), None) | (None, Some(pieces)) => spans.extend(pieces),
                (Some(above), Some(below)) => spans.extend(common(&above, &below)),
            }
            check_product(spans.len(), 1, max)?;
        }
        Ok(spans)
    }

    /// Encodes every combination of `=` and IN values, in clustering order.
    pub(super) fn bind_chosen(
        &self,
        values: &BoundValues<'_>,
        max: u32,
    ) -> Result<BTreeSet<Vec<u8>>, PlanError> {
        let mut prefixes = BTreeSet::from([Vec::new()]);
        for (columns, choice) in self.columns_of_choices() {
            let chosen = choice.bind(values)?;
            check_product(prefixes.len(), chosen.len(), max)?;
            let mut longer = BTreeSet::new();
            let mut bytes = 0;
            for prefix in &prefixes {
                for tuple in &chosen {
                    let mut encoded = prefix.clone();
                    for (column, value) in columns.iter().zip(tuple) {
                        self.put_component(column, value, &mut encoded)?;
                    }
                    bytes += encoded.len();
                    if bytes > COMBINATIONS_BYTES_MAX {
                        return Err(PlanError::TooManyCombinations { max });
                    }
                    values.spend(encoded.len())?;
                    longer.insert(encoded);
                }
            }
            prefixes = longer;
        }
        Ok(prefixes)
    }

    /// Pairs each `=` or IN restriction with its clustering columns.
    pub(super) fn columns_of_choices(
        &self,
    ) -> impl Iterator<Item = (Vec<&Column>, &super::Choice)> {
        let mut columns = self.table.clustering_key();
        self.clustering
            .iter()
            .map(move |choice| (columns.by_ref().take(choice.width).collect(), choice))
    }

    /// Appends a component of the clustering key.
    pub(super) fn put_component(
        &self,
        column: &Column,
        value: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), PlanError> {
        let is_bytes = matches!(column.ty, CqlType::Text | CqlType::Ascii | CqlType::Blob);
        if value.len() > KEY_BYTES_MAX && !(self.is_read && is_bytes) {
            return Err(PlanError::KeyTooLong { len: value.len() });
        }
        // No row has a longer value, so one excess byte decides every comparison.
        let value = &value[..value.len().min(KEY_BYTES_MAX + 1)];
        encode_component(&column.ty, value, order_of(column), out)
            .map_err(|source| PlanError::Value { name: column.name.clone(), source })
    }

    fn bind_limit<'t>(
        &'t self,
        limit: Option<&'t Limit>,
        values: &BoundValues<'_>,
    ) -> Result<Option<BoundLimit<'t>>, PlanError> {
        let Some(limit) = limit else { return Ok(None) };
        let columns = self.table.clustering_key().skip(self.chosen());
        let each = limit.values.bind(limit.width, values)?.into_iter().map(Cow::into_owned);
        let values = columns.zip(each).collect();
        Ok(Some(BoundLimit { key: self, values, is_inclusive: limit.is_inclusive }))
    }
}

/// A slice bound with the values of its columns.
struct BoundLimit<'t> {
    key: &'t KeyPlan,
    values: Vec<(&'t Column, Vec<u8>)>,
    is_inclusive: bool,
}

impl BoundLimit<'_> {
    /// Returns the keys under `prefix` on one side of the bound, as sorted, non-adjacent ranges.
    fn pieces(
        &self,
        prefix: &[u8],
        side: Side,
        values: &BoundValues<'_>,
    ) -> Result<Vec<KeyRange>, PlanError> {
        let mut pieces = Vec::with_capacity(self.values.len());
        let mut outer = prefix.to_vec();
        for (at, (column, value)) in self.values.iter().enumerate() {
            if column.ty.is_empty_value(value) {
                // No row has the empty value, and it sorts below all others.
                pieces.extend((side == Side::Above).then(|| KeyRange::prefix(outer)));
                break;
            }
            let is_last = at + 1 == self.values.len();
            let mut encoded = outer.clone();
            self.key.put_component(column, value, &mut encoded)?;
            values.spend(2 * encoded.len())?;
            let is_behind = (side == Side::Above) == (order_of(column) == Order::Ascending);
            pieces.push(beside(outer, &encoded, is_behind, is_last && self.is_inclusive));
            outer = encoded;
        }
        pieces.retain(|piece| !piece.is_empty());
        pieces.sort_by(|one, other| one.start().cmp(other.start()));
        Ok(joined(pieces))
    }
}

/// Returns the keys with prefix `outer` that sort after (`is_behind`) or before the keys with
/// prefix `encoded`. If `is_inclusive`, the latter are included.
fn beside(outer: Vec<u8>, encoded: &[u8], is_behind: bool, is_inclusive: bool) -> KeyRange {
    let outer = KeyRange::prefix(outer);
    let own = KeyRange::prefix(Bytes::copy_from_slice(encoded));
    match (is_behind, is_inclusive, own.end()) {
        (true, true, _) => between(own.start().clone(), outer.end()),
        (true, false, Some(end)) => between(end.clone(), outer.end()),
        // No key sorts after the greatest possible key.
        (true, false, None) => KeyRange::between(Bytes::new(), Bytes::new()),
        (false, true, end) => between(outer.start().clone(), end),
        (false, false, _) => between(outer.start().clone(), Some(own.start())),
    }
}

fn between(start: Bytes, end: Option<&Bytes>) -> KeyRange {
    KeyRange::new(start, end.cloned())
}

/// Merges adjacent ranges in a sorted, disjoint list.
fn joined(ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    let mut joined: Vec<KeyRange> = Vec::with_capacity(ranges.len());
    for range in ranges {
        match joined.last_mut() {
            Some(last) if last.end() == Some(range.start()) => {
                *last = between(last.start().clone(), range.end());
            }
            _ => joined.push(range),
        }
    }
    joined
}

/// Intersects two sorted lists of ranges.
fn common(these: &[KeyRange], those: &[KeyRange]) -> Vec<KeyRange> {
    let overlap = |this: &KeyRange, that: &KeyRange| {
        let start = this.start().max(that.start()).clone();
        let end = match (this.end(), that.end()) {
            (Some(this), Some(that)) => Some(this.min(that)),
            (one, other) => one.or(other),
        };
        between(start, end)
    };
    let all = these.iter().flat_map(|this| those.iter().map(move |that| overlap(this, that)));
    all.filter(|range| !range.is_empty()).collect()
}

/// Returns the size of a range's bounds.
pub(crate) fn span_bytes(range: &KeyRange) -> usize {
    range.start().len() + range.end().map_or(0, Bytes::len)
}
