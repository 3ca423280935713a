//! Model-based test of an engine: random batches, with maintenance and restarts between them.
//!
//! After every step, all families must equal a sorted map, so damage to keys that the step did not
//! name is found too. Many steps empty the memtables, as backups and restarts do.
//!
//! `ENGINE_SEEDS` sets the number of seeds, and `ENGINE_SEED` the first one. A seed fixes the steps,
//! but not the timing of RocksDB's threads.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Barrier;
use std::time::Duration;
use std::{env, thread};

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use repair::cells::{Expiry, Row, WriteStamp, merge_encoded};
use ring::Token;
use schema::{KeyRange, Order, PartitionPrefix, TableEpoch};

use super::Lab;
use crate::fixture::{RowFormat, point};
use crate::store::engine::{Batch, Durability, Engine, Family, Recovery, Tier};

/// Concurrent committers have one table each, because commit lanes never share a key.
const TABLES: [u32; 3] = [1, 2, 3];

/// Each seed runs each step this often, in random order. A batch follows each of them.
const ROUNDS: usize = 4;

/// With one seed in four, the rows fill the memtables and several levels of `SSTables`.
const LARGE_VALUE_BYTES: usize = 48 << 10;

/// A series has enough points to fill a few blocks.
const SERIES_POINTS: u32 = 400;

/// The RocksDB engine writes this key itself, and verifies it when it is opened.
const INGESTIONS: &[u8] = b"ingestions";

const POLL_PAUSE: Duration = Duration::from_millis(1);

/// Runs all seeds, each on a new lab.
#[expect(clippy::disallowed_methods, reason = "long runs are configured by the environment")]
pub(in crate::store) fn check_seeds<L: Lab>(new_lab: impl Fn() -> L) {
    let setting =
        |name, default| env::var(name).map_or(default, |text| text.parse::<u64>().unwrap());
    let first = setting("ENGINE_SEED", 1);
    for seed in first..first + setting("ENGINE_SEEDS", 4) {
        eprintln!("ENGINE_SEED={seed}");
        let mut lab = new_lab();
        let mut model = Model::new(seed);
        if seed % 4 == 0 {
            lab.shrink_memtables();
            model.value_bytes = LARGE_VALUE_BYTES;
        }
        let packed_before = lab.packed_blocks();
        let mut steps = Step::ALL.repeat(ROUNDS);
        steps.shuffle(&mut model.random);
        for (number, step) in steps.into_iter().flat_map(|step| [step, Step::Commit]).enumerate() {
            model.run(step, &mut lab);
            model.check(lab.engine(), &format!("step {number} ({step:?})"));
        }
        assert!(
            packed_before.is_none() || lab.packed_blocks() > packed_before,
            "nothing is packed"
        );
    }
}

