//! Tests the plans and results of single-row SELECTs.

use proptest::prelude::*;
use repair::version::{Expiry, Siblings, Version, VersionVector};
use schema::{RowCopy, RowKey};
use types::{Consistency, CqlType};

use crate::fixture::{
    DecodedResult, Fixture, NOW_US, Sent, dot, one_read, one_write, row, shown, shown_row, specs,
    version,
};
use crate::{DamagedKey, PlanError};

/// Returns the result that a client sees for a stored row.
fn show(fixture: &Fixture, text: &str, stored: &Siblings) -> DecodedResult {
    shown_row(&one_read(fixture.plan(text)), &RowCopy::Siblings(stored.clone()))
}

/// Two versions: an old one with both columns, a new one without `w`.
fn two_versions(fixture: &Fixture) -> Siblings {
    let v = fixture.column_id("t", "v");
    let w = fixture.column_id("t", "w");
    let until = Expiry::At(NOW_US + 1_500_000);
    let old = version(1, &[(v, b"old", Expiry::Never), (w, &[0, 0, 0, 7], until)]);
    row(2, vec![old, version(2, &[(v, b"new", until)])])
}

#[test]
fn live_versions_are_returned_as_rows_newest_first() {
    let fixture = Fixture::new();
    let stored = two_versions(&fixture);
    let all = show(&fixture, "SELECT * FROM t WHERE k = 1", &stored);
    assert_eq!(all.names(), ["k", "tags", "v", "w"]);
    assert_eq!(all.texts(), ["1 | null | new | null", "1 | null | old | 7"]);
    let some = show(&fixture, "SELECT v AS a, k, v FROM t WHERE k = 1", &stored);
    assert_eq!(some.names(), ["a", "k", "v"]);
    assert_eq!(some.texts(), ["new | 1 | new", "old | 1 | old"]);
}

#[test]
fn functions_of_the_row_are_alike_in_all_its_versions() {
    let fixture = Fixture::new();
    let stored = two_versions(&fixture);
    let text = "SELECT sibling_count(), token(k), context() FROM t WHERE k = 1";
    let result = show(&fixture, text, &stored);
    assert_eq!(result.names(), ["sibling_count()", "system.token(k)", "context()"]);
    let kinds: Vec<_> = result.columns.iter().map(|(_, kind)| kind.clone()).collect();
    assert_eq!(kinds, [CqlType::Int, CqlType::Bigint, CqlType::Blob]);
    assert_eq!(result.rows[0], result.rows[1]);
    // Cassandra's token for the int 1.
    assert!(result.texts()[0].starts_with("2 | -4069959284402364209 | 0x01"));
}

#[test]
fn functions_of_columns_are_null_where_the_column_is() {
    let fixture = Fixture::new();
    let stored = two_versions(&fixture);
    let text = "SELECT writetime(v), ttl(v), writetime(w), ttl(w) FROM t WHERE k = 1";
    let result = show(&fixture, text, &stored);
    assert_eq!(result.names(), ["writetime(v)", "ttl(v)", "writetime(w)", "ttl(w)"]);
    assert_eq!(result.texts(), ["2 | 2 | null | null", "1 | null | 1 | 2"]);
}

#[test]
fn masks_keep_the_type_of_the_masked_column() {
    let fixture = Fixture::new();
    let stored = two_versions(&fixture);
    let text = "SELECT mask_null(w), mask_replace(w, 9), mask_replace(writetime(v), 0), \
                mask_replace(tags, {'x'}), mask_replace(v, null) FROM t WHERE k = 1";
    let result = show(&fixture, text, &stored);
    let kinds: Vec<_> = result.columns.iter().map(|(_, kind)| kind.to_string()).collect();
    assert_eq!(kinds, ["int", "int", "bigint", "set<text>", "text"]);
    assert_eq!(result.names()[..2], ["system.mask_null(w)", "system.mask_replace(w, 9)"]);
    assert_eq!(result.texts(), ["null | 9 | 0 | {'x'} | null"; 2]);
    let marked = fixture.prepare("SELECT mask_replace(writetime(v), ?) FROM t WHERE k = 1");
    let wanted = [("[selection]".to_owned(), CqlType::Bigint)];
    assert_eq!(specs(marked.unwrap().markers()), wanted);
    for wrong in ["replace(w, 'x')", "replace(w, v)", "replace(w)", "null()", "null(v, v)"] {
        let refused = fixture.prepare(&format!("SELECT mask_{wrong} FROM t WHERE k = 1"));
        assert!(refused.is_err(), "{wrong}: {refused:?}");
    }
}

