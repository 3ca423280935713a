//! Tests paged GROUP BY against a model without key encoding, rounds or paging states.

use proptest::prelude::*;

use super::walks::{Row, Stored, Which, limit_clauses, line, model, which};
use crate::fixture::{hex, shown, small};
use crate::{BindContext, PlanError, SealError};

/// The prefix of the key `(p, c, d)` to group by.
#[derive(Debug, Clone, Copy)]
enum By {
    Partition,
    Line,
    Row,
}

#[derive(Debug, Clone)]
struct Query {
    which: Which,
    by: By,
    is_distinct: bool,
    per_partition: Option<u32>,
    limit: Option<u32>,
}

impl Query {
    fn text(&self) -> String {
        let by = match self.by {
            By::Partition => "p",
            By::Line => "p, c",
            By::Row => "p, c, d",
        };
        let limits = limit_clauses(self.per_partition, self.limit);
        let from = self.which.relations();
        let what = if self.is_distinct {
            "DISTINCT p, count(*)"
        } else {
            "p, c, count(*), sum(c), min(d), max(d), v"
        };
        format!("SELECT {what} FROM lines{from} GROUP BY {by}{}{limits}", self.which.order())
    }

    fn answer(&self, rows: &[Row]) -> Vec<String> {
        let mut groups: Vec<Vec<&Row>> = Vec::new();
        let is_same = |one: &Row, other: &Row| {
            one.p == other.p
                && match self.by {
                    By::Partition => true,
                    By::Line => one.c == other.c,
                    By::Row => one.c == other.c && one.d == other.d,
                }
        };
        for row in rows.iter().filter(|row| row.versions > 0) {
            match groups.last_mut().filter(|group| is_same(group[0], row)) {
                Some(group) => group.push(row),
                None => groups.push(vec![row]),
            }
        }
        let most = self.per_partition.map_or(usize::MAX, |most| most as usize);
        let mut kept: Vec<Vec<&Row>> = Vec::new();
        for group in groups {
            if kept.iter().filter(|other| other[0].p == group[0].p).count() < most {
                kept.push(group);
            }
        }
        let limit = self.limit.map_or(usize::MAX, |limit| limit as usize);
        kept.iter().take(limit).map(|group| self.shown(group)).collect()
    }

    fn shown(&self, group: &[&Row]) -> String {
        let first = group[0];
        if self.is_distinct {
            return format!("{} | 1", first.p);
        }
        let value = |row: &Row, n: usize| format!("{}.{}.{}.{n}", row.p, row.c, row.d);
        let count = group.len();
        let sum: i32 = group.iter().map(|row| row.c).sum();
        let least = group.iter().map(|row| &row.d).min().unwrap();
        let greatest = group.iter().map(|row| &row.d).max().unwrap();
        let v = value(first, first.versions - 1);
        format!("{} | {} | {count} | {sum} | {least} | {greatest} | {v}", first.p, first.c)
    }
}

