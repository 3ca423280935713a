//! Conditional statements through the Rust driver, the Python driver, the shell and the benchmark.

use std::time::Duration;

use anyhow::{Result, ensure};
use driver::{ExecuteError, ReadError, Request, Session, Value};
use futures::future::try_join_all;
use harness::cluster::rounds;
use harness::commands::{starling, succeed};
use harness::python::{self, Python};
use harness::{Cluster, Consistency, admin, place};
use serde_json::json;

use super::{MODES, session_with, start};

const USERS: &str = "users (k int PRIMARY KEY, name text, age int)";

/// Statements on the row `$k` in this order, and the result of each.
const STEPS: [(&str, &str); 12] = [
    ("UPDATE users SET age = 1 WHERE k = $k IF EXISTS", "false"),
    ("INSERT INTO users (k, name, age) VALUES ($k, 'ann', 7) IF NOT EXISTS", "true"),
    ("INSERT INTO users (k, name) VALUES ($k, 'bob') IF NOT EXISTS", "false $k 7 'ann'"),
    ("UPDATE users SET age = 9 WHERE k = $k IF age > 7", "false 7"),
    ("UPDATE users SET age = 8 WHERE k = $k IF age = 7 AND name IN ('ann', 'cy')", "true"),
    ("SELECT name, age FROM users WHERE k = $k", "'ann' 8"),
    (
        "BEGIN BATCH UPDATE users SET age = 9 WHERE k = $k IF age = 8; \
         UPDATE users SET name = 'cy' WHERE k = $k; APPLY BATCH",
        "true",
    ),
    ("SELECT name, age FROM users USING CONSISTENCY SERIAL WHERE k = $k", "'cy' 9"),
    ("DELETE FROM users WHERE k = $k IF name != 'cy'", "false 'cy'"),
    ("DELETE FROM users WHERE k = $k IF EXISTS", "true"),
    ("SELECT name FROM users USING CONSISTENCY LOCAL_SERIAL WHERE k = $k", ""),
    ("INSERT INTO users (k) VALUES ($k) IF NOT EXISTS", "true"),
];

/// With four nodes, each row meets every kind of coordinator: its proposer, the other replicas, and
/// a node that is not a replica.
#[tokio::test]
async fn every_coordinator_executes_conditions_on_every_kind_of_table() -> Result<()> {
    let cluster = start(Cluster::builder("conditional").nodes(4), &MODES, &[USERS])?;
    let sessions = try_join_all(cluster.addresses().into_iter().map(session_with)).await?;
    for mode in MODES {
        for k in 0..sessions.len() {
            for (step, (statement, wanted)) in STEPS.iter().enumerate() {
                let fill = |text: &str| text.replace("$k", &k.to_string());
                let statement = fill(statement).replace("users", &format!("{mode}.users"));
                let session = &sessions[(k + step) % sessions.len()];
                assert_eq!(result(session, &statement).await?, fill(wanted), "{statement}");
            }
        }
        race_for_a_row(&sessions, mode).await?;
    }

    let plain = sessions[0].execute("SELECT age FROM lww.users").await?;
    assert_eq!(plain.applied(), Err(ReadError::NoColumn { name: "[applied]".to_owned() }));
    let delete = sessions[0].prepare("DELETE FROM lww.users WHERE k = 0 IF EXISTS").await?;
    let in_bulk = sessions[0].execute_rows(&delete, vec![Vec::new()]).await;
    ensure!(matches!(in_bulk, Err(ExecuteError::Unsent { .. })), "{in_bulk:?}");
    cluster.finish()
}

#[tokio::test]
async fn the_driver_sends_a_prepared_condition_to_the_proposer() -> Result<()> {
    let cluster = start(Cluster::builder("conditional-routing").nodes(3), &["lww"], &[USERS])?;
    let session = Session::builder().contact(cluster.addresses()[0].to_string()).connect().await?;
    let update = session.prepare("UPDATE lww.users SET age = 1 WHERE k = ? IF name = null").await?;
    for _ in 0..20 {
        ensure!(session.execute(update.bind_values((7,))?).await?.applied()?);
    }
    let proposer = cluster.addresses()[cluster.proposer()?];
    assert_eq!(admin::counter(proposer, "starling_conditional_applied_total")?, 20);
    cluster.finish()
}

