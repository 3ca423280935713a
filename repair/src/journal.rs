//! The rules of the journal, with which a replica verifies its peers without reading rows.
//!
//! Merging is a join. A peer that had all rows of this replica, and has made the same changes
//! since, still has all its rows. The replica therefore stores the key and a hash of each change,
//! and asks each peer which hashes it does not know. Only the rows of those changes are compared.
//!
//! Changes are numbered. The changes of one commit are a *record*, which has the number of its
//! first.
//!
//! ```text
//! numbers    first                            end
//! peer B     ############################.....     # verified
//! peer C     ##..................######.......     newest first; the older gap is its backlog
//! ```
//!
//! Invariant: in its *trusted* spans, a peer has everything that this replica has, except for the
//! changes in unverified records. A span becomes trusted by a comparison of stored rows. It loses
//! that trust if an unverified change in it is dropped. No clock decides what is verified.

mod changes;
mod known_hashes;
mod span_set;

use std::collections::BTreeMap;
use std::ops::Range;

use rangemap::RangeSet;
use ring::{HostId, StoreId};
use serde::{Deserialize, Serialize};

use self::span_set::StoredSpans;
use crate::compare::Span;

pub use changes::{Changes, hash_of};
pub use known_hashes::KnownHashes;
pub use span_set::{SpanSet, TableSpans};

/// A batch has the records of at most this many numbers.
const BATCH_CHANGES: u64 = 32_768;

/// A point in the journal of one run. Every earlier change was committed before it was read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Position(u64);

/// What one replica has verified about each peer. The caller stores and reads the records.
#[derive(Debug)]
pub struct Journal {
    /// The numbers whose records are kept, and whose commits have all ended.
    numbers: Range<u64>,
    /// The difference between a position and its number.
    offset: u64,
    /// The peers that have trusted spans.
    peers: BTreeMap<HostId, Peer>,
    revision: u64,
}

#[derive(Debug)]
struct Peer {
    store: StoreId,
    verified: RangeSet<u64>,
    /// The batch in progress verifies no number from this one on.
    limit: u64,
    /// No batch has been requested for the numbers from this one on.
    asked: u64,
    trusted: SpanSet,
}

/// The trust in all peers, as it is stored. It stays valid while no record is removed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StoredTrust(Vec<(HostId, StoreId, Vec<Range<u64>>, StoredSpans)>);

impl Journal {
    /// Creates a journal whose records have these `numbers`. `random` makes the positions of other
    /// runs invalid.
    pub fn new(numbers: Range<u64>, random: u64) -> Self {
        Self { numbers, offset: random >> 1, peers: BTreeMap::new(), revision: 0 }
    }

    /// Continues with the trust of an earlier run. New records must have higher numbers than any
    /// that this run had.
    pub fn restore(&mut self, stored: StoredTrust) {
        for (host, store, verified, spans) in stored.0 {
            let mut peer = Peer::new(store, self.numbers.start);
            peer.verified.extend(verified.into_iter().filter(|range| !range.is_empty()));
            (peer.trusted, peer.asked) = (spans.into(), self.numbers.end);
            self.peers.insert(host, peer);
        }
    }

    /// Returns the trust to store. The records before [`Self::numbers`] may be removed with that.
    pub fn stored(&self) -> StoredTrust {
        let stored = |(host, peer): (&HostId, &Peer)| {
            (*host, peer.store, peer.verified.iter().cloned().collect(), (&peer.trusted).into())
        };
        StoredTrust(self.peers.iter().map(stored).collect())
    }

    /// A number that grows whenever the trust should be stored again.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The numbers whose records are kept.
    pub fn numbers(&self) -> Range<u64> {
        self.numbers.clone()
    }

    /// Records that all commits with numbers below `end` have ended.
    pub fn extend_to(&mut self, end: u64) {
        self.numbers.end = self.numbers.end.max(end);
    }

    /// Returns the position after the last record.
    pub fn end(&self) -> Position {
        Position(self.offset + self.numbers.end)
    }

    /// Drops all records and all trust.
    pub fn reset(&mut self) {
        // Not even a comparison that began at the current end may complete.
        self.offset += 1;
        self.numbers.start = self.numbers.end;
        self.retain(|_, _, _| false);
    }

    /// Lets `keep` withdraw spans from each peer, and forgets the peers that it rejects.
    pub fn retain(&mut self, mut keep: impl FnMut(HostId, StoreId, &mut SpanSet) -> bool) {
        self.revision += u64::from(!self.peers.is_empty());
        self.peers.retain(|host, peer| {
            keep(*host, peer.store, &mut peer.trusted) && !peer.trusted.is_empty()
        });
    }

