//! Prepared statements of unmodified drivers while their tables change.
//!
//! `SELECT *` is the risky case. Protocol v4 cannot signal that a result's columns have changed
//! since PREPARE, so a driver that skips result metadata would misread every row.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::python::{self, Python};
use harness::{Cluster, Reply};
use scylla::client::session::Session;
use scylla::statement::Consistency;
use scylla::statement::prepared::PreparedStatement;

use crate::clients::run;

const KEYSPACE: &str =
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// Each schema change, with the columns that `SELECT *` returns after it.
const CHANGES: &[(&str, &[&str])] = &[
    ("CREATE TABLE app.p (k int PRIMARY KEY, b text, d int)", &["k", "b", "d"]),
    ("ALTER TABLE app.p ADD (a int, c text)", &["k", "a", "b", "c", "d"]),
    ("ALTER TABLE app.p DROP b", &["k", "a", "c", "d"]),
    ("ALTER TABLE app.p ADD b int", &["k", "a", "b", "c", "d"]),
    ("DROP TABLE app.p", &[]),
    ("CREATE TABLE app.p (k int PRIMARY KEY, d text)", &["k", "d"]),
];

/// The columns of the result, and how many rows it has.
async fn columns(session: &Session, all: &PreparedStatement) -> Result<(Vec<String>, usize)> {
    let rows = session.execute_unpaged(all, (1,)).await?.into_rows_result()?;
    let specs = rows.column_specs();
    Ok((specs.iter().map(|spec| spec.name().to_owned()).collect(), rows.rows_num()))
}

#[tokio::test]
async fn the_scylla_driver_sees_the_current_columns_after_schema_changes() -> Result<()> {
    let cluster = Cluster::builder("prepared").start()?;
    let session = cluster.scylla_session().await?;
    run(&session, KEYSPACE).await?;
    run(&session, CHANGES[0].0).await?;
    let mut all = session.prepare("SELECT * FROM app.p WHERE k = ?").await?;
    all.set_consistency(Consistency::Quorum);
    // The driver skips result metadata, and uses that of PREPARE if none is sent.
    all.set_use_cached_result_metadata(true);
    let named = session.prepare("SELECT b FROM app.p WHERE k = ?").await?;
    let insert = session.prepare("INSERT INTO app.p (k, d) VALUES (?, ?)").await?;
    session.execute_unpaged(&insert, (1, 7)).await?;
    for (number, (change, wanted)) in CHANGES.iter().enumerate() {
        if number > 0 {
            run(&session, change).await?;
        }
        if wanted.is_empty() {
            let gone = session.execute_unpaged(&all, (1,)).await;
            ensure!(gone.is_err(), "the table is dropped");
            continue;
        }
        let rows = usize::from(number < 4);
        let wanted: Vec<_> = wanted.iter().map(|name| (*name).to_owned()).collect();
        // Repeat once per node, because each may have prepared the statement at a different time.
        for _ in 0..3 {
            assert_eq!(columns(&session, &all).await?, (wanted.clone(), rows), "{change}");
        }
        let has_b = wanted.contains(&"b".to_owned());
        let found = session.execute_unpaged(&named, (1,)).await;
        ensure!(found.is_ok() == has_b, "{change}: {found:?}");
    }
    // The column was an int and is now text. Once prepared again, the statement accepts text.
    let insert = session.prepare("INSERT INTO app.p (k, d) VALUES (?, ?)").await?;
    session.execute_unpaged(&insert, (1, "seven")).await?;
    let rows = session.execute_unpaged(&all, (1,)).await?.into_rows_result()?;
    assert_eq!(rows.single_row::<(i32, String)>()?, (1, "seven".to_owned()));
    drop(session);
    cluster.finish()
}

#[test]
fn the_python_driver_sees_the_current_columns_after_schema_changes() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let cluster = Cluster::builder("prepared-python").start_app(&[])?;
    let nodes: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
    let mut arguments = vec![nodes.join(",")];
    arguments.extend(CHANGES.iter().map(|(change, _)| (*change).to_owned()));
    let found = driver.run("prepared.py", &arguments, Duration::from_mins(3))?;
    let found = found.as_array().context("a list")?;
    assert_eq!(found.len(), CHANGES.len());
    for (found, (change, wanted)) in found.iter().zip(CHANGES) {
        let found = found.as_array().context("columns")?;
        let names: Vec<_> = found.iter().filter_map(|name| name.as_str()).collect();
        assert_eq!(names, *wanted, "{change}");
    }
    cluster.finish()
}

#[test]
fn use_changes_the_id_of_a_statement_only_if_a_table_name_is_unqualified() -> Result<()> {
    let builder = Cluster::builder("prepared-ids").nodes(1).seeds(0);
    let cluster = builder.start()?;
    let keyspace = KEYSPACE.replace('3', "1");
    let other = |statement: &str| statement.replace("app", "other");
    cluster.define(&[&keyspace, CHANGES[0].0, &other(&keyspace), &other(CHANGES[0].0)])?;
    let mut client = cluster.nodes()[0].client()?;
    let qualified = "SELECT * FROM app.p WHERE k = ?";
    let before = client.prepare(qualified)?;
    ensure!(matches!(before, Reply::Prepared(_)), "{before:?}");
    let mixed = "BEGIN BATCH DELETE FROM app.p WHERE k = 1; DELETE FROM p WHERE k = 1 APPLY BATCH";
    let mut ids = Vec::new();
    for keyspace in ["app", "other"] {
        client.query(&format!("USE {keyspace}"))?;
        assert_eq!(client.prepare(qualified)?, before);
        ids.push([client.prepare("SELECT * FROM p")?, client.prepare(mixed)?]);
    }
    ensure!(ids[0][0] != ids[1][0] && ids[0][1] != ids[1][1], "{ids:?}");
    cluster.finish()
}