#[test]
fn a_version_shows_its_write_time_and_writer() {
    let fixture = Fixture::new();
    let text = "SELECT writetime(), writenode() FROM t WHERE k = 1";
    let result = show(&fixture, text, &two_versions(&fixture));
    assert_eq!(result.names(), ["writetime()", "writenode()"]);
    assert_eq!(result.texts(), ["2 | 127.0.0.1:7000", "1 | 127.0.0.1:7000"]);
    let text = "SELECT writetime(), writenode(), context() FROM t WHERE k = 1";
    let absent = show(&fixture, text, &row(5, vec![])).texts();
    assert!(absent[0].starts_with("null | null | 0x01"), "no version, no writer: {absent:?}");
    let wrong = fixture.prepare("SELECT writenode(v) FROM t WHERE k = 1");
    assert!(wrong.is_err(), "{wrong:?}");
}

#[test]
fn expired_data_is_not_shown() {
    let fixture = Fixture::new();
    let v = fixture.column_id("t", "v");
    let w = fixture.column_id("t", "w");
    let over = Expiry::At(NOW_US);
    let gone = Version { marker: Some(over), ..version(1, &[(v, b"gone", over)]) };
    let part = version(2, &[(v, b"x", Expiry::Never), (w, &[0; 4], over)]);
    let stored = row(2, vec![gone, part]);
    let result = show(&fixture, "SELECT v, w, ttl(w), sibling_count() FROM t WHERE k = 1", &stored);
    assert_eq!(result.texts(), ["x | null | null | 1"]);
}

#[test]
fn a_row_without_versions_is_shown_if_its_context_is_selected() {
    let fixture = Fixture::new();
    for stored in [row(0, vec![]), row(5, vec![])] {
        let silent = show(&fixture, "SELECT sibling_count(), k, v FROM t WHERE k = 1", &stored);
        assert_eq!(silent.rows.len(), 0);
        let text =
            "SELECT sibling_count(), k, v, writetime(v), token(k), context() FROM t WHERE k = 1";
        let shown = show(&fixture, text, &stored);
        assert_eq!(shown.rows.len(), 1);
        assert!(shown.texts()[0].starts_with("0 | 1 | null | null | -4069959284402364209 | 0x01"));
    }
}

#[test]
fn returning_shows_the_row_even_if_no_version_is_left() {
    let fixture = Fixture::new();
    let plan = one_write(fixture.plan("DELETE FROM t WHERE k = 1 RETURNING *, context()"));
    let answer = plan.returning.unwrap();
    let write = |stored: &Siblings| {
        let stored = RowCopy::Siblings(stored.clone());
        shown(answer.columns(), |out| answer.write(out, &plan.key, &stored).unwrap())
    };
    assert_eq!(write(&two_versions(&fixture)).rows.len(), 2);
    let left = write(&row(3, vec![]));
    assert_eq!(left.rows.len(), 1);
    assert!(left.texts()[0].starts_with("1 | null | null | null | 0x01"));
}

#[test]
fn a_limit_cuts_within_a_row_and_counts_do_not_change() {
    let fixture = Fixture::new();
    let stored = two_versions(&fixture);
    let text = "SELECT v, sibling_count() FROM t WHERE k = 1 LIMIT 1";
    assert_eq!(show(&fixture, text, &stored).texts(), ["new | 2"]);
    let stored = RowCopy::Siblings(stored);
    let bound = "SELECT v FROM t WHERE k = 1 LIMIT ?";
    let prepared = fixture.prepare(bound).unwrap();
    assert_eq!(specs(prepared.markers()), [("[limit]".to_owned(), CqlType::Int)]);
    for (sent, count) in [(Sent::Bytes(&[0, 0, 0, 1]), 1), (Sent::Unset, 2)] {
        let result = shown_row(&one_read(fixture.plan_with(bound, &[sent])), &stored);
        assert_eq!(result.rows.len(), count);
    }
}

#[test]
fn count_takes_a_row_with_siblings_once() {
    let fixture = Fixture::new();
    let two = show(&fixture, "SELECT count(*) FROM t WHERE k = 1 LIMIT 1", &two_versions(&fixture));
    assert_eq!((two.names(), two.texts()), (vec!["count"], vec!["1".to_owned()]));
    let none = show(&fixture, "SELECT COUNT(1) AS n FROM t WHERE k = 1", &row(3, vec![]));
    assert_eq!((none.names(), none.texts()), (vec!["n"], vec!["0".to_owned()]));
}

