//! The range deletes in merge tables that clients have sent most recently.
//!
//! A range delete reads its rows and deletes each. An earlier write of the same client may still be
//! on its way, and its row has no order record yet. The coordinator therefore announces the range
//! to the replicas before its sweep, and the stamp skips the writes that the delete overtakes.
//!
//! Invariant: an announcement goes through the commit loop. Every write is thus either stamped
//! after it, or visible to the read that follows it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use repair::version::{ClientClock, ClientId, Origin, Write, WriteWarnings};
use ring::Token;
use schema::{KeyRange, RowKey};
use serde::{Deserialize, Serialize};

use crate::replica::Replica;
use crate::store::commit::{CommitError, Mutation, WriteTxn};

/// The memory for announcements. That is about 16 000 with short keys. The oldest go first. None
/// goes by its age, because its time is that of another node, and a DELETE can run for minutes.
const BYTES_MAX: usize = 4 << 20;

/// The memory of an announcement apart from its keys.
const ENTRY_BYTES: usize = 200;

/// The announcement of a DELETE of a key range in one CQL partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeDelete {
    /// The client and its timestamp.
    pub origin: Origin,
    /// The token of the CQL partition.
    pub token: i64,
    /// The first key.
    pub start: Bytes,
    /// The key after the last one.
    pub end: Option<Bytes>,
    /// The clock of `origin`.
    pub clock: Option<ClientClock>,
}

/// The recent announcements.
#[derive(Debug, Default)]
pub struct RangeDeletes(Mutex<Announced>);

/// The client, the token, the client's timestamp, and a sequence number.
type Key = (ClientId, Token, i64, u64);

#[derive(Debug, Default)]
struct Announced {
    ranges: BTreeMap<Key, (Origin, KeyRange)>,
    /// The keys and sizes, oldest first.
    queue: VecDeque<(Key, usize)>,
    bytes: usize,
    count: u64,
    /// How many were dropped for lack of memory.
    evicted: u64,
}

struct Announce(Arc<RangeDeletes>, RangeDelete);

impl Replica {
    /// How many announcements were dropped early for lack of memory.
    pub fn announcements_evicted(&self) -> u64 {
        self.range_deletes.0.lock().evicted
    }

    /// Records a range delete, and returns when all earlier writes are readable.
    ///
    /// # Errors
    /// The commit loop is overloaded or has stopped.
    pub async fn announce_delete(&self, delete: RangeDelete) -> Result<(), CommitError> {
        self.commits.commit(Announce(Arc::clone(&self.range_deletes), delete)).await
    }
}

impl Mutation for Announce {
    type Answer = ();

    fn size(&self) -> usize {
        self.1.bytes()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, _: &mut WriteTxn<'_>) {
        self.0.add(self.1);
    }
}

impl RangeDelete {
    /// Returns the announcement of a DELETE of `range`.
    pub fn new(origin: Origin, token: Token, range: &KeyRange) -> Self {
        let start = range.start().clone();
        let end = range.end().cloned();
        Self { origin, token: token.value(), start, end, clock: origin.clock }
    }

    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.start.len() + self.end.as_ref().map_or(0, Bytes::len)
    }
}

impl RangeDeletes {
    /// Returns whether a later range delete of the same client removes all that `write` would add,
    /// and the warnings about that order. Removals and increments are executed anyway.
    pub(super) fn overtake(&self, key: &RowKey, write: &Write) -> (bool, WriteWarnings) {
        let Some((cells, own)) =
            write.change.as_cells().and_then(|cells| Some((cells, cells.origin?)))
        else {
            return Default::default();
        };
        let announced = self.0.lock();
        let at = |timestamp_us| (own.client, key.token(), timestamp_us, u64::MAX);
        let later = announced.ranges.range(at(own.timestamp_us)..=at(i64::MAX));
        let mut later = later.filter_map(|(_, (origin, range))| {
            (range.contains(key.as_ref()) && !cells.is_removal()).then_some(origin)
        });
        let warnings = later.clone().filter_map(|origin| own.warning_after(origin)).collect();
        let is_overtaken = later.any(|origin| origin.overtakes(&own));
        (is_overtaken && cells.increments().next().is_none(), warnings)
    }

    fn add(&self, delete: RangeDelete) {
        let bytes = delete.bytes();
        let RangeDelete { origin, token, start, end, clock } = delete;
        let origin = Origin { clock, ..origin };
        let Announced { ranges, queue, bytes: held, count, evicted } = &mut *self.0.lock();
        *held += bytes;
        while let Some((key, bytes)) = queue.pop_front_if(|_| *held > BYTES_MAX) {
            let removed = ranges.remove(&key);
            *evicted += u64::from(
                removed.is_some_and(|(announced, _)| announced.is_recent_at(origin.arrived_us)),
            );
            *held -= bytes;
        }
        *count += 1;
        let key = (origin.client, Token::new(token), origin.timestamp_us, *count);
        ranges.insert(key, (origin, KeyRange::new(start, end)));
        queue.push_back((key, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcements_are_dropped_only_by_size() {
        let deletes = RangeDeletes::default();
        let add = |arrived_us| {
            let origin = Origin { client: ClientId(1), timestamp_us: 1, arrived_us, clock: None };
            deletes.add(RangeDelete::new(
                origin,
                Token::new(1),
                &KeyRange::new(Bytes::from(vec![0; 824]), None),
            ));
            deletes.0.lock().ranges.len()
        };
        assert_eq!((0..5_000).map(add).max(), Some(4_096));
        assert_eq!(add(6_000_000), 4_096);
        assert_eq!(deletes.0.lock().evicted, 5_000 - 4_096);
    }

    #[test]
    fn an_announcement_keeps_its_bytes() {
        let bytes = [7, 4, 6, 2, 1, b'a', 0, 1, 8, 2, 1];
        let clock = Some(ClientClock { behind_us: 4, delay_us: 1, is_measured: true });
        let announcement: RangeDelete = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(announcement.clock, clock);
        assert_eq!(announcement.start, "a");
        assert_eq!(postcard::to_stdvec(&announcement).unwrap(), bytes);
    }
}
