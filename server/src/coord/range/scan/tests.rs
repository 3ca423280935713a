//! Tests of the scan state machine, and of whole scans with one stale and one down replica.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use proptest::prelude::*;
use repair::cells::{Expiry, Ranges, Row};
use repair::version::{Actor, Columns, Dot, Siblings, Version};
use ring::{Node, StoreId, Strategy as Replication};
use schema::{Conflict, Order, PartitionPrefix, RowCopy};
use types::Consistency;
use uuid::Uuid;

use super::*;
use crate::coord::range::page::{MergedPage, merge_pages};
use crate::coord::read::gather::ReplicaSelector;
use crate::fixture::{deleted_row, inserted_row};
use crate::replica::ReplicaPage;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 7, epoch: 2 };
const PARTITIONS: usize = 8;

fn host(number: usize) -> HostId {
    HostId(Uuid::from_u128(number as u128 + 1))
}

/// A ring whose partitions are assigned to `nodes` nodes round-robin.
fn ring(nodes: usize) -> Ring {
    let node = |number| Node {
        host: host(number),
        datacenter: "dc".to_owned(),
        rack: format!("r{number}"),
    };
    let owners = (0..PARTITIONS).map(|partition| host(partition % nodes)).collect();
    Ring::new((0..nodes).map(node).collect(), owners).unwrap()
}

fn placement(ring: &Ring) -> Placement {
    Placement::new(ring, Replication::Simple { replication_factor: 3 })
}

fn everything() -> (RangeInclusive<Token>, KeyRange) {
    (Token::MIN..=Token::MAX, TABLE_EPOCH.range())
}

fn segments(count: i64) -> Vec<ScanSegment> {
    let segment = |number: i64| {
        let tokens = Token::new(number)..=Token::new(number);
        let range = TABLE_EPOCH.range_of_tokens(&tokens);
        ScanSegment { tokens, range }
    };
    (0..count).map(segment).collect()
}

fn key(segment: i64, row: &[u8]) -> Bytes {
    PartitionPrefix::new(TABLE_EPOCH, Token::new(segment), b"p").row(row).into()
}

fn page(keys: &[Bytes], resume_after: Option<&Bytes>) -> RangePage {
    let rows = keys.iter().map(|key| (key.clone(), RowCopy::Cells(Row::default()))).collect();
    MergedPage::new(rows, resume_after.cloned()).into()
}

fn ask(segment: usize, rows_max: u32) -> ScanStep {
    ScanStep::Ask { segment, rows_max }
}

#[test]
fn neighbours_with_the_same_replicas_are_one_segment() {
    let (tokens, range) = everything();
    let three = ring(3);
    let joined = cut(TABLE_EPOCH, &three, &placement(&three), &tokens, &range);
    assert_eq!(joined.len(), 1);
    assert_eq!(joined[0].tokens, tokens);
    let five = ring(5);
    let placement = placement(&five);
    let segments = cut(TABLE_EPOCH, &five, &placement, &tokens, &range);
    let replicas_at = |token| -> BTreeSet<HostId> {
        placement.replicas(five.partition_of(token)).iter().copied().collect()
    };
    let mut next = Some(Token::MIN);
    for segment in &segments {
        assert_eq!(next, Some(*segment.tokens.start()), "segments have no gaps");
        assert_eq!(replicas_at(*segment.tokens.start()), replicas_at(*segment.tokens.end()));
        next = segment.tokens.end().value().checked_add(1).map(Token::new);
        let is_joined = next.map(replicas_at) != Some(replicas_at(*segment.tokens.end()));
        assert!(is_joined, "{segment:?} should include the next ring partition");
    }
    assert_eq!(next, None);
}

#[test]
fn segments_are_clipped_to_the_requested_range() {
    let five = ring(5);
    let first = five.end_of(five.partition_of(Token::MIN));
    let tokens = Token::new(first.value() - 1)..=Token::new(first.value() + 1);
    let range = TABLE_EPOCH.range_of_tokens(&(first..=Token::MAX));
    let cut = cut(TABLE_EPOCH, &five, &placement(&five), &tokens, &range);
    let [own, next] = &cut[..] else { panic!("{cut:?}") };
    assert_eq!(own.range, TABLE_EPOCH.range_of_tokens(&(first..=first)));
    assert_eq!(next.tokens, *tokens.end()..=*tokens.end());
}

