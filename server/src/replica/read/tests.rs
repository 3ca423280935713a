//! Threads read and write a RocksDB store with several lanes and tiny caches. The simulation has
//! neither RocksDB nor threads, so it cannot find what this test finds.
//!
//! Each CQL partition has one writer, which records a model of it for every commit. A read must
//! equal the model of a commit between its start and its end. That commit must not be older than
//! one that an earlier read has seen. The seed fixes the operations, but not their interleaving.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;

use bytes::Bytes;
use futures::executor::block_on;
use parking_lot::Mutex;
use repair::cells::{Expiry, Ranges, Row, WriteStamp};
use repair::changes::Cause;
use ring::Token;
use schema::Conflict::Lww;
use schema::{
    IndexSearch, KeyRange, Order, PartitionPrefix, RowCopy, RowKey, TableEpoch, TermRange,
};

use crate::clock::Random;
use crate::faults::Faults;
use crate::fixture::{range_tombstone, replica_of};
use crate::replica::index::tests::snapshot;
use crate::replica::{EncodedPage, LocalSearch, PageQuery, Replica, SearchQuery};
use crate::row_list::RowList;
use crate::store::commit::QueueLimits;
use crate::store::engine::Family;
use crate::store::rocks::RocksOptions;

const STEPS: i64 = 200;
const READERS: usize = 3;

/// The table with an index. Its rows are never ingested.
const INDEXED: TableEpoch = TableEpoch { table: 0, epoch: 0 };
const PLAIN: TableEpoch = TableEpoch { table: 1, epoch: 0 };

/// Rows have numbers. The regular ones are enough for a shadowed span of the range index.
const STATIC: u8 = 0;
const REGULAR: Range<u8> = 1..90;
/// The rows that most batches write.
const HOT: [u8; 3] = [1, 2, 89];
/// The rows that only ingestions write.
const GAP: Range<u8> = 40..44;

/// A CQL partition after one commit.
#[derive(Clone, Default)]
struct Model {
    /// The timestamp of each stored row, from which its content follows.
    rows: BTreeMap<u8, i64>,
    tombstones: Ranges,
}

struct Partition<'a> {
    replica: &'a Arc<Replica>,
    table: TableEpoch,
    prefix: PartitionPrefix,
    /// The id of the indexed column.
    column: u32,
    /// A model for each commit that has started.
    history: Mutex<Vec<Arc<Model>>>,
    /// The last commit that has been acknowledged or seen.
    visible: AtomicUsize,
}

impl Model {
    fn deletion(&self, row: u8) -> Option<i64> {
        self.tombstones.at(&[row]).filter(|_| row != STATIC)
    }

    /// Returns the live ones among `rows`, with their timestamps.
    fn live(&self, rows: impl Iterator<Item = u8>) -> Vec<(u8, i64)> {
        let stored = rows.filter_map(|row| Some((row, *self.rows.get(&row)?)));
        stored.filter(|(row, timestamp)| Some(*timestamp) > self.deletion(*row)).collect()
    }
}

