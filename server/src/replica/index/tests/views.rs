//! The view `PRIMARY KEY (v, c, k)` of the LWW table `(k int, c int, v text)`.

use schema::{MaterializedView, RowCopy, SpeculativeRetry, ViewKey};

use super::*;
use crate::fixture::cell_row;
use crate::store::commit::BuildIndex;
use crate::store::index::{Definition, Progress};

async fn with_view() -> Lab {
    let mut value = snapshot(false).value;
    let keyspace = Arc::make_mut(&mut value.schema).keyspaces.get_mut("app").unwrap();
    let table = keyspace.tables.get_mut("t").unwrap();
    table.columns[2].ty = CqlType::Text;
    let clustering = |at| ColumnKind::Clustering(at, types::Order::Ascending);
    let kinds = [ColumnKind::Partition(0), clustering(0), clustering(1)];
    table.views.push(MaterializedView {
        id: INDEX,
        name: "by_v".to_owned(),
        key: table.columns.iter().rev().map(|column| column.id).zip(kinds).collect(),
        selected: None,
        relations: Vec::new(),
        comment: String::new(),
        speculative_retry: SpeculativeRetry::DEFAULT,
        options: BTreeMap::new(),
    });
    let lab = Lab { snapshot: Snapshot::new(value).unwrap(), ..Lab::open(&MemoryDisk::new()) };
    lab.build().await;
    lab
}

impl Lab {
    fn view_key(&self) -> ViewKey {
        let table = self.snapshot.table("app", "t").unwrap();
        ViewKey::new(table, &table.views[0].key).unwrap()
    }

    fn row_with(&self, value: &str) -> Row {
        let column = self.snapshot.table("app", "t").unwrap().columns[2].id.0;
        cell_row(column, self.timestamp, value.to_owned())
    }

    async fn set(&mut self, rows: std::ops::Range<u32>, value: &str) {
        self.timestamp += 1;
        let operand = Bytes::from(self.row_with(value).encode());
        let rows = rows.map(|row| (key(row), operand.clone())).collect();
        self.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    }

    /// Returns the first ten base keys with `value`, and whether more may follow.
    async fn first(
        &self,
        value: &str,
        is_reverse: bool,
    ) -> Result<(Vec<Bytes>, bool), FetchFailure> {
        let value = value.as_bytes();
        let range = RowKey::new(TABLE_EPOCH, Token::of_key(value), value, &[]).partition().range();
        let range = range.strip_prefix(TABLE_EPOCH.range().start());
        let terms = TermRange { start: range.start().clone(), end: range.end().cloned() };
        let query = Arc::new(SearchQuery::View(ViewSearch { index: INDEX, terms, is_reverse }));
        let ranges = vec![TABLE_EPOCH.range()];
        let search = LocalSearch { table_epoch: TABLE_EPOCH, ranges, query, keys_max: 10 };
        let found = self.replica.indexes().search(search).await?.unwrap();
        let row = |entry_key: &Bytes| entry::view_and_row_key(TABLE_EPOCH, entry_key).unwrap().1;
        Ok((found.keys.iter().map(row).collect(), found.frontier.is_some()))
    }

    fn rows_read(&self) -> u64 {
        let stats = self.replica.engine.maintenance().stats();
        stats.reads + stats.rows_read
    }
}

#[tokio::test]
async fn ten_rows_of_a_view_take_the_same_reads_in_a_small_and_a_large_partition() {
    let mut lab = with_view().await;
    // The limit of a simulated walk is below ten rows.
    lab.replica = Arc::new(Arc::into_inner(lab.replica).unwrap().in_pieces_of(None));
    for count in [100, 20_000] {
        lab.set(0..count, "a").await;
        assert_eq!(lab.entries().len(), count as usize);
        for is_reverse in [false, true] {
            let row = |position: u32| {
                key(if is_reverse { count - 1 - 4 * position } else { 4 * position })
            };
            let before = lab.rows_read();
            assert_eq!(
                lab.first("a", is_reverse).await.unwrap(),
                ((0..10).map(row).collect(), true)
            );
            // Each row, and the range tombstones of its CQL partition.
            assert_eq!(lab.rows_read() - before, 20);
        }
    }
}

