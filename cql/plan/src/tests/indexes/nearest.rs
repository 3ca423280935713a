//! Tests `ORDER BY … ANN OF`.

use std::num::NonZeroU32;

use proptest::prelude::*;
use proptest::sample::select;
use schema::Similarity::{Cosine, DotProduct, Euclidean};
use schema::{IndexClass, IndexId, IndexTarget, NearestSearch, Similarity};
use types::Consistency;

use super::{Indexed, PLAIN, SEARCHING, Server, texts};
use crate::fixture::{Sent, specs};
use crate::{BindContext, NearestError, PlanError};

fn table(conflict: &str, similarity: Similarity) -> Indexed {
    let columns = "k int, c int, n int, m map<text, text>, v vector<float, 2>, \
        w vector<float, 2>, i vector<int, 2>, PRIMARY KEY (k, c)";
    let mut table = Indexed::new(columns, &format!("WITH conflict = '{conflict}'"));
    table.index_with("v", IndexClass::Sai, |index| index.similarity = Some(similarity));
    table.index("m", IndexClass::Sai, IndexTarget::Entries);
    table
}

fn sample(conflict: &str) -> Indexed {
    let mut table = table(conflict, Cosine);
    for (k, c, n, m, v) in [
        (1, 1, 1, "{'a': 'x', 'b': 'y'}", "[0, 1]"),
        (1, 2, 2, "{'a': 'x'}", "[1, 0]"),
        (2, 1, 3, "{'a': 'x', 'b': 'y'}", "[1, 1]"),
        (3, 1, 4, "{'b': 'y'}", "[-1, 0]"),
        (4, 1, 5, "{'a': 'x', 'b': 'y'}", "null"),
        (5, 1, 6, "{'a': 'x', 'b': 'y'}", "[0, 0]"),
        (6, 1, 7, "null", "[NaN, 1]"),
    ] {
        table.write(&format!("INSERT INTO x (k, c, n, m, v) VALUES ({k}, {c}, {n}, {m}, {v})"));
    }
    table
}

/// Returns the values of `n`, which must be one page although the page size is 1.
fn ranked(table: &Indexed, restriction: &str, limit: u32) -> String {
    let text = format!("SELECT n FROM x {restriction} ORDER BY v ANN OF [1, 0] LIMIT {limit}");
    let pages = table.pages(&text, 1, Server { step: 2, ..SEARCHING }, true);
    assert_eq!(pages.len(), 1);
    pages[0].join(" ")
}

fn bytes(vector: [f32; 2]) -> Vec<u8> {
    vector.into_iter().flat_map(f32::to_be_bytes).collect()
}

#[test]
fn the_best_rows_are_returned_first() {
    for conflict in ["siblings", "lww", "merge"] {
        let table = sample(conflict);
        assert_eq!(ranked(&table, "", 1_000), "2 3 1 4");
        assert_eq!(ranked(&table, "", 2), "2 3");
        assert_eq!(ranked(&table, "WHERE m['b'] = 'y'", 2), "3 1");
        assert_eq!(ranked(&table, "WHERE k IN (1, 3)", 5), "2 1 4");
        assert_eq!(ranked(&table, "WHERE k = 1 AND c = 1", 5), "1");
        assert_eq!(ranked(&table, "WHERE k = 4 AND c = 1", 5), "");
    }
}

#[test]
fn each_sibling_is_ranked() {
    let mut table = sample("siblings");
    table.write("INSERT INTO x (k, c, n, v) VALUES (3, 1, 8, [2, 1])");
    table.write("INSERT INTO x (k, c, n, v) VALUES (3, 1, 9, [2, 1])");
    assert_eq!(ranked(&table, "", 9), "2 9 8 3 1 4");
    assert_eq!(ranked(&table, "", 2), "2 9");
}

