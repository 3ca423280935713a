//! Tests which filters indexes serve, which searches a plan has, and how text is compared.

use schema::IndexClass::{Plain, Sai, Sasi};
use schema::IndexTarget::{Entries, Keys, Values, Whole};
use schema::{Analyzer, IndexClass, TermRange};
use types::Consistency;

use super::Indexed;
use crate::fixture::Sent;
use crate::{BindContext, FilterError, PlanError};

const COLUMNS: &str = "k int, j int, c int, d int, t text, n int, w int, s set<int>, \
    m map<text, int>, f frozen<list<int>>, st int STATIC, u duration, \"Odd\" int, \
    home frozen<pair>, PRIMARY KEY ((k, j), c, d)";

/// A table whose indexes are numbered in the order of this list.
fn indexed(class: IndexClass) -> Indexed {
    let mut table = Indexed::new(COLUMNS, "");
    for (column, target) in [
        ("t", Whole),
        ("n", Whole),
        ("s", Values),
        ("m", Keys),
        ("m", Entries),
        ("f", Whole),
        ("st", Whole),
        ("d", Whole),
        ("j", Whole),
        ("home", Whole),
    ] {
        table.index(column, class, target);
    }
    table
}

#[test]
fn the_class_of_an_index_decides_what_needs_allow_filtering() {
    let tables = [Plain, Sai, Sasi].map(indexed);
    let (all, custom, none) = ([true; 3], [false, true, true], [false; 3]);
    for (relations, is_served) in [
        ("t = 'a'", all),
        ("s CONTAINS 1", all),
        ("m CONTAINS KEY 'a'", all),
        ("m['a'] = 1", all),
        ("f = [1]", all),
        ("st = 1", all),
        ("d = 1", all),
        ("j = 1", all),
        ("k = 1 AND j = 1 AND n = 1", all),
        ("k = 1 AND j = 1 AND d = 1", all),
        ("k = 1 AND j = 1 AND c = 1 AND d = 1 AND n = 1", all),
        ("token(k, j) > 0 AND n = 1", all),
        ("c > 1 AND n = 1", all),
        ("t = 'a' AND n = 1", custom),
        ("s CONTAINS 1 AND s CONTAINS 2", custom),
        ("n > 1 AND n <= 5", custom),
        ("n IN (1, 2)", [false, true, false]),
        ("t > 'a'", [false, false, true]),
        ("t LIKE 'a%'", [false, false, true]),
        ("t LIKE 'a%' ALLOW FILTERING", all),
        ("t LIKE '%a'", none),
        ("n IN (1)", all),
        ("n != 1", none),
        ("n = 1 AND t IS NULL", none),
        ("w = 1", none),
        ("n = 1 AND w = 1", none),
        ("k = 1 AND n = 1", none),
        ("c = 1 AND d = 1", none),
        ("m CONTAINS 1", none),
        ("f CONTAINS 1", none),
        ("home.a = 1", none),
        ("n = 1 AND n = 2", none),
    ] {
        let text = format!("SELECT c FROM x WHERE {relations}");
        assert_eq!(tables.each_ref().map(|it| it.fixture.plan(&text).is_ok()), is_served, "{text}");
    }
}

#[test]
fn only_the_most_selective_predicates_are_searched() {
    let table = indexed(Plain);
    let searched = |text: &str, consistency| {
        let request = BindContext { consistency, ..table.fixture.request() };
        let searches = table.plan_of(&format!("{text} ALLOW FILTERING"), &[], &request).searches;
        searches.iter().map(|search| search.index.0).collect::<Vec<_>>()
    };
    for (relations, indexes) in [
        ("w = 1", &[][..]),
        ("n > 1 AND t IN ('a', 'b') AND s CONTAINS 1 AND st = 1 AND w = 1", &[2, 6]),
        ("n > 1 AND t IN ('a', 'b')", &[0]),
        ("n > 1 AND t < 'a' AND n < 5", &[1, 0]),
        ("s CONTAINS 1 AND s CONTAINS 2 AND s CONTAINS 1", &[2, 2]),
        ("t = 'a' AND n = 1 AND f = [1] AND d = 1 AND j = 1", &[0, 1, 5, 7]),
        ("(c, d) > (1, 1)", &[]),
        ("k = 1 AND j = 1 AND n = 1", &[1]),
        ("k = 1 AND j = 1 AND n > 1", &[]),
        ("k = 1 AND j = 1 AND st = 1", &[]),
        ("k = 1 AND j = 1 AND n = 1 ORDER BY c", &[1]),
        ("k = 1 AND j = 1 AND n = 1 ORDER BY c DESC", &[]),
    ] {
        let text = format!("SELECT c FROM x WHERE {relations}");
        assert_eq!(searched(&text, Consistency::Quorum), indexes, "{text}");
    }
    let serial = "SELECT c FROM x WHERE k = 1 AND j = 1 AND n = 1";
    assert_eq!(searched(serial, Consistency::LocalSerial), [0; 0]);
    assert_eq!(searched("SELECT DISTINCT k, j FROM x WHERE st = 1", Consistency::One), [0; 0]);
}

