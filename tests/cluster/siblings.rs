//! Concurrent writes of a row are kept as siblings until a client that has read them resolves them.
//!
//! Three nodes, replication factor 3, QUORUM unless a test says otherwise.

mod aggregates;
mod contexts;
mod crowd;
mod deletes;
mod limits;
mod lost_answers;
mod pages;
mod partial_reads;
mod unwritten;
mod updates;
mod warnings;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use harness::cql::blob_literal;
use harness::{Client, Rows};

const TABLE: &[&str] = &["CREATE TABLE app.t (k int PRIMARY KEY, v text)"];

/// The result of reading one row of `app.t`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Seen {
    /// The context, as a CQL literal.
    context: String,
    /// The value of each live version.
    values: BTreeSet<String>,
}

/// Reads a row with its context, and checks the invariants of the response.
fn look(client: &mut Client, key: i32) -> Result<Seen> {
    let rows =
        client.rows(&format!("SELECT context(), sibling_count(), v FROM app.t WHERE k = {key}"))?;
    seen(&rows)
}

/// Reads rows whose columns are context, number of siblings and value.
fn seen(rows: &Rows) -> Result<Seen> {
    let contexts = column(rows, 0)?;
    ensure!(!contexts.is_empty(), "context() with a full key returned no row");
    ensure!(contexts.iter().all(|it| *it == contexts[0]), "one row, two contexts: {contexts:?}");
    let values: Vec<_> = rows.texts("v")?;
    for row in 0..rows.count() {
        let count = usize::try_from(rows.integer_at(row, 1)?)?;
        ensure!(count == values.len(), "sibling_count() {count}, versions {values:?}");
    }
    let context = contexts.into_iter().next().flatten().context("the context is null")?;
    Ok(Seen { context: blob_literal(&context), values: distinct(values)? })
}

/// Returns the cells of the column with index `at`.
fn column(rows: &Rows, at: usize) -> Result<Vec<Option<Vec<u8>>>> {
    let cells = rows.cells.iter().map(|row| row.get(at).cloned().context("no such column"));
    cells.collect()
}

/// Converts the values to a set. Fails on a duplicate.
fn distinct(values: Vec<String>) -> Result<BTreeSet<String>> {
    let count = values.len();
    let set: BTreeSet<_> = values.into_iter().collect();
    ensure!(set.len() == count, "duplicate value: {set:?}");
    Ok(set)
}

fn insert(client: &mut Client, key: i32, value: &str) -> Result<()> {
    client.run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, '{value}')"))
}

fn insert_after(client: &mut Client, key: i32, value: &str, context: &str) -> Result<()> {
    client
        .run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, '{value}') USING CONTEXT {context}"))
}

fn set<const N: usize>(values: [&str; N]) -> BTreeSet<String> {
    values.into_iter().map(str::to_owned).collect()
}
