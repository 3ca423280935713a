//! What a replica leaves out of a page. `equivalence` checks that the result stays the same.

use std::sync::Arc;

use bytes::Bytes;
use schema::{Pushdown as _, RowCopy, StoredRow, Table};

use super::{Indexed, PLAIN, Server, texts};
use crate::fixture::{NOW_US, hex};
use crate::{PageOp, SelectPushdown};

/// Treats the rows of a round as a replica on another node does.
pub(super) fn evaluate(table: &Arc<Table>, page: &mut PageOp, rows: &mut Vec<(Bytes, RowCopy)>) {
    let Some(pushdown) = page.pushdown() else { return };
    let pushdown = SelectPushdown::decode(table, pushdown.message().clone()).unwrap();
    let size = |rows: &[(Bytes, RowCopy)]| -> usize {
        let as_stored = |row: &RowCopy| RowCopy::decode(table.conflict, &row.encode().into());
        rows.iter().map(|(key, row)| key.len() + as_stored(row).unwrap().bytes()).sum()
    };
    let whole_bytes = size(rows);
    let store = |(key, row): (Bytes, RowCopy)| StoredRow {
        key,
        value: row.encode().into(),
        deletion: None,
    };
    let (kept, omitted) = pushdown.evaluate(&mut rows.drain(..).map(store)).unwrap();
    assert_eq!(size(&kept) + omitted.bytes, whole_bytes, "the guardrails count whole rows");
    *rows = kept;
    page.on_omitted(&omitted);
}

/// Has two rows that only their sets keep alive, a row with `n = 1`, and a deleted row.
fn table() -> Indexed {
    let columns = "k int, c int, n int, s set<int>, PRIMARY KEY (k, c)";
    let mut table = Indexed::new(columns, "WITH conflict = 'lww'");
    table.write("UPDATE x SET s = {1, 2, 3} WHERE k = 1 AND c = 1");
    table.write("UPDATE x SET s = {4, 5} WHERE k = 1 AND c = 2");
    table.write("UPDATE x SET n = 1 WHERE k = 1 AND c = 3");
    table.write("DELETE FROM x WHERE k = 1 AND c = 4");
    table
}

#[test]
fn a_replica_sends_only_the_rows_and_elements_that_the_statement_needs() {
    let table = table();
    let set = table.table().column("s").unwrap().id.0;
    for (text, rows_sent, elements_sent) in [
        ("SELECT * FROM x", 4, 5),
        ("SELECT n FROM x", 4, 2),
        ("SELECT writetime(s) FROM x", 4, 5),
        ("SELECT count(*) FROM x", 0, 0),
        ("SELECT count(*) FROM x WHERE k = 1 AND s CONTAINS 1 ALLOW FILTERING", 0, 0),
        ("SELECT count(n) FROM x", 4, 2),
        ("SELECT n FROM x WHERE n = 1 ALLOW FILTERING", 2, 0),
        ("SELECT n FROM x WHERE s CONTAINS 1 ALLOW FILTERING", 2, 3),
    ] {
        let (mut plan, mut rows) = (table.plan(text), Vec::from_iter(table.rows.clone()));
        evaluate(&plan.table, &mut plan.page, &mut rows);
        let elements =
            rows.iter().flat_map(|(_, row)| row.as_cells().unwrap().elements(set, NOW_US));
        assert_eq!((rows.len(), elements.count()), (rows_sent, elements_sent), "{text}");
        let [evaluated, plain] = [true, false].map(|evaluates| {
            let page = table.read(table.plan(text), Server { evaluates, ..PLAIN }, false);
            (page.rows_read(), page.deleted(), texts(page))
        });
        assert_eq!(evaluated, plain, "{text}");
    }
}

#[test]
fn the_encoding_of_a_pushdown_is_stable() {
    let plan = table().plan("SELECT count(*) FROM x WHERE n > 1 ALLOW FILTERING");
    assert_eq!(
        hex(plan.page.pushdown().unwrap().message()),
        "8080f281838985068080802002010401010201050180000001000000000000"
    );
}

#[test]
fn a_replica_counts_rows_and_never_siblings() {
    let mut table = Indexed::new("k int, c int, n int, PRIMARY KEY (k, c)", "");
    for row in ["1, 1", "1, 2", "1, 3", "2, 1", "2, 2", "3, 0"] {
        table.write(&format!("INSERT INTO x (k, c, n) VALUES (1, {row})"));
    }
    for (clause, count) in [("", "3"), ("WHERE n > 0", "2"), ("WHERE n = 1", "2")] {
        let text = format!("SELECT count(*) FROM x {clause} ALLOW FILTERING");
        let mut plan = table.plan(&text);
        let mut rows = Vec::from_iter(table.rows.clone());
        evaluate(&plan.table, &mut plan.page, &mut rows);
        assert!(rows.is_empty(), "{text}");
        plan.page.on_rows(rows, None).unwrap();
        assert_eq!(texts(plan.page), [count], "{text}");
    }
    let plan = table.plan("SELECT count(*) FROM x");
    let mut message = plan.page.pushdown().unwrap().message().to_vec();
    let wanted = message.len() - 3;
    assert_eq!(message[wanted], 2);
    message[wanted] = 1;
    assert!(SelectPushdown::decode(&plan.table, message.into()).is_none(), "it asks for siblings");
}
