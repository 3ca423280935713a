//! BATCH on both kinds of tables, through the test client and through unmodified drivers.
//!
//! Three nodes, replication factor 3, QUORUM.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cql::code::UNPREPARED;
use harness::cql::{Batch, BatchStatement};
use harness::python::{self, Python};
use harness::{Client, Cluster, Consistency, Reply};
use scylla::statement::Statement;
use scylla::statement::batch::{Batch as DriverBatch, BatchType};

/// The kinds of tables.
const KINDS: [&str; 2] = ["siblings", "lww"];
const TABLES: &[&str] = &[
    "CREATE TABLE app.siblings (p int, c int, v text, PRIMARY KEY (p, c))",
    "CREATE TABLE app.lww (p int, c int, v text, PRIMARY KEY (p, c)) WITH conflict = 'lww'",
];

fn int(number: i32) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

fn text(text: &str) -> Vec<u8> {
    text.as_bytes().to_vec()
}

fn partition(client: &mut Client, kind: &str, p: i32) -> Result<Vec<String>> {
    client.rows(&format!("SELECT c, v FROM app.{kind} WHERE p = {p}"))?.shown()
}

#[test]
fn prepared_statements_and_texts_go_together() -> Result<()> {
    let cluster = Cluster::builder("batch").start_app(TABLES)?;
    let mut client = cluster.nodes()[0].client()?;
    for kind in KINDS {
        let insert = format!("INSERT INTO app.{kind} (p, c, v) VALUES (?, ?, ?)");
        let id = client.prepared_id(&insert)?;
        let delete = format!("DELETE FROM app.{kind} WHERE p = 1 AND c = ?");
        client.run(&format!("INSERT INTO app.{kind} (p, c, v) VALUES (1, 9, 'old')"))?;
        let batch = Batch {
            kind: 0,
            statements: vec![
                (BatchStatement::Prepared(&id), vec![Some(int(1)), Some(int(1)), Some(text("a"))]),
                (BatchStatement::Text(&insert), vec![Some(int(1)), Some(int(2)), None]),
                (BatchStatement::Text(&delete), vec![Some(int(9))]),
            ],
            level: Consistency::Quorum,
            timestamp: None,
        };
        let reply = client.batch(&batch)?;
        ensure!(reply == Reply::Void, "{kind}: {reply:?}");
        assert_eq!(partition(&mut client, kind, 1)?, ["1 | a", "2 | null"], "{kind}");

        let unknown = Batch {
            statements: vec![(BatchStatement::Prepared(&[7; 16]), vec![])],
            ..batch.clone()
        };
        assert_eq!(client.batch(&unknown)?.refusal()?.code, UNPREPARED);

        let spanning = |batch_kind, partitions: Range<i32>| {
            let rows = partitions.map(|p| vec![Some(int(p)), Some(int(1)), Some(text("x"))]);
            Batch { kind: batch_kind, ..Batch::unlogged(&id, rows, Consistency::Quorum) }
        };
        for (batch_kind, partitions) in [(0, 10..20), (1, 20..30)] {
            let reply = client.batch(&spanning(batch_kind, partitions))?;
            ensure!(reply == Reply::Void, "{kind}: {reply:?}");
        }
        for p in 10..30 {
            assert_eq!(partition(&mut client, kind, p)?, ["1 | x"], "{kind} {p}");
        }
    }
    cluster.finish()
}

#[test]
fn a_batch_in_text_is_prepared_and_executed() -> Result<()> {
    let cluster = Cluster::builder("batch-text").start_app(TABLES)?;
    let mut client = cluster.nodes()[1].client()?;
    for kind in KINDS {
        let text = format!(
            "BEGIN BATCH INSERT INTO app.{kind} (p, c, v) VALUES (1, 1, 'a'); \
             UPDATE app.{kind} SET v = 'b' WHERE p = 1 AND c = 2; APPLY BATCH"
        );
        client.prepared_id(&text)?;
        client.run(&text)?;
        assert_eq!(partition(&mut client, kind, 1)?, ["1 | a", "2 | b"], "{kind}");
        client.run(&format!("DELETE FROM app.{kind} WHERE p = 1 AND c > 1"))?;
        assert_eq!(partition(&mut client, kind, 1)?, ["1 | a"], "{kind}");
        client.run(&format!("DELETE FROM app.{kind} WHERE p = 1"))?;
        ensure!(partition(&mut client, kind, 1)?.is_empty(), "{kind}");
    }
    let long = "x".repeat(600);
    let inserts: Vec<_> = (0..12)
        .map(|p| format!("INSERT INTO app.lww (p, c, v) VALUES ({p}, 1, '{long}');"))
        .collect();
    client.run(&format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", inserts.concat()))?;
    let warnings = client.warnings();
    ensure!(warnings.len() == 2, "{warnings:?}");
    ensure!(warnings[0].starts_with("Batch") && warnings[0].contains("exceeding"), "{warnings:?}");
    cluster.finish()
}

#[tokio::test]
async fn the_rust_driver_sends_batches() -> Result<()> {
    let cluster = Cluster::builder("batch-rust").start_app(TABLES)?;
    let session = cluster.scylla_session().await?;
    for kind in KINDS {
        let insert = format!("INSERT INTO app.{kind} (p, c, v) VALUES (?, ?, ?)");
        let prepared = session.prepare(insert.as_str()).await?;
        let mut batch = DriverBatch::new(BatchType::Unlogged);
        batch.append_statement(prepared);
        batch.append_statement(Statement::new(insert.clone()));
        batch.append_statement(Statement::new(format!(
            "UPDATE app.{kind} SET v = 'three' WHERE p = 3 AND c = 3"
        )));
        session.batch(&batch, ((1, 1, "one"), (2, 2, "two"), ())).await?;
        let mut logged = DriverBatch::new(BatchType::Logged);
        logged.append_statement(Statement::new(insert.clone()));
        logged.append_statement(Statement::new(insert));
        session.batch(&logged, ((4, 1, "a"), (4, 2, "b"))).await?;
        let mut client = cluster.nodes()[2].client()?;
        for (p, wanted) in [
            (1, vec!["1 | one"]),
            (2, vec!["2 | two"]),
            (3, vec!["3 | three"]),
            (4, vec!["1 | a", "2 | b"]),
        ] {
            assert_eq!(partition(&mut client, kind, p)?, wanted, "{kind}");
        }
    }
    cluster.finish()
}

#[test]
fn the_python_driver_sends_batches() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let cluster = Cluster::builder("batch-python").start_app(TABLES)?;
    let nodes: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
    let arguments = [nodes.join(","), "datacenter1".to_owned()];
    let found = driver.run("batches.py", &arguments, Duration::from_mins(1))?;
    let warnings = found["warnings"].as_array().context("warnings")?;
    ensure!(warnings.len() == 2, "expected size and partition warnings: {warnings:?}");
    cluster.finish()
}

#[test]
fn a_batch_log_without_a_second_node_fails_as_a_transient_error() -> Result<()> {
    let mut cluster = Cluster::builder("batch-log-alone").nodes(2).seeds(1).start()?;
    cluster.define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY) WITH conflict = 'lww'"])?;
    cluster.take_down(1)?;
    let mut client = cluster.node(0).client()?;
    let inserts = (0..50).map(|k| format!("INSERT INTO app.t (k) VALUES ({k});"));
    let local: String = inserts.filter(|insert| client.run(insert).is_ok()).collect();
    let message = client.refusal(&format!("BEGIN BATCH {local} APPLY BATCH"))?.message;
    assert!(message.contains("the batch log") && message.contains("batch; down: "), "{message}");
    cluster.finish()
}
