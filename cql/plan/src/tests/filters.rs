//! Tests which rows pass a filter, and the errors without ALLOW FILTERING.

use bytes::Bytes;
use repair::version::Expiry;
use schema::RowCopy;
use sql::{Statement, Test};
use types::CqlType;

use crate::bind::{BoundValues, Markers};
use crate::fixture::{Fixture, Sent, one_read, row, shown, shown_row, version};
use crate::{Plan, PlanError, ReadPartitionPlan};

/// A table with single-letter column names, and its rows.
struct Stored {
    fixture: Fixture,
    rows: Vec<(Bytes, RowCopy)>,
}

/// The columns of a version, as names and literals.
type Columns<'a> = &'a [(&'a str, &'a str)];

const TABLE: &str = "CREATE TABLE app.all (a int, b int, c int, d int, t text, n int, x decimal, \
    u duration, l list<int>, s set<text>, m map<text, int>, f frozen<set<int>>, \
    g frozen<map<text, int>>, PRIMARY KEY ((a, b), c, d))";

impl Stored {
    /// Builds the table from each row's key and versions.
    fn new(rows: &[([i32; 4], &[Columns<'_>])]) -> Self {
        let mut fixture = Fixture::new();
        fixture.define(TABLE);
        let table = fixture.snapshot.table("app", "all").unwrap();
        let one = |n: usize, columns: &Columns<'_>| {
            let mut columns: Vec<_> = columns
                .iter()
                .map(|(name, literal)| {
                    let column = table.column(name).unwrap();
                    (column.id.0, value(&column.ty, literal))
                })
                .collect();
            columns.sort();
            let columns: Vec<_> =
                columns.iter().map(|(id, value)| (*id, value.as_slice(), Expiry::Never)).collect();
            version(n as u64 + 1, &columns)
        };
        let stored = |([a, b, c, d], versions): &([i32; 4], &[Columns<'_>])| {
            let text =
                format!("SELECT t FROM all WHERE a = {a} AND b = {b} AND c = {c} AND d = {d}");
            let Ok(Plan::ReadRow(read)) = fixture.plan(&text) else { panic!("{text}") };
            let versions = versions.iter().enumerate().map(|(n, columns)| one(n, columns));
            (read.key.as_bytes().clone(), RowCopy::Siblings(row(9, versions.collect())))
        };
        let mut rows: Vec<_> = rows.iter().map(stored).collect();
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        Self { fixture, rows }
    }

    /// Returns the sorted result of `SELECT c, d FROM all WHERE …`.
    fn found(&self, relations: &str) -> Vec<String> {
        self.found_with(relations, &[])
    }

    fn found_with(&self, relations: &str, values: &[Sent<'_>]) -> Vec<String> {
        let text = format!("SELECT c, d FROM all WHERE {relations} ALLOW FILTERING");
        let plan = self.fixture.plan_with(&text, values);
        let mut texts = match plan {
            Ok(Plan::ReadPartition(plan)) => {
                let ReadPartitionPlan { mut page, .. } = *plan;
                while let Some(round) = page.next_round() {
                    let inside = self.rows.iter().filter(|(key, _)| round.range.contains(key));
                    page.on_rows(inside.cloned().collect(), None).unwrap();
                }
                let page = page.finish();
                shown(page.columns(), |out| page.write(out).unwrap()).texts()
            }
            Ok(Plan::ReadRow(plan)) => {
                let found = self.rows.iter().find(|(key, _)| key == plan.key.as_bytes());
                let nothing = RowCopy::Siblings(row(0, Vec::new()));
                let row = found.map_or(&nothing, |(_, row)| row);
                shown_row(&plan, row).texts()
            }
            other => panic!("{text}: {other:?}"),
        };
        texts.sort();
        texts
    }
}

/// Serializes a literal.
fn value(kind: &CqlType, literal: &str) -> Vec<u8> {
    let text = format!("SELECT x FROM t WHERE x = {literal}");
    let Ok(Statement::Select(select)) = sql::parse(&text) else { panic!("{literal}") };
    let Test::Compare(_, term) = &select.relations[0].test else { panic!("{literal}") };
    let expression = Markers::none().expression(term, "x", kind).unwrap();
    expression.bind_value(&BoundValues::default()).unwrap().into_owned()
}

fn sample() -> Stored {
    Stored::new(&[
        ([1, 1, 1, 1], &[&[("t", "'a'"), ("n", "10"), ("l", "[1, 2]"), ("s", "{'x', 'y'}")]]),
        (
            [1, 1, 2, 1],
            &[&[
                ("t", "'b'"),
                ("n", "20"),
                ("x", "1.50"),
                ("m", "{'p': 2, 'q': 1}"),
                ("f", "{2, 1}"),
                ("g", "{'p': 2}"),
            ]],
        ),
        ([1, 1, 2, 2], &[&[("t", "'c'"), ("u", "89h4m48s")]]),
        ([1, 2, 1, 3], &[&[("n", "10"), ("s", "{'y'}")]]),
        ([2, 1, 3, 1], &[&[]]),
    ])
}

#[test]
fn rows_pass_if_they_satisfy_every_relation() {
    let stored = sample();
    for (relations, wanted) in [
        ("n = 10", &["1 | 1", "1 | 3"][..]),
        ("n >= 10 AND n < 20", &["1 | 1", "1 | 3"]),
        ("n IN ()", &[]),
        ("x = 1.5", &["2 | 1"]),
        ("x > 1.49", &["2 | 1"]),
        ("u = 89h4m48s", &["2 | 2"]),
        ("m CONTAINS KEY 'q' AND m['p'] = 2", &["2 | 1"]),
        ("m['q'] = 2", &[]),
        ("g CONTAINS KEY 'p'", &["2 | 1"]),
        // Key columns in any combination.
        ("a = 1", &["1 | 1", "1 | 3", "2 | 1", "2 | 2"]),
        ("b = 1 AND a > 1", &["3 | 1"]),
        ("b IN (2, 3) AND d > 2", &["1 | 3"]),
        ("a = 1 AND b = 1 AND d = 1", &["1 | 1", "2 | 1"]),
        ("a = 1 AND b = 1 AND c > 1 AND d = 2", &["2 | 2"]),
        ("a = 1 AND b = 1 AND c = 2 AND d = 2 AND t = 'c'", &["2 | 2"]),
        ("a = 1 AND b = 1 AND c = 2 AND d = 2 AND t = 'b'", &[]),
        ("(c, d) > (2, 1)", &["2 | 2", "3 | 1"]),
        ("(c, d) IN ((1, 1), (3, 1))", &["1 | 1", "3 | 1"]),
        ("token(a, b) = token(1, 2) AND n = 10", &["1 | 3"]),
    ] {
        assert_eq!(stored.found(relations), wanted, "{relations}");
    }
}

#[test]
fn values_of_a_request_are_tested_like_constants() {
    let stored = sample();
    let ten = 10_i32.to_be_bytes();
    let list = value(&"list<int>".parse().unwrap(), "[10, 20]");
    assert_eq!(stored.found_with("n = ?", &[Sent::Bytes(&ten)]), ["1 | 1", "1 | 3"]);
    assert_eq!(stored.found_with("n IN ?", &[Sent::Bytes(&list)]), ["1 | 1", "1 | 3", "2 | 1"]);
    assert_eq!(
        stored.found_with("m[?] = ?", &[Sent::Bytes(b"p"), Sent::Bytes(&[0, 0, 0, 2])]),
        ["2 | 1"]
    );
    let text = "SELECT c FROM all WHERE n = ? ALLOW FILTERING";
    let null = PlanError::Null { name: "n".to_owned() };
    assert_eq!(stored.fixture.plan_with(text, &[Sent::Null]).unwrap_err(), null);
}

#[test]
fn fields_of_user_defined_types_are_tested_like_columns() {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TYPE app.address (street text, number int)");
    fixture
        .define("CREATE TABLE app.people (k int PRIMARY KEY, home address, work frozen<address>)");
    for (text, refusal) in [
        ("home.number > 5 AND work.street = 'x'", None),
        ("work = {street: 'x', number: 1}", None),
        ("home = {street: 'x', number: 1}", Some("cannot be restricted by any relation")),
        ("home.town = 'x'", Some("has no field town")),
        ("home.number = 'x'", Some("home.number")),
    ] {
        let text = format!("SELECT k FROM people WHERE {text} ALLOW FILTERING");
        let found = fixture.plan(&text).map(drop).map_err(|error| error.to_string());
        match refusal {
            None => assert_eq!(found, Ok(()), "{text}"),
            Some(phrase) => assert!(found.as_ref().unwrap_err().contains(phrase), "{found:?}"),
        }
    }
}

/// A filter applies to each version separately, and only the versions that pass are counted.
#[test]
fn each_live_version_is_filtered_separately() {
    let stored = Stored::new(&[
        ([1, 1, 1, 1], &[&[("n", "1"), ("t", "'x'")], &[("n", "2")], &[("n", "1")]]),
        ([1, 1, 1, 2], &[&[("n", "2")]]),
    ]);
    assert_eq!(stored.found("n = 1"), ["1 | 1", "1 | 1"]);
    assert_eq!(stored.found("n = 1 AND t = 'x'"), ["1 | 1"]);
    assert_eq!(stored.found("a = 1 AND b = 1 AND c = 1 AND d = 1 AND n = 2"), ["1 | 1"]);
}

#[test]
fn errors_use_cassandras_messages() {
    let stored = sample();
    let needed = "this query despite the performance unpredictability, use ALLOW FILTERING";
    for (text, phrase) in [
        ("n = 10", needed),
        ("a = 1 AND b = 1 AND n = 10", needed),
        ("a = 1", needed),
        ("a > 1 AND b = 1", needed),
        ("c = 1", needed),
        ("c = 1 AND token(a, b) > 1", needed),
        ("s CONTAINS 'x'", needed),
        ("n != 10", needed),
        ("l != [1] ALLOW FILTERING", "cannot be restricted by a '!=' relation"),
        ("n LIKE 1 ALLOW FILTERING", "n LIKE 1 is not valid"),
        ("(c, d) IS NULL ALLOW FILTERING", "Unsupported restriction: (c, d) IS NULL"),
        ("m['p'] > 1 ALLOW FILTERING", "Only EQ relations are supported on map entries"),
        ("g['p'] = 1 ALLOW FILTERING", "on frozen map column g are not supported"),
        ("l[0] = 1 ALLOW FILTERING", "Indexes on list entries"),
        ("t['p'] = 1 ALLOW FILTERING", "Column t cannot be used as a map"),
        ("n = 1 AND n = 2 ALLOW FILTERING", "n cannot be restricted by more than one relation"),
        ("c = 1 AND c > 0 ALLOW FILTERING", "c cannot be restricted by more than one relation"),
        ("nothing = 1 ALLOW FILTERING", "Undefined column name nothing"),
    ] {
        let text = format!("SELECT c FROM all WHERE {text}");
        let refusal = stored.fixture.plan(&text).map(drop).unwrap_err().to_string();
        assert!(refusal.contains(phrase), "{text}: {refusal}");
    }
    let distinct = "SELECT DISTINCT a, b FROM all WHERE a = 1 ALLOW FILTERING";
    assert!(stored.fixture.plan(distinct).is_ok());
    let distinct = "SELECT DISTINCT a, b FROM all WHERE n = 1 ALLOW FILTERING";
    assert_eq!(stored.fixture.plan(distinct).map(drop), Err(PlanError::DistinctClustering));
    let endless = vec!["s CONTAINS 'x'"; 2_000].join(" AND ");
    let endless = format!("SELECT c FROM all WHERE {endless} ALLOW FILTERING");
    assert!(stored.fixture.plan(&endless).map(drop).unwrap_err().to_string().contains("at most"));
}

/// Selecting `context()` does not return a row that fails the filter.
#[test]
fn selecting_the_context_does_not_bypass_the_filter() {
    let stored = sample();
    let text = "SELECT context(), c FROM all WHERE a = 1 AND b = 1 AND c = 1 AND d = 1 AND t = 'z' \
        ALLOW FILTERING";
    let plan = one_read(stored.fixture.plan(text));
    let nothing = RowCopy::Siblings(row(1, Vec::new()));
    for row in [&stored.rows[0].1, &nothing] {
        assert_eq!(shown_row(&plan, row).texts(), [""; 0]);
    }
}

/// A filtered read that finds nothing within half of its timeout returns an empty page and resumes
/// from there. If it has read nothing at all, it times out.
#[test]
fn a_search_pauses_with_an_empty_page() {
    let stored = sample();
    let text = "SELECT c, d FROM all WHERE n = 20 ALLOW FILTERING";
    let mut state: Option<Vec<u8>> = None;
    let mut found = Vec::new();
    for at in 0..=stored.rows.len() {
        let mut page = stored.fixture.page(text, 10, state.as_deref()).page;
        assert!(page.is_searching() && !page.on_late(), "it has read nothing");
        let round = page.next_round().unwrap();
        let next = stored.rows.iter().find(|(key, _)| round.range.contains(key)).cloned();
        let resume_after = next.as_ref().map(|(key, _)| key.clone());
        page.on_rows(next.into_iter().collect(), resume_after).unwrap();
        assert!(page.on_late() && page.next_round().is_none());
        let page = page.finish();
        found.extend(shown(page.columns(), |out| page.write(out).unwrap()).texts());
        state = page.paging_state().map(<[u8]>::to_vec);
        assert_eq!(state.is_none(), at == stored.rows.len(), "page {at}");
    }
    assert_eq!(found, ["2 | 1"]);
}
