//! A restore merges the rows of conditional statements like those of the same plain statements.
//!
//! Row 1 is written without a condition, and row 2 with one. The clusters have one node.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use harness::{Cluster, place};

use super::{MODES, start};

const COLUMNS: &str = "(k int PRIMARY KEY, a int, b int)";

#[test]
fn a_restore_keeps_the_conditional_writes_of_the_backup_and_of_the_target() -> Result<()> {
    let home = place::scratch("backup-folders")?;
    let tables = ["t", "older", "newer"].map(|name| format!("{name} {COLUMNS}"));
    let tables = tables.each_ref().map(String::as_str);
    // The same tables have the same ids and epochs in both clusters.
    let cluster = start(Cluster::builder("conditional-restore").nodes(1), &MODES, &tables)?;
    let other = start(Cluster::builder("conditional-restore-other").nodes(1), &MODES, &tables)?;
    insert(&cluster, "older", "b")?;
    insert(&other, "t", "b")?;
    insert(&cluster, "t", "a")?;
    let first = back_up(&cluster, &home.path().join("first"))?;
    insert(&cluster, "newer", "b")?;

    // The target's rows are older than those of the backup, or newer.
    other.command(0, &["restore", &first, "--merge"])?;
    expect_both(&other, "t")?;
    for table in ["older", "newer"] {
        restore_into(&cluster, &first, table)?;
        expect_both(&cluster, table)?;
    }

    // The original table has not ended, so its later write replaces the one in the backup.
    for mode in MODES {
        apply(&cluster, &format!("UPDATE {mode}.t SET a = 2 WHERE k = 2 IF a = 1"))?;
    }
    restore_into(&cluster, &first, "t")?;
    for mode in MODES {
        assert_eq!(read(&cluster, mode, "t", 2)?, ["2 | null"], "{mode}");
    }

    // A copy that has been written since does not continue the history of the original.
    let second = back_up(&cluster, &home.path().join("second"))?;
    apply(&other, "DELETE FROM siblings.t WHERE k = 2 IF EXISTS")?;
    apply(&other, "INSERT INTO siblings.t (k, a, b) VALUES (2, 3, 3) IF NOT EXISTS")?;
    other.command(0, &["restore", &second, "--table", "siblings.t", "--merge"])?;
    assert_eq!(read(&other, "siblings", "t", 2)?, ["2 | null", "3 | 3"]);

    for ending in ["TRUNCATE", "DROP TABLE"] {
        for mode in MODES {
            let create = format!("CREATE TABLE IF NOT EXISTS {mode}.t {COLUMNS}");
            cluster.define(&[&format!("{ending} {mode}.t"), &create])?;
        }
        insert(&cluster, "t", "b")?;
        // The second restore changes nothing.
        for _ in 0..2 {
            restore_into(&cluster, &first, "t")?;
            expect_both(&cluster, "t")?;
        }
    }
    other.finish()?;
    cluster.finish()
}

fn insert(cluster: &Cluster, table: &str, column: &str) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for mode in MODES {
        let insert = |k| format!("INSERT INTO {mode}.{table} (k, {column}) VALUES ({k}, 1)");
        client.run(&insert(1))?;
        apply(cluster, &format!("{} IF NOT EXISTS", insert(2)))?;
    }
    Ok(())
}

fn apply(cluster: &Cluster, statement: &str) -> Result<()> {
    assert_eq!(cluster.nodes()[0].client()?.rows(statement)?.shown()?, ["true"], "{statement}");
    Ok(())
}

fn back_up(cluster: &Cluster, folder: &Path) -> Result<String> {
    let folder = folder.to_str().context("the path is not UTF-8")?;
    cluster.command(0, &["backup", folder])?;
    Ok(folder.to_owned())
}

/// Restores the table `t` of each keyspace into `table`.
fn restore_into(cluster: &Cluster, backup: &str, table: &str) -> Result<()> {
    for mode in MODES {
        let (from, into) = (format!("{mode}.t"), format!("{mode}.{table}"));
        cluster.command(0, &["restore", backup, "--table", &from, "--into", &into, "--merge"])?;
    }
    Ok(())
}

/// Checks that both rows have the value of `a` from the backup, and that of `b` from the target.
fn expect_both(cluster: &Cluster, table: &str) -> Result<()> {
    for (mode, k) in MODES.into_iter().flat_map(|mode| [(mode, 1), (mode, 2)]) {
        let wanted: &[&str] =
            if mode == "siblings" { &["1 | null", "null | 1"] } else { &["1 | 1"] };
        let found = read(cluster, mode, table, k)?;
        ensure!(found == wanted, "row {k} of {mode}.{table}: {found:?} instead of {wanted:?}");
    }
    Ok(())
}

/// Returns the versions of a row, sorted.
fn read(cluster: &Cluster, mode: &str, table: &str, k: u8) -> Result<Vec<String>> {
    let select = format!("SELECT a, b FROM {mode}.{table} WHERE k = {k}");
    cluster.nodes()[0].client()?.rows(&select)?.sorted()
}
