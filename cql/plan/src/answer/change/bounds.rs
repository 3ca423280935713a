//! Recovers clustering values from the bounds of a range tombstone.
//!
//! A stored bound is a byte string between two keys. It lies directly before or after the keys with
//! some prefix of clustering values:
//!
//! ```text
//! the encoded prefix                                    before its keys
//! the same without trailing FF bytes, plus one          after them (`KeyRange::prefix`)
//! a whole key and further bytes                         after that key (the end of a page)
//! ```
//!
//! Invariant: the result selects the same rows as the stored bounds. It may differ from the
//! statement, because `c > 5` and `c >= 6` are the same bytes for an `int`.

use bytes::Bytes;
use schema::{KeyRange, Table};
use types::Value;
use types::key::{decode_component, encode_component};

use crate::column::order_of;

/// The most trailing FF bytes that are restored.
const PADDING_BYTES: usize = 256;

/// A bound in the table's clustering order.
pub(super) struct RangeBound {
    /// The values of the first clustering columns.
    pub(super) values: Vec<Vec<u8>>,
    /// Whether the range includes the rows with these values.
    pub(super) is_inclusive: bool,
}

/// Returns the start and the end of a range, each `None` if the range is open on that side. The
/// result is `None` if a bound has none of the known forms.
pub(super) fn bounds(
    table: &Table,
    start: &[u8],
    end: Option<&[u8]>,
) -> Option<[Option<RangeBound>; 2]> {
    let (values, is_after) = place(table, start)?;
    let first = (!values.is_empty()).then_some(RangeBound { values, is_inclusive: !is_after });
    let Some(end) = end else { return Some([first, None]) };
    let is_prefix =
        KeyRange::prefix(Bytes::copy_from_slice(start)).end().is_some_and(|it| it == end);
    let (values, is_inclusive) = match components(table, start, start.len()) {
        (values, []) if is_prefix => (values, true),
        _ => place(table, end)?,
    };
    Some([first, Some(RangeBound { values, is_inclusive })])
}

/// Returns the values next to which a bound lies, and whether it lies after their keys.
fn place(table: &Table, bound: &[u8]) -> Option<(Vec<Vec<u8>>, bool)> {
    let (values, rest) = components(table, bound, bound.len());
    if !rest.is_empty() && values.len() == table.clustering_key().count() {
        return Some((values, true));
    }
    if matches!(rest, [] | [0]) {
        return Some((values, false));
    }
    let (last, head) = bound.split_last()?;
    let padded = [head, &[last.checked_sub(1)?], &[0xFF; PADDING_BYTES]].concat();
    let (values, rest) = components(table, &padded, bound.len());
    (rest.len() <= PADDING_BYTES).then_some((values, true))
}

/// Decodes valid values until they have taken at least `len` bytes. Returns them and the rest.
fn components<'k>(table: &Table, key: &'k [u8], len: usize) -> (Vec<Vec<u8>>, &'k [u8]) {
    let (mut values, mut encoded) = (Vec::new(), Vec::new());
    let mut taken = 0;
    for column in table.clustering_key() {
        let (kind, order) = (&column.ty, order_of(column));
        let Ok(value) = decode_component(kind, order, &mut &key[taken..]) else { break };
        // The successor of a key can decode to bytes that no value has, such as a boolean of 2.
        let is_valid = (Value::decode(kind, &value).and_then(|value| value.encode(kind)))
            .and_then(|canonical| encode_component(kind, &canonical, order, &mut encoded))
            .is_ok_and(|()| key.starts_with(&encoded));
        if taken >= len || !is_valid {
            break;
        }
        taken = encoded.len();
        values.push(value);
    }
    (values, &key[taken..])
}