#[test]
fn static_and_key_columns_are_ranked() {
    for (columns, insert, wanted) in [
        ("v vector<float, 2> STATIC, PRIMARY KEY (k, c)", "(k, v) VALUES (3, [1, 1])", "2 null 1"),
        (
            "v vector<float, 2>, PRIMARY KEY (k, c, v)",
            "(k, c, v) VALUES (3, 1, [1, 1])",
            "2 null 1",
        ),
    ] {
        let mut table = Indexed::new(&format!("k int, c int, n int, {columns}"), "");
        table.index_with("v", IndexClass::Sai, |index| index.similarity = Some(Euclidean));
        table.write("INSERT INTO x (k, c, n, v) VALUES (1, 1, 1, [5, 5])");
        table.write("INSERT INTO x (k, c, n, v) VALUES (2, 1, 2, [1, 0])");
        table.write(&format!("INSERT INTO x {insert}"));
        assert_eq!(ranked(&table, "", 5), wanted);
    }
}

#[test]
fn the_statement_of_cassio_is_served() {
    let table = sample("lww");
    let text = "SELECT n FROM x WHERE m['a'] = ? AND m['b'] = ? ORDER BY v ANN OF ? LIMIT ?";
    let query = bytes([1.0, 0.0]);
    let values = [&b"x"[..], b"y", &query, &[0, 0, 0, 4]].map(Sent::Bytes);
    let request = BindContext { page_size: NonZeroU32::new(5_000), ..table.fixture.request() };
    let plan = table.plan_of(text, &values, &request);
    let nearest = NearestSearch { index: IndexId(0), query: vec![1.0, 0.0], limit: 4 };
    assert_eq!((plan.nearest.clone(), plan.searches.len()), (Some(nearest), 2));
    assert_eq!(texts(table.read(plan, SEARCHING, false)), ["3", "1"]);
    assert!(table.fixture.prepare(&text.replace("SELECT n", "SELECT *")).is_ok());
    let limit = table.fixture.prepare("SELECT n FROM x ORDER BY v ANN OF [?, 1] LIMIT ?").unwrap();
    let names: Vec<_> = specs(limit.markers()).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["value(v)", "[limit]"]);
}

#[test]
fn the_lowest_score_is_known_once_the_limit_is_reached() {
    let table = sample("lww");
    let lowest = |limit: u32| {
        let plan = table.plan(&format!("SELECT n FROM x ORDER BY v ANN OF [1, 0] LIMIT {limit}"));
        let mut fresh = plan.page.clone();
        assert!(fresh.lowest_score().is_none() && fresh.extends_deadline() && !fresh.on_late());
        table.read(plan, PLAIN, false).lowest_score()
    };
    assert_eq!([1, 3, 4, 5].map(lowest), [Some(1.0), Some(0.5), Some(0.0), None]);
}

