mod views;

use std::collections::{BTreeMap, BTreeSet};

use repair::cells::{Expiry, Row, WriteStamp};
use repair::changes::Cause;
use ring::{StoreId, Token};
use schema::testing::{after, create_keyspace, formed};
use schema::{
    Analyzer, ColumnKind, Conflict, Index, IndexClass, IndexTarget, Order, RowKey, Snapshot,
    TermRange,
};
use types::CqlType;

use super::*;
use crate::clock::Random;
use crate::fixture::{create_table_with, open_store, range_tombstone, running_replica};
use crate::row_list::RowList;
use crate::store::commit::CleanIndex;
use crate::store::simulated::{MemoryDisk, Room};

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 0, epoch: 0 };
const INDEX: IndexId = IndexId(1);

/// A replica with the LWW table `(k int, c int, v set<int>)`, and an index on the elements of `v`.
struct Lab {
    replica: Arc<Replica>,
    snapshot: Snapshot,
    timestamp: i64,
}

impl Lab {
    fn open(disk: &MemoryDisk) -> Self {
        let replica = running_replica(open_store(disk, 7)).in_pieces_of(Some(3));
        Self { replica: Arc::new(replica), snapshot: snapshot(true), timestamp: 0 }
    }

    async fn with_index() -> Self {
        let lab = Self::open(&MemoryDisk::new());
        lab.build().await;
        lab
    }

    fn index(&self) -> Arc<LocalIndex> {
        self.replica.indexes().all().remove(0)
    }

    async fn build(&self) {
        self.replica.indexes().follow(&self.snapshot).await.unwrap();
        while self.replica.indexes().build_piece(&self.index()).await.unwrap() {}
    }

    async fn sweep(&self) {
        let mut sweep = Sweep::new(self.index(), false);
        while self.replica.indexes().sweep_piece(&mut sweep).await.unwrap() {}
    }

    /// Returns the operand that replaces the set.
    fn operand(&mut self, elements: impl IntoIterator<Item = i32>) -> Bytes {
        self.timestamp += 2;
        let stamp = WriteStamp { timestamp: self.timestamp, operation: 0 };
        let mut row = Row::default();
        let column = self.snapshot.table("app", "t").unwrap().indexes[0].column.0;
        row.delete(self.timestamp - 1);
        for element in elements {
            let path = Bytes::copy_from_slice(&element.to_be_bytes());
            row.set_element(column, path, stamp, Expiry::Never, Some(Bytes::new()));
        }
        row.encode().into()
    }

    async fn write(&mut self, row: u32, elements: impl IntoIterator<Item = i32>) {
        let operand = self.operand(elements);
        self.replica.apply(vec![(key(row), operand)], Cause::Write, &[]).await.unwrap();
    }

    /// Returns the search for the elements from `low` to `high`, inclusive.
    fn query(&mut self, low: i32, high: i32) -> Arc<SearchQuery> {
        let mut term = |element| {
            let operand = self.operand([element]);
            let mut term = Vec::new();
            self.index()
                .indexer
                .terms(&key(0), &operand, &mut |found| term = found.to_vec())
                .unwrap();
            TermRange::of_term(&term)
        };
        let terms = vec![TermRange { start: term(low).start, end: term(high).end }];
        Arc::new(SearchQuery::Terms(IndexSearch { index: INDEX, terms }))
    }

    /// Returns the keys of all pages, or `None` if the index declines.
    async fn find(&mut self, (low, high): (i32, i32), keys_max: u32) -> Option<Vec<Bytes>> {
        let query = self.query(low, high);
        let mut range = TABLE_EPOCH.range();
        let mut keys = Vec::new();
        loop {
            let ranges = vec![range.clone()];
            let query = Arc::clone(&query);
            let search = LocalSearch { table_epoch: TABLE_EPOCH, ranges, query, keys_max };
            let found = self.replica.indexes().search(search).await.unwrap()?;
            assert!(found.keys.len() <= keys_max as usize);
            keys.extend(found.keys);
            let Some(frontier) = found.frontier else { return Some(keys) };
            range = range.after(&frontier);
        }
    }

