use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use proptest::prelude::*;
use repair::cells::{Ranges, Row, WriteStamp};
use repair::version::Expiry;
use ring::Token;
use types::Value;

use super::*;
use crate::testing::{after, create_keyspace, create_table, formed, golden};
use crate::{Column, ColumnId, IndexClass, IndexId, Similarity, Snapshot, TableEpoch, TermRange};

const STAMP: WriteStamp = WriteStamp { timestamp: 5, operation: 1 };
const COLUMN: u32 = 9;

/// An LWW table with the partition key `k`, and an index on another column.
fn indexed(kind: ColumnKind, ty: &str, target: IndexTarget) -> (Table, Index) {
    let snapshot =
        Snapshot::new(after(formed(), &[create_keyspace("app", 1), create_table(false)])).unwrap();
    let mut table = Table::clone(snapshot.table("app", "t").unwrap());
    let (id, ty) = (ColumnId(COLUMN), ty.parse::<CqlType>().unwrap());
    table.conflict = Conflict::Lww;
    table.columns[1] = Column { id, name: "v".to_owned(), kind, ty: ty.clone() };
    let index = Index {
        id: IndexId(1),
        name: "by_v".to_owned(),
        column: id,
        ty,
        target,
        class: IndexClass::Sai,
        analyzer: Analyzer::default(),
        similarity: None,
        options: BTreeMap::new(),
    };
    (table, index)
}

fn key(partition_key: &[u8], clustering: &[u8]) -> RowKey {
    RowKey::new(TableEpoch { table: 0, epoch: 0 }, Token::MIN, partition_key, clustering)
}

/// A row with one value, which has long expired.
fn row(value: &[u8]) -> Bytes {
    let mut row = Row::default();
    row.set(COLUMN, STAMP, Expiry::At(0), Some(Bytes::copy_from_slice(value)));
    row.encode().into()
}

fn terms((table, index): &(Table, Index), key: &RowKey, value: &Bytes) -> Vec<Vec<u8>> {
    let (indexer, mut terms) = (Indexer::new(table, index).unwrap(), Vec::new());
    indexer.terms(key.as_bytes(), value, &mut |term| terms.push(term.to_vec())).unwrap();
    terms
}

fn terms_of(ty: &str, target: IndexTarget, value: &[u8]) -> Vec<Vec<u8>> {
    terms(&indexed(ColumnKind::Regular, ty, target), &key(b"k", &[]), &row(value))
}

fn comparable(ty: &CqlType, value: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_comparable(ty, value, &mut out).unwrap();
    out
}

/// Terms are stored, so a change to these bytes needs a new `FORMAT`.
#[test]
fn the_terms_of_values_are_stable() {
    for (ty, value, term) in [
        ("ascii", "61", "01 61 0001"),
        ("text", "61 00 62", "01 61 00ff 62 0001"),
        ("text", "", "01 0001"),
        ("blob", "ff", "01 ff 0001"),
        ("inet", "7f000001", "01 7f 00ff 00ff 01 0001"),
        ("boolean", "01", "01 01"),
        ("tinyint", "ff", "01 7f"),
        ("smallint", "0102", "01 8102"),
        ("int", "00000007", "01 80000007"),
        ("int", "", "00"),
        ("bigint", "ffffffffffffffff", "01 7fffffffffffffff"),
        ("timestamp", "00000000000003e8", "01 80000000000003e8"),
        ("date", "80000001", "01 80000001"),
        ("time", "0000000000000009", "01 0000000000000009"),
        ("float", "3f800000", "01 bf000001"),
        ("double", "3ff0000000000000", "01 bfe0000000000001"),
        ("varint", "000080", "01 82 0080"),
        ("decimal", "00000002 0096", "01 02 8000000001 10 00"),
        ("uuid", "0011223344554677 8899aabbccddeeff", "01 4001122334455677 8899aabbccddeeff"),
        ("timeuuid", "0011223344551677 8899aabbccddeeff", "01 1677445500112233 08192a3b4c5d6e7f"),
        ("tuple<tinyint, int>", "00000001 05", "01 0185 00"),
        ("frozen<list<tinyint>>", "00000001 00000001 05", "01 0185 00"),
        ("frozen<map<tinyint, int>>", "00000001 00000001 05 00000000", "01 0185 03 00"),
        ("vector<int, 1>", "00000007", "01 80000007"),
        ("duration", "020406", "02"),
        ("int", "0007", "02"),
    ] {
        assert_eq!(terms_of(ty, IndexTarget::Whole, &golden(value)), [golden(term)], "{ty}");
    }
    let long = [&[1][..], &[b'x'; 255]].concat();
    assert_eq!(terms_of("text", IndexTarget::Whole, &[b'x'; 300]), [long]);
}

#[test]
fn the_terms_of_collections_are_stable() {
    let map = golden("00000002 00000001 61 00000001 05 00000001 62 00000001 06");
    let of = |target| terms_of("frozen<map<text, tinyint>>", target, &map);
    assert_eq!(of(IndexTarget::Keys), [golden("01 61 0001"), golden("01 62 0001")]);
    assert_eq!(of(IndexTarget::Values), [golden("01 85"), golden("01 86")]);
    assert_eq!(of(IndexTarget::Entries), [golden("01610001 0185"), golden("01620001 0186")]);
    assert_eq!(terms_of("set<int>", IndexTarget::Values, &[0, 0, 0, 1]), [SHARED_TERM]);
}

