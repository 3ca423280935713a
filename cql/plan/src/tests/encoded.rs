//! Tests that rows which stay encoded or are skipped give the same pages as decoded rows.

use bytes::Bytes;
use proptest::prelude::*;
use repair::cells::{Expiry, Row, WriteStamp};
use repair::version::Version;
use ring::Token;
use schema::{Conflict, Order, PageRows, RowCopy, RowKey, RowList, TableEpoch};

use crate::fixture::{Fixture, NOW_US, row, shown, small, version};
use crate::{PageOp, ReadPartitionPlan};

const STATEMENTS: [&str; 6] = [
    "SELECT c, v, q, w, p FROM series WHERE p = 1 AND q = 2",
    "SELECT w, c FROM series WHERE p = 1 AND q = 2 ORDER BY c ASC",
    "SELECT v FROM series WHERE p = 1 AND q = 2 AND c < 50 LIMIT 3",
    "SELECT p, q, c, w FROM series",
    "SELECT c, ttl(v), s FROM series WHERE p = 1 AND q = 2",
    "SELECT c FROM series WHERE p = 1 AND q = 2 PER PARTITION LIMIT 2",
];

/// What one statement writes to a row, and when that expires.
type Write = (Part, Expiry);

#[derive(Debug, Clone, Copy)]
enum Part {
    Marker,
    Value(&'static str),
    Null(&'static str),
    Element,
}

struct Series {
    fixture: Fixture,
    conflict: Conflict,
    /// In key order.
    rows: Vec<(Bytes, Bytes)>,
}

impl Series {
    /// Stores the same rows in the tested CQL partition and in one more.
    fn new(is_lww: bool, rows: &[Vec<Write>]) -> Self {
        let (mut fixture, mode) = (Fixture::new(), if is_lww { "lww" } else { "merge" });
        fixture.define(&format!(
            "CREATE TABLE app.series (p int, q int, c int, v text, w text, x text, s set<text>, \
             PRIMARY KEY ((p, q), c)) WITH CLUSTERING ORDER BY (c DESC) AND conflict = '{mode}'"
        ));
        let table = fixture.snapshot.table("app", "series").unwrap().clone();
        fixture.define("ALTER TABLE app.series DROP x");
        let id = |name: &str| table.column(name).unwrap().id.0;
        let mut series = Self { fixture, conflict: table.conflict, rows: Vec::new() };
        let tested = series.fixture.page(STATEMENTS[0], 1, None).page.partition().unwrap().clone();
        let epoch = TableEpoch::of_key(tested.as_bytes()).unwrap();
        let other = b"\0\x04\0\0\0\x07\0".repeat(2);
        for (c, writes) in (0..0x8000_0000_u32).rev().map(u32::to_be_bytes).zip(rows) {
            let row = Bytes::from(if is_lww { lww_row(writes, id) } else { merge_row(writes, id) });
            let keys = [tested.row(&c), RowKey::new(epoch, Token::new(0), &other, &c)];
            series.rows.extend(keys.map(|key| (Bytes::from(key), row.clone())));
        }
        series.rows.sort();
        series
    }

    fn within(&self, range: &schema::KeyRange, order: Order) -> Vec<(Bytes, Bytes)> {
        let mut rows = self.rows.clone();
        rows.retain(|(key, _)| range.contains(key));
        if order == Order::Reverse {
            rows.reverse();
        }
        rows
    }

    fn round(&self, page: &PageOp, order: Order) -> Option<(PageRows, Option<Bytes>)> {
        let round = page.next_round()?;
        let mut rows = self.within(&round.range, order);
        let resume_after = rows.get(round.rows_max as usize - 1).map(|(key, _)| key.clone());
        rows.truncate(round.rows_max as usize);
        let list = rows.iter().cloned().collect::<RowList>().into_body();
        Some((PageRows::encoded(self.conflict, list, rows.len()), resume_after))
    }

    fn skip(&self, page: &mut PageOp, order: Order) {
        let Some(round) = page.next_skip() else { return };
        let rows = self.within(&round.range, order);
        let is_dead = |row| {
            let mut row = RowCopy::decode(self.conflict, row).unwrap();
            row.fold(self.conflict);
            !row.as_cells().unwrap().is_living(NOW_US)
        };
        let count = rows.iter().map(|(_, row)| is_dead(row)).take_while(|it| *it).count();
        page.on_skipped(count, rows.get(count).map(|(key, _)| &key[..])).unwrap();
    }

    /// Returns the result rows of each page.
    fn pages(&self, text: &str, size: u32, decodes: bool) -> Vec<Vec<String>> {
        let (mut pages, mut state) = (Vec::new(), None::<Vec<u8>>);
        loop {
            let ReadPartitionPlan { mut page, order, .. } =
                self.fixture.page(text, size, state.as_deref());
            while let Some((rows, resume_after)) = self.round(&page, order) {
                if decodes {
                    page.on_rows(rows.decode().unwrap(), resume_after).unwrap();
                } else {
                    page.on_page(rows, resume_after).unwrap();
                    self.skip(&mut page, order);
                }
            }
            let page = page.finish();
            pages.push(shown(page.columns(), |out| page.write(out).unwrap()).texts());
            state = page.paging_state().map(<[u8]>::to_vec);
            if state.is_none() {
                return pages;
            }
        }
    }
}

fn lww_row(writes: &[Write], id: impl Fn(&str) -> u32) -> Vec<u8> {
    let mut row = Row::default();
    row.delete(0);
    for (timestamp, &(part, expiry)) in (1..).zip(writes) {
        let stamp = WriteStamp { timestamp, operation: 0 };
        let value = Some(Bytes::from(timestamp.to_string()));
        match part {
            Part::Marker => row.mark(stamp, expiry),
            Part::Value(name) => row.set(id(name), stamp, expiry, value),
            Part::Null(name) => row.set(id(name), stamp, expiry, None),
            Part::Element => row.set_element(id("s"), "e".into(), stamp, expiry, value),
        }
    }
    row.encode()
}

/// All writes are concurrent. The row has an order record, as after a write by a driver.
fn merge_row(writes: &[Write], id: impl Fn(&str) -> u32) -> Vec<u8> {
    let marker = Some(Expiry::At(i64::MIN));
    let versions = (1..).zip(writes).map(|(counter, &(part, expiry)): (u64, _)| {
        let (name, content) = match part {
            Part::Marker => return Version { marker: Some(expiry), ..version(counter, &[]) },
            Part::Value(name) => (name, format!("\0{counter}")),
            Part::Null(name) => (name, "\x01".to_owned()),
            Part::Element => ("s", "\x02\x01e".to_owned()),
        };
        Version { marker, ..version(counter, &[(id(name), content.as_bytes(), expiry)]) }
    });
    let record = version(9, &[(u32::MAX, &b"\x05"[..], Expiry::At(i64::MIN))]);
    row(9, versions.chain([Version { marker, ..record }]).collect()).encode()
}

/// Returns rows with random writes, and runs of deleted rows.
fn rows() -> impl Strategy<Value = Vec<Vec<Write>>> {
    use Part::{Element, Marker, Null, Value};
    use prop::{collection, sample};
    let part = sample::select(vec![Marker, Value("v"), Value("w"), Value("x"), Null("v"), Element]);
    let expiry = sample::select(vec![Expiry::Never, Expiry::At(NOW_US), Expiry::At(NOW_US + 1)]);
    let written = collection::vec((part, expiry), 0..4).prop_map(|row| vec![row]);
    let run = prop_oneof![9 => written, 1 => Just(vec![Vec::new(); 40])];
    collection::vec(run, 0..20).prop_map(|runs| runs.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn encoded_and_skipped_rows_give_the_same_pages(rows in rows(), size in small(), is_lww: bool) {
        let series = Series::new(is_lww, &rows);
        for text in STATEMENTS {
            let decoded = series.pages(text, size, true);
            prop_assert_eq!(series.pages(text, size, false), decoded, "{}", text);
        }
    }
}

#[test]
fn a_page_of_plain_rows_allocates_nothing_per_row() {
    let inserted = [Part::Marker, Part::Value("v"), Part::Null("w")].map(|it| (it, Expiry::Never));
    for is_lww in [true, false] {
        let series = Series::new(is_lww, &vec![inserted.to_vec(); 500]);
        let mut page = series.fixture.page(STATEMENTS[0], 5_000, None).page;
        let (rows, _) = series.round(&page, Order::Forward).unwrap();
        let allocations = allocation_counter::measure(|| page.on_page(rows, None).unwrap());
        assert_eq!((page.rows_read(), page.deleted()), (500, 0));
        // The buffer of the result doubles 13 times.
        assert!(allocations.count_total <= 20, "{allocations:?}");
    }
}

#[test]
fn skipped_rows_count_as_deleted_rows() {
    let series = Series::new(true, &vec![Vec::new(); 500]);
    let mut page = series.fixture.page(STATEMENTS[0], 10, None).page;
    let (rows, resume_after) = series.round(&page, Order::Forward).unwrap();
    page.on_page(rows, resume_after).unwrap();
    series.skip(&mut page, Order::Forward);
    assert_eq!((page.is_complete(), page.rows_read(), page.deleted()), (true, 500, 500));
}

#[test]
fn a_row_with_a_wrong_checksum_is_an_error() {
    for is_lww in [true, false] {
        let mut series = Series::new(is_lww, &[vec![(Part::Value("v"), Expiry::Never)]]);
        let mut row = series.rows[0].1.to_vec();
        *row.iter_mut().nth_back(4).unwrap() ^= 1;
        series.rows[0].1 = row.into();
        let mut page = series.fixture.page(STATEMENTS[3], 10, None).page;
        let (rows, _) = series.round(&page, Order::Forward).unwrap();
        assert!(matches!(page.on_page(rows, None), Err(crate::PlanError::UnreadableRow(_))));
    }
}