#[test]
fn concurrency_grows_while_segments_hold_few_rows() {
    let (mut op, first) = ScanOp::begin(segments(40), 10);
    assert_eq!(first[..], [ask(0, 10)]);
    assert_eq!(op.on_page(0, Ok(page(&[], None)))[..], [ask(1, 10), ask(2, 10)]);
    let one = page(&[key(1, b"a")], None);
    assert_eq!(op.on_page(1, Ok(one))[..], [ask(3, 9), ask(4, 9), ask(5, 9)]);
    for segment in 2..20 {
        let steps = op.on_page(segment, Ok(page(&[], None)));
        assert!(op.begun - op.front <= WIDTH_MAX, "{steps:?}");
    }
}

#[test]
fn the_rest_of_an_incomplete_segment_is_requested() {
    let (mut op, _) = ScanOp::begin(segments(1), 3);
    let keys = [b"a", b"b", b"c"].map(|row| key(0, row));
    let begun = page(&keys[..2], Some(&keys[1]));
    assert_eq!(op.on_page(0, Ok(begun))[..], [ask(0, 1)]);
    assert!(!op.segment(0).range.contains(&keys[1]) && op.segment(0).range.contains(&keys[2]));
    let done = ScanStep::Answer(Ok(page(&keys, Some(&keys[2]))));
    assert_eq!(op.on_page(0, Ok(page(&keys[2..], Some(&keys[2]))))[..], [done]);
}

#[test]
fn a_failed_segment_fails_the_scan_only_when_it_is_reached() {
    let failure = ReadError::Timeout { level: Consistency::Quorum, received: 1, required: 2 };
    let begun = || {
        let (mut op, _) = ScanOp::begin(segments(3), 2);
        op.on_page(0, Ok(page(&[], None)));
        assert!(op.on_page(2, Err(failure.clone())).is_empty());
        op
    };
    let full = [key(1, b"a"), key(1, b"b")];
    let enough = page(&full, Some(&full[1]));
    assert_eq!(begun().on_page(1, Ok(page(&full, None)))[..], [ScanStep::Answer(Ok(enough))]);
    let steps = begun().on_page(1, Ok(page(&full[..1], None)));
    assert_eq!(steps[..], [ScanStep::Answer(Err(failure.clone()))]);
}

#[test]
fn a_late_scan_returns_a_partial_page_once_it_has_made_progress() {
    let (mut op, _) = ScanOp::begin(segments(3), 10);
    assert!(op.on_late().is_empty());
    op.on_page(0, Ok(page(&[], None)));
    let keys = [key(1, b"a")];
    let some = ScanStep::Answer(Ok(page(&keys, Some(&keys[0]))));
    assert_eq!(op.on_page(1, Ok(page(&keys, None)))[..], [some]);
    assert!(op.on_page(2, Ok(page(&[], None))).is_empty());
}

#[test]
fn an_empty_scan_is_answered_at_once() {
    let empty = Ok(RangePage::default());
    assert_eq!(ScanOp::begin(Vec::new(), 5).1[..], [ScanStep::Answer(empty)]);
}

/// A change to the table. Events are applied in order, one microsecond apart.
#[derive(Debug, Clone, Copy)]
enum Event {
    Insert {
        partition: usize,
        row: u8,
    },
    Delete {
        partition: usize,
        row: u8,
    },
    /// Deletes the rows in `from..to`. Without `to`, it deletes to the end of the CQL partition.
    DeleteRange {
        partition: usize,
        from: u8,
        to: Option<u8>,
    },
}

/// A test case: the cluster, its history and the scan's parameters.
#[derive(Debug, Clone)]
struct World {
    nodes: usize,
    conflict: Conflict,
    /// Each event, with whether the stale node received it.
    events: Vec<(Event, bool)>,
    down: usize,
    stale: usize,
    rows_max: u32,
    /// The row limit of a replica's page, which simulates a byte limit on large rows.
    page_max: usize,
    /// Determines the order of the responses.
    turns: Vec<usize>,
}

const ROWS: u8 = 6;
const KEYS: usize = 12;

fn partition(number: usize) -> PartitionPrefix {
    let key = [number.try_into().unwrap()];
    PartitionPrefix::new(TABLE_EPOCH, Token::of_key(&key), &key)
}

