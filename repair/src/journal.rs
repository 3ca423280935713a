//! The journal of recent changes, with which a replica verifies its peers without reading rows.
//!
//! Merging is a join. A peer that had all rows of this replica, and has made the same changes since,
//! still has all its rows. The replica therefore keeps the key and a hash of each change, and asks
//! each peer which hashes it does not know. Only the rows of those changes are compared.
//!
//! ```text
//! segments   | 41 | 42 | 43 | 44 | 45 |      numbered; the oldest are dropped when memory is full
//! peer B                         ^ cursor    trusted: all shared keys
//! peer C          ^ cursor                   trusted: some spans; the others need a comparison
//! ```
//!
//! Invariant: in its *trusted* spans, a peer has everything that this replica had before the segment
//! at the peer's cursor. A span becomes trusted by a comparison of stored rows. It loses that trust
//! if a change in it is dropped before the peer was asked about it.
//!
//! No clock decides whether a change is verified. Times only limit the memory, and are monotonic.

mod changes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashTable;
use rangemap::RangeSet;
use ring::{HostId, StoreId};
use serde::{Deserialize, Serialize};

use crate::compare::Span;

pub use changes::{Changes, hash_of};

/// The number of changes above which a batch takes no further segment.
const BATCH_CHANGES: usize = 32_768;

/// A verified segment is kept this long, so that a comparison which began before it can still end.
const POSITION_LIFETIME: Duration = Duration::from_secs(10);

/// A generation of hashes holds one hash for this many bytes of the journal.
const BYTES_PER_HASH: usize = 96;

/// A peer should be asked early once its unverified changes take one part in this many of the memory.
const PRESSING_DIVISOR: usize = 4;

/// A segment number. Every change in an earlier segment was committed before the number was read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Position(u64);

/// The recent changes of one replica, and what it has verified about each peer.
#[derive(Debug)]
pub struct Journal {
    bytes_max: usize,
    /// The number of the first segment.
    first: u64,
    /// Each segment, and when it was added.
    segments: VecDeque<(Arc<Changes>, Duration)>,
    bytes: usize,
    known: KnownHashes,
    peers: BTreeMap<HostId, Peer>,
}

#[derive(Debug)]
struct Peer {
    store: StoreId,
    /// The first segment that is not verified.
    cursor: u64,
    /// The furthest that the batch in progress may advance the cursor.
    limit: u64,
    trusted: RangeSet<bytes::Bytes>,
}

/// Consecutive segments that a peer has not been asked about.
#[derive(Debug)]
pub struct Unverified {
    /// The segments.
    pub segments: Vec<Arc<Changes>>,
    from: u64,
}

/// The part of a journal that outlasts a clean stop.
#[derive(Debug, Serialize, Deserialize)]
pub struct SavedJournal {
    segments: Vec<Changes>,
    /// Each peer with its store, the index of its first unverified segment, and its trusted spans.
    peers: Vec<(HostId, StoreId, usize, Vec<Span>)>,
}

/// The hashes of recent changes, in a current and a previous generation.
#[derive(Debug)]
struct KnownHashes {
    generations: [HashTable<u64>; 2],
    since: Duration,
    lifetime: Duration,
    count_max: usize,
}

impl Journal {
    /// Creates a journal that trusts no peer. Its segments take at most `bytes_max` bytes, and it
    /// recognizes a hash for at least `lifetime` unless that memory is too small.
    ///
    /// `random` selects the first segment number, so that positions of an earlier run are invalid.
    pub fn new(bytes_max: usize, lifetime: Duration, random: u64) -> Self {
        let (generations, count_max) = (Default::default(), bytes_max / BYTES_PER_HASH);
        Self {
            bytes_max,
            first: random >> 1,
            segments: VecDeque::new(),
            bytes: 0,
            known: KnownHashes { generations, since: Duration::ZERO, lifetime, count_max },
            peers: BTreeMap::new(),
        }
    }

    /// Returns the position after the last segment.
    pub fn end(&self) -> Position {
        Position(self.first + self.segments.len() as u64)
    }

    /// The memory of the segments, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds committed changes as a segment. Call [`Self::trim`] afterwards.
    pub fn push(&mut self, changes: Changes, now: Duration) {
        changes.hashes().for_each(|hash| self.known.insert(hash, now));
        self.bytes += changes.bytes();
        self.segments.push_back((Arc::new(changes), now));
    }

    /// Drops the segments that no peer needs, and the oldest ones beyond the memory limit.
    pub fn trim(&mut self, now: Duration) {
        self.known.age(now);
        let needed = self.peers.values().map(|peer| peer.cursor).min().unwrap_or(u64::MAX);
        let is_old = |(_, at): &(_, Duration)| *at + POSITION_LIFETIME <= now;
        while self.bytes > self.bytes_max
            || (self.first < needed && self.segments.front().is_some_and(is_old))
        {
            self.drop_first();
        }
    }