#[test]
fn a_read_carries_what_the_replicas_need() {
    let fixture = Fixture::new();
    let plan = one_read(fixture.plan("SELECT v FROM t WHERE k = 1 USING CONSISTENCY EACH_QUORUM"));
    assert_eq!((plan.level, plan.at_least), (Consistency::EachQuorum, None));
    assert_eq!(plan.key.partition_key(), [0, 0, 0, 1]);
    let context = show(&fixture, "SELECT context() FROM t WHERE k = 1", &row(3, vec![]));
    let context = context.rows[0][0].clone().unwrap();
    let text = "SELECT v FROM t WHERE k = 1 USING CONTEXT ?";
    let plan = one_read(fixture.plan_with(text, &[Sent::Bytes(&context)]));
    assert_eq!(plan.at_least, Some(VersionVector::from_iter([dot(3)])));
}

#[test]
fn a_paging_state_for_one_row_is_refused() {
    let fixture = Fixture::new();
    let request = crate::BindContext { paging_state: Some(b"anything"), ..fixture.request() };
    for text in ["SELECT v FROM t WHERE k = 1", "SELECT key FROM system.local"] {
        let refusal = fixture.plan_of(text, &[], &request).unwrap_err();
        assert!(refusal.to_string().contains("paging state"), "{refusal}");
    }
}

#[test]
fn a_key_of_another_form_is_an_error_and_not_a_panic() {
    let fixture = Fixture::new();
    let plan = one_read(fixture.plan("SELECT * FROM lines WHERE p = 1 AND c = 2 AND d = 'x'"));
    let stored = RowCopy::Siblings(row(1, vec![version(1, &[])]));
    let good = plan.key.as_bytes();
    let bad = [good.slice(..good.len() - 1), [good.as_ref(), &[0]].concat().into()];
    for bytes in bad {
        let key = RowKey::read(bytes.clone()).unwrap();
        let result = std::cell::Cell::new(Ok(()));
        shown(plan.answer.columns(), |out| result.set(plan.answer.write(out, &key, &stored)));
        let damaged = PlanError::Damaged(DamagedKey { len: bytes.len() });
        assert_eq!(result.into_inner(), Err(damaged));
    }
}

/// The model of a version: the text in `v`, and the expiry of that text and of the row (`None` for
/// never).
#[derive(Debug, Clone)]
struct Sample {
    write_time: i64,
    value: Option<(String, Option<i64>)>,
    has_marker: bool,
    end: Option<i64>,
}

fn sample() -> impl Strategy<Value = Sample> {
    let end = || prop::option::of(prop_oneof![Just(NOW_US), Just(NOW_US + 1), 0..2 * NOW_US]);
    let value = prop::option::of(("[a-z]{0,3}", end()));
    (0..4_i64, value, any::<bool>(), end()).prop_map(|(write_time, value, has_marker, end)| {
        Sample { write_time, value, has_marker, end }
    })
}

impl Sample {
    fn lives(end: Option<i64>) -> bool {
        end.is_none_or(|end| end > NOW_US)
    }

    fn value(&self) -> Option<&str> {
        self.value.as_ref().filter(|(_, end)| Self::lives(*end)).map(|(text, _)| text.as_str())
    }

    fn is_living(&self) -> bool {
        self.value().is_some() || (self.has_marker && Self::lives(self.end))
    }

    fn stored(&self, v: u32, counter: u64) -> Version {
        let expiry = |end: Option<i64>| end.map_or(Expiry::Never, Expiry::At);
        let column = self.value.as_ref().map(|(text, end)| (v, text.as_bytes(), expiry(*end)));
        let columns: Vec<_> = column.into_iter().collect();
        let marker = self.has_marker.then(|| expiry(self.end));
        Version { write_time: self.write_time, marker, ..version(counter, &columns) }
    }
}