    fn entries(&self) -> Vec<Bytes> {
        let range = entry::range(INDEX);
        let all = self.replica.engine.rows(Family::Derived, &range, Order::Forward, usize::MAX);
        all.unwrap().into_iter().map(|(key, _)| key).collect()
    }
}

pub(in crate::replica) fn snapshot(has_index: bool) -> Snapshot {
    let ty = CqlType::Set(Box::new(CqlType::Int));
    let create = create_table_with(|spec| {
        let clustering = ColumnKind::Clustering(0, types::Order::Ascending);
        spec.conflict = Some(Conflict::Lww);
        spec.columns[1].2 = ty.clone();
        spec.columns.insert(1, ("c".to_owned(), clustering, CqlType::Int));
    });
    let mut value = after(formed(), &[create_keyspace("app", 3), create]);
    let keyspace = Arc::make_mut(&mut value.schema).keyspaces.get_mut("app").unwrap();
    let table = keyspace.tables.get_mut("t").unwrap();
    let index = Index {
        id: INDEX,
        name: "by_v".to_owned(),
        column: table.column("v").unwrap().id,
        ty,
        target: IndexTarget::Values,
        class: IndexClass::Sai,
        analyzer: Analyzer::default(),
        similarity: None,
        options: BTreeMap::new(),
    };
    table.indexes.extend(has_index.then_some(index));
    Snapshot::new(value).unwrap()
}

/// Four rows share a CQL partition, and the partitions are spread over the ring.
fn key(row: u32) -> Bytes {
    let token = Token::new(u64::from(row / 4).wrapping_mul(0x9E37_79B9_7F4A_7C15).cast_signed());
    RowKey::new(TABLE_EPOCH, token, &(row / 4).to_be_bytes(), &(row % 4).to_be_bytes()).into()
}

#[tokio::test]
async fn searches_find_exactly_the_matching_rows_and_a_sweep_leaves_exactly_their_entries() {
    let mut lab = Lab::open(&MemoryDisk::new());
    let random = Random::seeded(45);
    let below = |end| u16::try_from(random.below(end)).unwrap();
    let mut rows: BTreeMap<Bytes, BTreeSet<i32>> = BTreeMap::new();
    for step in 0..3_000 {
        let row = below(900).into();
        let elements: BTreeSet<i32> = (0..below(4)).map(|_| below(12).into()).collect();
        lab.write(row, elements.clone()).await;
        rows.insert(key(row), elements);
        match step {
            ..500 => {}
            500 => lab.replica.indexes().follow(&lab.snapshot).await.unwrap(),
            _ if lab.replica.indexes().build_piece(&lab.index()).await.unwrap() => {}
            _ if step % 40 == 0 => {
                let low = i32::from(below(12));
                let high = low + i32::from(below(3));
                let matching =
                    rows.iter().filter(|(_, elements)| elements.range(low..=high).next().is_some());
                let expected = matching.map(|(key, _)| key.clone()).collect();
                assert_eq!(lab.find((low, high), 1 + u32::from(below(50))).await, Some(expected));
            }
            _ => {}
        }
    }
    assert!(lab.index().counts.is_sweep_due() && !lab.index().suspects.take().is_empty());
    lab.sweep().await;
    let terms: usize = rows.values().map(BTreeSet::len).sum();
    assert_eq!(lab.entries().len(), terms);
    assert_eq!(lab.index().counts.entries(), terms as u64);
}

#[tokio::test]
async fn a_sweep_keeps_up_with_overwrites_between_its_pieces() {
    const ROWS: u32 = 5_000;
    let mut lab = Lab::with_index().await;
    let mut sweep = None;
    for value in 0..12 {
        let rows = (0..ROWS).map(|row| (key(row), lab.operand([value]))).collect();
        lab.replica.apply(rows, Cause::Write, &[]).await.unwrap();
        assert!(lab.entries().len() <= 3 * ROWS as usize, "round {value}");
        let running = sweep.get_or_insert_with(|| Sweep::new(lab.index(), true));
        if !lab.replica.indexes().sweep_piece(running).await.unwrap() {
            sweep = None;
        }
    }
}