#[tokio::test]
async fn the_walks_of_a_queue_are_bounded_and_have_its_stale_entries_deleted() {
    let mut lab = with_view().await;
    lab.set(0..40, "new").await;
    lab.set(0..39, "done").await;
    for _ in 0..7 {
        assert_eq!(lab.first("new", false).await.unwrap(), (Vec::new(), true));
        let suspects = lab.index().suspects.take();
        assert_eq!(lab.replica.indexes().clean_entries(&lab.index(), suspects).await.unwrap(), 5);
    }
    assert_eq!(lab.first("new", false).await.unwrap(), (vec![key(39)], false));
}

#[tokio::test]
async fn view_keys_are_not_cut_and_a_value_that_is_too_long_has_none() {
    let mut lab = with_view().await;
    let longest = "a".repeat(ring::KEY_BYTES_MAX);
    lab.set(0..1, &longest[1..]).await;
    lab.set(1..2, &longest).await;
    lab.set(2..3, &format!("{longest}a")).await;
    assert_eq!(lab.entries().len(), 2);
    assert_eq!(lab.first(&longest, false).await.unwrap(), (vec![key(1)], false));
}

#[tokio::test]
async fn a_damaged_row_fails_the_searches_of_a_view_until_it_is_readable() {
    let mut lab = with_view().await;
    let mut entries = Vec::new();
    lab.index().add_entries(&key(0), &Bytes::from_static(b"damage"), &mut entries).unwrap_err();
    let progress = Progress { cursor: None, entries: 1 };
    lab.replica.commits.commit(BuildIndex { index: lab.index(), entries, progress }).await.unwrap();
    assert!(lab.first("a", false).await.is_err());
    lab.set(0..1, "a").await;
    lab.replica.indexes().clean_entries(&lab.index(), lab.index().suspects.take()).await.unwrap();
    assert_eq!(lab.first("a", false).await.unwrap(), (vec![key(0)], false));
}

#[tokio::test]
async fn only_a_range_that_fixes_the_base_partition_key_has_a_base_token() {
    let lab = with_view().await;
    let view = lab.view_key();
    let row = RowCopy::Cells(lab.row_with("a"));
    let (key, _) = view.rows(&RowKey::read(key(8)).unwrap(), row, 0).remove(0);
    let token = Token::of_key(&2_i32.to_be_bytes());
    assert_eq!(view.base_token(&KeyRange::prefix(key.clone())), Some(token));
    for range in [key.partition().range(), TABLE_EPOCH.range()] {
        assert_eq!(view.base_token(&range), None);
        assert_eq!(view.base_token(&range.after(key.as_bytes())), None);
    }
}

#[tokio::test]
async fn the_entries_and_the_record_of_a_view_are_stable() {
    let mut lab = with_view().await;
    lab.set(0..1, "a").await;
    let head = b"\xFF\x01\0\0\0\x01\0\x01\x05\x55\x55\x65\xF6\x59\x78\x89a\0\xFF\x01";
    let clustering = b"\0\xFF\0\xFF\0\xFF\0\xFF\x80\0\xFF\0\xFF\0\xFF\0\x01";
    assert_eq!(lab.entries(), [Bytes::from([&head[..], clustering, &key(0)[8..]].concat())]);
    let record = lab.index().definition.encode(&Progress { cursor: None, entries: 7 });
    assert_eq!(record[..2], [2, 1]);
    assert!(
        record.ends_with(b"\x01\x04by_v\x03\x03\0\0\x02\x01\0\0\x01\x01\x01\0\0\x07"),
        "{record:?}"
    );
    assert_eq!(Definition::decode(&record).unwrap().0.index, lab.index().definition.index);
}
