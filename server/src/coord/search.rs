//! The rules of an index search across replicas. It performs no I/O.
//!
//! ```text
//! search   as many replicas of each segment as the level needs; one request per node
//! merge    all their keys, up to the lowest frontier
//! read     these rows at the same level, like any range
//! ```
//!
//! A value in a merged row is stored on at least one of the replicas, and that replica offers the
//! row. The read then finds newer values and tombstones on the others (see CASSANDRA-8272). A search
//! has only one predicate, because two values may match together only in the merged row (see
//! CASSANDRA-19018). The planner tests all predicates on the merged rows.
//!
//! Invariant: nothing beyond the lowest frontier is used, because one replica has not searched there.

pub(super) mod drive;
mod view;

use std::collections::BTreeMap;

use bytes::Bytes;
use ring::{HostId, Tally};
use schema::{KeyRange, Order, RowKey, Table};

use super::error::ReadError;
use super::read::gather::{Hosts, ReplicaSelector};
use crate::replica::{CANDIDATE_BYTES_MAX, Candidates};

/// See [`view_quota`].
const SPARE_VIEW_KEYS: usize = 16;

/// The segments that each node must search, by their numbers.
pub(super) type Requests = BTreeMap<HostId, Vec<usize>>;

/// The request state of each replica of each segment.
#[derive(Debug)]
pub(super) struct SearchOp(Vec<ReplicaSelector>);

/// The rows to read after a search.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selection {
    /// Sorted and disjoint ranges, each within one CQL partition.
    pub(super) ranges: Vec<KeyRange>,
    /// The key after which the next search starts, or `None` at the end of the range.
    pub(super) resume_after: Option<Bytes>,
}

impl SearchOp {
    /// Starts a search on so few nodes that none can be left out. Each segment is given by its live
    /// replicas and its tally. `rank` sorts nodes, best first.
    ///
    /// Finding the smallest such set is a set cover problem. This spares each node that the others
    /// can replace, beginning with the worst.
    pub(super) fn begin(
        segments: &[(&Hosts, &Tally)],
        rank: impl FnOnce(Hosts) -> Hosts,
    ) -> (Self, Requests) {
        let served = by_node(segments.iter().map(|&(replicas, _)| replicas.clone()).enumerate());
        let ranked = rank(served.keys().copied().collect());
        // Whether each node is spared, and its rank.
        let mut places: BTreeMap<_, _> =
            ranked.iter().enumerate().map(|(place, host)| (*host, (false, place))).collect();
        for (place, host) in ranked.iter().enumerate().rev() {
            let is_left = |other: HostId| {
                other != *host && places.get(&other).is_some_and(|(is_spared, _)| !is_spared)
            };
            let is_spared = served[host]
                .iter()
                .all(|segment| segments[*segment].1.check_alive(is_left).is_ok());
            places.insert(*host, (is_spared, place));
        }
        let begin = |&(replicas, tally): &(&Hosts, &Tally)| {
            let mut replicas = replicas.clone();
            replicas.sort_unstable_by_key(|host| places[host]);
            ReplicaSelector::begin(&replicas, tally.clone())
        };
        let (selectors, first): (_, Vec<_>) = segments.iter().map(begin).unzip();
        (Self(selectors), by_node(first.into_iter().enumerate()))
    }

    /// Records that a node has searched `segments`.
    pub(super) fn on_answer(&mut self, from: HostId, segments: &[usize]) {
        for segment in segments {
            self.0[*segment].on_answer(from);
        }
    }

    /// Records that a node has failed to search `segments`. Returns its replacements.
    pub(super) fn on_failed(&mut self, from: HostId, segments: &[usize]) -> Requests {
        by_node(segments.iter().map(|segment| (*segment, self.0[*segment].on_failed(from))))
    }

    /// Returns the requests of a speculative retry.
    pub(super) fn on_slow(&mut self) -> Requests {
        let open = self.0.iter_mut().enumerate().filter(|(_, selector)| !selector.is_met());
        by_node(open.map(|(segment, selector)| (segment, selector.on_slow())))
    }

    /// Returns the timeout of the first segment whose level is not met, or `None` if all are met.
    pub(super) fn unmet(&self) -> Option<ReadError> {
        self.0.iter().find(|selector| !selector.is_met()).map(ReplicaSelector::timeout)
    }
}

