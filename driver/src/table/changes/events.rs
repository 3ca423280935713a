//! Turns pages into events, and drops recent duplicates.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};

use super::reader::{ChangePage, Decode, Reader};
use super::{Change, Event, EventKind, Items};
use crate::TableError;

/// A stream remembers at least this many ids, and about twice as many at most: some 4 MiB.
const RECENT_IDS: usize = 1 << 16;

/// Follows the events. Without `decode` they have no values.
pub(super) fn follow<'s, T: Send + 's>(
    reader: Arc<Reader<'s>>,
    decode: Option<Decode<T>>,
) -> Items<'s, Change<Event<T>>> {
    let mut recent = RecentIds::default();
    let pages = Arc::clone(&reader).pages().map(move |page| {
        let mut page = page?;
        recent.drop_duplicates(&mut page.events, |event| event.id);
        Ok::<_, TableError>(stream::iter(items(&reader, page, decode)?).map(Ok))
    });
    pages.try_flatten().boxed()
}

fn items<T>(
    reader: &Reader<'_>,
    page: ChangePage,
    decode: Option<Decode<T>>,
) -> Result<Vec<Change<Event<T>>>, TableError> {
    let is_whole = |event: &Event| event.kind == EventKind::Upsert && !event.key.has_null();
    let whole = page.events.iter().filter(|event| is_whole(event)).map(|event| event.row.clone());
    let values = decode.map(|decode| decode(reader, &page.result, whole.collect())).transpose()?;
    let mut values = values.into_iter().flatten();
    let events = page.events.into_iter().map(|event| {
        let value = if is_whole(&event) { values.next() } else { None };
        let Event { kind, id, is_repair, key, row, details, .. } = event;
        Change::Event(Event { kind, id, is_repair, key, row, value, details })
    });
    Ok(events.chain([Change::Position(page.position)]).collect())
}

/// The ids of the latest pages, in two generations.
#[derive(Default)]
struct RecentIds {
    newer: BTreeSet<[u8; 16]>,
    older: BTreeSet<[u8; 16]>,
}

impl RecentIds {
    /// Removes the events that an earlier page had. Events of one page may share an id.
    fn drop_duplicates<E>(&mut self, page: &mut Vec<E>, id: impl Fn(&E) -> [u8; 16]) {
        page.retain(|event| !self.newer.contains(&id(event)) && !self.older.contains(&id(event)));
        if self.newer.len() >= RECENT_IDS {
            self.older = mem::take(&mut self.newer);
        }
        self.newer.extend(page.iter().map(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_of_earlier_recent_pages_are_dropped() {
        let mut recent = RecentIds::default();
        let mut kept = |mut page: Vec<u128>| {
            recent.drop_duplicates(&mut page, |id| id.to_be_bytes());
            page
        };
        assert_eq!(kept(vec![1, 1, 2]), [1, 1, 2], "siblings share an id");
        assert_eq!(kept(vec![2, 3, 1, 1]), [3]);
        let generation = |number: u128| (0..RECENT_IDS as u128).map(move |id| (number << 64) + id);
        kept(generation(1).collect());
        assert_eq!(kept(vec![1, 4]), [4]);
        kept(generation(2).collect());
        kept(vec![]);
        assert_eq!(kept(vec![1]), [1], "old ids are forgotten");
    }
}