/// Each batch moves the only row to the other end of a run of tombstones, and sets the static
/// column to the row's value. Every read therefore takes several rounds.
#[tokio::test]
async fn a_page_at_serial_never_shows_half_of_a_batch() -> Result<()> {
    let table = "t (k int, c int, s int static, v int, PRIMARY KEY (k, c))";
    let cluster = start(Cluster::builder("serial-pages").nodes(3), &["lww"], &[table])?;
    let session = &session_with(cluster.addresses()[0]).await?;
    for c in 1..9 {
        session.execute(format!("DELETE FROM lww.t WHERE k = 1 AND c = {c}")).await?;
    }
    session.execute("INSERT INTO lww.t (k, c, s, v) VALUES (1, 0, 0, 0) IF NOT EXISTS").await?;
    let write = async {
        for v in 1..rounds(300) {
            let (from, to) = if v % 2 == 0 { (9, 0) } else { (0, 9) };
            let batch = format!(
                "BEGIN BATCH UPDATE lww.t SET s = {v} WHERE k = 1 IF s < {v}; \
                 UPDATE lww.t SET v = {v} WHERE k = 1 AND c = {to}; \
                 DELETE FROM lww.t WHERE k = 1 AND c = {from}; APPLY BATCH"
            );
            ensure!(session.execute(batch).await?.applied()?);
        }
        Ok(())
    };
    let read = |rest: &'static str| async move {
        let select = format!("SELECT s, v FROM lww.t USING CONSISTENCY SERIAL WHERE k = 1 {rest}");
        for _ in 0..200 {
            let shown = result(session, &select).await?;
            ensure!(shown.split_once(' ').is_some_and(|(s, v)| s == v), "{select}: {shown:?}");
        }
        Ok(())
    };
    let reads = ["AND c >= 0", "LIMIT 1", "ORDER BY c DESC LIMIT 1", "AND c IN (0, 5, 9)"];
    tokio::try_join!(write, try_join_all(reads.map(read)))?;
    cluster.finish()
}

/// Of 40 concurrent inserts one is applied, and all others are shown the winner's row.
async fn race_for_a_row(sessions: &[Session], mode: &str) -> Result<()> {
    let insert = format!("INSERT INTO {mode}.users (k, age) VALUES (100, ?) IF NOT EXISTS");
    let insert = &sessions[0].prepare(&insert).await?;
    let attempts = (0..40).zip(sessions.iter().cycle()).map(|(age, session)| async move {
        let answer = session.execute(insert.bind_values((age,))?).await?;
        let is_applied = answer.applied()?;
        let stored = if is_applied { Some(Value::Int(age)) } else { answer.rows[0].find("age")? };
        anyhow::Ok((is_applied, stored))
    });
    let outcomes = try_join_all(attempts).await?;
    assert_eq!(outcomes.iter().filter(|(is_applied, _)| *is_applied).count(), 1, "{mode}");
    let read = Request::from(format!("SELECT age FROM {mode}.users WHERE k = 100"));
    let rows = sessions[0].execute(read.at(Consistency::All)).await?.rows;
    assert_eq!(rows.len(), 1, "{mode}");
    let stored = rows[0].value(0)?;
    ensure!(outcomes.iter().all(|(_, shown)| *shown == stored), "{mode}: {outcomes:?}");
    Ok(())
}

/// Returns the values of all result rows, separated by spaces.
async fn result(session: &Session, statement: &str) -> Result<String> {
    let mut values = Vec::new();
    for row in session.execute(statement).await?.rows {
        for column in 0..row.columns().len() {
            values.push(row.value(column)?.map_or("null".to_owned(), |value| value.to_string()));
        }
    }
    Ok(values.join(" "))
}

#[test]
fn the_python_driver_and_cqlengine_use_conditions() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let cluster = start(Cluster::builder("conditional-python"), &MODES, &[USERS])?;
    let arguments = [cluster.addresses()[0].to_string(), MODES.join(",")];
    let passed = driver.run("conditions.py", &arguments, Duration::from_mins(2))?;
    assert_eq!(passed, json!({"4": MODES, "5": MODES}));
    cluster.finish()
}

#[test]
fn python_in_version_5_gets_the_columns_of_a_condition_always_and_never_as_changed() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let cluster = start(Cluster::builder("conditional-columns").nodes(1), &MODES, &[USERS])?;
    let arguments = [cluster.addresses()[0].to_string(), MODES.join(",")];
    // The number of columns and the flags. Each statement runs twice, and is applied once.
    let results = json!({
        "insert": ["1", "4"], "batch": ["1", "3"], "delete": ["1"], "select": ["1 No_metadata"],
    });
    assert_eq!(driver.run("condition_columns.py", &arguments, Duration::from_mins(1))?, results);
    cluster.finish()
}

