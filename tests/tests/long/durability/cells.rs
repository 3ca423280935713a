//! Writers of a last-write-wins table: few rows, many clients and colliding timestamps.

use std::collections::BTreeMap;

use anyhow::Result;
use starling_tests::cells::{Act, CellHistory, Found, Row, Write};
use starling_tests::{Client, Reply, Rows, TestRng, wait};

use super::writers::read_back;

/// The table that they write to.
pub(crate) const TABLE: &str = "CREATE TABLE app.cells \
     (k int, c int, a text, b text, PRIMARY KEY (k, c)) WITH conflict = 'lww'";

/// Number of CQL partitions that the writers share.
const PARTITIONS: usize = 8;

/// Number of consecutive statements that a writer sends to one row.
const STATEMENTS_A_ROW: i32 = 4;

/// The mix of actions, with an occasional DELETE.
const ACTS: [Act; 10] = [
    Act::SetBoth,
    Act::SetBoth,
    Act::SetBoth,
    Act::SetBoth,
    Act::SetA,
    Act::SetA,
    Act::SetB,
    Act::SetB,
    Act::SetB,
    Act::Delete,
];

/// One client of the table.
pub(crate) struct CellWriter {
    writer: usize,
    begun_us: i64,
    chance: TestRng,
}

impl CellWriter {
    pub(crate) fn new(writer: usize) -> Self {
        // Writers started in the same second share a base, so that their timestamps collide.
        let begun_us = wait::wall_us() / 1_000_000 * 1_000_000;
        Self { writer, begun_us, chance: TestRng::of(writer as u64) }
    }

    /// Executes the `n`-th statement and records its outcome.
    pub(crate) fn write(
        &mut self,
        client: &mut Client,
        n: i32,
        history: &mut CellHistory,
    ) -> Result<Reply> {
        let row = (i32::try_from(self.writer / 2 % PARTITIONS)?, n / STATEMENTS_A_ROW);
        let mut write = Write {
            name: format!("{}/{n}", self.writer),
            act: *self.chance.of_these(&ACTS),
            timestamp: self.begun_us + i64::from(n),
            is_acknowledged: false,
        };
        let answer = client.query(&statement(row, &write));
        write.is_acknowledged = matches!(answer, Ok(Reply::Void));
        history.note(row, write);
        answer
    }
}

fn statement((k, c): Row, write: &Write) -> String {
    let Write { name, act, timestamp, .. } = write;
    let set = match act {
        Act::SetBoth => format!("a = '{name}', b = '{name}'"),
        Act::SetA => format!("a = '{name}'"),
        Act::SetB => format!("b = '{name}'"),
        Act::Delete => {
            return format!(
                "DELETE FROM app.cells USING TIMESTAMP {timestamp} WHERE k = {k} AND c = {c}"
            );
        }
    };
    format!("UPDATE app.cells USING TIMESTAMP {timestamp} SET {set} WHERE k = {k} AND c = {c}")
}

/// All rows of the table, as a client reads them at QUORUM.
pub(crate) fn found(client: &mut Client) -> Result<BTreeMap<Row, [Found; 2]>> {
    let mut found = BTreeMap::new();
    for k in 0..i32::try_from(PARTITIONS)? {
        let select =
            format!("SELECT c, a, writetime(a), b, writetime(b) FROM app.cells WHERE k = {k}");
        read_back(client, &select, |rows, row| {
            let cells = [cell(rows, row, 1)?, cell(rows, row, 3)?];
            found.insert((k, rows.int(row, "c")?), cells);
            Ok(())
        })?;
    }
    Ok(found)
}

/// Returns the value in `column`, with the timestamp from the next column.
fn cell(rows: &Rows, row: usize, column: usize) -> Result<Found> {
    let Some(value) = &rows.cells[row][column] else { return Ok(None) };
    let name = String::from_utf8(value.clone())?;
    Ok(Some((name, rows.integer_at(row, column + 1)?)))
}