/// Returns how many of `keys_max` keys a node is asked for, given the ascending numbers of its
/// segments.
///
/// Frequent matches fill the page from the first segments, and rare ones from all. The node gets
/// twice its largest share of any such run of segments. With less, its frontier would cut off the
/// keys of the other nodes, and the search would need further rounds.
pub(super) fn key_quota(keys_max: u32, segments: &[usize]) -> u32 {
    let share = |(own, segment): (usize, &usize)| (keys_max as usize * own).div_ceil(segment + 1);
    let largest = (1..).zip(segments).map(share).max().unwrap_or(0);
    u32::try_from(2 * largest).unwrap_or(u32::MAX).min(keys_max)
}

/// Like [`key_quota`] for a view, whose order does not follow the segments. A node that searches
/// `own` of `all` segments gets twice that share, and enough to fill a small page alone.
pub(super) fn view_quota(keys_max: u32, own: usize, all: usize) -> u32 {
    let quota = 2 * keys_max as usize * own / all + SPARE_VIEW_KEYS;
    u32::try_from(quota).unwrap_or(u32::MAX).min(keys_max)
}

/// Adds the result of one node to those of the others.
pub(super) fn merge(all: &mut Candidates, more: Candidates, order: Order) {
    all.keys.extend(more.keys);
    let frontiers = all.frontier.take().into_iter().chain(more.frontier);
    all.frontier = if order == Order::Forward { frontiers.min() } else { frontiers.max() };
    all.next_score = all.next_score.into_iter().chain(more.next_score).reduce(f32::max);
}

/// Returns the range that a search must cover to find the rows of `range`. A static value that
/// precedes the range also selects the rest of its CQL partition.
pub(super) fn with_static_row(range: &KeyRange) -> KeyRange {
    // A range that starts after a key starts with that key and a zero byte.
    let start = range.start();
    let previous = || RowKey::read(start.slice(..start.len().saturating_sub(1)));
    let Ok(first) = RowKey::read(start.clone()).or_else(|_| previous()) else {
        return range.clone();
    };
    let start = first.partition().static_row();
    KeyRange::new(start, range.end().cloned())
}

impl Selection {
    /// Selects the first `keys_max` candidates within `range`, with their static rows.
    pub(super) fn new(
        table: &Table,
        range: &KeyRange,
        found: &Candidates,
        keys_max: usize,
    ) -> Self {
        let frontier = found.frontier.as_ref();
        // The frontier is read too. The page may continue inside its CQL partition, and then needs
        // the static row.
        let keys = found.keys.iter().chain(frontier);
        let mut keys: Vec<_> =
            keys.filter(|key| frontier.is_none_or(|last| *key <= last)).collect();
        keys.sort_unstable();
        keys.dedup();
        let has_statics = table.statics().next().is_some();
        let mut ranges = Vec::new();
        let mut count = 0;
        let mut bytes = 0;
        let mut resume_after = frontier.cloned();
        let mut last = None;
        for key in keys.into_iter().filter_map(|key| RowKey::read(key.clone()).ok()) {
            if count >= keys_max.max(1) || bytes >= CANDIDATE_BYTES_MAX {
                resume_after.clone_from(&last);
                break;
            }
            let partition = key.partition();
            let (rows, end) = if key.is_static() {
                (partition.range_with_static(), partition.range().end().cloned())
            } else {
                (KeyRange::single(key.as_bytes()), Some(key.as_bytes().clone()))
            };
            if frontier == Some(key.as_bytes()) {
                resume_after.clone_from(&end);
            }
            let rows = rows.within(range);
            if has_statics && !key.is_static() && !rows.is_empty() {
                push(
                    &mut ranges,
                    KeyRange::single(partition.static_row().as_bytes()).within(range),
                );
            }
            if push(&mut ranges, rows) {
                (count, bytes, last) = (count + 1, bytes + key.as_bytes().len(), end);
            }
        }
        // The last range may be a whole CQL partition that extends beyond the frontier.
        let resume_after = resume_after.and_then(|key| last.max(Some(key)));
        let resume_after = resume_after.filter(|key| !range.after(key).is_empty());
        Self { ranges, resume_after }
    }
}

/// Appends a range unless it is empty or precedes the end of the last one, which then contains it.
/// Returns whether it did.
fn push(ranges: &mut Vec<KeyRange>, range: KeyRange) -> bool {
    let is_new =
        !range.is_empty() && ranges.last().is_none_or(|last| last.end() <= Some(range.start()));
    ranges.extend(is_new.then_some(range));
    is_new
}

fn by_node(segments: impl Iterator<Item = (usize, Hosts)>) -> Requests {
    let mut requests = Requests::new();
    for (segment, hosts) in segments {
        for host in hosts {
            requests.entry(host).or_default().push(segment);
        }
    }
    requests
}

#[cfg(test)]
mod tests;
