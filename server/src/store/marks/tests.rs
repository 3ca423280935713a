//! Tests the invariant of marks on both engines: a digest that counts as current includes every
//! write, in any interleaving of writes, scans and deletions of dropped tables.

use std::path::Path;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use ring::Token;
use schema::{Order, RowKey};

use super::super::commit::{Committer, Mutation};
use super::super::engine::Engine;
use super::super::rocks::RocksOptions;
use super::super::simulated::{MemoryDisk, Room};
use super::super::{OpenStore, open};
use super::*;
use crate::faults::Faults;
use crate::fixture::{mutation, open_store};

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 1, epoch: 2 };
const ENDED: TableEpoch = TableEpoch { table: 1, epoch: 1 };

/// An event in slice 0 or 1.
#[derive(Clone, Copy, Debug)]
enum Event {
    Write(usize),
    /// The digest of the slice reads the sequence number.
    Begin(usize),
    /// The digest scans the slice.
    Scan(usize),
    /// The digest is cached.
    Keep(usize),
    /// The rows of an old table epoch are deleted outside the commit loop.
    Remove,
}

/// The rows of a slice. Each write stores a unique number, so all states differ.
type Content = Vec<(bytes::Bytes, bytes::Bytes)>;

#[derive(Clone, Default)]
struct Digesting {
    sequence: Option<u64>,
    content: Option<Content>,
    kept: Option<(u64, Content)>,
}

fn key(table_epoch: TableEpoch, slice: usize) -> RowKey {
    let first = *Slice::of(Token::MIN).tokens().end();
    let token = if slice == 0 { first } else { Token::new(first.value() + 1) };
    RowKey::new(table_epoch, token, b"k", b"")
}

fn write(key: RowKey, number: u64) -> impl Mutation<Answer = ()> {
    mutation(move |txn| txn.put(Family::Rows, key, number.to_be_bytes().to_vec()))
}

struct World {
    engine: Arc<dyn Engine>,
    committer: Committer,
    writes: u64,
    slices: [Digesting; 2],
}

impl World {
    fn new(opened: OpenStore) -> Self {
        let engine = Arc::clone(&opened.engine);
        let committer = Committer::new(opened, Faults::NONE).unwrap();
        Self { engine, committer, writes: 0, slices: Default::default() }
    }

    fn in_memory() -> Self {
        Self::new(open_store(&MemoryDisk::new(), 1))
    }

    fn on_disk(home: &Path) -> Self {
        let options = RocksOptions { floor_bytes: 0, reserve_bytes: 0, ..RocksOptions::default() };
        Self::new(open(home, &options, &mut || 1).unwrap())
    }

    fn write(&mut self, table_epoch: TableEpoch, slice: usize) {
        self.writes += 1;
        self.committer.run(write(key(table_epoch, slice), self.writes)).unwrap();
    }

    fn content(&self, slice: usize) -> Content {
        let token = key(TABLE_EPOCH, slice).token();
        let range = TABLE_EPOCH.range_of_tokens(&Slice::of(token).tokens());
        self.engine.rows(Family::Rows, &range, Order::Forward, usize::MAX).unwrap()
    }

    fn mark(&self, slice: usize) -> u64 {
        let slice = Slice::of(key(TABLE_EPOCH, slice).token());
        self.committer.marks().of(TABLE_EPOCH, &slice.tokens())[0]
    }

    fn happen(&mut self, happening: Event) {
        match happening {
            Event::Write(slice) => self.write(TABLE_EPOCH, slice),
            Event::Remove => {
                self.write(ENDED, 0);
                self.engine.remove_range(Family::Rows, &ENDED.range()).unwrap();
            }
            Event::Begin(slice) => {
                let kept = self.slices[slice].kept.take();
                let sequence = Some(self.engine.sequence());
                self.slices[slice] = Digesting { sequence, content: None, kept };
            }
            Event::Scan(slice) => {
                if self.slices[slice].sequence.is_some() {
                    self.slices[slice].content = Some(self.content(slice));
                }
            }
            Event::Keep(slice) => {
                let digesting = &mut self.slices[slice];
                let Some(content) = digesting.content.take() else { return };
                digesting.kept = Some((digesting.sequence.take().unwrap(), content));
            }
        }
    }