    /// Records that changes were lost before they reached the journal. No peer is trusted any more.
    pub fn reset(&mut self) {
        self.first = self.end().0 + 1;
        (self.segments, self.bytes, self.peers) = Default::default();
    }

    /// Whether this replica has recently made a change with this hash, or has sent such content.
    pub fn knows(&self, hash: u64) -> bool {
        self.known.generations.iter().any(|it| it.find(hash, |known| *known == hash).is_some())
    }

    /// Records the hash of stored content that is sent to a peer. The peer's own change then needs
    /// no comparison with this replica.
    pub fn note_sent(&mut self, hash: u64, now: Duration) {
        self.known.insert(hash, now);
    }

    /// Forgets all hashes, because the rows of some have been removed.
    pub fn forget_hashes(&mut self) {
        self.known.generations = Default::default();
    }

    /// Starts to keep the changes for a peer, unless that is already so. A new store has no trust.
    pub fn track(&mut self, host: HostId, store: StoreId) {
        if self.peers.get(&host).is_none_or(|peer| peer.store != store) {
            let (cursor, trusted) = (self.end().0, RangeSet::new());
            self.peers.insert(host, Peer { store, cursor, limit: cursor, trusted });
        }
    }

    /// Forgets a peer.
    pub fn untrack(&mut self, host: HostId) {
        self.peers.remove(&host);
    }

    /// Replaces each trusted span by the parts that `kept` returns for it. Forgets the peers whose
    /// store `is_member` rejects.
    pub fn retain(
        &mut self,
        is_member: impl Fn(HostId, StoreId) -> bool,
        kept: impl Fn(HostId, &Span) -> Vec<Span>,
    ) {
        self.peers.retain(|host, peer| is_member(*host, peer.store));
        for (host, peer) in &mut self.peers {
            let parts = peer.trusted.iter().map(|span| (span.clone(), kept(*host, span)));
            let changed: Vec<_> =
                parts.filter(|(span, parts)| parts != std::slice::from_ref(span)).collect();
            for (span, parts) in changed {
                peer.trusted.remove(span);
                peer.trusted.extend(parts);
            }
        }
    }

    /// Records that a peer's store has everything in `spans` that this replica had at `since`.
    /// Returns `false`, and changes nothing, if the later changes are no longer known.
    pub fn trust(&mut self, host: HostId, store: StoreId, spans: &[Span], since: Position) -> bool {
        let is_known = (Position(self.first)..=self.end()).contains(&since);
        let peer = self.peers.get_mut(&host).filter(|peer| is_known && peer.store == store);
        let Some(peer) = peer else { return false };
        if spans.iter().any(|span| peer.trusted.gaps(span).next().is_some()) {
            // Changes in these spans may have been skipped.
            (peer.cursor, peer.limit) = (peer.cursor.min(since.0), peer.limit.min(since.0));
            peer.trusted.extend(spans.iter().filter(|span| !span.is_empty()).cloned());
        }
        true
    }

    /// Withdraws the trust in a span from one peer, or from all.
    pub fn distrust(&mut self, host: Option<HostId>, span: &Span) {
        let peers = self.peers.iter_mut().filter(|(it, _)| host.is_none_or(|host| host == **it));
        for (_, peer) in peers.filter(|_| !span.is_empty()) {
            peer.trusted.remove(span.clone());
        }
    }

    /// Whether a key is in a peer's trusted spans.
    pub fn trusts(&self, host: HostId, key: &bytes::Bytes) -> bool {
        self.peers.get(&host).is_some_and(|peer| peer.trusted.contains(key))
    }

    /// Whether a peer has any trusted span.
    pub fn has_trust(&self, host: HostId) -> bool {
        self.peers.get(&host).is_some_and(|peer| !peer.trusted.is_empty())
    }

    /// Returns the parts of `spans` in which a peer is not trusted.
    pub fn untrusted(&self, host: HostId, spans: &[Span]) -> Vec<Span> {
        let Some(peer) = self.peers.get(&host) else { return spans.to_vec() };
        spans.iter().flat_map(|span| peer.trusted.gaps(span)).collect()
    }

    /// The number of changes that a peer has not been asked about.
    pub fn count_unverified(&self, host: HostId) -> usize {
        self.segments_of(host).map(|changes| changes.len()).sum()
    }

    /// Whether a peer's unverified changes take so much memory that it should be asked now.
    pub fn is_pressing(&self, host: HostId) -> bool {
        let bytes = self.segments_of(host).map(|changes| changes.bytes());
        bytes.sum::<usize>() > self.bytes_max / PRESSING_DIVISOR
    }