#[tokio::test]
async fn an_index_that_is_being_dropped_needs_no_urgent_sweep() {
    let mut lab = Lab::with_index().await;
    for value in 0..100 {
        lab.write(0, [value]).await;
    }
    assert!(lab.replica.indexes().is_sweep_urgent(&lab.index()));
    lab.index().retire();
    assert!(!lab.replica.indexes().is_sweep_urgent(&lab.index()));
}

#[tokio::test]
async fn the_number_of_entries_falls_during_a_sweep() {
    let mut lab = Lab::with_index().await;
    for value in 0..2 {
        let rows = (0..17_000).map(|row| (key(row), lab.operand([value]))).collect();
        lab.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    }
    let mut sweep = Sweep::new(lab.index(), true);
    assert!(lab.replica.indexes().sweep_piece(&mut sweep).await.unwrap());
    assert!(lab.entries().len() < 34_000);
    assert_eq!(lab.index().counts.entries(), lab.entries().len() as u64);
}

#[tokio::test]
async fn a_build_resumes_after_a_crash_and_starts_again_under_a_new_store_id() {
    let disk = MemoryDisk::new();
    let mut lab = Lab::open(&disk);
    for row in 0..9 {
        lab.write(row, [1]).await;
    }
    lab.replica.indexes().follow(&lab.snapshot).await.unwrap();
    lab.replica.indexes().build_piece(&lab.index()).await.unwrap();
    let rest = lab.index().unbuilt();
    assert_eq!(lab.find((1, 1), 99).await, None);
    disk.crash(0);

    let mut lab = Lab { timestamp: lab.timestamp, ..Lab::open(&disk) };
    assert_eq!(lab.index().unbuilt(), rest);
    for row in 0..9 {
        lab.write(row, [2]).await;
    }
    lab.build().await;
    assert_eq!(lab.find((2, 2), 99).await.unwrap().len(), 9);

    lab.replica.commits.renew(StoreId(8)).await.unwrap();
    assert_eq!(lab.find((2, 2), 99).await, None);
    lab.build().await;
    assert_eq!(lab.entries().len(), 9);
    lab.replica.indexes().follow(&snapshot(false)).await.unwrap();
    assert_eq!(
        lab.replica.engine.rows(Family::Derived, &KeyRange::all(), Order::Forward, 1),
        Ok(Vec::new())
    );
}

#[tokio::test]
async fn an_entry_stays_if_its_value_has_returned_or_is_only_under_a_range_tombstone() {
    let mut lab = Lab::with_index().await;
    lab.write(1, [1]).await;
    let entries = lab.entries();
    lab.write(1, [2]).await;
    lab.write(1, [1]).await;
    assert_eq!(lab.replica.commits.commit(CleanIndex { index: lab.index(), entries }).await, Ok(0));

    let ranges = range_tombstone(b"", None, lab.timestamp);
    let prefix = RowKey::read(key(1)).unwrap().partition().as_bytes().clone();
    lab.replica.apply(vec![(prefix, ranges.encode().into())], Cause::Write, &[]).await.unwrap();
    assert_eq!(lab.find((1, 1), 9).await, Some(Vec::new()));
    assert_eq!(lab.index().suspects.take(), [] as [Bytes; 0]);
    lab.sweep().await;
    assert_eq!(lab.entries().len(), 1);

    // The purge writes the deletion into the row.
    let deletion = lab.operand([]);
    lab.replica.apply(vec![(key(1), deletion)], Cause::Write, &[]).await.unwrap();
    lab.sweep().await;
    assert_eq!(lab.entries(), [] as [Bytes; 0]);
}