impl Partition<'_> {
    fn key(&self, row: u8) -> RowKey {
        if row == STATIC { self.prefix.static_row() } else { self.prefix.row(&[row]) }
    }

    fn number(key: &[u8]) -> u8 {
        key[key.len() - 1]
    }

    fn range(&self, rows: &Range<u8>) -> KeyRange {
        if rows.len() == 1 {
            return KeyRange::single(self.key(rows.start).as_ref());
        }
        KeyRange::between(self.key(rows.start), self.key(rows.end))
    }

    /// Returns a row that replaces all older ones. Some are too large for the row cache.
    fn row(&self, timestamp: i64) -> Row {
        let stamp = WriteStamp { timestamp, operation: 0 };
        let mut row = Row::default();
        row.delete(timestamp - 1);
        row.mark(stamp, Expiry::Never);
        let element = vec![0, 0, 0, is_match(timestamp).into()];
        row.set_element(self.column, element.into(), stamp, Expiry::Never, Some(Bytes::new()));
        let filler = vec![0; if timestamp % 7 == 0 { 600 } else { 1 }];
        row.set(self.column + 1, stamp, Expiry::Never, Some(filler.into()));
        row
    }

    fn write(&self, random: &Random, timestamp: i64) {
        let filled = || REGULAR.filter(|row| !GAP.contains(row));
        let change = |rows: &mut dyn Iterator<Item = u8>, deleted: Range<u8>, at: i64| {
            let tombstones = range_tombstone(&[deleted.start], Some(&[deleted.end]), at);
            Model { rows: rows.map(|row| (row, timestamp)).collect(), tombstones }
        };
        let hot = &mut HOT.into_iter().chain([STATIC]).filter(|_| random.below(8) > 0);
        match random.below(24) {
            0 => self.remove(&self.prefix.range_with_static()),
            1 => self.replica.engine.maintenance().compact(&self.prefix.range_with_static()),
            2 | 3 => self.merge(&change(&mut filled(), 0..0, 0), None),
            4 | 5 => self.merge(&change(&mut { GAP }, 0..0, 0), Some(self.range(&GAP))),
            6 => self.merge(&change(&mut filled(), 2..80, timestamp), Some(self.prefix.range())),
            7..14 => self.merge(&change(hot, 0..0, 0), None),
            14 | 15 => self.merge(&change(hot, 2..50, timestamp), None),
            _ => self.merge(&change(hot, REGULAR, timestamp - 1), None),
        }
        self.read_all();
    }

    /// Merges a change in one commit. With a `file` range, it empties that and ingests the change.
    fn merge(&self, change: &Model, file: Option<KeyRange>) {
        let head = Some(&change.tombstones).filter(|tombstones| !tombstones.is_empty());
        let head =
            head.map(|tombstones| (self.prefix.as_bytes().clone(), tombstones.encode().into()));
        let rows = change
            .rows
            .iter()
            .map(|(row, at)| (self.key(*row).into(), self.row(*at).encode().into()));
        let rows: Vec<(Bytes, Bytes)> = head.into_iter().chain(rows).collect();
        let update = |model: &mut Model| {
            model.rows.extend(&change.rows);
            model.tombstones.merge(&change.tombstones);
        };
        let Some(range) = file.filter(|_| self.table == PLAIN) else {
            return self
                .commit(update, || block_on(self.replica.apply(rows, Cause::Write, &[])).unwrap());
        };
        self.remove(&range);
        // The caches and the range index learn that the range is empty.
        self.read_all();
        let body = RowList::from_iter(rows).into_body();
        let span = RowList::span(&body).unwrap();
        self.commit(update, || assert!(block_on(self.replica.load(&span, vec![body])).unwrap()));
    }

    /// Deletes stored keys, as a cleanup does.
    fn remove(&self, range: &KeyRange) {
        let update = |model: &mut Model| {
            model.rows.retain(|row, _| !range.contains(self.key(*row).as_ref()));
            if range.contains(self.prefix.as_bytes()) {
                model.tombstones = Ranges::default();
            }
        };
        self.commit(update, || self.replica.engine.remove_range(Family::Rows, range).unwrap());
    }

    fn commit(&self, update: impl FnOnce(&mut Model), commit: impl FnOnce()) {
        let mut history = self.history.lock();
        let number = history.len();
        let mut model = Model::clone(&history[number - 1]);
        update(&mut model);
        history.push(Arc::new(model));
        drop(history);
        commit();
        self.visible.fetch_max(number, SeqCst);
    }

    fn read(&self, random: &Random) {
        let reader = self.replica.reader();
        let order = [Order::Forward, Order::Reverse][random.below(2)];
        let rows_max = [2, 6][random.below(2)];
        let row = [STATIC, HOT[0], HOT[1], HOT[2], GAP.start][random.below(5)];
        let mut parts = [STATIC..1, 1..2, 2..4, GAP, 88..90];
        match random.below(12) {
            0 => self.read_page(STATIC..REGULAR.end, order, rows_max, random.below(2) == 0),
            1 => self.read_page(1..3, order, rows_max, random.below(2) == 0),
            2 => {
                let ranges = parts.each_ref().map(|part| self.range(part));
                let read = || reader.select(Lww, &ranges, rows_max).unwrap().into();
                self.check_page("selection", &parts, Order::Forward, read);
            }
            3 => {
                if order == Order::Reverse {
                    parts[1..].reverse();
                }
                let ranges = parts.each_ref().map(|part| self.range(part));
                let read = || reader.slices(Lww, &ranges, order, rows_max).unwrap();
                self.check_page("slices", &parts, order, read);
            }
            4 if self.table == INDEXED => self.search(),
            4..8 => {
                let read = || reader.digest(Lww, &self.key(row)).unwrap();
                self.check("digest", read, |model, _| self.expected(model, row).digest());
            }
            _ => {
                let read =
                    || reader.fetch(Lww, &self.key(row)).unwrap().unwrap_or(RowCopy::new(Lww));
                self.check("point read", read, |model, _| self.expected(model, row));
            }
        }
    }

    fn expected(&self, model: &Model, number: u8) -> RowCopy {
        let mut row = model.rows.get(&number).map(|cell| self.row(*cell)).unwrap_or_default();
        model.deletion(number).inspect(|deletion| row.delete(*deletion));
        RowCopy::Cells(row)
    }

    fn read_all(&self) {
        self.read_page(STATIC..REGULAR.end, Order::Forward, u32::MAX, true);
    }

    fn read_page(&self, rows: Range<u8>, order: Order, rows_max: u32, omits_shadowed: bool) {
        let query =
            PageQuery { conflict: Lww, range: self.range(&rows), order, rows_max, omits_shadowed };
        let kind = if omits_shadowed { "page" } else { "stored page" };
        self.check_page(kind, &[rows], order, || self.replica.reader().page(&query).unwrap());
    }

    fn search(&self) {
        let index = self.replica.indexes().all().remove(0);
        let mut terms = Vec::new();
        let rows = 1..4;
        let visit = &mut |term: &[u8]| terms.push(TermRange::of_term(term));
        index.indexer.terms(self.key(1).as_bytes(), &self.row(1).encode().into(), visit).unwrap();
        let query = Arc::new(SearchQuery::Terms(IndexSearch { index: index.id(), terms }));
        let search = LocalSearch {
            table_epoch: INDEXED,
            ranges: vec![self.range(&rows)],
            query,
            keys_max: 9,
        };
        let read = || block_on(self.replica.indexes().search(search)).unwrap().unwrap().keys;
        self.check("search", read, |model, _| {
            let matches = model.live(rows.clone()).into_iter().filter(|(_, cell)| is_match(*cell));
            matches.map(|(row, _)| self.key(row).into()).collect()
        });
    }

    /// Checks the live rows of a page, up to the row at which it was cut.
    fn check_page(
        &self,
        kind: &str,
        parts: &[Range<u8>],
        order: Order,
        read: impl FnOnce() -> Arc<EncodedPage>,
    ) {
        let read = || {
            let page = read().decode(Lww).unwrap();
            let mut found = Model::default();
            page.heads.iter().for_each(|(_, ranges)| found.tombstones.merge(ranges));
            for (key, row) in &page.rows {
                found.rows.extend(
                    row.as_cells().unwrap().marked().map(|marked| (Self::number(key), marked.0)),
                );
            }
            let mut rows = page.rows.iter().map(|(key, _)| Self::number(key));
            (found.live(rows.clone()), rows.next_back().filter(|_| page.has_more))
        };
        self.check(kind, read, |model, (_, cut)| {
            let mut rows = Vec::new();
            for part in parts.iter().cloned() {
                match order {
                    Order::Forward => rows.extend(part),
                    Order::Reverse => rows.extend(part.rev()),
                }
            }
            let spanned = rows.split_inclusive(|row| Some(*row) == *cut).next().unwrap();
            (model.live(spanned.iter().copied()), *cut)
        });
    }

    fn check<T: PartialEq + Debug>(
        &self,
        kind: &str,
        read: impl FnOnce() -> T,
        expect: impl Fn(&Model, &T) -> T,
    ) {
        let first = self.visible.load(SeqCst);
        let found = read();
        let models = self.history.lock()[first..].to_vec();
        let allowed = || models.iter().map(|model| expect(model, &found));
        let Some(later) = allowed().position(|expected| expected == found) else {
            panic!(
                "{kind} after commit {first}: {found:?} is not in {:?}",
                allowed().collect::<Vec<_>>()
            );
        };
        self.visible.fetch_max(first + later, SeqCst);
    }
}

