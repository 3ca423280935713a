//! Checks the journal's invariant against a model of two replicas.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

const PEER: HostId = HostId(uuid::Uuid::from_u128(1));
const STORE: StoreId = StoreId(2);

/// The keys of the model are in four regions.
fn key(region: u8) -> Bytes {
    [&[0; 8][..], &[region], &[0; 7]].concat().into()
}

fn span(region: u8) -> Span {
    key(region)..key(region + 1)
}

#[derive(Debug, Clone)]
enum Event {
    /// A write, and whether the peer gets it too.
    Write(u8, bool),
    BeginComparison(u8),
    EndComparison,
    /// A batch that reads at most this many records.
    BeginBatch(u64),
    EndBatch,
    DropVerified,
    DropOldest(u64),
    Save,
    Reset,
    Crash,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        9 => (0..4_u8, any::<bool>()).prop_map(|(region, both)| Event::Write(region, both)),
        4 => (0..4_u8).prop_map(Event::BeginComparison),
        4 => Just(Event::EndComparison),
        4 => (1..6_u64).prop_map(Event::BeginBatch),
        4 => Just(Event::EndBatch),
        3 => Just(Event::Save),
        2 => prop_oneof![Just(Event::DropVerified), (1..4_u64).prop_map(Event::DropOldest)],
        2 => prop_oneof![1 => Just(Event::Reset), 5 => Just(Event::Crash)],
    ]
}

/// A replica whose writes are numbers, and the writes that its peer has.
struct Model {
    journal: Journal,
    /// The region of each write.
    written: BTreeMap<u64, u8>,
    theirs: BTreeSet<u64>,
    /// The first record that is on disk, and the trust there.
    disk: (u64, StoredTrust),
    /// The region, the position and the number of writes at the start of a comparison.
    comparison: Option<(u8, Position, u64)>,
    batch: Option<Range<u64>>,
}

impl Model {
    fn read(&self, numbers: &Range<u64>) -> Changes {
        let mut changes = Changes::default();
        for number in numbers.start.max(self.disk.0)..numbers.end {
            changes.push(&key(self.written[&number]), number);
        }
        changes
    }

    /// Verifies the trusted keys of the next batch, and skips the others.
    fn begin_batch(&mut self, records_max: u64) {
        let batch = self.journal.next_batch(PEER, self.journal.end());
        self.batch = batch.map(|batch| batch.start..batch.end.min(batch.start + records_max));
        let changes = self.read(self.batch.as_ref().unwrap_or(&(0..0)));
        let trusted = changes.rows().filter(|(_, key)| self.journal.trusts(PEER, key));
        self.theirs.extend(trusted.map(|(number, _)| number));
    }

    fn apply(&mut self, event: &Event) {
        let end = self.written.len() as u64;
        match *event {
            Event::Write(region, reaches_peer) => {
                self.written.insert(end, region);
                self.theirs.extend(reaches_peer.then_some(end));
                self.journal.extend_to(end + 1);
            }
            Event::BeginComparison(region) => {
                self.comparison = Some((region, self.journal.end(), end));
            }
            Event::EndComparison => {
                if let Some((region, since, count)) = self.comparison.take() {
                    self.theirs.extend((0..count).filter(|number| self.written[number] == region));
                    self.journal.trust(PEER, STORE, &[span(region)], since);
                }
            }
            Event::BeginBatch(records_max) => self.begin_batch(records_max),
            Event::EndBatch => self.journal.advance(PEER, self.batch.take().unwrap_or(0..0)),
            Event::DropVerified => self.journal.drop_verified(end),
            Event::DropOldest(count) => {
                let oldest = self.journal.oldest();
                let read = oldest.start..oldest.end.min(oldest.start + count);
                self.journal.drop_oldest(read.end, &self.read(&read).regions());
            }
            Event::Save => self.disk = (self.journal.numbers().start, self.journal.stored()),
            Event::Reset => self.journal.reset(),
            Event::Crash => {
                self.journal = Journal::new(self.disk.0..end, 2 * self.journal.offset + 1_000);
                self.journal.restore(std::mem::take(&mut self.disk.1));
                (self.disk.1, self.batch) = (self.journal.stored(), None);
            }
        }
    }
}

