//! Merges the logs of all stores into one page of events.
//!
//! A write is in the log of each replica, at slightly different places. A page should deliver it
//! once, so it ends before a write whose other entries are probably about to be read. Entries that
//! were delivered but lie beyond a cursor are noted in the position.
//!
//! Entries are taken oldest first, each by the clock of its own store. A skewed clock therefore
//! neither delays a log nor causes duplicates.
//!
//! Invariant: an entry is dropped as a duplicate only if it was on disk before its event was
//! delivered. A consumer that reads the row after each event therefore sees every write in the end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ring::StoreId;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::{ChangeId, ChangePosition, Cursor, LogEntry};

/// A position notes about this many delivered entries beyond its cursors. Any others are repeated.
const DELIVERED_MAX: usize = 768;

/// For this long, a page waits until all replicas have logged a write.
const RECENT_US: u64 = 150_000;

/// A page ends when its keys and values have this size.
const EVENT_BYTES_MAX: usize = 4 << 20;

/// The next entries of one store's log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LogPage {
    /// All entries after the cursor and up to `until` that the consumer needs, in order.
    pub entries: Vec<LogEntry>,
    /// The last number that was read.
    pub until: u64,
    /// Whether the log continues after `until`.
    pub has_more: bool,
    /// The store's wall time, on the scale of the numbers.
    pub now_us: u64,
}

impl LogPage {
    /// The age of the entry `number`. After a clock was set back, numbers are ahead of it and tell
    /// nothing. Such entries count as the oldest, or they would wait behind all others.
    pub fn age_us(&self, number: u64) -> u64 {
        if self.until > self.now_us { u64::MAX } else { self.now_us.saturating_sub(number) }
    }
}

/// A page of events.
#[derive(Debug, PartialEq, Eq)]
pub struct Cut {
    /// One entry of each write.
    pub events: Vec<LogEntry>,
    /// Whether the logs have nothing else, except for recent entries.
    pub is_at_end: bool,
    /// Whether the page ends before a recent write whose other entries are still to come.
    pub is_waiting: bool,
}

/// Chooses up to `limit` events from `pages`, and advances `position` past them.
///
/// `is_incomplete` gets the entry of a client's write and the stores in whose pages it is. It tells
/// whether one of the other stores should have it too.
pub fn cut(
    position: &mut ChangePosition,
    pages: &[(StoreId, LogPage)],
    limit: usize,
    is_incomplete: impl Fn(&LogEntry, &[StoreId]) -> bool,
) -> Cut {
    let mut holders: BTreeMap<ChangeId, SmallVec<[StoreId; 3]>> = BTreeMap::new();
    let mut entries = Vec::new();
    for (store, page) in pages {
        for (index, entry) in page.entries.iter().enumerate() {
            holders.entry(entry.id).or_default().push(*store);
            entries.push((entry, page.age_us(entry.number), 2 * index >= page.entries.len()));
        }
    }
    entries.sort_by_key(|(_, age_us, _)| Reverse(*age_us));
    let unfinished = pages.iter().filter(|(_, page)| page.has_more);
    let age_min = unfinished.map(|(_, page)| page.age_us(page.until)).max();
    let mut events = Vec::new();
    let mut ids = BTreeSet::new();
    let mut bytes = 0;
    let mut is_waiting = false;
    for &(entry, age_us, is_in_second_half) in &entries {
        // The first event is exempt from the bounds, so that each page makes progress.
        let is_beyond = age_min.is_some_and(|min| age_us < min) && !events.is_empty();
        if events.len() == limit || bytes >= EVENT_BYTES_MAX || is_beyond {
            break;
        }
        if ids.contains(&entry.id) {
            continue;
        }
        let is_recent = age_us < RECENT_US;
        let may_follow = is_recent || (is_in_second_half && age_min.is_some());
        let is_replicated = !entry.is_repair && !entry.is_inherited;
        if may_follow && is_replicated && is_incomplete(entry, &holders[&entry.id]) {
            is_waiting = is_recent;
            break;
        }
        ids.insert(entry.id);
        bytes += entry.key.len() + entry.value.len();
        events.push(entry.clone());
    }
    for (store, page) in pages {
        let cursor = advanced(position.cursor(*store), page, &ids, DELIVERED_MAX / pages.len());
        position.cursors.insert(*store, cursor);
    }
    let mut old = entries.iter().filter(|(_, age_us, _)| *age_us >= RECENT_US);
    let is_at_end = age_min.is_none() && old.all(|(entry, ..)| ids.contains(&entry.id));
    Cut { events, is_at_end, is_waiting }
}

