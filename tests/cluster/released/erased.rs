//! The manual's recovery, on stores in which purges of release 0.1.5 have erased other tables.
//!
//! The keyspaces `single` and `app` have the same tables. Each had 100 rows, or counters with a sum
//! of 100, when `monday.tar` was taken. Then all nodes lost `app`, and the first one lost `single`.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::commands::LIMIT;
use harness::manual::examples;
use harness::{Cluster, Consistency, place, wait};

use super::stored::{start_on, unpack};

const PAGE: &str = "docs/how-to/recover-from-0.1.5.md";

/// Queries of an LWW, a siblings and a merge table, an index, a view and counters.
const TOTALS: [&str; 6] = [
    "SELECT count(*) FROM accounts",
    "SELECT count(*) FROM notes",
    "SELECT count(*) FROM profiles",
    "SELECT count(*) FROM accounts WHERE v = 'x'",
    "SELECT count(*) FROM by_v WHERE v = 'x'",
    "SELECT sum(n) FROM hits",
];

const ERASED: [&str; 6] = ["0"; 6];

/// The counters include one increment from after the loss.
const RECOVERED: [&str; 6] = ["100", "100", "100", "100", "100", "101"];

#[test]
fn a_repair_and_a_recent_backup_bring_erased_tables_back() -> Result<()> {
    recover(true)
}

#[test]
fn a_repair_and_an_old_backup_bring_erased_tables_back() -> Result<()> {
    recover(false)
}

fn recover(is_backup_recent: bool) -> Result<()> {
    let blocks = examples::code(PAGE, "sh")?;
    let [compare, repair, count, restore, rebuild, reindex] = <&[_; 6]>::try_from(&blocks[..])?;
    let archive = unpack("5483fa7b-erased")?;
    // An overdue daily pass would repair the rows before the test has seen the loss.
    let builder = Cluster::builder("released-erased").set("repair.scrub_interval=50years");
    let builder = builder.set(if is_backup_recent { "gc.age=50years" } else { "gc.age=20min" });
    let cluster = start_on(builder, archive.path())?;
    cluster.wait_alive()?;
    let run = |node: usize, script: &str| {
        let script = script.replace("10.0.0.1", &cluster.addresses()[node].to_string());
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script.replace("starling ", "\"$0\" ")]).arg(place::binary()?);
        wait::output(shell.current_dir(archive.path()), LIMIT)
    };

    assert_eq!(totals(&cluster, "app")?, [ERASED; 3]);
    // The first node differs from both others in the four tables of `single`.
    let pairs = harness::cluster::settle("a busy node to compute all its roots", || {
        let pairs = run(0, compare)?;
        ensure!(!pairs.contains("| unknown |"), pairs);
        Ok(pairs)
    })?;
    let tables = pairs.split("\n\n").filter(|table| table.starts_with("single."));
    assert_eq!(tables.flat_map(|table| table.matches("| differ |")).count(), 8, "{pairs}");
    for keyspace in ["single", "app"] {
        let increment = format!("UPDATE {keyspace}.hits SET n = n + 1 WHERE p = 0");
        cluster.nodes()[0].client()?.run_at(&increment, Consistency::All)?;
    }
    for node in 0..3 {
        run(node, repair)?;
    }
    let pairs = run(0, compare)?;
    ensure!(!pairs.contains("| differ |"), "{pairs}");
    assert_eq!(totals(&cluster, "single")?, [RECOVERED; 3]);

    let counts = run(0, count)?.replace(' ', "");
    let accounts = counts.lines().filter_map(|line| line.strip_prefix("app.accounts|"));
    assert_eq!(accounts.collect::<Vec<_>>(), ["0", "100"]);
    // Restoring a table that lacks nothing must not change it.
    for table in ["app.accounts", "app.notes", "app.profiles", "app.hits", "single.hits"] {
        let script = if is_backup_recent { restore } else { rebuild };
        run(0, &script.replace("app.accounts", table))?;
    }
    run(0, reindex)?;
    cluster.wait_schema()?;
    cluster.wait_equal()?;
    for keyspace in ["single", "app"] {
        assert_eq!(totals(&cluster, keyspace)?, [RECOVERED; 3], "{keyspace}");
    }
    cluster.finish()
}

/// Returns the results of [`TOTALS`] through each node. Reads at `ONE` repair nothing.
fn totals(cluster: &Cluster, keyspace: &str) -> Result<Vec<Vec<String>>> {
    let mut by_node = Vec::new();
    for mut client in cluster.clients::<3>()? {
        let mut totals = Vec::new();
        for query in TOTALS {
            let query = query.replace("FROM ", &format!("FROM {keyspace}."));
            totals.extend(client.rows_at(&query, Consistency::One)?.shown()?);
        }
        by_node.push(totals);
    }
    Ok(by_node)
}
