//! The context of a read that returned only some siblings spares the others.

use anyhow::Result;
use harness::Cluster;
use harness::commands::succeed_on;
use harness::cql::blob_literal;

/// With one replica, two of the three nodes forward each write.
const SCHEMA: &[&str] = &[
    "CREATE KEYSPACE one WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE one.t (k int, c int, v text, w text, PRIMARY KEY (k, c))",
    "CREATE INDEX ON one.t (v) USING 'sai'",
];

/// Reads of the newer sibling.
const READS: [&str; 5] = [
    "v = 'new'",
    "k = 1 AND c = 1 AND w = 'new' ALLOW FILTERING",
    "k = 1 LIMIT 1",
    "k = 1 AND c = 1 LIMIT 1",
    "k = 1 AND c = 1 PER PARTITION LIMIT 1",
];

/// Writes, and the version that each adds.
const WRITES: [(&str, Option<&str>); 3] = [
    ("UPDATE one.t USING CONTEXT ? SET v = 'x', w = 'x' WHERE k = 1 AND c = 1", Some("x")),
    ("DELETE FROM one.t USING CONTEXT ? WHERE k = 1 AND c = 1", None),
    (
        "BEGIN BATCH INSERT INTO one.t (k, c, v) VALUES (1, 1, 'x') USING CONTEXT ?; \
         DELETE FROM one.t WHERE k = 2 AND c = 1; APPLY BATCH",
        Some("x"),
    ),
];

#[test]
fn a_write_keeps_the_siblings_that_its_read_did_not_return() -> Result<()> {
    let cluster = Cluster::builder("partial-reads").start_app(SCHEMA)?;
    for mut client in cluster.clients::<3>()? {
        for read in READS {
            for (write, added) in WRITES {
                client.run("DELETE FROM one.t WHERE k = 1")?;
                client.run("INSERT INTO one.t (k, c, v, w) VALUES (1, 1, 'old', 'old')")?;
                client.run("INSERT INTO one.t (k, c, v, w) VALUES (1, 1, 'new', 'new')")?;
                let rows = client.rows(&format!("SELECT context(), v FROM one.t WHERE {read}"))?;
                assert_eq!(rows.texts("v")?, ["new"], "{read}");
                assert!(client.warnings().is_empty(), "{read}");
                client.run(&write.replace('?', &blob_literal(rows.bytes(0, "context()")?)))?;
                assert_eq!(client.warnings().len(), 1, "{read}: {write}");
                let left = client.rows("SELECT v FROM one.t WHERE k = 1")?.texts("v")?;
                let expected: Vec<_> = added.into_iter().chain(["old"]).collect();
                assert_eq!(left, expected, "{read}: {write}");
            }
        }
    }
    cluster.finish()
}

#[test]
fn the_shell_keeps_the_siblings_that_a_limit_left_out() -> Result<()> {
    let cluster = Cluster::builder("partial-shell").nodes(1).start_app(super::TABLE)?;
    let [mut client] = cluster.clients()?;
    for (k, selection) in [(1, "v"), (2, "context(), v")] {
        super::insert(&mut client, k, "unread")?;
        super::insert(&mut client, k, "read")?;
        let script = format!(
            "SELECT {selection} FROM app.t WHERE k = {k} LIMIT 1; \
             INSERT INTO app.t (k, v) VALUES ({k}, 'new')"
        );
        succeed_on(cluster.addresses()[0], &["shell", "-e", &script])?;
        let values = super::look(&mut client, k)?.values;
        assert!(values.is_superset(&super::set(["new", "unread"])), "{values:?}");
    }
    cluster.finish()
}