#[tokio::test]
async fn an_index_whose_record_was_refused_is_created_again_or_leaves_no_entries() {
    for is_dropped in [false, true] {
        let disk = MemoryDisk::new();
        let mut lab = Lab::open(&disk);
        disk.set_room(Room::None);
        lab.replica.indexes().follow(&lab.snapshot).await.unwrap_err();
        disk.set_room(Room::Ample);
        lab.write(1, [1]).await;
        assert_eq!(lab.entries().len(), 1);
        if !is_dropped {
            lab.replica.indexes().follow(&lab.snapshot).await.unwrap();
        }
        disk.crash(0);
        let lab = Lab::open(&disk);
        assert_eq!(lab.replica.indexes().all().is_empty(), is_dropped);
        lab.replica.indexes().follow(&snapshot(false)).await.unwrap();
        assert_eq!(lab.entries(), [] as [Bytes; 0]);
    }
}

#[tokio::test]
async fn a_row_with_too_many_terms_has_one_entry_until_it_shrinks() {
    let mut lab = Lab::with_index().await;
    lab.write(1, 0..50_000).await;
    assert_eq!(lab.entries().len(), 1);
    assert_eq!(lab.find((77, 77), 9).await, Some(vec![key(1)]));
    assert_eq!(lab.find((-1, -1), 9).await, Some(Vec::new()));

    // Tombstones remove all elements but one, whose entry the cleanup must then write.
    let mut row = Row::default();
    let stamp = WriteStamp { timestamp: 99, operation: 0 };
    let column = lab.index().definition.index.as_index().unwrap().column.0;
    for element in (0..50_000_i32).filter(|element| *element != 77) {
        let path = Bytes::copy_from_slice(&element.to_be_bytes());
        row.set_element(column, path, stamp, Expiry::Never, None);
    }
    lab.replica.apply(vec![(key(1), row.encode().into())], Cause::Write, &[]).await.unwrap();
    lab.sweep().await;
    let entries = lab.entries();
    assert!(entries.len() == 1 && !Entry::read(&entries[0]).unwrap().is_for_any_term());
    assert_eq!(lab.find((77, 77), 9).await, Some(vec![key(1)]));
}

#[tokio::test]
async fn the_entries_of_one_batch_are_bounded_and_a_sweep_completes_them() {
    let mut lab = Lab::with_index().await;
    let long_key = |row: u32| [&key(row)[..], &[7; 1_000]].concat().into();
    let rows: Vec<(Bytes, _)> = (0..60).map(|row| (long_key(row), lab.operand(0..900))).collect();
    lab.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    assert!(lab.entries().iter().map(Bytes::len).sum::<usize>() < 34 << 20);
    assert_eq!(lab.find((77, 77), 99).await.unwrap().len(), 60);
    assert!(lab.index().counts.is_sweep_due());
    lab.sweep().await;
    assert_eq!(lab.entries().len(), 60 * 900);
}

#[tokio::test]
async fn a_range_with_very_many_entries_is_searched_by_buckets() {
    let mut lab = Lab::with_index().await;
    for row in 0..400 {
        lab.write(row, 0..1_000).await;
    }
    let mut expected: Vec<_> = (0..400).map(key).collect();
    expected.sort();
    assert_eq!(lab.find((0, 499), 1_000).await, Some(expected));
    assert_eq!(lab.find((0, 999), 1).await, None, "a scan finds one such row faster");
}

#[tokio::test(start_paused = true)]
async fn during_a_checkpoint_a_load_merges_its_rows_and_a_build_waits() {
    let disk = MemoryDisk::new();
    let mut lab = Lab::open(&disk);
    disk.set_refuses_files(true);
    let page = RowList::from_iter([(key(1), lab.operand([7]))]).into_body();
    let span = RowList::span(&page).unwrap();
    assert!(!lab.replica.load(&span, vec![page]).await.unwrap());
    let end_checkpoint = async {
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        assert!(lab.index().unbuilt().is_some());
        disk.set_refuses_files(false);
    };
    futures::future::join(lab.build(), end_checkpoint).await;
    assert_eq!(lab.find((7, 7), 10).await, Some(vec![key(1)]));
}
