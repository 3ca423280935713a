//! Sibling limits: a write without a context gets a warning from the second sibling on, and is
//! rejected above 100. A write that resolves siblings is never rejected.

use anyhow::{Result, ensure};
use harness::cql::code::INVALID;
use harness::{Client, Cluster};

use super::{TABLE, insert, insert_after, look, set};

fn fill(client: &mut Client, key: i32, from: usize, to: usize) -> Result<()> {
    (from..to).try_for_each(|number| insert(client, key, &number.to_string()))
}

#[test]
fn the_second_sibling_is_warned_of_with_both_ways_out_and_the_101st_is_refused() -> Result<()> {
    let cluster = Cluster::builder("limits").start_app(TABLE)?;
    let [mut client, mut other, _] = cluster.clients()?;
    fill(&mut client, 1, 0, 1)?;
    ensure!(client.warnings().is_empty(), "{:?}", client.warnings());
    for siblings in 2..5 {
        fill(&mut client, 1, siblings - 1, siblings)?;
        let warnings = client.warnings();
        let says = |phrase: &str| warnings.len() == 1 && warnings[0].contains(phrase);
        ensure!(says(&format!("{siblings} siblings")), "{warnings:?}");
        ensure!(says("USING CONTEXT") && says("WITH conflict = 'merge'"), "{warnings:?}");
    }
    // For clients that ignore warnings, the log names the table once.
    let named: usize = cluster.nodes().iter().try_fold(0, |sum, node| {
        let log = node.log()?;
        let lines = log.lines().filter(|line| line.contains("writes leave siblings"));
        anyhow::Ok(sum + lines.filter(|line| line.contains("app.t")).count())
    })?;
    assert_eq!(named, 1, "only the coordinator logs it");

    fill(&mut client, 1, 4, 100)?;
    // Each replica counts the siblings in its own copy.
    cluster.wait_equal()?;
    let phrase = "row has 100 siblings: read context(), then write USING CONTEXT";
    for statement in [
        "INSERT INTO app.t (k, v) VALUES (1, 'one too many')",
        "UPDATE app.t USING CONTEXT null SET v = 'one too many' WHERE k = 1",
    ] {
        let refusal = other.refusal(statement)?;
        ensure!(refusal.code == INVALID && refusal.message.contains(phrase), "{refusal:?}");
    }
    let full = look(&mut other, 1)?;
    assert_eq!(full.values.len(), 100);

    // A full row is resolved and deleted like any other.
    insert_after(&mut other, 1, "resolved", &full.context)?;
    assert_eq!(look(&mut client, 1)?.values, set(["resolved"]));
    fill(&mut client, 2, 0, 100)?;
    other.run("DELETE FROM app.t WHERE k = 2")?;
    assert_eq!(look(&mut client, 2)?.values, set([]));
    cluster.finish()
}
