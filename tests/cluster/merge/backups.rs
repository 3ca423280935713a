//! A restore merges the rows of the backup into the table, so it never counts an increment twice.

use anyhow::Result;
use harness::{Client, Cluster, Consistency, place};

use super::{expect, start};

const TABLES: &[&str] = &[
    "CREATE TABLE app.users (k int PRIMARY KEY, gone int, email text, tags set<text>, l list<int>)",
    "CREATE TABLE app.hits (k int, c int, gone counter, n counter, visits counter STATIC, \
     PRIMARY KEY (k, c))",
    // The tables that a restore creates then have other column ids than those of the backup.
    "ALTER TABLE app.users DROP gone",
    "ALTER TABLE app.hits DROP gone",
];

/// Adds `delta` to the counters of the rows 1 and 2 through each node.
fn increment(clients: &mut [Client], table: &str, delta: i32) -> Result<()> {
    let set = format!("UPDATE {table} SET n = n + {delta}, visits = visits + {delta} WHERE k = 1");
    clients.iter_mut().try_for_each(|client| {
        (1..=2).try_for_each(|c| client.run_at(&format!("{set} AND c = {c}"), Consistency::All))
    })
}

fn expect_hits(client: &mut Client, table: &str, wanted: &[&str]) -> Result<()> {
    expect(client, &format!("SELECT c, n, visits FROM {table}"), wanted)
}

fn expect_users(client: &mut Client, table: &str, wanted: &[&str]) -> Result<()> {
    expect(client, &format!("SELECT email, conflicts(email), tags, l FROM {table}"), wanted)
}

/// Writes a row with a hidden value, a deleted row, and counters that were deleted and used again.
fn fill(clients: &mut [Client; 3]) -> Result<()> {
    let [first, second, _] = clients;
    first.run("INSERT INTO app.users (k, tags, l) VALUES (1, {'a', 'b'}, [1, 2])")?;
    let context = first.context_of("app.users WHERE k = 1")?;
    for (client, email) in [(&mut *first, "hidden"), (second, "shown")] {
        client.run(&format!(
            "UPDATE app.users USING CONTEXT {context} SET email = '{email}' WHERE k = 1"
        ))?;
    }
    first.run("INSERT INTO app.users (k, email) VALUES (2, 'deleted')")?;
    first.run("DELETE FROM app.users WHERE k = 2")?;
    increment(clients, "app.hits", 1)?;
    clients[0].run("DELETE FROM app.hits WHERE k = 1 AND c = 2")?;
    increment(clients, "app.hits", 10)
}

#[test]
fn a_restore_keeps_hidden_values_and_counts_no_increment_twice() -> Result<()> {
    const USERS: &[&str] = &["shown | [hidden] | {a, b} | [1, 2]"];
    const HITS: &[&str] = &["1 | 33 | 66", "2 | 30 | 66"];
    let (_home, folder) = place::scratch_path("merge")?;
    let builder = Cluster::builder("merge-backup").set("cluster.partitions=16");
    let (cluster, mut clients) = start(builder, TABLES)?;
    let mut reader = cluster.nodes()[1].client()?;
    fill(&mut clients)?;
    cluster.command(0, &["backup", &folder])?;

    // Into the live tables, which have changed since the backup.
    reader.run("UPDATE app.users SET email = 'new', tags = tags - {'a'} WHERE k = 1")?;
    increment(&mut clients, "app.hits", 100)?;
    reader.run("DELETE FROM app.hits WHERE k = 1 AND c = 2")?;
    for _ in 0..2 {
        cluster.command(1, &["restore", &folder])?;
        expect_users(&mut reader, "app.users", &["new | [] | {b} | [1, 2]"])?;
        expect_hits(&mut reader, "app.hits", &["1 | 333 | 666"])?;
    }

    // Into a new keyspace, before and after new increments.
    let restore_copy = ["restore", &folder, "--keyspace", "app", "--into", "copy"];
    cluster.command(2, &restore_copy)?;
    cluster.wait_schema()?;
    expect_users(&mut reader, "copy.users", USERS)?;
    expect_hits(&mut reader, "copy.hits", HITS)?;
    increment(&mut clients, "copy.hits", 100)?;
    cluster.command(2, &[&restore_copy[..], &["--merge"]].concat())?;
    expect_hits(&mut reader, "copy.hits", &["1 | 333 | 666", "2 | 330 | 666"])?;

    // Into a truncated table, whose new increments are added to the restored ones.
    cluster.define(&["TRUNCATE app.hits"])?;
    increment(&mut clients, "app.hits", 1_000)?;
    cluster.command(0, &["restore", &folder, "--table", "app.hits", "--merge"])?;
    expect_hits(&mut reader, "app.hits", &["1 | 3033 | 6066", "2 | 3030 | 6066"])?;
    cluster.finish()
}