proptest! {
    /// Compares the result for an arbitrary row with an independent model.
    #[test]
    fn a_row_is_shown_as_its_live_versions(
        sample in prop::collection::vec(sample(), 0..6), limit in 1..7_usize,
    ) {
        let fixture = Fixture::new();
        let v = fixture.column_id("t", "v");
        let versions = (1..).zip(&sample).map(|(counter, sample)| sample.stored(v, counter)).collect();
        let stored = row(9, versions);
        let mut living: Vec<_> = sample.iter().filter(|sample| sample.is_living()).collect();
        living.sort_by_key(|sample| -sample.write_time);
        let count = living.len();
        let wanted: Vec<_> = living
            .iter()
            .take(limit)
            .map(|sample| {
                let time = sample.value().map_or("null".to_owned(), |_| sample.write_time.to_string());
                format!("{} | {time} | {count}", sample.value().unwrap_or("null"))
            })
            .collect();
        let text = format!(
            "SELECT v, writetime(v), sibling_count() FROM t WHERE k = 1 LIMIT {limit}"
        );
        prop_assert_eq!(show(&fixture, &text, &stored).texts(), wanted);
        let counted = show(&fixture, "SELECT count(*) FROM t WHERE k = 1", &stored);
        prop_assert_eq!(counted.texts(), [count.min(1).to_string()]);
    }

    /// Keys of every type round-trip.
    #[test]
    fn keys_are_shown_as_they_were_written(
        p: i32, c: i32, d in ".{0,9}", a in ".{0,9}", b: Vec<u8>,
    ) {
        let fixture = Fixture::new();
        let (p_bytes, c_bytes) = (p.to_be_bytes(), c.to_be_bytes());
        let text = "SELECT d, c, p FROM lines WHERE p = ? AND c = ? AND d = ?";
        let sent = [&p_bytes[..], &c_bytes, d.as_bytes()];
        let cells = |text: &str, sent: &[&[u8]]| {
            let sent: Vec<_> = sent.iter().map(|bytes| Sent::Bytes(bytes)).collect();
            let plan = one_read(fixture.plan_with(text, &sent));
            let stored = RowCopy::Siblings(row(1, vec![version(1, &[])]));
            let key = RowKey::read(plan.key.as_bytes().clone()).unwrap();
            let result =
                shown(plan.answer.columns(), |out| plan.answer.write(out, &key, &stored).unwrap());
            result.rows[0].iter().flatten().cloned().collect::<Vec<_>>()
        };
        prop_assert_eq!(cells(text, &sent), [d.as_bytes(), &c_bytes, &p_bytes]);
        let text = "SELECT a, b FROM pairs WHERE a = ? AND b = ?";
        prop_assert_eq!(cells(text, &[a.as_bytes(), &b]), [a.as_bytes(), &b]);
    }
}

#[test]
fn markers_have_the_names_and_types_that_clients_know_from_cassandra() {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TABLE app.near (k int PRIMARY KEY, v vector<float, 2>)");
    for (text, name, kind) in [
        ("SELECT v FROM lines WHERE p = 1 AND (c) > ?", "(c)", "tuple<int>"),
        ("SELECT v FROM lines WHERE p = 1 AND (c) IN ?", "in(c)", "list<tuple<int>>"),
        ("SELECT v FROM lines WHERE p = 1 AND (c) = (?)", "c", "int"),
        ("SELECT v FROM lines WHERE p = 1 AND c IN ?", "in(c)", "list<int>"),
        ("SELECT v FROM lines WHERE p = 1 AND (c, d) IN ?", "in(c,d)", "list<tuple<int, text>>"),
        ("SELECT m[?] FROM bags", "key(m)", "text"),
        ("SELECT s[?] FROM bags", "value(s)", "text"),
        ("SELECT (int) ? FROM bags", "[selection]", "int"),
        ("SELECT v FROM t WHERE k = blobAsInt(?)", "arg0(system.blobasint)", "blob"),
        ("INSERT INTO near (k, v) VALUES (1, [?, 2])", "value(v)", "float"),
    ] {
        let markers = specs(fixture.prepare(text).unwrap().markers());
        let [(given, of)] = &markers[..] else { panic!("{text}: {markers:?}") };
        assert_eq!((given.as_str(), of.to_string().as_str()), (name, kind), "{text}");
    }
    let beside = fixture.prepare("SELECT similarity_cosine(v, ?) FROM near").unwrap();
    assert_eq!(beside.marker_types().unwrap(), "vector<float, 2>");
}

#[test]
fn one_column_in_brackets_is_compared_with_tuples_of_one() {
    let fixture = Fixture::new();
    let ranges = |test: &str, sent: &[Sent<'_>]| {
        let text = format!("SELECT v FROM lines WHERE p = 1 AND {test}");
        let plan = format!("{:?}", fixture.plan_with(&text, sent).unwrap());
        let (_, ranges) = plan.split_once(" row_ranges: ").unwrap();
        ranges.split_once(" ranges_max: ").unwrap().0.to_owned()
    };
    let (seven, of_one) = ([0, 0, 0, 7], [0, 0, 0, 4, 0, 0, 0, 7]);
    let list = [&[0, 0, 0, 1, 0, 0, 0, 8][..], &of_one].concat();
    assert_eq!(ranges("(c) > ?", &[Sent::Bytes(&of_one)]), ranges("c > ?", &[Sent::Bytes(&seven)]));
    assert_eq!(ranges("(c) IN ?", &[Sent::Bytes(&list)]), ranges("c IN (7)", &[]));
}
