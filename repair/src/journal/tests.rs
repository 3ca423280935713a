//! Checks the journal's invariant against a model of two replicas.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

const PEER: HostId = HostId(uuid::Uuid::from_u128(1));
const STORE: StoreId = StoreId(2);
const LIFETIME: Duration = Duration::from_secs(30);

/// The keys of the model are in four regions.
fn key(region: u8) -> Bytes {
    [&[0; 8][..], &[region], &[0; 7]].concat().into()
}

fn span(region: u8) -> Span {
    key(region)..key(region + 1)
}

fn change(region: u8, hash: u64) -> Changes {
    let mut changes = Changes::default();
    changes.push(&key(region), hash);
    changes
}

#[derive(Debug, Clone)]
enum Event {
    /// A write, and whether the peer gets it too.
    Write(u8, bool),
    BeginComparison(u8),
    EndComparison,
    BeginBatch,
    EndBatch,
    Wait,
    Overflow,
    Restart,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => (0..4_u8, any::<bool>()).prop_map(|(region, both)| Event::Write(region, both)),
        4 => (0..4_u8).prop_map(Event::BeginComparison),
        4 => Just(Event::EndComparison),
        4 => Just(Event::BeginBatch),
        4 => Just(Event::EndBatch),
        1 => Just(Event::Wait),
        1 => prop_oneof![Just(Event::Overflow), Just(Event::Restart)],
    ]
}

/// A replica whose writes are numbers, and the writes that its peer has.
struct Model {
    journal: Journal,
    now: Duration,
    written: Vec<u8>,
    theirs: BTreeSet<usize>,
    /// The region, the position and the number of writes at the start of a comparison.
    comparison: Option<(u8, Position, usize)>,
    batch: Option<Unverified>,
}

impl Model {
    /// Copies a region's first `count` writes to the peer.
    fn give(&mut self, region: u8, count: usize) {
        self.theirs.extend((0..count).filter(|number| self.written[*number] == region));
    }

    /// Verifies the trusted keys of the next batch, and skips the others.
    fn begin_batch(&mut self) {
        let batch = self.journal.next_batch(PEER, self.journal.end());
        for (hash, key) in batch.iter().flat_map(|it| &it.segments).flat_map(|it| it.rows()) {
            if self.journal.trusts(PEER, &Bytes::copy_from_slice(key)) {
                self.theirs.insert(usize::try_from(hash).unwrap());
            }
        }
        self.batch = batch;
    }

    fn end_batch(&mut self) {
        if let Some(batch) = self.batch.take() {
            self.journal.advance(PEER, &batch);
        }
    }

    fn apply(&mut self, event: &Event) {
        self.journal.track(PEER, STORE);
        match *event {
            Event::Write(region, reaches_peer) => {
                self.journal.push(change(region, self.written.len() as u64), self.now);
                self.theirs.extend(reaches_peer.then_some(self.written.len()));
                self.written.push(region);
            }
            Event::BeginComparison(region) => {
                self.comparison = Some((region, self.journal.end(), self.written.len()));
            }
            Event::EndComparison => {
                if let Some((region, since, count)) = self.comparison.take() {
                    self.give(region, count);
                    self.journal.trust(PEER, STORE, &[span(region)], since);
                }
            }
            Event::BeginBatch => self.begin_batch(),
            Event::EndBatch => self.end_batch(),
            Event::Wait => self.now += POSITION_LIFETIME,
            Event::Overflow => {
                self.written.push(0);
                self.journal.reset();
            }
            Event::Restart => {
                let next = Journal::new(self.journal.bytes_max, LIFETIME, self.journal.first * 7);
                let saved = std::mem::replace(&mut self.journal, next).save(300);
                self.journal.restore(saved);
                self.batch = None;
            }
        }
        self.journal.trim(self.now);
    }
}

proptest! {
    #[test]
    fn a_verified_peer_has_every_write_in_its_trusted_spans(
        events in prop::collection::vec(event(), 0..60),
        bytes_max in 100..2_000_usize,
    ) {
        let mut model = Model {
            journal: Journal::new(bytes_max, LIFETIME, 1 << 20),
            now: Duration::ZERO,
            written: Vec::new(),
            theirs: BTreeSet::new(),
            comparison: None,
            batch: None,
        };
        for event in &events {
            model.apply(event);
            prop_assert!(model.journal.bytes() <= bytes_max);
        }
        model.end_batch();
        model.begin_batch();
        model.end_batch();
        prop_assert!(model.journal.next_batch(PEER, model.journal.end()).is_none());
        for (number, region) in model.written.iter().enumerate() {
            let is_trusted = model.journal.trusts(PEER, &key(*region));
            prop_assert!(!is_trusted || model.theirs.contains(&number), "write {number} is lost");
        }
    }
}

#[test]
fn an_overflow_withdraws_the_trust_only_around_the_dropped_changes() {
    let mut journal = Journal::new(3 * change(0, 0).bytes(), LIFETIME, 0);
    let all = [key(0)..key(4)];
    journal.track(PEER, STORE);
    assert!(journal.trust(PEER, STORE, &all, journal.end()));
    let early = journal.end();
    for region in [1, 2, 2, 2] {
        journal.push(change(region, 7), Duration::ZERO);
    }
    assert!(journal.is_pressing(PEER));
    journal.trim(Duration::ZERO);
    assert_eq!(journal.untrusted(PEER, &all), [span(1)]);
    assert!(!journal.trust(PEER, STORE, &all, early), "the changes since then are lost");
    journal.track(PEER, StoreId(3));
    assert_eq!(journal.untrusted(PEER, &all), all);
}

#[test]
fn an_idle_journal_frees_its_changes_and_then_their_hashes() {
    let mut journal = Journal::new(1 << 20, LIFETIME, 0);
    journal.push(change(0, 7), Duration::ZERO);
    journal.trim(LIFETIME);
    assert_eq!((journal.bytes(), journal.knows(7), journal.knows(8)), (0, true, false));
    journal.trim(2 * LIFETIME);
    assert!(!journal.knows(7));
}
