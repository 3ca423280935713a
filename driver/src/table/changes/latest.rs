//! Reads the current state of the rows that events name, for a mirror.
//!
//! Replicas log concurrent writes in different orders, and the last event of a write comes after a
//! quorum has it. So duplicates are read too. Each read begins after its page has arrived, and
//! therefore serves all events of that page with the same key.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use futures::TryFutureExt as _;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};

use super::reader::{ChangePage, Decode, Query, Reader};
use super::{Change, Event, EventKind, Items, Latest};
use crate::{Column, Row, TableError};

/// The maximum number of concurrent reads of single rows.
const READS_MAX: usize = 64;

/// Makes a stream's item of a state, and of the events of its page that have caused the read.
pub(super) type Combine<T, I> = fn(Latest<T>, &Arc<[Event]>) -> I;

/// Follows the events, and reads what they have changed.
pub(super) fn follow<'s, T: Send + 's, I: Send + 's>(
    reader: Arc<Reader<'s>>,
    decode: Decode<T>,
    combine: Combine<T, I>,
) -> Items<'s, Change<I>> {
    let pages = Arc::clone(&reader).pages();
    pages.map_ok(move |page| read_page(&reader, page, decode, combine)).try_flatten().boxed()
}

/// Reads all rows.
pub(super) fn snapshot<'s, T: Send + 's>(
    reader: Arc<Reader<'s>>,
    decode: Decode<T>,
) -> Items<'s, Latest<T>> {
    let query = reader.scan();
    read_rows(reader, query, decode)
}

fn read_page<'s, T: Send + 's, I: Send + 's>(
    reader: &Arc<Reader<'s>>,
    page: ChangePage,
    decode: Decode<T>,
    combine: Combine<T, I>,
) -> Items<'s, Change<I>> {
    let mut rows = BTreeMap::new();
    let mut partitions = BTreeMap::new();
    let has_clustering = reader.key_len() > reader.partition_len();
    for event in page.events {
        let is_partial = event.kind == EventKind::RangeDelete || event.key.has_null();
        let (reads, key) = if has_clustering && is_partial {
            let columns = event.key.columns()[..reader.partition_len()].into();
            (&mut partitions, event.key.prefix(&columns))
        } else {
            (&mut rows, event.key.clone())
        };
        reads.entry(key.cells().to_vec()).or_insert_with(|| (key, Vec::new())).1.push(event);
    }
    let of_rows = Arc::clone(reader);
    let of_partitions = Arc::clone(reader);
    let rows = stream::iter(rows.into_values())
        .map(move |(key, events)| {
            let row = read_row(Arc::clone(&of_rows), key, decode);
            row.map_ok(move |state| combine(state, &events.into()))
        })
        .buffer_unordered(READS_MAX);
    // A CQL partition may be large, so these are streamed, one after the other.
    let partitions = stream::iter(partitions.into_values()).flat_map(move |(key, events)| {
        let events: Arc<[Event]> = events.into();
        // A delete of the static columns removes no row.
        let has_deletes = events.iter().any(|event| event.kind == EventKind::RangeDelete);
        let rows = read_rows(Arc::clone(&of_partitions), of_partitions.select(&key), decode);
        let rows = rows.filter(|item| ready(!matches!(item, Ok(Latest::Statics { .. }))));
        let cleared = stream::iter(has_deletes.then_some(Ok(Latest::Partition { key })));
        cleared.chain(rows).map_ok(move |state| combine(state, &events))
    });
    let position = stream::iter([Ok(Change::Position(page.position))]);
    rows.chain(partitions).map_ok(Change::Event).chain(position).boxed()
}

async fn read_row<T>(
    reader: Arc<Reader<'_>>,
    key: Row,
    decode: Decode<T>,
) -> Result<Latest<T>, TableError> {
    let mut query = reader.select(&key);
    while query.has_more() {
        if let Some(row @ Latest::Row { .. }) = fetch_rows(&reader, &mut query, decode).await?.pop()
        {
            return Ok(row);
        }
    }
    Ok(Latest::Row { key, versions: Vec::new() })
}

fn read_rows<'s, T: Send + 's>(
    reader: Arc<Reader<'s>>,
    query: Query<'s>,
    decode: Decode<T>,
) -> Items<'s, Latest<T>> {
    let pages = stream::try_unfold((reader, query), move |(reader, mut query)| async move {
        if !query.has_more() {
            return Ok::<_, TableError>(None);
        }
        let rows = fetch_rows(&reader, &mut query, decode).await?;
        Ok(Some((stream::iter(rows).map(Ok), (reader, query))))
    });
    pages.try_flatten().boxed()
}

/// Fetches the rows of the next page. The server never splits the siblings of a row between pages.
async fn fetch_rows<'s, T>(
    reader: &Reader<'s>,
    query: &mut Query<'s>,
    decode: Decode<T>,
) -> Result<Vec<Latest<T>>, TableError> {
    let (result, answer) = reader.fetch(query).await?;
    let key_columns: Arc<[Column]> =
        answer.columns.iter().take(reader.key_len()).cloned().collect();
    let keys: Vec<Row> = answer.rows.iter().map(|row| row.prefix(&key_columns)).collect();
    let mut items = Vec::new();
    let mut rows = Vec::new();
    for (key, row) in keys.iter().zip(answer.rows) {
        if key.has_null() {
            items.push(Latest::Statics { key: key.clone(), row });
        } else {
            rows.push(row);
        }
    }
    let mut values = decode(reader, &result, rows)?.into_iter();
    for siblings in
        keys.chunk_by(|a, b| a.cells() == b.cells()).filter(|group| !group[0].has_null())
    {
        let versions = values.by_ref().take(siblings.len()).collect();
        items.push(Latest::Row { key: siblings[0].clone(), versions });
    }
    Ok(items)
}
