//! Tests how a page handles the short and empty rounds of an index search.

use std::num::NonZeroU32;

use bytes::Bytes;
use schema::{IndexClass, IndexTarget, RowKey};

use super::{Indexed, SEARCHING, Server, texts};
use crate::{BindContext, PageOp};

/// One CQL partition with a static row and three rows, of which only the last has `n = 2`.
fn table() -> Indexed {
    let mut table = Indexed::new("k int, c tinyint, n int, s int STATIC, PRIMARY KEY (k, c)", "");
    table.index("n", IndexClass::Sai, IndexTarget::Whole);
    table.write("UPDATE x SET s = 7 WHERE k = 1");
    for (n, c) in [-128, 0, 1].into_iter().enumerate() {
        table.write(&format!("UPDATE x SET n = {n} WHERE k = 1 AND c = {c}"));
    }
    table
}

fn first_page(table: &Indexed, text: &str) -> PageOp {
    let request = BindContext { page_size: NonZeroU32::new(10), ..table.fixture.request() };
    table.plan_of(text, &[], &request).page
}

#[test]
fn empty_rounds_make_the_next_rounds_larger() {
    let table = table();
    let mut page = first_page(&table, "SELECT c FROM x WHERE n = 2 LIMIT 1");
    let mut sizes = Vec::new();
    for key in table.rows.keys() {
        sizes.push(page.next_round().unwrap().rows_max);
        page.on_rows(Vec::new(), Some(key.clone())).unwrap();
    }
    assert_eq!(sizes, [1, 4, 16, 64]);
}

#[test]
fn a_row_is_shown_with_a_static_row_that_an_earlier_round_has_passed() {
    let table = table();
    for repeats_static in [false, true] {
        let server = Server { step: 1, repeats_static, ..SEARCHING };
        for text in ["SELECT c, s FROM x WHERE n = 2", "SELECT c, s FROM x WHERE k = 1 AND n = 2"] {
            assert_eq!(table.pages(text, 10, server, false), [["1 | 7"]]);
        }
    }
}

#[test]
fn a_page_that_ends_after_the_static_row_resumes_at_the_lowest_clustering_key() {
    let server = Server { step: 1, stops_between_rows: true, ..SEARCHING };
    let pages = table().pages("SELECT c FROM x WHERE k = 1 AND n = 0", 10, server, true);
    assert_eq!(pages.concat(), ["-128"]);
}

#[test]
fn a_pending_static_row_does_not_hold_back_a_search_that_has_left_its_partition() {
    let table = table();
    let mut page = first_page(&table, "SELECT s FROM x WHERE s = 7 ALLOW FILTERING");
    let (key, row) = table.rows.first_key_value().unwrap();
    let partition = RowKey::read(key.clone()).unwrap().partition();
    let beyond: Bytes = partition.range().end().unwrap().clone();
    page.on_rows(vec![(key.clone(), row.clone())], Some(beyond)).unwrap();
    assert!(page.on_late(), "the page has made progress");
    assert!(page.clone().finish().paging_state().is_some());
    assert_eq!(texts(page), ["7"]);
}

#[test]
fn a_static_row_that_fails_the_filter_does_not_hold_back_a_search_in_its_partition() {
    let table = table();
    let mut page = first_page(&table, "SELECT c FROM x WHERE n = 2");
    let (key, row) = table.rows.first_key_value().unwrap();
    page.on_rows(vec![(key.clone(), row.clone())], table.rows.keys().nth(1).cloned()).unwrap();
    assert!(page.on_late(), "the page has made progress");
}