fn worlds() -> impl Strategy<Value = World> {
    let place = || (0..KEYS, 0..ROWS);
    let event = prop_oneof![
        4 => place().prop_map(|(partition, row)| Event::Insert { partition, row }),
        1 => place().prop_map(|(partition, row)| Event::Delete { partition, row }),
        1 => (place(), prop::option::of(0..=ROWS)).prop_map(|((partition, from), to)| {
            Event::DeleteRange { partition, from, to }
        }),
    ];
    let conflict = prop_oneof![Just(Conflict::Siblings), Just(Conflict::Lww)];
    (
        (3..6_usize, conflict),
        prop::collection::vec((event, any::<bool>()), 0..80),
        (0..5_usize, 0..5_usize),
        (1..20_u32, 1..8_usize),
        prop::collection::vec(any::<usize>(), 1..9),
    )
        .prop_filter("the stale node is not down", |(_, _, (down, stale), _, _)| down != stale)
        .prop_map(|((nodes, conflict), events, (down, stale), (rows_max, page_max), turns)| {
            World { nodes, conflict, events, down, stale, rows_max, page_max, turns }
        })
}

/// One node's data.
#[derive(Default)]
struct Copies {
    rows: BTreeMap<Bytes, RowCopy>,
    heads: BTreeMap<Bytes, Ranges>,
}

impl Copies {
    fn take(&mut self, event: &Event, time: i64, conflict: Conflict) {
        match (*event, conflict) {
            (Event::Insert { partition: at, row }, _) => {
                self.merge(at, row, &inserted(time, conflict));
            }
            (Event::Delete { partition: at, row }, _) => {
                self.merge(at, row, &deleted(time, conflict));
            }
            (Event::DeleteRange { partition: at, from, to }, Conflict::Lww) => {
                let ranges = self.heads.entry(partition(at).as_bytes().clone()).or_default();
                let bound = |row: u8| Bytes::copy_from_slice(&[row]);
                ranges.cover(bound(from), to.map(bound), time);
            }
            // A siblings table has no range tombstones, so each row is deleted separately.
            (Event::DeleteRange { partition: at, from, to }, _) => {
                for row in from..to.unwrap_or(ROWS) {
                    self.merge(at, row, &deleted(time, conflict));
                }
            }
        }
    }

    fn merge(&mut self, at: usize, row: u8, other: &RowCopy) {
        let key = Bytes::from(partition(at).row(&[row]));
        let conflict = match other {
            RowCopy::Cells(_) => Conflict::Lww,
            _ => Conflict::Siblings,
        };
        self.rows.entry(key).or_insert_with(|| RowCopy::new(conflict)).merge(other);
    }

    fn page(&self, range: &KeyRange, rows_max: usize) -> ReplicaPage {
        let inside: Vec<_> = self.rows.iter().filter(|(key, _)| range.contains(key)).collect();
        let taken = inside.iter().take(rows_max);
        let rows: Vec<_> =
            taken.map(|(key, row)| (Bytes::clone(key), RowCopy::clone(row))).collect();
        let has_more = inside.len() > rows.len();
        let last = rows.last().map(|(key, _)| key.clone()).filter(|_| has_more);
        let is_touched = |prefix: &Bytes| {
            let rows = KeyRange::prefix(prefix.clone());
            let begins = last.as_ref().is_none_or(|last| prefix <= last);
            begins && !range.within(&rows).is_empty()
        };
        let heads = self.heads.iter().filter(|(prefix, _)| is_touched(prefix));
        let heads = heads.map(|(prefix, ranges)| (prefix.clone(), ranges.clone())).collect();
        ReplicaPage { heads, rows, has_more }
    }
}

fn dot(time: i64) -> Dot {
    let actor = Actor { store: StoreId(1), epoch: 1 };
    Dot { actor, counter: NonZeroU64::new(time.unsigned_abs()).unwrap() }
}

fn inserted(time: i64, conflict: Conflict) -> RowCopy {
    if conflict == Conflict::Lww {
        return RowCopy::Cells(inserted_row(time));
    }
    let version = Version {
        dot: dot(time),
        write_time: time,
        marker: Some(Expiry::Never),
        columns: Columns::default(),
    };
    let seen = [dot(time)].into_iter().collect();
    RowCopy::Siblings(Siblings::from_parts(seen, vec![version], 0).unwrap())
}

fn deleted(time: i64, conflict: Conflict) -> RowCopy {
    if conflict == Conflict::Lww {
        return RowCopy::Cells(deleted_row(time));
    }
    let seen = [dot(time)].into_iter().collect();
    RowCopy::Siblings(Siblings::from_parts(seen, Vec::new(), time).unwrap())
}

fn is_living(row: &RowCopy) -> bool {
    match row {
        RowCopy::Cells(row) => row.is_living(0),
        row => row.as_siblings().is_some_and(|row| !row.versions().is_empty()),
    }
}