/// The keys of two tables, ascending. Every second one has bytes after its token.
fn bound(table: u8, index: u8) -> Bytes {
    let place = (u128::from(table) << 96) + (u128::from(index / 2) << 62);
    [&place.to_be_bytes()[..], &[7][..usize::from(index % 2)]].concat().into()
}

proptest! {
    #[test]
    fn a_verified_peer_has_every_write_in_its_trusted_spans(
        events in prop::collection::vec(event(), 0..80),
    ) {
        let (written, theirs, disk, comparison, batch) = Default::default();
        let journal = Journal::new(0..0, 0);
        let mut model = Model { journal, written, theirs, disk, comparison, batch };
        for event in &events {
            model.apply(event);
        }
        while model.journal.count_unverified(PEER) > 0 {
            model.apply(&Event::EndBatch);
            model.begin_batch(3);
        }
        for (number, region) in &model.written {
            let is_trusted = model.journal.trusts(PEER, &key(*region));
            prop_assert!(!is_trusted || model.theirs.contains(number), "write {number} is lost");
        }
    }

    #[test]
    fn a_span_set_equals_a_set_of_plain_key_ranges(
        steps in prop::collection::vec((any::<bool>(), 0..2_u8, 0..8_u8, 1..8_u8), 0..20),
    ) {
        let mut set = SpanSet::default();
        let mut plain = RangeSet::new();
        for (is_added, table, start, len) in steps {
            let span = bound(table, start)..bound(table, (start + len).min(8));
            let gaps: Vec<_> = plain.gaps(&span).collect();
            prop_assert_eq!(&set.gaps(std::slice::from_ref(&span)), &gaps);
            prop_assert_eq!(set.contains(&span.start), plain.contains(&span.start));
            if is_added {
                prop_assert_eq!(set.insert(&span), !gaps.is_empty());
                plain.insert(span);
            } else {
                set.remove(&span);
                plain.remove(span);
            }
            set = StoredSpans::from(&set).into();
            prop_assert_eq!(set.is_empty(), plain.is_empty());
        }
    }
}

#[test]
fn new_changes_go_before_the_backlog() {
    let mut journal = Journal::new(0..0, 0);
    journal.trust(PEER, STORE, &[span(0)], journal.end());
    let mut verify_up_to = |end| {
        journal.extend_to(end);
        let batch = journal.next_batch(PEER, journal.end());
        batch.inspect(|numbers| journal.advance(PEER, numbers.clone()))
    };
    let end = BATCH_CHANGES + 10;
    let batches = [end, end + 5, end + 5, end + 5].map(&mut verify_up_to);
    assert_eq!(batches, [Some(10..end), Some(end..end + 5), Some(0..10), None]);
}

#[test]
fn an_overflow_withdraws_the_trust_only_around_the_dropped_changes() {
    let mut journal = Journal::new(0..0, 0);
    let all = [key(0)..key(4)];
    let early = journal.end();
    let other = HostId(uuid::Uuid::from_u128(2));
    assert!(journal.trust(PEER, STORE, &all, early));
    journal.extend_to(1);
    assert!(journal.trust(other, STORE, &all, journal.end()));
    journal.extend_to(4);
    journal.drop_oldest(journal.oldest().end, &[span(1)]);
    assert_eq!([PEER, other].map(|peer| journal.untrusted(peer, &all)), [vec![span(1)], vec![]]);
    assert!(!journal.trust(PEER, STORE, &all, early), "the changes since then are lost");
    assert!(journal.trust(PEER, StoreId(3), &[span(0)], journal.end()));
    assert_eq!(journal.untrusted(PEER, &all), [key(1)..key(4)], "a new store inherits nothing");
}

#[test]
fn a_hash_is_forgotten_after_two_lifetimes() {
    let lifetime = Duration::from_secs(30);
    let mut known = KnownHashes::new(100, lifetime);
    known.extend(&[7], Duration::ZERO);
    known.extend(&[], lifetime);
    assert!(known.contains(7) && !known.contains(8));
    known.extend(&[], 2 * lifetime);
    assert!(!known.contains(7));
}