#[test]
fn invalid_statements_are_refused() {
    let table = sample("siblings");
    for (text, phrase) in [
        ("n FROM x ORDER BY v ANN OF [1, 0]", "must have a limit"),
        ("n FROM x ORDER BY v ANN OF [1, 0] LIMIT 1001", "at most 1000"),
        ("n FROM x ORDER BY v ANN OF [1, 0] LIMIT 0", "LIMIT"),
        ("n FROM x ORDER BY v ANN OF [1, 0, 0] LIMIT 1", "vector<float, 2>"),
        ("n FROM x ORDER BY v ANN OF null LIMIT 1", "null value for v"),
        ("n FROM x ORDER BY v ANN OF [0, 0] LIMIT 1", "Zero and near-zero"),
        ("n FROM x ORDER BY v ANN OF [NaN, 0] LIMIT 1", "NaN, infinite"),
        ("n FROM x ORDER BY v ANN OF [1, Infinity] LIMIT 1", "NaN, infinite"),
        ("n FROM x ORDER BY i ANN OF [1, 0] LIMIT 1", "only supported on float vector"),
        ("n FROM x ORDER BY w ANN OF [1, 0] LIMIT 1", "CREATE INDEX ON app.x (w) USING 'sai'"),
        ("n FROM x WHERE k = 1 ORDER BY v ANN OF [1, 0], c LIMIT 1", "another ordering"),
        ("count(*) FROM x ORDER BY v ANN OF [1, 0] LIMIT 1", "aggregates"),
        ("k FROM x GROUP BY k ORDER BY v ANN OF [1, 0] LIMIT 1", "GROUP BY"),
        ("n FROM x ORDER BY v ANN OF [1, 0] PER PARTITION LIMIT 1 LIMIT 1", "PER PARTITION"),
        ("DISTINCT k FROM x ORDER BY v ANN OF [1, 0] LIMIT 1", "DISTINCT"),
        (
            "n FROM x WHERE k = 1 AND c = 1 ORDER BY v ANN OF [1, 0] LIMIT 1 USING CONTEXT ?",
            "CONTEXT",
        ),
        (
            "n FROM x WHERE k = 1 ORDER BY v ANN OF [1, 0] LIMIT 1 USING CONSISTENCY SERIAL",
            "SERIAL",
        ),
        ("n FROM x WHERE n = 1 ORDER BY v ANN OF [1, 0] LIMIT 1", "use ALLOW FILTERING"),
        ("n FROM x WHERE v = [1, 0] ALLOW FILTERING", "Vector indexes only support ANN"),
    ] {
        let refusal = table.refusal(&format!("SELECT {text}"));
        assert!(refusal.contains(phrase), "{text}: {refusal}");
    }
    let text = "SELECT n FROM x ORDER BY v ANN OF ? LIMIT ?";
    let request = BindContext { consistency: Consistency::One, ..table.fixture.request() };
    let bind = |values: &[Sent<'_>]| table.fixture.plan_of(text, values, &request).map(drop);
    let no_limit = NearestError::Limit { max: 1_000 };
    assert_eq!(bind(&[Sent::Bytes(&bytes([1.0, 0.0])), Sent::Unset]), Err(no_limit.into()));
    let short = bind(&[Sent::Bytes(&[0; 4]), Sent::Bytes(&[0, 0, 0, 1])]);
    assert!(matches!(short, Err(PlanError::Value { .. })), "{short:?}");
}

#[test]
fn the_result_size_limit_applies() {
    let mut table = sample("lww");
    table.fixture.limits.result_bytes_max = 10;
    let mut page = table.plan("SELECT m FROM x ORDER BY v ANN OF [1, 0] LIMIT 3").page;
    let (rows, _) = table.answer(&page.next_round().unwrap(), None, PLAIN);
    assert_eq!(page.on_rows(rows, None), Err(PlanError::ResultTooLong { max: 10 }));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// The oracle sorts a plain scan by CQL's similarity function.
    #[test]
    fn the_result_is_the_start_of_a_stable_sort(
        vectors in prop::collection::vec((1..4_i8, -3..4_i8), 0..12),
        (similarity, function) in select(
            &[(Cosine, "cosine"), (DotProduct, "dot_product"), (Euclidean, "euclidean")][..]
        ),
        limit in 1..8_usize,
        step in 1..5_usize,
    ) {
        let mut table = table("lww", similarity);
        for (k, (x, y)) in vectors.iter().enumerate() {
            table.write(&format!("INSERT INTO x (k, c, v) VALUES ({k}, 0, [{x}, {y}])"));
        }
        let scan = format!("SELECT k, similarity_{function}(v, [-1, 2]) FROM x");
        let score = |row: &String| row.split_once(" | ").unwrap().1.parse::<f32>().unwrap();
        let mut wanted = table.pages(&scan, 0, PLAIN, false).concat();
        wanted.sort_by(|one, other| score(other).total_cmp(&score(one)));
        let plan = table.plan(&format!("{scan} ORDER BY v ANN OF [-1, 2] LIMIT {limit}"));
        let page = table.read(plan, Server { step, ..PLAIN }, false);
        prop_assert_eq!(page.lowest_score(), wanted.get(limit - 1).map(score));
        wanted.truncate(limit);
        prop_assert_eq!(texts(page), wanted);
    }
}