#[test]
fn a_search_has_only_the_terms_that_can_pass() {
    let mut table = indexed(Sai);
    let terms = |table: &Indexed, relations: &str| {
        table.plan(&format!("SELECT c FROM x WHERE {relations}")).searches.remove(0).terms
    };
    let term = |number: u8| TermRange::of_term(&[1, 0x80, 0, 0, number]);
    assert_eq!(terms(&table, "n IN (3, 1, 3)"), [term(1), term(3)]);
    let between = TermRange { start: term(1).end.unwrap(), end: term(5).end };
    assert_eq!(terms(&table, "n <= 5 AND n > 1"), [between]);
    assert_eq!(terms(&table, "n > 5 AND n < 5"), []);
    assert_eq!(terms(&table, "n IN ()"), []);
    let before = terms(&table, "home = {a: 1}");
    table.fixture.define("ALTER TYPE app.pair ADD z int");
    assert_eq!(terms(&table, "home = {a: 1}"), [&before[..], &[TermRange::of_term(&[2])]].concat());
}

#[test]
fn a_refusal_suggests_the_indexes_that_would_serve_the_filter() {
    let mut table = Indexed::new(COLUMNS, "");
    table.index("n", Plain, Whole);
    table.index("w", Sai, Whole);
    let sai = |target: &str| format!("CREATE INDEX ON app.x ({target}) USING 'sai'");
    let sasi = "CREATE CUSTOM INDEX ON app.x (t) USING 'org.apache.cassandra.index.sasi.SASIIndex'";
    for (relations, statements) in [
        ("t = 'a' AND w = 1", sai("t")),
        ("t > 'a'", sasi.to_owned()),
        ("n > 1 AND n < 5", sai("n")),
        ("n = 1 AND \"Odd\" = 1", format!("{}; {}", sai("n"), sai("\"Odd\""))),
        ("k = 1", sai("k")),
        ("c = 1", sai("c")),
        ("k = 1 AND j = 1 AND c = 1 AND s CONTAINS 1", sai("VALUES(s)")),
        ("m CONTAINS KEY 'a'", sai("KEYS(m)")),
        ("m['a'] = 1", sai("ENTRIES(m)")),
        ("f = [1]", sai("FULL(f)")),
    ] {
        let wanted = format!("{}. To use an index instead: {statements}", FilterError::Needed);
        assert_eq!(table.refusal(&format!("SELECT c FROM x WHERE {relations}")), wanted);
    }
    let like = table.refusal("SELECT c FROM x WHERE t LIKE 'a%'");
    assert!(like.ends_with(&format!("FILTERING. To use an index instead: {sasi}")), "{like}");
    assert!(table.refusal("SELECT c FROM x WHERE n LIKE 1").ends_with("is not valid."));
    for text in [
        "SELECT c FROM x WHERE u = 1h AND t = 'a'",
        "SELECT c FROM x WHERE f CONTAINS 1",
        "SELECT c FROM x WHERE home.a = 1",
        "SELECT c FROM x WHERE (c, d) > (1, 1)",
        "SELECT c FROM x WHERE k = 1 AND j = 1 AND t = 'a' ORDER BY c",
        "SELECT v FROM t WHERE k > 1",
    ] {
        assert_eq!(table.refusal(text), FilterError::Needed.to_string(), "{text}");
    }
}

#[test]
fn order_by_cannot_rely_on_an_index() {
    let table = indexed(Plain);
    for relations in ["t = 'a'", "k = 1 AND j = 1 AND t = 'a'"] {
        let plan = table.fixture.plan(&format!("SELECT c FROM x WHERE {relations} ORDER BY c"));
        assert_eq!(plan.map(drop), Err(PlanError::OrderByOfIndex));
    }
}

fn texts(class: IndexClass, analyzer: Analyzer, values: &[&str]) -> Indexed {
    let mut table = Indexed::new("k int PRIMARY KEY, t text, m map<text, text>", "");
    for (column, target) in [("t", Whole), ("m", Keys), ("m", Values), ("m", Entries)] {
        table.index_with(column, class, |it| (it.target, it.analyzer) = (target, analyzer));
    }
    for (k, t) in values.iter().enumerate() {
        table.write(&format!("INSERT INTO x (k, t, m) VALUES ({k}, '{t}', {{'{t}': '{t}'}})"));
    }
    table
}

#[test]
fn the_filter_folds_text_like_the_index() {
    let analyzer =
        Analyzer { ignores_case: true, normalizes: true, folds_to_ascii: true, delimiter: None };
    let table = texts(Sai, analyzer, &["Apple", "apple", "Crème"]);
    for (relations, keys) in [
        ("t = 'APPLE'", "0 1"),
        ("t = 'creme'", "2"),
        ("t IN ('CRE\u{300}ME', 'pear')", "2"),
        ("t > 'B' ALLOW FILTERING", "2"),
        ("m CONTAINS 'APPLE' AND m CONTAINS KEY 'aPPle'", "0 1"),
        ("m['creme'] = 'CREME'", "2"),
    ] {
        assert_eq!(table.found(relations, &[]), keys, "{relations}");
    }
    let exact = texts(Sai, Analyzer::default(), &["Apple", "apple"]);
    assert_eq!(exact.found("t = 'apple'", &[]), "1");
}