    /// Returns the next segments before `until` that a peer has not been asked about. Only one batch
    /// per peer may be in progress.
    ///
    /// The caller must verify each change whose key is trusted when it checks that. It may verify
    /// others too.
    pub fn next_batch(&mut self, host: HostId, until: Position) -> Option<Unverified> {
        let peer = self.peers.get_mut(&host).filter(|peer| peer.cursor < until.0)?;
        let from = peer.cursor;
        peer.limit = until.0;
        let mut count = 0;
        let segments = (from..until.0).zip(self.segments_of(host)).take_while(|(_, changes)| {
            let has_room = count < BATCH_CHANGES;
            count += changes.len();
            has_room
        });
        let segments: Vec<_> = segments.map(|(_, changes)| Arc::clone(changes)).collect();
        (!segments.is_empty()).then_some(Unverified { segments, from })
    }

    /// Records that a batch is verified.
    pub fn advance(&mut self, host: HostId, batch: &Unverified) {
        if let Some(peer) = self.peers.get_mut(&host).filter(|peer| peer.cursor >= batch.from) {
            let end = batch.from + batch.segments.len() as u64;
            peer.cursor = peer.cursor.max(end.min(peer.limit));
        }
    }

    /// Returns the unverified changes, up to `bytes_max` bytes of the newest, and the trusted spans.
    pub fn save(mut self, bytes_max: usize) -> SavedJournal {
        self.peers.retain(|_, peer| !peer.trusted.is_empty());
        let needed = self.peers.values().map(|peer| peer.cursor).min().unwrap_or(u64::MAX);
        while !self.segments.is_empty() && (self.first < needed || self.bytes > bytes_max) {
            self.drop_first();
        }
        let saved = |(host, peer): (&HostId, &Peer)| {
            (*host, peer.store, self.index_of(peer), peer.trusted.iter().cloned().collect())
        };
        let peers = self.peers.iter().map(saved).collect();
        let segments = self.segments.into_iter().map(|(changes, _)| Arc::unwrap_or_clone(changes));
        SavedJournal { segments: segments.collect(), peers }
    }

    /// Continues a saved journal in this new one. No row may have changed in between.
    pub fn restore(&mut self, saved: SavedJournal) {
        let count = saved.segments.len();
        for (host, store, index, spans) in saved.peers.into_iter().filter(|it| it.2 <= count) {
            let cursor = self.end().0 + index as u64;
            let trusted = spans.into_iter().filter(|span| !span.is_empty()).collect();
            self.peers.insert(host, Peer { store, cursor, limit: cursor, trusted });
        }
        saved.segments.into_iter().for_each(|changes| self.push(changes, Duration::ZERO));
    }

    /// Fault injection: moves all cursors to the end, so that their changes are never verified.
    pub fn skip_if_full(&mut self) {
        let end = self.end().0;
        if self.bytes > self.bytes_max {
            self.peers.values_mut().for_each(|peer| peer.cursor = end);
        }
    }

    fn index_of(&self, peer: &Peer) -> usize {
        usize::try_from(peer.cursor - self.first).expect("a cursor is within the segments")
    }

    fn segments_of(&self, host: HostId) -> impl Iterator<Item = &Arc<Changes>> {
        let index = self.peers.get(&host).map_or(self.segments.len(), |peer| self.index_of(peer));
        self.segments.range(index..).map(|(changes, _)| changes)
    }

    /// Drops the first segment. The peers that were not asked about it lose the trust around its
    /// changes.
    fn drop_first(&mut self) {
        let Some((changes, _)) = self.segments.pop_front() else { return };
        (self.first, self.bytes) = (self.first + 1, self.bytes - changes.bytes());
        let mut regions = None;
        for peer in self.peers.values_mut().filter(|peer| peer.cursor < self.first) {
            peer.cursor = self.first;
            if !peer.trusted.is_empty() {
                for region in regions.get_or_insert_with(|| changes.regions()).iter() {
                    peer.trusted.remove(Span::clone(region));
                }
            }
        }
    }
}

impl KnownHashes {
    fn insert(&mut self, hash: u64, now: Duration) {
        if self.generations[0].len() >= self.count_max {
            self.rotate(now);
        }
        self.generations[0].entry(hash, |known| *known == hash, |known| *known).or_insert(hash);
    }

    fn age(&mut self, now: Duration) {
        if now.saturating_sub(self.since) >= self.lifetime {
            self.rotate(now);
        }
    }

    fn rotate(&mut self, now: Duration) {
        let next = HashTable::with_capacity(self.generations[0].len());
        self.generations[1] = std::mem::replace(&mut self.generations[0], next);
        self.since = now;
    }
}

#[cfg(test)]
mod tests;