/// Whether the index search finds a row with this timestamp.
fn is_match(timestamp: i64) -> bool {
    timestamp % 3 != 0
}

fn run(seed: u64, cache_bytes: usize) {
    let home = tempfile::tempdir().unwrap();
    let random = Random::seeded(seed);
    let options =
        RocksOptions { cache_bytes: 256 << 10, log_bytes_max: 64 << 10, ..RocksOptions::default() };
    let mut opened = crate::store::open(home.path(), &options, &mut || 7).unwrap();
    opened.add_cache(cache_bytes, Faults::NONE);
    let (replica, lanes) = replica_of(opened, QueueLimits { lanes: 3, ..QueueLimits::default() });
    let lanes = lanes.spawn(|failure| panic!("{failure}")).unwrap();
    let replica = &Arc::new(replica.in_pieces_of(Some(100)).with_partition_cache(4 * cache_bytes));
    block_on(replica.indexes().follow(&snapshot(true))).unwrap();
    let index = replica.indexes().all().remove(0);
    while block_on(replica.indexes().build_piece(&index)).unwrap() {}
    let partitions = [(INDEXED, 0), (PLAIN, 1), (PLAIN, 2)].map(|(table, token)| Partition {
        replica,
        table,
        prefix: PartitionPrefix::new(table, Token::new(token), &[0; 4]),
        column: index.definition.index.as_index().unwrap().column.0,
        history: Mutex::new(vec![Arc::default()]),
        visible: AtomicUsize::new(0),
    });
    let partitions = &partitions;
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..READERS {
            let random = Random::seeded(random.next_u64());
            scope.spawn(move || {
                while !is_over.load(SeqCst) {
                    partitions[random.below(partitions.len())].read(&random);
                }
            });
        }
        let writers = partitions.each_ref().map(|partition| {
            let random = Random::seeded(random.next_u64());
            scope.spawn(move || (1..=STEPS).for_each(|step| partition.write(&random, 2 * step)))
        });
        let outcomes = writers.map(|writer| writer.join().is_ok());
        is_over.store(true, SeqCst);
        assert!(!outcomes.contains(&false), "a writer of seed {seed} has failed");
    });
    replica.commits.stop();
    lanes.join().unwrap();
}

#[test]
fn concurrent_reads_equal_the_model_at_one_commit() {
    run(1, 64 << 10);
    // This row cache is too small for any row.
    run(2, 8 << 10);
}