/// Returns the cursor before the first entry of `page` that is not among the events.
fn advanced(
    cursor: &Cursor,
    page: &LogPage,
    events: &BTreeSet<ChangeId>,
    delivered_max: usize,
) -> Cursor {
    let next = page.entries.iter().find(|entry| !events.contains(&entry.id));
    let number = next.map_or(page.until, |entry| entry.number - 1);
    let new =
        page.entries.iter().filter(|entry| events.contains(&entry.id)).map(|entry| entry.number);
    let later: BTreeSet<u64> =
        cursor.delivered().chain(new).filter(|ahead| *ahead > number).collect();
    let delivered = later.iter().take(delivered_max).map(|ahead| ahead - number).collect();
    Cursor::After { number, delivered }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    /// The numbers of a log's entries, and the write of each.
    type Log = Vec<(u64, u16)>;

    fn entry(number: u64, write: u16) -> LogEntry {
        let key = Bytes::from(write.to_be_bytes().to_vec());
        let id = ChangeId::of(false, &key, &[]);
        let value = Bytes::new();
        LogEntry { number, id, is_repair: false, is_inherited: false, key, value }
    }

    fn write_of(entry: &LogEntry) -> u16 {
        u16::from_be_bytes([entry.key[0], entry.key[1]])
    }

    fn read(log: &Log, cursor: &Cursor, entries_max: usize) -> LogPage {
        let is_needed =
            |at: u64| at > cursor.number() && !cursor.delivered().any(|delivered| delivered == at);
        let mut rest =
            log.iter().filter(|(at, _)| is_needed(*at)).map(|&(at, write)| entry(at, write));
        let entries: Vec<_> = rest.by_ref().take(entries_max).collect();
        let has_more = rest.next().is_some();
        let until = if has_more {
            entries.last().map(|entry| entry.number)
        } else {
            log.last().map(|&(at, _)| at)
        };
        let now_us = log.last().map_or(0, |&(at, _)| at) + RECENT_US;
        LogPage { entries, until: until.unwrap_or(0), has_more, now_us }
    }

    /// Returns the writes of all events until the logs end.
    fn follow(logs: &[Log], limit: usize, entries_max: usize) -> Vec<u16> {
        let mut position = ChangePosition::default();
        let mut writes = Vec::new();
        for _ in 0..=logs.iter().map(Vec::len).sum() {
            let stores = (0..).map(StoreId).zip(logs);
            let pages: Vec<_> = stores
                .map(|(store, log)| (store, read(log, position.cursor(store), entries_max)))
                .collect();
            let page = cut(&mut position, &pages, limit, |_, holders| holders.len() < logs.len());
            assert!(page.events.len() <= limit);
            writes.extend(page.events.iter().map(write_of));
            if page.is_at_end {
                return writes;
            }
        }
        panic!("a page made no progress");
    }

    proptest! {
        #[test]
        fn every_logged_write_becomes_an_event(
            logs in prop::collection::vec(prop::collection::btree_map(1..200_u64, 0..40_u16, 0..40), 1..5),
            limit in 1..10_usize,
            entries_max in 1..12_usize,
        ) {
            let logs: Vec<Log> = logs.into_iter().map(Vec::from_iter).collect();
            let logged: BTreeSet<_> = logs.iter().flatten().map(|(_, write)| *write).collect();
            prop_assert_eq!(BTreeSet::from_iter(follow(&logs, limit, entries_max)), logged);
        }

        #[test]
        fn replicas_with_other_clocks_and_orders_cause_no_duplicates(
            replicas in prop::collection::vec((0..100_000_u64, 1..8_usize), 3),
            limit in 1..40_usize,
        ) {
            let logs: Vec<Log> = replicas.iter().map(|(skew, run)| {
                let mut writes: Vec<u16> = (0..300).collect();
                writes.chunks_mut(*run).for_each(<[u16]>::reverse);
                (skew + 1..).zip(writes).collect()
            }).collect();
            let mut writes = follow(&logs, limit, limit + 32);
            writes.sort_unstable();
            prop_assert_eq!(writes, (0..300).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_recent_write_waits_for_its_other_replicas_and_an_old_one_does_not() {
        let events = |now_us| {
            let entries = vec![entry(7, 1)];
            let pages = [(StoreId(0), LogPage { entries, until: 7, has_more: false, now_us })];
            let mut position = ChangePosition::default();
            let page = cut(&mut position, &pages, 10, |_, _| true);
            (page.events.len(), page.is_waiting, position.cursor(StoreId(0)).number())
        };
        assert_eq!([events(8), events(7 + RECENT_US)], [(0, true, 6), (1, false, 7)]);
    }

    #[test]
    fn a_log_whose_clock_was_set_back_does_not_wait_behind_the_others() {
        let page = |number, write, has_more| LogPage {
            entries: vec![entry(number, write)],
            until: number,
            has_more,
            now_us: 1_000_000,
        };
        let pages = [(StoreId(0), page(5, 1, true)), (StoreId(1), page(9_000_000, 2, false))];
        let page = cut(&mut ChangePosition::default(), &pages, 10, |_, _| true);
        assert_eq!(page.events.iter().map(write_of).collect::<Vec<_>>(), [2, 1]);
    }

    #[test]
    fn large_events_end_a_page() {
        let large = |write: u16| LogEntry {
            value: vec![0; EVENT_BYTES_MAX / 2].into(),
            ..entry(write.into(), write)
        };
        let entries = vec![large(1), large(2), large(3)];
        let pages =
            [(StoreId(0), LogPage { entries, until: 3, has_more: false, now_us: u64::MAX })];
        let page = cut(&mut ChangePosition::default(), &pages, 10, |_, _| false);
        assert_eq!((page.events.len(), page.is_at_end), (2, false));
    }

    #[test]
    fn an_entry_that_is_written_after_its_event_is_delivered_again() {
        let mut position = ChangePosition::default();
        let mut page_of = |logs: [Log; 2]| {
            let stores = (0..).map(StoreId).zip(&logs);
            let pages: Vec<_> =
                stores.map(|(store, log)| (store, read(log, position.cursor(store), 10))).collect();
            cut(&mut position, &pages, 10, |_, _| true).events.len()
        };
        assert_eq!(page_of([vec![(5, 1)], vec![]]), 1);
        assert_eq!(page_of([vec![(5, 1)], vec![(4, 1)]]), 1);
    }
}