    /// Records that a peer's store has everything in `spans` that this replica had at `since`.
    /// Returns `false`, and changes nothing, if the later changes are no longer known.
    pub fn trust(&mut self, host: HostId, store: StoreId, spans: &[Span], since: Position) -> bool {
        let since = since.0.wrapping_sub(self.offset);
        if !(self.numbers.start..=self.numbers.end).contains(&since) {
            return false;
        }
        let known = self.peers.remove(&host).filter(|peer| peer.store == store);
        let mut peer = known.unwrap_or_else(|| Peer::new(store, since));
        if spans.iter().filter(|span| peer.trusted.insert(span)).count() > 0 {
            // Changes in these spans may have been skipped.
            peer.verified.remove(since..u64::MAX);
            peer.limit = peer.limit.min(since);
            self.revision += 1;
        }
        self.peers.extend((!peer.trusted.is_empty()).then_some((host, peer)));
        true
    }

    /// Withdraws the trust in a span from one peer, or from all.
    pub fn distrust(&mut self, host: Option<HostId>, span: &Span) {
        self.retain(|peer, _, trusted| {
            if host.is_none_or(|host| host == peer) {
                trusted.remove(span);
            }
            true
        });
    }

    /// Whether a key is in a peer's trusted spans.
    pub fn trusts(&self, host: HostId, key: &[u8]) -> bool {
        self.peers.get(&host).is_some_and(|peer| peer.trusted.contains(key))
    }

    /// Whether a peer has any trusted span.
    pub fn has_trust(&self, host: HostId) -> bool {
        self.peers.contains_key(&host)
    }

    /// Returns the parts of `spans` in which a peer is not trusted.
    pub fn untrusted(&self, host: HostId, spans: &[Span]) -> Vec<Span> {
        self.peers.get(&host).map_or_else(|| spans.to_vec(), |peer| peer.trusted.gaps(spans))
    }

    /// The number of changes that are not verified with a peer.
    pub fn count_unverified(&self, host: HostId) -> u64 {
        let gaps =
            self.peers.get(&host).into_iter().flat_map(|peer| peer.verified.gaps(&self.numbers));
        gaps.map(|gap| gap.end - gap.start).sum()
    }

    /// The number of changes that are newer than any batch that was requested for a peer.
    pub fn count_new(&self, host: HostId) -> u64 {
        self.peers.get(&host).map_or(0, |peer| self.numbers.end.saturating_sub(peer.asked))
    }

    /// Returns the newest unverified numbers before `until`, whose hashes the peer is most likely
    /// to know. Only one batch per peer may be in progress.
    ///
    /// The caller must verify each change whose key is trusted when it checks that. It may verify
    /// others too.
    pub fn next_batch(&mut self, host: HostId, until: Position) -> Option<Range<u64>> {
        let peer = self.peers.get_mut(&host)?;
        let until = until.0.saturating_sub(self.offset).max(self.numbers.start);
        (peer.limit, peer.asked) = (until, peer.asked.max(until));
        let gap = peer.verified.gaps(&(self.numbers.start..until)).last()?;
        Some(gap.start.max(gap.end.saturating_sub(BATCH_CHANGES))..gap.end)
    }

    /// Records that the batch in progress, or a part of it, is verified.
    pub fn advance(&mut self, host: HostId, numbers: Range<u64>) {
        if let Some(peer) = self.peers.get_mut(&host) {
            peer.verify(numbers.start..numbers.end.min(peer.limit));
            self.revision += 1;
        }
    }

    /// Drops the oldest records, as far as they are below `end` and no peer needs them.
    pub fn drop_verified(&mut self, end: u64) {
        let gaps = self.peers.values().filter_map(|peer| peer.verified.gaps(&self.numbers).next());
        let end = gaps.map(|gap| gap.start).fold(end.min(self.numbers.end), u64::min);
        self.numbers.start = self.numbers.start.max(end);
    }

    /// Returns the oldest numbers, as far as each peer has verified all or none of them.
    pub fn oldest(&self) -> Range<u64> {
        let gaps = self.peers.values().filter_map(|peer| peer.verified.gaps(&self.numbers).next());
        let bounds = gaps.flat_map(|gap| [gap.start, gap.end]);
        let first = self.numbers.start;
        first..bounds.filter(|bound| *bound > first).fold(self.numbers.end, u64::min)
    }

    /// Drops the records below `end`, whose changes are all in `regions`. The peers that have not
    /// verified them lose the trust there.
    pub fn drop_oldest(&mut self, end: u64, regions: &[Span]) {
        let dropped = self.numbers.start..end.max(self.numbers.start);
        self.peers.retain(|_, peer| {
            if peer.verified.gaps(&dropped).next().is_some() {
                for region in regions {
                    peer.trusted.remove(region);
                }
                peer.verify(0..end);
            }
            !peer.trusted.is_empty()
        });
        self.numbers.start = dropped.end;
        self.revision += 1;
    }
}

impl Peer {
    fn new(store: StoreId, since: u64) -> Self {
        let (verified, trusted) = Default::default();
        let mut peer = Self { store, verified, limit: since, asked: since, trusted };
        peer.verify(0..since);
        peer
    }

    fn verify(&mut self, numbers: Range<u64>) {
        if !numbers.is_empty() {
            self.verified.insert(numbers);
        }
    }
}

#[cfg(test)]
mod tests;