impl World {
    /// Returns each node's data. The stale node received only some events. A missed event is newer
    /// than any earlier event that the node has for the same row.
    fn copies(&self) -> Vec<Copies> {
        let mut copies: Vec<Copies> = (0..self.nodes).map(|_| Copies::default()).collect();
        for (time, (event, is_heard)) in (1..).zip(&self.events) {
            for (node, copy) in copies.iter_mut().enumerate() {
                if node != self.stale || *is_heard {
                    copy.take(event, time, self.conflict);
                }
            }
        }
        copies
    }

    /// The oracle: the keys of the rows that are live after all events, computed row by row.
    fn expected(&self) -> BTreeSet<Bytes> {
        let all = (0..KEYS).flat_map(|at| (0..ROWS).map(move |row| (at, row)));
        let lives = |(at, row): &(usize, u8)| {
            let concerns = |event: &&(Event, bool)| match event.0 {
                Event::Insert { partition, row: changed }
                | Event::Delete { partition, row: changed } => (partition, changed) == (*at, *row),
                Event::DeleteRange { partition, from, to } => {
                    partition == *at && from <= *row && to.is_none_or(|to| *row < to)
                }
            };
            let last = self.events.iter().rfind(concerns);
            matches!(last, Some((Event::Insert { .. }, _)))
        };
        all.filter(lives).map(|(at, row)| partition(at).row(&[row]).into()).collect()
    }

    fn turn(&self, at: usize, among: usize) -> usize {
        self.turns[at % self.turns.len()] % among
    }

    /// Reads one segment at QUORUM. The down replica is discovered only when a request to it fails.
    fn read(
        &self,
        ring: &Ring,
        copies: &[Copies],
        segment: &ScanSegment,
        rows_max: u32,
    ) -> Result<RangePage, ReadError> {
        let placement = placement(ring);
        let partition = ring.partition_of(*segment.tokens.start());
        let tally = placement.tally(partition, Consistency::Quorum, "dc", &[]);
        let (mut gather, first) = ReplicaSelector::begin(placement.replicas(partition), tally);
        let mut asked: Vec<HostId> = first.to_vec();
        let mut pages = Vec::new();
        while !gather.is_met() {
            let Some(of) = asked.pop() else { return Err(gather.timeout()) };
            if of == host(self.down) {
                asked.extend(gather.on_failed(of));
                continue;
            }
            let number = (0..self.nodes).find(|number| host(*number) == of).unwrap();
            pages.push(copies[number].page(&segment.range, self.page_max.min(rows_max as usize)));
            gather.on_answer(of);
        }
        Ok(merge_pages(pages, Order::Forward).into())
    }

    /// Runs a scan for one page.
    fn scan(&self, ring: &Ring, copies: &[Copies], range: &KeyRange) -> MergedPage {
        let (tokens, _) = everything();
        let segments = cut(TABLE_EPOCH, ring, &placement(ring), &tokens, range);
        let (mut op, mut steps) = ScanOp::begin(segments, self.rows_max);
        let mut asked = Vec::new();
        for round in 0.. {
            for step in steps {
                match step {
                    ScanStep::Ask { segment, rows_max } => asked.push((segment, rows_max)),
                    ScanStep::Answer(outcome) => return outcome.unwrap().decoded().unwrap(),
                }
            }
            let (number, rows_max) = asked.swap_remove(self.turn(round, asked.len()));
            let page = self.read(ring, copies, op.segment(number), rows_max);
            steps = op.on_page(number, page);
        }
        unreachable!("every scan is answered")
    }
}

proptest! {
    #[test]
    fn a_scan_returns_exactly_the_live_rows_with_one_replica_stale_and_one_down(world in worlds()) {
        let ring = ring(world.nodes);
        let copies = world.copies();
        let (_, mut range) = everything();
        let mut shown = Vec::new();
        loop {
            let page = world.scan(&ring, &copies, &range);
            prop_assert!(page.rows.iter().all(|(key, _)| range.contains(key)));
            let living = page.rows.iter().filter(|(_, row)| is_living(row));
            shown.extend(living.map(|(key, _)| key.clone()));
            let Some(last) = page.resume_after else { break };
            prop_assert!(page.rows.len() >= world.rows_max as usize);
            prop_assert!(range.contains(&last));
            range = range.after(&last);
        }
        let expected: Vec<Bytes> = world.expected().into_iter().collect();
        prop_assert_eq!(shown, expected);
    }
}
