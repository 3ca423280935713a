//! Writers of a last-write-wins table: few rows, many clients and colliding timestamps.
//!
//! On a tie, a DELETE wins, or else the database picks one statement and takes all its cells.

use std::collections::BTreeMap;

use anyhow::Result;
use harness::checkers::latest::LatestRow;
use harness::{Client, TestRng, Writer, wait};
use parking_lot::Mutex;

use super::load::read_back;

/// The table that they write to.
pub(crate) const TABLE: &str = "CREATE TABLE app.cells \
     (k int, c int, a text, b text, PRIMARY KEY (k, c)) WITH conflict = 'lww'";

/// Number of CQL partitions that the writers share.
const PARTITIONS: usize = 8;

/// Number of consecutive statements that a writer sends to one row.
const STATEMENTS_A_ROW: usize = 4;

/// The columns that a statement sets. One that sets none deletes the row.
const COLUMNS: [&str; 10] = ["ab", "ab", "ab", "ab", "a", "a", "b", "b", "b", ""];

/// The writes of the cells `a` and `b` of each row. A value is `COLUMNS:WRITER@TIMESTAMP`.
pub(crate) struct CellLoad {
    begun_us: i64,
    chance: Mutex<TestRng>,
    rows: Mutex<BTreeMap<(usize, usize), [LatestRow; 2]>>,
}

impl CellLoad {
    pub(crate) fn new() -> Self {
        let chance = Mutex::new(TestRng::of(1));
        Self { begun_us: wait::wall_us(), chance, rows: Mutex::default() }
    }

    /// Executes a writer's next statement and records its outcome.
    pub(crate) fn write(&self, writer: &mut Writer<'_>) {
        let (k, c) = (writer.number / 2 % PARTITIONS, writer.step / STATEMENTS_A_ROW);
        let time = self.begun_us + i64::try_from(writer.step).expect("a run is short");
        let columns = *self.chance.lock().of_these(&COLUMNS);
        let value = format!("{columns}:{}@{time}", writer.number);
        let set: Vec<_> = columns.chars().map(|column| format!("{column} = '{value}'")).collect();
        let (table, row) =
            (format!("app.cells USING TIMESTAMP {time}"), format!("k = {k} AND c = {c}"));
        let outcome = writer.write(&if set.is_empty() {
            format!("DELETE FROM {table} WHERE {row}")
        } else {
            format!("UPDATE {table} SET {} WHERE {row}", set.join(", "))
        });
        let mut rows = self.rows.lock();
        for (cell, column) in rows.entry((k, c)).or_default().iter_mut().zip(['a', 'b']) {
            if set.is_empty() {
                cell.record(2 * time + 1, None, outcome);
            } else if columns.contains(column) {
                cell.record(2 * time, Some(value.clone()), outcome);
            }
        }
    }

    /// Reads the table at QUORUM, and returns the violations.
    pub(crate) fn check(&self, client: &mut Client) -> Result<Vec<String>> {
        let (mut found, mut wrong) = (BTreeMap::new(), Vec::new());
        for k in 0..PARTITIONS {
            let select =
                format!("SELECT c, a, b, writetime(a), writetime(b) FROM app.cells WHERE k = {k}");
            read_back(client, &select, |rows, row| {
                let key = (k, usize::try_from(rows.int(row, "c")?)?);
                let cells = ["a", "b"].map(|column| rows.text(row, column).ok().map(str::to_owned));
                let times = [3, 4].map(|column| rows.integer_at(row, column).ok());
                if !is_consistent(&cells, times) {
                    wrong.push(format!("{key:?}: {cells:?} written at {times:?}"));
                }
                found.insert(key, cells);
                Ok(())
            })?;
        }
        for (key, history) in &*self.rows.lock() {
            for (cell, value) in history.iter().zip(found.remove(key).unwrap_or_default()) {
                wrong.extend(
                    cell.check_settled(value.as_deref()).map(|it| format!("{key:?}: {it}")),
                );
            }
        }
        wrong.extend(found.keys().map(|key| format!("{key:?}: a phantom row")));
        Ok(wrong)
    }
}

/// Whether each cell has the write time of its statement, and the row does not mix two statements
/// that each set both cells at one time.
fn is_consistent(cells: &[Option<String>; 2], times: [Option<i64>; 2]) -> bool {
    let is_of_both = |cell: &Option<String>| cell.as_ref().is_some_and(|it| it.starts_with("ab"));
    let is_torn = times[0] == times[1] && cells[0] != cells[1] && cells.iter().all(is_of_both);
    !is_torn && times == cells.each_ref().map(|it| it.as_ref()?.split_once('@')?.1.parse().ok())
}

#[test]
fn torn_rows_and_wrong_write_times_are_found() {
    let passes = |cells: [&str; 2]| is_consistent(&cells.map(|it| Some(it.into())), [Some(5); 2]);
    assert!(passes(["ab:1@5", "ab:1@5"]) && passes(["a:1@5", "ab:3@5"]));
    assert!(!passes(["ab:1@5", "ab:3@5"]) && !passes(["a:1@5", "b:1@6"]));
}
