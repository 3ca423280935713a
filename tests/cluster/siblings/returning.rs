//! RETURNING returns the row's versions after the write.

use anyhow::{Context as _, Result};
use harness::cql::blob_literal;
use harness::{Client, Cluster};

use super::{TABLE, column, look, set};

/// Runs a statement that must return one row per version, and returns its context.
fn context(client: &mut Client, statement: &str, versions: usize) -> Result<String> {
    let rows = client.rows(statement)?;
    assert_eq!(rows.count(), versions, "{statement}");
    let first = column(&rows, 0)?.into_iter().next().flatten();
    Ok(blob_literal(&first.context("the context is null")?))
}

#[test]
fn a_chain_of_returned_contexts_needs_no_reads() -> Result<()> {
    let cluster = Cluster::builder("chain").start_app(TABLE)?;
    let [mut alice, mut bob, _] = cluster.clients()?;
    let mut seen =
        context(&mut alice, "INSERT INTO app.t (k, v) VALUES (1, '0') RETURNING context()", 1)?;
    for step in 1..20 {
        let statement = format!(
            "INSERT INTO app.t (k, v) VALUES (1, '{step}') USING CONTEXT {seen} RETURNING context()"
        );
        seen = context(if step % 2 == 0 { &mut alice } else { &mut bob }, &statement, 1)?;
    }
    assert_eq!(look(&mut alice, 1)?.values, set(["19"]));
    cluster.finish()
}

#[test]
fn the_context_of_a_row_that_was_never_written_is_one_row() -> Result<()> {
    let cluster = Cluster::builder("never-written").start_app(TABLE)?;
    let select = "SELECT context(), sibling_count(), k, v FROM app.t WHERE k = 99";
    let rows = cluster.nodes()[0].client()?.rows(select)?;
    assert_eq!((rows.count(), rows.integer_at(0, 1)?, rows.int(0, "k")?), (1, 0, 99));
    assert_eq!(rows.cell(0, "v")?, None);
    cluster.finish()
}
