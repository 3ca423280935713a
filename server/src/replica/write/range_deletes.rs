//! The range deletes in merge tables that clients have sent in the last few seconds.
//!
//! A range delete reads its rows and deletes each. An earlier write of the same client may still be
//! on its way, and its row has no order record yet. The coordinator therefore announces the range to
//! the replicas before it reads, and the stamp skips the writes that the delete overtakes.
//!
//! Invariant: an announcement goes through the commit loop. Every write is thus either stamped after
//! it, or visible to the read that follows it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use repair::version::{ClientId, Origin, Write};
use ring::Token;
use schema::{KeyRange, RowKey};
use serde::{Deserialize, Serialize};

use crate::replica::Replica;
use crate::store::commit::{CommitError, Mutation, View};

/// The memory for announcements. That is about 16 000 with short keys. The oldest go first.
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
}

struct Announce(Arc<RangeDeletes>, RangeDelete);

impl Replica {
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

    fn run(self, _: &mut View<'_>) {
        self.0.add(self.1);
    }
}

impl RangeDelete {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.start.len() + self.end.as_ref().map_or(0, Bytes::len)
    }
}

impl RangeDeletes {
    /// Whether a later range delete of the same client removes all that `write` would add. Removals
    /// and increments are executed anyway, because that delete may fail.
    pub(super) fn overtake(&self, key: &RowKey, write: &Write) -> bool {
        let Some(cells) = write.change.as_cells() else { return false };
        let Some(own) = cells.origin else { return false };
        let announced = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let at = |timestamp_us| (own.client, key.token(), timestamp_us, u64::MAX);
        let mut later = announced.ranges.range(at(own.timestamp_us)..=at(i64::MAX));
        later.any(|(_, (origin, range))| origin.overtakes(&own) && range.contains(key.as_ref()))
            && !cells.is_removal()
            && cells.increments().next().is_none()
    }

    fn add(&self, delete: RangeDelete) {
        let (bytes, RangeDelete { origin, token, start, end }) = (delete.bytes(), delete);
        let Announced { ranges, queue, bytes: held, count } =
            &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *held += bytes;
        while let Some((key, bytes)) = queue.pop_front_if(|(key, _)| {
            *held > BYTES_MAX || !ranges[key].0.is_recent_at(origin.arrived_us)
        }) {
            ranges.remove(&key);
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
    fn announcements_are_dropped_by_age_and_by_size() {
        let deletes = RangeDeletes::default();
        let add = |arrived_us| {
            let origin = Origin { client: ClientId(1), timestamp_us: 1, arrived_us };
            deletes.add(RangeDelete { origin, token: 1, start: vec![0; 824].into(), end: None });
            deletes.0.lock().unwrap().ranges.len()
        };
        assert_eq!((0..5_000).map(add).max(), Some(4_096));
        assert_eq!(add(6_000_000), 1);
    }
}