/// Takes all steps of a rewrite.
pub(in crate::store) fn rewrite(engine: &dyn Engine, part_bytes: u64) {
    let files = engine.maintenance();
    let sequence = engine.sequence();
    while !files.begin_rewrite(sequence).unwrap() {
        thread::sleep(POLL_PAUSE);
    }
    for family in Family::ALL {
        let mut start = Some(Bytes::new());
        while let Some(rest) = start.map(KeyRange::from) {
            start = files.rewrite_part(family, &rest, part_bytes).unwrap().end().cloned();
        }
    }
    let mut old = files.old_files().unwrap();
    while !old.is_empty() {
        thread::sleep(POLL_PAUSE);
        old = files.retire_files(&old).unwrap();
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Commit,
    CommitConcurrently,
    Ingest,
    Series,
    Reclaim,
    Flush,
    Compact,
    Rewrite,
    RewriteConcurrently,
    Checkpoint,
    Reopen,
    Crash,
}

impl Step {
    const ALL: [Self; 12] = [
        Self::Commit,
        Self::CommitConcurrently,
        Self::Ingest,
        Self::Series,
        Self::Reclaim,
        Self::Flush,
        Self::Compact,
        Self::Rewrite,
        Self::RewriteConcurrently,
        Self::Checkpoint,
        Self::Reopen,
        Self::Crash,
    ];
}

/// The rows of each family, by [`Family::index`].
pub(in crate::store) type Content = [BTreeMap<Bytes, Bytes>; Family::ALL.len()];

/// Generates changes, and keeps the content that they must lead to.
struct Model {
    content: Content,
    random: StdRng,
    /// The most bytes in a cell.
    value_bytes: usize,
    /// Values are slices of these bytes, which do not compress.
    noise: Bytes,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut noise = vec![0; 2 * LARGE_VALUE_BYTES];
        random.fill_bytes(&mut noise);
        Self { content: Content::default(), random, value_bytes: 200, noise: noise.into() }
    }

    fn run(&mut self, step: Step, lab: &mut impl Lab) {
        match step {
            Step::Commit => {
                let durability = self.pick(&[Durability::Synced, Durability::Unsynced]);
                lab.engine().commit(&self.batch(None), durability).unwrap();
            }
            Step::CommitConcurrently => self.commit_concurrently(lab),
            Step::Ingest => {
                let table = self.pick(&TABLES);
                self.ingestion(table)(lab.engine());
            }
            Step::Series => RowFormat::ALL.into_iter().for_each(|format| self.series(format, lab)),
            Step::Reclaim => {
                let table = self.pick(&TABLES);
                self.reclamation(table)(lab.engine());
            }
            Step::Flush => lab.flush(),
            Step::Compact => {
                let maintenance = lab.engine().maintenance();
                maintenance.compact(&self.range(None));
                maintenance.compact_emptied(self.family(), &self.range(None), 0).unwrap();
            }
            Step::Rewrite => {
                rewrite(lab.engine(), self.pick(&[1, u64::MAX]));
                let keys = self.content.each_ref().map(|rows| rows.len() as u64);
                assert_eq!(lab.table_entries().unwrap_or(keys), keys, "old versions have stayed");
            }
            Step::RewriteConcurrently => self.rewrite_concurrently(lab.engine()),
            Step::Checkpoint => {
                let is_equal = lab.checkpoint().is_none_or(|copy| copy == self.content);
                assert!(is_equal, "the checkpoint differs from the model");
            }
            Step::Reopen => lab.reopen(),
            Step::Crash => {
                lab.engine().sync().unwrap();
                lab.note_sync();
                lab.crash(0);
            }
        }
    }

    /// Changes each table on a thread of its own. A checkpoint that is taken meanwhile must have each
    /// table as it was between two of its changes.
    fn commit_concurrently(&mut self, lab: &impl Lab) {
        let lanes = TABLES.map(|table| {
            let mut states = vec![part_of(&self.content, table)];
            let mut changes = Vec::new();
            for _ in 0..4 {
                changes.push(self.change(table));
                states.push(part_of(&self.content, table));
            }
            (changes, states)
        });
        let engine = lab.engine();
        let start = Barrier::new(TABLES.len() + 1);
        let checkpoint = thread::scope(|scope| {
            for (changes, _) in &lanes {
                scope.spawn(|| {
                    start.wait();
                    for change in changes.as_slice() {
                        change(engine);
                    }
                });
            }
            start.wait();
            lab.checkpoint()
        });
        let Some(checkpoint) = checkpoint else { return };
        for (table, (_, states)) in TABLES.into_iter().zip(&lanes) {
            let is_known = states.contains(&part_of(&checkpoint, table));
            assert!(is_known, "table {table} of a concurrent checkpoint differs from the model");
        }
    }

    /// Rewrites the store beside batches and ingestions. No open snapshot may change.
    /// A reclamation is left out, because it may uncover keys beside any compaction.
    fn rewrite_concurrently(&mut self, engine: &dyn Engine) {
        let mut changes = Vec::new();
        for table in TABLES {
            changes.push(self.ingestion(table));
            changes.extend([self.commit(table), self.commit(table)]);
        }
        thread::scope(|scope| {
            scope.spawn(|| changes.iter().for_each(|change| change(engine)));
            let rewriting = scope.spawn(|| rewrite(engine, 1));
            while !rewriting.is_finished() {
                let snapshot = engine.snapshot(Tier::Disk).unwrap();
                let checksum = || {
                    let mut hasher = crc32fast::Hasher::new();
                    let mut visit = |key: &[u8], value: &[u8]| {
                        hasher.update(key);
                        hasher.update(value);
                        ControlFlow::Continue(())
                    };
                    snapshot.scan(&KeyRange::all(), Order::Forward, &mut visit).unwrap();
                    hasher.finalize()
                };
                let first = checksum();
                thread::sleep(10 * POLL_PAUSE);
                assert_eq!(checksum(), first, "a snapshot has changed");
            }
        });
    }

    /// Commits or ingests narrow rows, whose blocks are packed. They overlap those of earlier series.
    fn series(&mut self, format: RowFormat, lab: &impl Lab) {
        let table = self.pick(&TABLES);
        let prefix = TableEpoch { table, epoch: 0 };
        let partition = PartitionPrefix::new(prefix, Token::new(5), &[0xFF, format as u8]);
        let first = self.random.random_range(0..SERIES_POINTS);
        let mut points = BTreeMap::new();
        for number in first..first + SERIES_POINTS {
            let key = Bytes::from(partition.row(&u64::from(number).to_be_bytes()));
            points.insert(key, point(format, number + first));
        }
        if self.random.random() {
            return self.ingestion_of(table, Family::Rows, points)(lab.engine());
        }
        let rows = &mut self.content[Family::Rows.index()];
        let mut batch = Batch::default();
        for (key, value) in points {
            if self.random.random_ratio(1, 20) {
                rows.remove(&key);
                batch.delete(Family::Rows, key);
            } else if format == RowFormat::Lww {
                let merged = merge_encoded(rows.get(&key).map(AsRef::as_ref), [&value[..]]);
                rows.insert(key.clone(), merged.into());
                batch.merge(Family::Rows, key, value);
            } else {
                rows.insert(key.clone(), value.clone());
                batch.put(Family::Rows, key, value);
            }
        }
        lab.engine().commit(&batch, Durability::Synced).unwrap();
    }

    fn change(&mut self, table: u32) -> Change {
        match self.random.random_range(0..8) {
            0 => self.ingestion(table),
            1 => self.reclamation(table),
            _ => self.commit(table),
        }
    }

    fn commit(&mut self, table: u32) -> Change {
        let batch = self.batch(Some(table));
        Box::new(move |engine| engine.commit(&batch, Durability::Synced).unwrap())
    }

    fn ingestion(&mut self, table: u32) -> Change {
        let family = self.family();
        let rows: BTreeMap<_, _> =
            (0..self.size()).map(|_| (self.key(Some(table)), self.value(family))).collect();
        self.ingestion_of(table, family, rows)
    }

    fn ingestion_of(&mut self, table: u32, family: Family, rows: BTreeMap<Bytes, Bytes>) -> Change {
        self.content[family.index()].extend(rows.clone());
        Box::new(move |engine| {
            let mut rows = rows.iter().map(|(key, value)| (&key[..], &value[..]));
            let file = engine.write_sorted(family, TableEpoch::range_of_table(table), &mut rows);
            let file = file.unwrap();
            while !engine.ingest(&file).unwrap() {
                thread::sleep(POLL_PAUSE);
            }
        })
    }

    fn reclamation(&mut self, table: u32) -> Change {
        let family = self.family();
        let range = self.range(Some(table));
        self.content[family.index()].retain(|key, _| !range.contains(key));
        Box::new(move |engine| {
            engine.remove_range(family, &range).unwrap();
            engine.maintenance().reclaim_range(family, &range).unwrap();
        })
    }

    /// Returns a batch for one table or for any keys, and applies its calls to the model in order.
    fn batch(&mut self, table: Option<u32>) -> Batch {
        let mut batch = Batch::default();
        let size = self.size();
        for _ in 0..size {
            let family = self.family();
            // With more range deletions, the store would stay nearly empty.
            if self.random.random_ratio(2, size + 6) {
                self.delete_range(&mut batch, family, table);
                continue;
            }
            let key = self.key(table);
            let value = self.value(family);
            let rows = &mut self.content[family.index()];
            match self.random.random_range(0..6) {
                0 => {
                    rows.remove(&key);
                    batch.delete(family, key);
                }
                // No other family has a merge operator.
                1..4 if family == Family::Rows => {
                    let merged = merge_encoded(rows.get(&key).map(AsRef::as_ref), [&value[..]]);
                    rows.insert(key.clone(), merged.into());
                    batch.merge(family, key, value);
                }
                _ => {
                    rows.insert(key.clone(), value.clone());
                    batch.put(family, key, value);
                }
            }
        }
        batch
    }

    /// Deletes a range at once, or key by key as a purge does.
    fn delete_range(&mut self, batch: &mut Batch, family: Family, table: Option<u32>) {
        // A range of all tables could include `INGESTIONS`.
        let table = table.or_else(|| (family == Family::Local).then(|| self.pick(&TABLES)));
        let range = self.range(table);
        let rows = &mut self.content[family.index()];
        let removed: Vec<_> = rows.extract_if(.., |key, _| range.contains(key)).collect();
        if family == Family::Rows && self.random.random() {
            for (key, _) in removed {
                batch.delete(family, key);
            }
            batch.note_emptied(range);
        } else {
            batch.remove_range(family, range);
        }
    }

    /// Compares the whole store in both orders, and then some ranges and keys.
    fn check(&mut self, engine: &dyn Engine, step: &str) {
        assert_eq!(engine.maintenance().recovery(), Recovery::Whole, "{step}");
        if let Some(count) = engine.get(Family::Local, INGESTIONS).unwrap() {
            self.content[Family::Local.index()].insert(INGESTIONS.into(), count);
        }
        for family in Family::ALL {
            self.check_scan(engine, family, &KeyRange::all(), usize::MAX, step);
        }
        for _ in 0..16 {
            let family = self.family();
            let range = self.range(None);
            let limit = self.pick(&[0, 1, 3, 20, 20]);
            self.check_scan(engine, family, &range, limit, step);
        }
        for _ in 0..64 {
            let family = self.family();
            let key = self.key(None);
            let found = engine.get(family, &key).unwrap();
            let is_equal = found.as_ref() == self.content[family.index()].get(&key);
            assert!(is_equal, "{step}: {family:?} differs from the model in a read of {key:?}");
        }
    }

    fn check_scan(
        &self,
        engine: &dyn Engine,
        family: Family,
        range: &KeyRange,
        limit: usize,
        step: &str,
    ) {
        let later = self.content[family.index()].range::<Bytes, _>(range.start()..);
        let mut wanted: Vec<_> = later.take_while(|(key, _)| range.contains(key)).collect();
        for order in [Order::Forward, Order::Reverse] {
            let found = engine.rows(family, range, order, limit).unwrap();
            for at in 0..found.len().max(wanted.len().min(limit)) {
                let found = found.get(at).map(|(key, value)| (key, value));
                let wanted = wanted.get(at).copied().filter(|_| at < limit);
                assert!(
                    found == wanted,
                    "{step}: {family:?} differs from the model in {range:?}, {order:?}: \
                     row {at} has the key {:?}, and in the model {:?}",
                    found.map(|row| row.0),
                    wanted.map(|row| row.0),
                );
            }
            wanted.reverse();
        }
    }

    fn size(&mut self) -> u32 {
        let most = self.pick(&[4, 40, 500]);
        self.random.random_range(1..=most)
    }

    fn family(&mut self) -> Family {
        if self.random.random() { Family::Rows } else { self.pick(&Family::ALL) }
    }

    /// Neighbors share a token, and some partition keys contain zero bytes.
    fn partition(&mut self, table: Option<u32>) -> PartitionPrefix {
        let table = TableEpoch { table: table.unwrap_or_else(|| self.pick(&TABLES)), epoch: 0 };
        let number: u8 = self.random.random_range(0..24);
        PartitionPrefix::new(table, Token::new((number / 2).into()), &[number % 3, number])
    }

    fn row_key(&mut self, partition: &PartitionPrefix) -> Bytes {
        let clusterings: [&[u8]; 7] = [&[], &[0], &[7], &[7, 0], &[0xFF], &[0xFF; 16], &[0xFF; 40]];
        partition.row(self.pick(&clusterings)).into()
    }

    /// Without a table, some keys are too short to have a prefix for the Bloom filters.
    fn key(&mut self, table: Option<u32>) -> Bytes {
        if table.is_none() && self.random.random_ratio(1, 8) {
            let length = self.random.random_range(1..=3);
            return (0..length).map(|_| self.pick(&[0, 1, b'a', 0xFF])).collect();
        }
        let partition = self.partition(table);
        self.row_key(&partition)
    }

    /// Most ranges lie in one CQL partition, so that scans use the prefix filters. Some are empty.
    fn range(&mut self, table: Option<u32>) -> KeyRange {
        let partition = self.partition(table);
        let whole = table.map_or_else(KeyRange::all, TableEpoch::range_of_table);
        match self.random.random_range(0..24) {
            0 => whole,
            1 => whole.after(&self.key(table)),
            2..8 => KeyRange::between(self.key(table), self.key(table)),
            8..11 => KeyRange::prefix(self.key(table)),
            11..17 => KeyRange::between(self.row_key(&partition), self.row_key(&partition)),
            _ => partition.range(),
        }
    }

    /// Returns a row with one cell, or for another family a few bytes or none.
    fn value(&mut self, family: Family) -> Bytes {
        let start = self.random.random_range(0..LARGE_VALUE_BYTES);
        let most = if family == Family::Rows { self.value_bytes } else { 20 };
        let bytes = self.noise.slice(start..start + self.random.random_range(0..most));
        if family != Family::Rows {
            return bytes;
        }
        let stamp = WriteStamp { timestamp: self.random.random_range(0..100), operation: 1 };
        let mut row = Row::default();
        row.set(self.random.random_range(0..3), stamp, Expiry::Never, Some(bytes));
        row.encode().into()
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.random).unwrap()
    }
}

/// Does to an engine what the model has already done.
type Change = Box<dyn Fn(&dyn Engine) + Sync>;

fn part_of(content: &Content, table: u32) -> Content {
    let range = TableEpoch::range_of_table(table);
    content.clone().map(|mut rows| {
        rows.retain(|key, _| range.contains(key));
        rows
    })
}