    /// Whether every digest that counts as current matches its slice.
    fn holds(&self) -> bool {
        (0..2).all(|slice| match &self.slices[slice].kept {
            Some((sequence, content)) if self.mark(slice) <= *sequence => {
                *content == self.content(slice)
            }
            _ => true,
        })
    }
}

fn happenings() -> impl Strategy<Value = Vec<Event>> {
    let slice = || 0..2_usize;
    vec(
        prop_oneof![
            slice().prop_map(Event::Write),
            slice().prop_map(Event::Begin),
            slice().prop_map(Event::Scan),
            slice().prop_map(Event::Keep),
            Just(Event::Remove),
        ],
        0..24,
    )
}

proptest! {
    #[test]
    fn a_current_digest_includes_every_write(happenings in happenings()) {
        let mut world = World::in_memory();
        for happening in happenings {
            world.happen(happening);
            prop_assert!(world.holds());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_current_digest_includes_every_write_on_rocksdb(happenings in happenings()) {
        let home = tempfile::tempdir().unwrap();
        let mut world = World::on_disk(home.path());
        for happening in happenings {
            world.happen(happening);
            prop_assert!(world.holds());
        }
    }
}

#[test]
fn a_digest_of_an_unchanged_slice_is_current() {
    let home = tempfile::tempdir().unwrap();
    for mut world in [World::in_memory(), World::on_disk(home.path())] {
        for happening in [Event::Write(0), Event::Begin(0), Event::Scan(0)] {
            world.happen(happening);
        }
        world.happen(Event::Keep(0));
        world.happen(Event::Write(1));
        world.happen(Event::Remove);
        let (sequence, _) = world.slices[0].kept.clone().unwrap();
        assert!(world.mark(0) > 0 && world.mark(0) <= sequence, "it need not be read again");
        assert!(world.mark(1) > sequence);
    }
}

#[test]
fn a_mark_is_raised_before_the_result_even_if_the_commit_fails() {
    let disk = MemoryDisk::new();
    let mut world = World::new(open_store(&disk, 1));
    let sequence = world.engine.sequence();
    disk.set_room(Room::ReserveOnly);
    assert!(world.committer.run(write(key(TABLE_EPOCH, 0), 1)).is_err());
    assert_eq!(world.mark(0), 0, "it was refused before anything was tried");
    disk.set_room(Room::Ample);
    world.write(TABLE_EPOCH, 0);
    assert!(world.mark(0) > sequence);
    let before = world.mark(0);
    disk.set_syncs_fail(true);
    assert!(world.committer.run(write(key(TABLE_EPOCH, 0), 2)).is_err());
    assert!(world.mark(0) > before, "the write may have been applied");
}

#[test]
fn every_slice_has_its_own_mark() {
    let marks = Marks::default();
    let first = |number: usize| *Slice::of_place((number as u64) << 50).tokens().start();
    let batch = |number| {
        let mut batch = Batch::default();
        batch.put(Family::Rows, RowKey::new(TABLE_EPOCH, first(number), b"k", b""), "row");
        batch.put(Family::Rows, &b"no key"[..], "row");
        batch
    };
    for (number, sequence) in [(0, 10), (63, 20), (64, 30), (200, 40), (16_383, 50)] {
        marks.raise(&batch(number), [], sequence);
        marks.raise(&batch(number), [], sequence - 1);
    }
    let of = |table_epoch, from, to| marks.of(table_epoch, &(first(from)..=first(to)));
    let all = of(TABLE_EPOCH, 0, 16_383);
    let marked: Vec<_> = (0..).zip(&all).filter(|(_, mark)| **mark > 0).collect();
    assert_eq!(marked, [(0, &10), (63, &20), (64, &30), (200, &40), (16_383, &50)]);
    for (from, to) in [(0, 0), (1, 62), (62, 65), (63, 63), (64, 200), (65, 300), (201, 16_383)] {
        assert_eq!(of(TABLE_EPOCH, from, to), all[from..=to]);
        let total = marks.total(TABLE_EPOCH, &(first(from)..=first(to)));
        assert_eq!(total, all[from..=to].iter().sum::<u64>());
    }
    assert_eq!(of(ENDED, 0, 16_383), vec![0; 16_384]);
    marks.retain(|table_epoch| table_epoch != TABLE_EPOCH);
    assert_eq!(of(TABLE_EPOCH, 0, 16_383), vec![0; 16_384]);
}
