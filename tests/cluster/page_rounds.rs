//! The number of rounds in which a slice of one CQL partition is read.

use std::ops::Range;

use anyhow::{Result, ensure};
use harness::{Client, Cluster, Consistency};

use crate::many_keys::read_requests;

fn write(client: &mut Client, statement: &str, rows: Range<u32>) -> Result<()> {
    let all: String = rows.map(|c| statement.replace('?', &c.to_string())).collect();
    client.run_at(&format!("BEGIN UNLOGGED BATCH {all} APPLY BATCH"), Consistency::All)
}

#[test]
fn a_repeated_slice_takes_one_round_and_a_run_of_dead_rows_takes_one() -> Result<()> {
    let cluster = Cluster::builder("page-rounds").nodes(3).start_app(&[])?;
    cluster.define(&["CREATE TABLE app.t (k int, c int, v int, PRIMARY KEY (k, c)) \
                      WITH conflict = 'lww' AND speculative_retry = 'NONE'"])?;
    let mut client = cluster.nodes()[0].client()?;
    write(&mut client, "INSERT INTO app.t (k, c, v) VALUES (1, ?, 0);", 0..1_000)?;
    let select = "SELECT c FROM app.t WHERE k = 1";
    ensure!(client.rows_at(select, Consistency::All)?.count() == 1_000);
    let asked = read_requests(&mut client, select, Consistency::All)?;
    ensure!(asked.len() == 2, "a page that needs a permit was read again: {asked:?}");

    write(&mut client, "DELETE FROM app.t WHERE k = 1 AND c = ?;", 1..999)?;
    for (order, expected) in [("ASC", ["0", "999"]), ("DESC", ["999", "0"])] {
        let select = format!("{select} ORDER BY c {order} LIMIT 10");
        ensure!(client.rows_at(&select, Consistency::All)?.shown()? == expected);
        let asked = read_requests(&mut client, &select, Consistency::All)?;
        ensure!(asked.len() == 6, "expected a page, a skip and a page: {asked:?}");
    }
    cluster.finish()
}
