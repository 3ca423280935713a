//! Sixty-four clients that write continuously and record their acknowledgements for a later check.
//! Half write to a siblings table, and half to a last-write-wins table.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::checkers::siblings::SiblingRow;
use harness::cql::Ask;
use harness::{Client, Cluster, Consistency, Node, Rows, Writer, Writers};
use parking_lot::Mutex;

use super::cells::{self, CellLoad};

/// How many clients write at once.
pub(crate) const WRITERS: usize = 64;
/// Rows of one page when everything is read back.
const PAGE_ROWS: i32 = 1_000;

/// Creates the keyspace, a table with one CQL partition per writer, and the table of `cells`.
pub(crate) fn define(cluster: &Cluster, replicas: usize) -> Result<()> {
    let table = "CREATE TABLE app.t (writer int, n int, PRIMARY KEY (writer, n))";
    cluster.define_app(replicas, &[table, cells::TABLE])
}

/// The write histories of both tables.
pub(crate) struct Promises {
    rows: Mutex<SiblingRow>,
    cells: CellLoad,
    /// How many writes were acknowledged, to both tables.
    pub(crate) acknowledged: usize,
}

/// Runs the writers while `disturb` runs, and returns their histories.
pub(crate) fn write_while(
    cluster: &mut Cluster,
    disturb: impl FnOnce(&mut Cluster, &Writers) -> Result<()>,
) -> Result<Promises> {
    let writers = Writers::new(WRITERS, Consistency::Quorum, cluster.addresses());
    let (rows, cells) = (Mutex::default(), CellLoad::new());
    let step = |writer: &mut Writer<'_>| {
        if writer.number.is_multiple_of(2) { write_row(writer, &rows) } else { cells.write(writer) }
    };
    writers.run_while(step, || disturb(cluster, &writers))?;
    eprintln!("{}", writers.summary());
    Ok(Promises { rows, cells, acknowledged: writers.acknowledged() })
}

/// Writes a new row of the siblings table. No write replaces another, so the checker of one row
/// serves for the whole table.
fn write_row(writer: &mut Writer<'_>, history: &Mutex<SiblingRow>) {
    let (number, n) = (writer.number, writer.step);
    let element = format!("{number}/{n}");
    history.lock().begin(&element, BTreeSet::new(), false);
    let insert = format!("INSERT INTO app.t (writer, n) VALUES ({number}, {n})");
    let outcome = writer.write(&insert);
    history.lock().end(&element, outcome);
}

/// Reads everything back through every node, and checks it against the histories.
pub(crate) fn verify(cluster: &Cluster, promises: &Promises) -> Result<()> {
    for node in cluster.nodes() {
        let wrong = wrong(node, promises)?;
        let first = wrong.iter().take(10).collect::<Vec<_>>();
        ensure!(wrong.is_empty(), "{} wrong through {}: {first:#?}", wrong.len(), node.address());
    }
    Ok(())
}

/// Reads everything through one node, and returns the violations.
pub(crate) fn wrong(node: &Node, Promises { rows, cells, .. }: &Promises) -> Result<Vec<String>> {
    let mut client = node.client()?;
    let mut found = Vec::new();
    for writer in (0..WRITERS).step_by(2) {
        let select = format!("SELECT n FROM app.t WHERE writer = {writer}");
        read_back(&mut client, &select, |rows, row| {
            found.push(format!("{writer}/{}", rows.int(row, "n")?));
            Ok(())
        })?;
    }
    let violations = rows.lock().check_settled(&found);
    let named = violations.iter().map(ToString::to_string);
    Ok(named.chain(cells.check(&mut client)?).collect())
}

/// Reads all pages of a SELECT at QUORUM, row by row.
pub(crate) fn read_back(
    client: &mut Client,
    select: &str,
    take: impl FnMut(&Rows, usize) -> Result<()>,
) -> Result<()> {
    read_back_at(client, select, Consistency::Quorum, take)
}

/// Reads all pages of a SELECT, row by row.
pub(crate) fn read_back_at(
    client: &mut Client,
    select: &str,
    level: Consistency,
    mut take: impl FnMut(&Rows, usize) -> Result<()>,
) -> Result<()> {
    let take_page = |rows: &Rows| (0..rows.count()).try_for_each(|row| take(rows, row));
    client.for_each_page(select, &Ask::paged(level, PAGE_ROWS), take_page)
}
