//! Evaluates a [`Pushdown`] on one replica's page, and encodes the result for the coordinator.
//!
//! ```text
//! body   a row list, whose first entry has no key and a `Summary` (postcard) as its value
//! ```

use bytes::Bytes;
use schema::{Conflict, Omitted, Pushdown, RowCopy, StoredRow};
use serde::{Deserialize, Serialize};

use super::page::{MergedPage, merge_heads, range_deletion};
use crate::peer::RowList;
use crate::replica::EncodedPage;

#[derive(Serialize, Deserialize)]
struct Summary {
    omitted: Omitted,
    resume_after: Option<Bytes>,
}

/// Returns what the coordinator needs of a page that all replicas agree on.
pub(in crate::coord) fn evaluate(
    page: &EncodedPage,
    pushdown: &dyn Pushdown,
) -> Option<MergedPage> {
    let heads = merge_heads(page.heads().iter().cloned());
    let mut stored = RowList::entries(page.rows()).flatten().map(|(key, value)| StoredRow {
        key: page.rows().slice_ref(key),
        value: page.rows().slice_ref(value),
        deletion: range_deletion(key, &heads),
    });
    let (rows, omitted) = pushdown.evaluate(&mut stored)?;
    let end = omitted.last.as_ref().or(page.heads().last().map(|(prefix, _)| prefix));
    let resume_after = if page.has_more() { end.cloned() } else { None };
    Some(MergedPage { rows, resume_after, omitted })
}

/// Encodes the result of [`evaluate`].
pub(super) fn encode_evaluated(page: MergedPage) -> Option<Bytes> {
    let MergedPage { rows, resume_after, omitted } = page;
    let mut list = RowList::default();
    list.push(&[], &postcard::to_stdvec(&Summary { omitted, resume_after }).ok()?);
    for (key, row) in rows {
        list.push(&key, &row.encode());
    }
    Some(list.into_body())
}

/// Returns `None` if the body is malformed.
pub(in crate::coord) fn decode_evaluated(conflict: Conflict, body: &Bytes) -> Option<MergedPage> {
    let mut entries = RowList::entries(body);
    let Summary { omitted, resume_after } = postcard::from_bytes(entries.next()??.1).ok()?;
    let decode = |entry: Option<(&[u8], &[u8])>| {
        let (key, row) = entry?;
        Some((body.slice_ref(key), RowCopy::decode(conflict, &body.slice_ref(row)).ok()?))
    };
    Some(MergedPage { rows: entries.map(decode).collect::<Option<_>>()?, resume_after, omitted })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable() {
        let omitted = Omitted { rows: 4, deleted: 1, counted: 3, bytes: 9, last: Some("k".into()) };
        let page = MergedPage { rows: Vec::new(), resume_after: Some("r".into()), omitted };
        let body = encode_evaluated(page.clone()).unwrap();
        assert!(body.ends_with(b"\x04\x01\x03\x09\x01\x01k\x01\x01r"), "{body:?}");
        assert_eq!(decode_evaluated(Conflict::Lww, &body), Some(page));
        assert_eq!(decode_evaluated(Conflict::Lww, &body.slice(..body.len() - 1)), None);
    }
}
