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

/// Reads of the newer sibling, and whether their context spares the older one.
const READS: [(&str, bool); 4] = [
    ("v = 'new'", true),
    ("k = 1 AND c = 1 AND w = 'new' ALLOW FILTERING", true),
    ("k = 1 LIMIT 1", true),
    ("k = 1 AND c = 1 LIMIT 1", false),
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
        for (read, spares) in READS {
            for (write, added) in WRITES {
                client.run("DELETE FROM one.t WHERE k = 1")?;
                client.run("INSERT INTO one.t (k, c, v, w) VALUES (1, 1, 'old', 'old')")?;
                client.run("INSERT INTO one.t (k, c, v, w) VALUES (1, 1, 'new', 'new')")?;
                let rows = client.rows(&format!("SELECT context(), v FROM one.t WHERE {read}"))?;
                assert_eq!(rows.texts("v")?, ["new"], "{read}");
                assert_eq!(client.warnings().is_empty(), spares, "{read}");
                client.run(&write.replace('?', &blob_literal(rows.bytes(0, "context()")?)))?;
                assert_eq!(client.warnings().len(), usize::from(spares), "{read}: {write}");
                let left = client.rows("SELECT v FROM one.t WHERE k = 1")?.texts("v")?;
                let expected: Vec<_> = added.into_iter().chain(spares.then_some("old")).collect();
                assert_eq!(left, expected, "{read}: {write}");
            }
        }
    }
    cluster.finish()
}

#[test]
fn the_shell_neither_uses_nor_mentions_a_context_that_covers_unread_siblings() -> Result<()> {
    let cluster = Cluster::builder("partial-shell").nodes(1).start_app(super::TABLE)?;
    let [mut client] = cluster.clients()?;
    super::insert(&mut client, 1, "a")?;
    super::insert(&mut client, 1, "b")?;
    for (selection, v, is_warned) in [("v", "c", false), ("context(), v", "d", true)] {
        let script = format!(
            "SELECT {selection} FROM app.t WHERE k = 1 LIMIT 1; \
             INSERT INTO app.t (k, v) VALUES (1, '{v}')"
        );
        let stderr = succeed_on(cluster.addresses()[0], &["shell", "-e", &script])?.stderr;
        assert_eq!(stderr.contains("context() also covers"), is_warned, "{stderr}");
    }
    assert_eq!(super::look(&mut client, 1)?.values, super::set(["a", "b", "c", "d"]));
    cluster.finish()
}