#[test]
fn entries_with_a_long_key_differ_by_their_values() {
    let ty = "map<text, tinyint>";
    let term = |value: u8| {
        let map =
            Value::Map(vec![(Value::Text("k".repeat(300)), Value::Tinyint(value.cast_signed()))]);
        terms_of(ty, IndexTarget::Entries, &map.encode(&ty.parse().unwrap()).unwrap()).remove(0)
    };
    let key = comparable(&CqlType::Text, &[b'k'; 300]);
    let hash = blake3::hash(&[&key[..], &[1, 0x85]].concat());
    assert_eq!(term(5), [&key[..240], &hash.as_bytes()[..16]].concat());
    let range = TermRange::of_entry(&key, &[1, 0x85]);
    assert!(range.contains(&term(5)) && !range.contains(&term(6)));
}

#[test]
fn tombstones_have_no_terms_and_damage_is_an_error() {
    let (mut deleted, mut ranges) = (Row::default(), Ranges::default());
    deleted.delete(1);
    deleted.set(COLUMN, STAMP, Expiry::Never, None);
    deleted.set_element(COLUMN, "a".into(), STAMP, Expiry::Never, None);
    ranges.cover(Bytes::new(), None, 1);
    let key = key(b"k", b"a\0\x01");
    for kind in [ColumnKind::Regular, ColumnKind::Clustering(0, Order::Ascending)] {
        let index = indexed(kind, "text", IndexTarget::Whole);
        for value in [deleted.encode(), ranges.encode()] {
            assert_eq!(terms(&index, &key, &value.into()).len(), 0);
        }
        let indexer = Indexer::new(&index.0, &index.1).unwrap();
        assert!(indexer.terms(key.as_bytes(), &row(b"a").slice(..9), &mut |_| {}).is_err());
    }
}

#[test]
fn key_columns_have_the_terms_of_their_values() {
    let row = row(b"other");
    let key = key(&ring::partition_key(&[b"k", b"p"]).unwrap(), &[0x7a]);
    let static_row = key.partition().static_row();
    let index =
        indexed(ColumnKind::Clustering(0, Order::Descending), "tinyint", IndexTarget::Whole);
    assert_eq!(terms(&index, &key, &row), [[1, 0x85]]);
    assert_eq!(terms(&index, &static_row, &row).len(), 0);
    let index = indexed(ColumnKind::Partition(1), "text", IndexTarget::Whole);
    assert_eq!(terms(&index, &key, &row), [b"\x01p\0\x01"]);
    assert_eq!(terms(&index, &static_row, &row), [b"\x01p\0\x01"]);
}

#[test]
fn a_vector_index_has_vectors_instead_of_terms() {
    let mut index = indexed(ColumnKind::Regular, "vector<float, 2>", IndexTarget::Whole);
    let (key, value) = (key(b"k", &[]), row(&golden("3f800000 c0000000")));
    let vectors = |(table, index): &(Table, Index), value: &Bytes| {
        let (indexer, mut found) = (Indexer::new(table, index).unwrap(), Vec::new());
        indexer.vectors(key.as_bytes(), value, &mut |vector| found.push(vector.to_vec())).unwrap();
        found
    };
    assert_eq!(vectors(&index, &value).len(), 0);
    index.1.similarity = Some(Similarity::Cosine);
    assert_eq!(vectors(&index, &value), [[1.0, -2.0]]);
    assert_eq!(vectors(&index, &row(&[0; 4])).len(), 0);
    assert_eq!(terms(&index, &key, &value).len(), 0);
}

#[test]
fn the_ranges_of_a_search_are_sorted_disjoint_and_not_empty() {
    let (table, index) = indexed(ColumnKind::Regular, "blob", IndexTarget::Whole);
    let between = |from: u8, to: u8| TermRange::between(Included(&[1, from]), Excluded(&[1, to]));
    let above = TermRange::between(Included(&[1, 7]), Unbounded);
    let ranges = vec![between(8, 9), between(2, 5), above.clone(), between(6, 6), between(1, 3)];
    assert_eq!(index.search(&table, ranges).terms, [between(1, 5), above]);
}

/// Strings whose encodings end shortly before or after the cut.
fn long_string() -> impl Strategy<Value = Vec<u8>> {
    let end = prop::collection::vec(prop::sample::select(&[0, 1, 0xFF][..]), 0..6);
    end.prop_map(|end| [vec![7; 251], end].concat())
}

proptest! {
    #[test]
    fn a_cut_never_excludes_a_value_that_passes(value in long_string(), operand in long_string()) {
        let term = terms_of("blob", IndexTarget::Whole, &value).remove(0);
        let bound = comparable(&CqlType::Blob, &operand);
        let between = |lower: Bound<&[u8]>, upper: Bound<&[u8]>| TermRange::between(lower, upper);
        for (passes, range) in [
            (value == operand, TermRange::of_value(&bound)),
            (value > operand, between(Excluded(&bound), Unbounded)),
            (value >= operand, between(Included(&bound), Unbounded)),
            (value < operand, between(Unbounded, Excluded(&bound))),
            (value <= operand, between(Unbounded, Included(&bound))),
            (value.starts_with(&operand), TermRange::of_prefix(&bound[..bound.len() - 2])),
        ] {
            prop_assert!(!passes || range.contains(&term), "{:?}", range);
            prop_assert!(passes || bound.len() >= TERM_BYTES_MAX || !range.contains(&term));
        }
    }
}