#[test]
fn a_storage_attached_index_decides_how_equality_folds_text() {
    let mut table = Indexed::new("k int PRIMARY KEY, t text", "");
    table.index("t", Sasi, Whole);
    table.index_with("t", Sai, |it| it.analyzer.ignores_case = true);
    table.write("INSERT INTO x (k, t) VALUES (1, 'Acme')");
    assert_eq!(table.found("t = 'acme'", &[]), "1");
    assert_eq!(table.found("t LIKE 'acme'", &[]), "");
}

#[test]
fn a_very_long_in_list_is_filtered_without_a_search() {
    let searches = |count: u32| {
        let list = (0..count).map(|it| it.to_string()).collect::<Vec<_>>().join(", ");
        indexed(Sai).plan(&format!("SELECT c FROM x WHERE n IN ({list})")).searches.len()
    };
    assert_eq!((searches(10_000), searches(10_001)), (1, 0));
}

#[test]
fn like_matches_a_text_or_a_prefix() {
    let table = texts(Sasi, Analyzer::default(), &["a", "ab", "a_c", "abc", "b", "c%20d"]);
    assert_eq!(table.found("t LIKE 'ab'", &[]), "1");
    assert_eq!(table.found("t LIKE 'ab%'", &[]), "1 3");
    assert_eq!(table.found("t LIKE 'a_%'", &[]), "2");
    assert_eq!(table.found("t LIKE 'a%c'", &[]), "");
    assert_eq!(table.found("t LIKE 'c%20d'", &[]), "5");
    assert_eq!(table.found("t LIKE 'c%%'", &[]), "5");
    assert_eq!(table.found("t LIKE ?", &[Sent::Bytes(b"a%")]), "0 1 2 3");
    assert_eq!(table.found("t LIKE ? ALLOW FILTERING", &[Sent::Bytes(b"%b%c")]), "3");
    for pattern in ["%", "%a", "%a%"] {
        let refusal = table.refusal(&format!("SELECT k FROM x WHERE t LIKE '{pattern}'"));
        assert!(refusal.ends_with("use ALLOW FILTERING"), "{pattern}: {refusal}");
    }
}

#[test]
fn negations_and_patterns_fold_text_like_the_index() {
    let analyzer = Analyzer { ignores_case: true, ..Analyzer::default() };
    let table = texts(Sai, analyzer, &["Ab", "aB", "abc", "b"]);
    let list = [&[0, 0, 0, 1, 0, 0, 0, 2][..], b"AB"].concat();
    for (relation, value, wanted) in [
        ("t != ?", &b"AB"[..], "2 3"),
        ("t NOT IN ?", &list, "2 3"),
        ("t LIKE ?", b"AB%", "0 1 2"),
        ("t LIKE ?", b"A%C", "2"),
        ("t IS NOT NULL AND t LIKE ?", b"%B", "0 1 3"),
    ] {
        let found = table.found(&format!("{relation} ALLOW FILTERING"), &[Sent::Bytes(value)]);
        assert_eq!(found, wanted, "{relation}");
    }
}

#[test]
fn with_a_delimiter_any_token_may_pass() {
    let analyzer = Analyzer { delimiter: Some('░'), ..Analyzer::default() };
    let table = texts(Sasi, analyzer, &["░error░http=200░", "░error=x░", "a░z"]);
    assert_eq!(table.found("t LIKE 'error'", &[]), "0");
    assert_eq!(table.found("t LIKE 'error%'", &[]), "0 1");
    assert_eq!(table.found("t LIKE 'error' AND t LIKE 'http%'", &[]), "0");
    assert_eq!(table.found("t = 'http=200'", &[]), "0");
    assert_eq!(table.found("t > 'y' AND t < 'b'", &[]), "2");
}

/// The server plans a statement again when the metadata epoch changes. Clients keep their prepared
/// statement if the new plan is like the old one.
#[test]
fn an_index_changes_the_plan_but_not_the_signature_of_a_statement() {
    let mut table = Indexed::new(COLUMNS, "");
    let text = "SELECT c FROM x WHERE t = ? AND m[?] = ? ALLOW FILTERING";
    let values = [Sent::Bytes(b"a"), Sent::Bytes(b"b"), Sent::Bytes(&[0; 4])];
    let searches =
        |table: &Indexed| table.plan_of(text, &values, &table.fixture.request()).searches;
    let before = table.fixture.prepare(text).unwrap();
    assert_eq!(searches(&table), []);
    table.index("m", Sai, Entries);
    assert!(table.fixture.prepare(text).unwrap().is_like(&before));
    assert_eq!(searches(&table).len(), 1);
}