#[test]
fn the_shell_shows_outcomes_and_adds_no_context_to_conditions() -> Result<()> {
    let cluster = start(Cluster::builder("conditional-shell").nodes(1), &MODES, &[USERS])?;
    let host = cluster.addresses()[0].to_string();
    // The first SELECT gives the shell a context for the row.
    let script = "INSERT INTO users (k, age) VALUES (1, 7) IF NOT EXISTS;
        SELECT age FROM users WHERE k = 1;
        SERIAL CONSISTENCY LOCAL_SERIAL;
        UPDATE users SET age = 8 WHERE k = 1 IF age = 6;
        BEGIN BATCH
            UPDATE users SET age = 8 WHERE k = 1 IF age = 7;
            UPDATE users SET name = 'ann' WHERE k = 1;
        APPLY BATCH;
        CONSISTENCY SERIAL;
        SELECT name, age FROM users WHERE k = 1;";
    let wanted = [
        json!({"[applied]": true}),
        json!({"age": 7}),
        json!({"[applied]": false, "age": 7}),
        json!({"[applied]": true}),
        json!({"name": "ann", "age": 8}),
    ];
    for mode in MODES {
        let printed = succeed(&["shell", &host, "-k", mode, "--format", "json", "-e", script])?;
        let rows = printed.lines().map(serde_json::from_str::<serde_json::Value>);
        assert_eq!(rows.collect::<Result<Vec<_>, _>>()?, wanted, "{mode}");
    }
    // The shell's own queries work at this level too.
    let script = "CONSISTENCY SERIAL; SELECT * FROM users WHERE k = 1; DESCRIBE TABLE users; \
                  SHOW TABLES; SHOW SIBLINGS users 1; SHOW REPLICAS users 1; SHOW RING";
    succeed(&["shell", &host, "-k", "siblings", "-e", script])?;
    cluster.finish()
}

#[test]
fn the_benchmark_reports_exactly_the_statements_that_were_applied() -> Result<()> {
    let cluster = Cluster::builder("conditional-bench").nodes(1).start()?;
    let directory = place::scratch("conditional-bench-files")?;
    let file = directory.path().join("report.json").display().to_string();
    let host = cluster.addresses()[0].to_string();
    let mut command = vec!["bench", &host, "--json", &file];
    let options =
        "--copies 1 --keys 50 --seconds 1 --in-flight 8 --workload cas --workload hot-cas";
    command.extend(options.split(' '));
    ensure!(succeed(&command)?.matches("applied").count() == 2);
    let report: serde_json::Value = serde_json::from_slice(&std::fs::read(&file)?)?;
    let mut client = cluster.nodes()[0].client()?;
    for (at, rows) in ["k >= 0 ALLOW FILTERING", "k = -1"].into_iter().enumerate() {
        let outcome = &report["outcomes"][at];
        let sum = format!("SELECT sum(version) FROM starling_bench.registers WHERE {rows}");
        let sum = client.rows(&sum)?.integer_at(0, 0)?;
        ensure!(sum > 0 && outcome["applied"] == sum && outcome["failures"] == 0, "{outcome}");
    }
    let contended = &report["outcomes"][1];
    ensure!(contended["applied"].as_u64() < contended["operations"].as_u64(), "{contended}");
    cluster.finish()
}

#[test]
fn the_benchmark_transfers_with_all_clients_and_verifies_the_total() -> Result<()> {
    let cluster = Cluster::builder("transfer-bench").nodes(1).start()?;
    let directory = place::scratch("transfer-bench-files")?;
    let file = directory.path().join("report.json").display().to_string();
    let host = cluster.addresses()[0].to_string();
    let bench = |options: &str| {
        let mut command =
            vec!["bench", &host, "--json", &file, "--copies=1", "--workload=transfer"];
        command.extend(options.split(' '));
        starling(&command)
    };
    let mut client = cluster.nodes()[0].client()?;
    let mut applied = 0;
    // The second run finds the tables of the first. Its two accounts are in every transfer.
    for options in ["--keys 10 --in-flight 50 --seconds 3", "--keys 2 --in-flight 1 --seconds 1"] {
        let run = bench(options)?;
        ensure!(run.status.success() && run.stdout.contains("the total is unchanged"), "{run:?}");
        let report: serde_json::Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        let outcome = &report["outcomes"][0];
        ensure!(outcome["fewest_applied"].as_u64() > Some(0), "{outcome}");
        ensure!(outcome["failures"] == outcome["overloaded"], "{outcome}");
        applied += outcome["applied"].as_i64().unwrap_or_default();
        let ids = client.rows("SELECT count(*) FROM starling_bench.transfers")?.integer_at(0, 0)?;
        assert_eq!(ids, applied);
    }

    // Four transfers leave at least two accounts alone, which expire with their money.
    client.run("ALTER TABLE starling_bench.accounts WITH default_time_to_live = 1")?;
    for (options, error) in [
        ("--keys 10 --rate 1 --seconds 4", "the total of the balances has changed from 10000 to"),
        ("--keys 1", "needs two accounts"),
        ("--plain", "needs transactions"),
    ] {
        let run = bench(options)?;
        ensure!(run.status.code() == Some(1) && run.stderr.contains(error), "{run:?}");
    }
    cluster.finish()
}