fn query() -> impl Strategy<Value = Query> {
    let by = prop_oneof![Just(By::Partition), Just(By::Line), Just(By::Row)];
    let limits = (prop::option::of(small()), prop::option::of(small()));
    (which(), by, any::<bool>(), limits).prop_map(|(which, by, is_distinct, limits)| {
        let by_partition = matches!(which, Which::All | Which::Behind(_) | Which::Partitions(_));
        let is_distinct = is_distinct && by_partition && matches!(by, By::Partition);
        let per_partition = limits.0.filter(|_| !is_distinct);
        Query { which, by, is_distinct, per_partition, limit: limits.1 }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_group_is_one_row_on_one_page(
        model in model(), query in query(), size in small(), round_max in 1..7_usize, pauses: bool,
    ) {
        let stored = Stored::new(&model);
        let text = query.text();
        let (pages, _) = stored.pages_with(&text, size, (round_max, pauses));
        prop_assert_eq!(pages.concat(), query.answer(&query.which.rows(&model)), "{}", text);
        prop_assert!(pages.iter().all(|page| page.len() <= size as usize), "{}: {:?}", text, pages);
    }
}

#[test]
fn an_unpaged_request_returns_all_groups() {
    let stored = Stored::new(&(0..100).map(|n| line(n / 10, n)).collect());
    let text = "SELECT p, count(*) FROM lines GROUP BY p";
    let (page, _) = stored.page_with(text, 0, None, (7, true));
    assert_eq!(page.paging_state(), None);
    let texts = shown(page.columns(), |out| page.write(out).unwrap()).texts();
    assert_eq!(texts.len(), 10);
    assert!(texts.iter().all(|text| text.ends_with(" | 10")), "{texts:?}");
}

#[test]
fn columns_that_have_one_value_may_be_left_out() {
    let stored = Stored::new(&(0..6).map(|n| line(n % 2, n / 2)).collect());
    for (text, wanted) in [
        ("SELECT c, count(*) FROM lines WHERE p = 1 GROUP BY c", &["2 | 1", "1 | 1", "0 | 1"][..]),
        ("SELECT d, count(*) FROM lines WHERE p = 1 AND c = 2 GROUP BY d", &["a | 1"]),
        ("SELECT count(*) FROM lines WHERE p = 1 AND c = 2 AND d = 'a' GROUP BY p", &["1"]),
        ("SELECT count(*) FROM lines WHERE p = 9 GROUP BY p", &[]),
        (
            "SELECT p, count(*) FROM lines WHERE c > 0 GROUP BY p ALLOW FILTERING",
            &["1 | 2", "0 | 2"],
        ),
    ] {
        assert_eq!(stored.pages_with(text, 100, (100, false)).0.concat(), wanted, "{text}");
    }
}

#[test]
fn errors_use_cassandras_messages() {
    let mut fixture = crate::fixture::Fixture::new();
    fixture.define("CREATE TABLE app.days (a int, b int, day date, n int, v int, PRIMARY KEY ((a, b), day, n))");
    let order = "following their declared order in the PRIMARY KEY";
    for (text, phrase) in [
        ("GROUP BY a, b, day, a", order),
        ("GROUP BY a", "not supported on only a part of the partition key"),
        ("GROUP BY a, b, floor(day, 7d), n", "only supported on the last element"),
        ("GROUP BY a, b, max(day)", "Aggregate functions are not supported within the GROUP BY"),
        ("GROUP BY a, abs(b)", "only supported on clustering columns, got b"),
        ("GROUP BY a, b, now()", "must have one clustering column"),
        ("GROUP BY a, b, day[0]", "takes columns and functions"),
    ] {
        let text = format!("SELECT a, b, count(*) FROM days {text}");
        let refusal = fixture.plan(&text).map(drop).unwrap_err().to_string();
        assert!(refusal.contains(phrase), "{text}: {refusal}");
    }
    let distinct = "SELECT DISTINCT a, b FROM days GROUP BY a, b, day";
    let refusal = fixture.plan(distinct).map(drop).unwrap_err().to_string();
    assert!(refusal.contains("not allowed for SELECT DISTINCT"), "{refusal}");
    assert!(fixture.plan("SELECT floor(day, 7d) FROM days GROUP BY a, b, floor(day, 7d)").is_ok());
}

/// The paging state of a page that ends inside a group has a fixed format, and is valid only for
/// the request's values.
#[test]
fn an_open_group_travels_in_the_paging_state() {
    let stored = Stored::new(&(0..3).map(|c| line(1, c)).collect());
    let text = "SELECT count(*), max(c), sum(c), v FROM lines WHERE p = 1 GROUP BY p";
    let (first, _) = stored.page_with(text, 10, None, (2, true));
    let state = first.paging_state().unwrap();
    assert_eq!(hex(state), GOLDEN_STATE);
    let (rest, _) = stored.page_with(text, 10, Some(state), (10, false));
    assert_eq!(
        shown(rest.columns(), |out| rest.write(out).unwrap()).texts(),
        ["3 | 2 | 3 | 1.2.a.0"]
    );
    let other = BindContext { paging_state: Some(state), ..stored.fixture.request() };
    let refusal = stored.fixture.plan_of(&text.replace("p = 1", "p = 2"), &[], &other);
    let forged = PlanError::BadPagingState { source: SealError::Forged };
    assert_eq!(refusal.map(drop), Err(forged));
}

/// Header, no LIMIT, the group (`p`, then count, max and sum of two rows, and the first row's
/// value), the clustering columns of the second row, MAC.
const GOLDEN_STATE: &str = concat!(
    "010100060a24181e4000",
    "00000000",
    "0000004c",
    "010000000400000001",
    "0000000000000002ffffffff",
    "00000000000000020000000400000002",
    "00000000000000020000001000000000000000000000000000000003",
    "00000007312e322e612e30",
    "017ffffffe610001",
    "d55b4f07d5466006c9736b430a00d4a1"
);
