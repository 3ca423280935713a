//! Tests the paging of `system_views.conflicts`, with an in-memory map as the store.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use proptest::prelude::*;
use repair::version::Expiry;

use super::*;
use crate::fixture::{Fixture, one_write, row, shown, small, version};
use crate::{BindContext, Plan};

type Store = BTreeMap<Bytes, RowCopy>;

/// Stores the row of this INSERT with `versions` live versions.
fn put(fixture: &Fixture, store: &mut Store, insert: &str, versions: u64) {
    let key = one_write(fixture.plan(insert)).key;
    let versions = (1..=versions).map(|counter| version(counter, &[(9, b"x", Expiry::Never)]));
    let copy = RowCopy::Siblings(row(9, versions.collect()));
    store.insert(key.as_bytes().clone(), copy);
}

fn bound(
    fixture: &Fixture,
    text: &str,
    request: &BindContext<'_>,
) -> Result<ConflictsOp, PlanError> {
    match fixture.plan_of(text, &[], request)? {
        Plan::Conflicts(op) => Ok(*op),
        other => panic!("{text}: {other:?}"),
    }
}

/// Executes the page's rounds, a few rows at a time.
fn carry_out(mut op: ConflictsOp, store: &Store, rows_max: usize) -> LocalRows {
    while let Some(round) = op.next_round() {
        let within = store.iter().filter(|(key, _)| round.range.contains(key));
        let mut rows: Vec<_> =
            within.map(|(key, row)| (key.clone(), row.clone())).take(rows_max + 1).collect();
        let has_more = rows.len() > rows_max;
        rows.truncate(rows_max);
        op.on_rows(&rows, has_more).unwrap();
    }
    op.finish().unwrap()
}

/// Returns the rows of all pages of a statement, and the number of pages.
fn all_pages(
    fixture: &Fixture,
    store: &Store,
    text: &str,
    size: u32,
    rows_max: usize,
) -> (Vec<String>, usize) {
    let (mut found, mut pages, mut state) = (Vec::new(), 0, None::<Bytes>);
    loop {
        let request = BindContext {
            page_size: NonZeroU32::new(size),
            paging_state: state.as_deref(),
            ..fixture.request()
        };
        let rows = carry_out(bound(fixture, text, &request).unwrap(), store, rows_max);
        assert!(rows.rows.len() <= size as usize);
        found.extend(shown(&rows.columns, |out| rows.write(out)).texts());
        pages += 1;
        match rows.paging_state {
            Some(next) => state = Some(next),
            None => return (found, pages),
        }
    }
}

fn with_conflicts() -> (Fixture, Store) {
    let (fixture, mut store) = (Fixture::new(), Store::new());
    put(&fixture, &mut store, "INSERT INTO t (k, v) VALUES (1, 'x')", 2);
    put(&fixture, &mut store, "INSERT INTO t (k, v) VALUES (2, 'x')", 1);
    put(&fixture, &mut store, "INSERT INTO t (k, v) VALUES (3, 'x')", 0);
    put(&fixture, &mut store, "INSERT INTO lines (p, c, d, v) VALUES (1, 2, 'it''s', 'x')", 3);
    put(&fixture, &mut store, "INSERT INTO pairs (a, b, v) VALUES ('a', 0x0102, 'x')", 2);
    (fixture, store)
}

#[test]
fn rows_with_siblings_are_found_and_no_others() {
    let (fixture, store) = with_conflicts();
    let text = "SELECT keyspace_name, table_name, key, siblings, written_at \
                FROM system_views.conflicts";
    let by = "{'127.0.0.1:7000'}";
    assert_eq!(
        all_pages(&fixture, &store, text, 100, 10).0,
        [
            format!("app | t | k = 1 | 2 | {by}"),
            format!("app | lines | p = 1 AND c = 2 AND d = 'it''s' | 3 | {by}"),
            format!("app | pairs | a = 'a' AND b = 0x0102 | 2 | {by}"),
        ]
    );
}

#[test]
fn only_the_named_table_is_scanned() {
    let (fixture, store) = with_conflicts();
    let of = |tests: &str| {
        let text = format!("SELECT key FROM system_views.conflicts {tests}");
        all_pages(&fixture, &store, &text, 100, 10).0
    };
    assert_eq!(of("WHERE keyspace_name = 'app' AND table_name = 't'"), ["k = 1"]);
    assert_eq!(of("WHERE siblings = 3").len(), 1);
    assert_eq!(of("WHERE keyspace_name = 'other'"), [""; 0]);
    assert_eq!(of("LIMIT 2").len(), 2);
}

#[test]
fn queries_that_cannot_be_paged_are_refused() {
    let (fixture, _) = with_conflicts();
    let request = fixture.request();
    let count = bound(&fixture, "SELECT count(*) FROM system_views.conflicts", &request);
    assert!(matches!(count, Err(PlanError::Unsupported { .. })));
    let forged = BindContext { paging_state: Some(b"forged"), ..request };
    let forged = bound(&fixture, "SELECT key FROM system_views.conflicts", &forged);
    assert!(matches!(forged, Err(PlanError::BadPagingState { .. })));
}

#[test]
fn a_paging_state_from_another_node_is_refused() {
    let (mut fixture, store) = with_conflicts();
    let text = "SELECT key FROM system_views.conflicts";
    let request = BindContext { page_size: NonZeroU32::new(1), ..fixture.request() };
    let first = carry_out(bound(&fixture, text, &request).unwrap(), &store, 10);
    fixture.local.host = fixture.snapshot.value.peers_of(fixture.local.host).next().unwrap().host;
    let next = BindContext { paging_state: first.paging_state.as_deref(), ..fixture.request() };
    assert_eq!(bound(&fixture, text, &next).unwrap_err(), PlanError::PageOfOtherNode);
}

#[test]
fn an_empty_page_ends_at_the_round_limit() {
    let (fixture, mut store) = (Fixture::new(), Store::new());
    for k in 0..100 {
        put(&fixture, &mut store, &format!("INSERT INTO t (k, v) VALUES ({k}, 'x')"), 1);
    }
    let text = "SELECT key FROM system_views.conflicts";
    let (found, pages) = all_pages(&fixture, &store, text, 10, 1);
    assert_eq!(found, [""; 0]);
    assert!(pages > 100 / PAGE_ROUNDS as usize, "{pages} pages");
}

proptest! {
    #[test]
    fn pages_of_any_size_show_each_conflict_once(
        versions in prop::collection::vec(0..4_u64, 0..30),
        size in small(),
        rows_max in 1..5_usize,
    ) {
        let (fixture, mut store) = (Fixture::new(), Store::new());
        for (k, versions) in versions.iter().enumerate() {
            put(&fixture, &mut store, &format!("INSERT INTO t (k, v) VALUES ({k}, 'x')"), *versions);
        }
        let text = "SELECT key FROM system_views.conflicts";
        let mut found = all_pages(&fixture, &store, text, size, rows_max).0;
        found.sort();
        let numbered = versions.iter().enumerate().filter(|(_, versions)| **versions > 1);
        let mut wanted: Vec<_> = numbered.map(|(k, _)| format!("k = {k}")).collect();
        wanted.sort();
        prop_assert_eq!(found, wanted);
    }
}
