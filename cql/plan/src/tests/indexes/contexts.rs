//! Tests which siblings a write replaces after each kind of read.

use repair::version::{Minter, SafeRule, stamp};
use ring::StoreId;
use schema::{IndexClass, IndexTarget, ReplicaMutation, RowCopy, Similarity};

use super::{Indexed, PLAIN, SEARCHING, Server};
use crate::Plan;
use crate::fixture::{changes_of, hex, shown};

const DELETE: &str = "DELETE FROM x USING CONTEXT ? WHERE k = 1 AND c = 1";

/// Reads that return some siblings of the row (1, 1), with the `n` of the others.
const PARTIAL: &[(&str, &str)] = &[
    ("WHERE n = 2", "3 1"),
    ("WHERE n < 3 LIMIT 1", "3 1"),
    ("WHERE f = 1 ALLOW FILTERING", "3 2"),
    ("WHERE k = 1 AND c = 1 AND f > 1 ALLOW FILTERING", "1"),
    ("WHERE k = 1 AND c = 1 AND f > 0 LIMIT 1 ALLOW FILTERING", "2 1"),
    ("WHERE k = 1 AND c = 1 LIMIT 1", "2 1"),
    ("WHERE k = 1 AND c = 1 PER PARTITION LIMIT 2", "1"),
    ("WHERE k = 1 LIMIT 2", "1"),
    ("PER PARTITION LIMIT 1", "2 1"),
    ("GROUP BY k, c", "2 1"),
    ("WHERE k IN (1, 2) ORDER BY c LIMIT 2", "2 1"),
    ("WHERE k IN (1, 2) ORDER BY c LIMIT 3", "1"),
    ("WHERE k IN (1, 2) ORDER BY c PER PARTITION LIMIT 1", "2 1"),
    ("ORDER BY v ANN OF [1, 0] LIMIT 2", "3 2"),
    ("ORDER BY v ANN OF [1, 0] LIMIT 9", "2"),
    ("WHERE n > 1 ORDER BY v ANN OF [1, 0] LIMIT 9", "2 1"),
];

/// The row (1, 1) and its static row have three siblings each. The row (2, 0) is read after them.
/// It sorts before them by `c`, and between them by similarity.
fn table(key: &str) -> Indexed {
    let columns = format!("k int, c int, n int, f int, v vector<float, 2>, {key}");
    let mut table = Indexed::new(&columns, "");
    table.index("n", IndexClass::Sai, IndexTarget::Whole);
    table.index_with("v", IndexClass::Sai, |index| index.similarity = Some(Similarity::Cosine));
    for (n, row) in (1..).zip(["1, 1, [1, 0]", "1, 1, null", "1, 1, [0, 1]", "2, 0, [1, 1]"]) {
        table.write(&format!("INSERT INTO x (k, c, v, n, f, s) VALUES ({row}, {n}, {n}, {n})"));
    }
    table
}

fn clustered() -> Indexed {
    table("s int STATIC, PRIMARY KEY (k, c)")
}

impl Indexed {
    /// Executes a SELECT that begins with `k, context()`. Returns the context of the result rows
    /// with `k = 1`.
    fn context(&self, text: &str) -> String {
        let request = self.fixture.request();
        let result = match self.fixture.plan_of(text, &[], &request) {
            Ok(Plan::ReadRow(plan)) => {
                let row = &self.rows[plan.key.as_bytes()];
                shown(plan.answer.columns(), |out| plan.answer.write(out, &plan.key, row).unwrap())
            }
            Ok(Plan::ReadPartition(plan)) => {
                let server = Server { evaluates: plan.searches.is_empty(), ..SEARCHING };
                let page = self.read(*plan, server, false).finish();
                shown(page.columns(), |out| page.write(out).unwrap())
            }
            other => panic!("{text}: {other:?}"),
        };
        let rows = result.rows.iter().filter(|row| row[0] == Some(vec![0, 0, 0, 1]));
        let mut contexts: Vec<_> = rows.map(|row| hex(row[1].as_ref().unwrap())).collect();
        contexts.dedup();
        assert_eq!(contexts.len(), 1, "{text}");
        format!("0x{}", contexts[0])
    }

    /// Executes a write on the stored rows, and returns `selection` of the CQL partition 1.
    fn left_by(mut self, write: &str, context: &str, selection: &str) -> String {
        let changes = changes_of(self.fixture.plan(&write.replace('?', context)));
        let mut spares = false;
        for change in changes.writes.into_iter().flat_map(|write| write.changes) {
            let ReplicaMutation::Versioned { key, write } = change.change else { panic!("cells") };
            assert!(!change.reads_first);
            spares |= !write.spared.is_empty();
            let row = self.rows.get_mut(key.as_bytes()).unwrap();
            let mut minter = Minter { store: StoreId(99), epochs: || 1, rule: SafeRule };
            *row = RowCopy::Siblings(stamp(row.as_siblings(), &write, &mut minter).unwrap().row);
        }
        assert_eq!(changes.warnings.len(), usize::from(spares));
        let select = format!("SELECT {selection} FROM x WHERE k IN (1)");
        self.pages(&select, 0, PLAIN, false).concat().join(" ")
    }
}

#[test]
fn a_write_replaces_exactly_the_siblings_that_were_returned() {
    for (clauses, left) in PARTIAL {
        let table = clustered();
        let context = table.context(&format!("SELECT k, context() FROM x {clauses}"));
        assert_eq!(table.left_by(DELETE, &context, "n"), *left, "{clauses}");
    }
}

#[test]
fn a_filter_or_a_limit_that_leaves_out_no_sibling_has_the_whole_context() {
    let table = clustered();
    let read = |clauses| table.context(&format!("SELECT k, context() FROM x {clauses}"));
    let whole = read("");
    for clauses in ["WHERE n > 0", "WHERE k = 1 AND c = 1 LIMIT 3", "WHERE k = 1 LIMIT 3"] {
        assert_eq!(read(clauses), whole, "{clauses}");
    }
}

#[test]
fn a_limit_spares_the_older_siblings_of_a_row_without_clustering_columns() {
    let table = table("s int, PRIMARY KEY (k)");
    let read = |clauses| table.context(&format!("SELECT k, context() FROM x {clauses}"));
    let newest = read("WHERE n = 3");
    assert_ne!(newest, read(""));
    for clauses in [
        "LIMIT 1",
        "WHERE k = 1 LIMIT 1",
        "WHERE k IN (1, 2) PER PARTITION LIMIT 1",
        "PER PARTITION LIMIT 1",
        "PER PARTITION LIMIT 2 LIMIT 1",
        "WHERE n > 0 PER PARTITION LIMIT 1",
    ] {
        assert_eq!(read(clauses), newest, "{clauses}");
    }
}

#[test]
fn aggregated_siblings_count_as_returned() {
    for clauses in ["", "AND c = 1", "GROUP BY k"] {
        let table = clustered();
        let select = format!("SELECT k, context(), sum(n) FROM x WHERE k = 1 AND n < 3 {clauses}");
        let context = table.context(&select);
        assert_eq!(table.left_by(DELETE, &context, "n"), "3", "{select}");
    }
}

#[test]
fn static_siblings_that_were_not_returned_stay() {
    let alone = "DELETE s FROM x USING CONTEXT ? WHERE k = 1";
    let beside = "INSERT INTO x (k, c, s) VALUES (1, 1, null) USING CONTEXT ?";
    for (select, write, left) in [
        ("DISTINCT k, context(), s FROM x LIMIT 2", alone, "1"),
        ("DISTINCT k, context(), s FROM x WHERE k = 1 LIMIT 1", alone, "2 1"),
        ("DISTINCT k, context(), s FROM x WHERE s = 2 ALLOW FILTERING", alone, "3 1"),
        ("DISTINCT k, context(), s FROM x GROUP BY k", alone, "2 1"),
        ("k, context(), s FROM x", beside, "2 1"),
        ("k, context(), s FROM x WHERE k IN (1, 2) ORDER BY c LIMIT 2", beside, "2 1"),
    ] {
        let table = clustered();
        let context = table.context(&format!("SELECT {select}"));
        assert_eq!(table.left_by(write, &context, "DISTINCT s"), left, "{select}");
    }
}

#[test]
fn selecting_the_context_does_not_change_a_sorted_result() {
    let table = clustered();
    for clauses in ["WHERE k IN (1, 2) ORDER BY c", "ORDER BY v ANN OF [1, 1]"] {
        for limit in 1..=5 {
            let read = |last: &str| -> Vec<String> {
                let select = format!("SELECT k, n, s, {last} FROM x {clauses} LIMIT {limit}");
                let rows = table.pages(&select, 0, PLAIN, false).concat();
                rows.iter().map(|row| row.rsplit_once('|').unwrap().0.to_owned()).collect()
            };
            assert_eq!(read("context()"), read("f"));
        }
    }
}
