//! A client can tell "nothing was written" from "the outcome is unknown".

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driver::{ExecuteError, Request, ServerErrorKind};
use harness::cluster::{settle, wait_for_request};
use harness::cql::{Ask, opcode};
use harness::python::{self, Python};
use harness::{Client, Cluster, Consistency};
use serde_json::json;

use super::{session_with, start};

const TABLE: &str = "t (k int PRIMARY KEY, v int)";
const INSERT: &str = "INSERT INTO lww.t (k, v) VALUES (1, 0) IF NOT EXISTS";
const LIMIT: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn both_protocol_versions_have_the_same_errors_in_python() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let builder = Cluster::builder("conditional-errors").shipped_timeouts();
    let mut cluster = start(builder, &["lww"], &[TABLE])?;
    let session = session_with(cluster.addresses()[0]).await?;
    ensure!(session.execute(INSERT).await?.applied()?);
    let proposer = cluster.proposer()?;
    let order = [0, 1, 2].map(|offset| (proposer + offset) % 3);
    let coordinator = cluster.addresses()[order[2]];

    // The script pauses the proposer while the coordinator forwards the statements to it.
    let arguments = [coordinator.to_string(), cluster.node(proposer).process_id()?.to_string()];
    let unknown = json!({"4": "WriteTimeout CAS", "5": "WriteTimeout CAS"});
    assert_eq!(driver.run("condition_errors.py", &arguments, LIMIT)?, unknown);

    let session = session_with(coordinator).await?;
    order[..2].iter().try_for_each(|node| cluster.node(*node).kill())?;
    cluster.wait_alive()?;
    let unavailable = json!({"4": "Unavailable SERIAL", "5": "Unavailable SERIAL"});
    assert_eq!(driver.run("condition_errors.py", &arguments[..1], LIMIT)?, unavailable);
    let write = Request::from("UPDATE lww.t SET v = -1 WHERE k = 1 IF EXISTS");
    let read = Request::from("SELECT v FROM lww.t WHERE k = 1").at(Consistency::Serial);
    for request in [write.at(Consistency::One), read] {
        let error = session.execute(request).await.unwrap_err();
        let kind =
            ServerErrorKind::Unavailable { level: Consistency::Serial, required: 2, alive: 1 };
        ensure!(matches!(&error, ExecuteError::Server(error) if error.kind == kind), "{error:?}");
        ensure!(error.is_retry_safe());
    }

    cluster.node(order[1]).start()?;
    let mut client = cluster.node(order[2]).client()?;
    let read = || client.rows_at("SELECT v FROM lww.t WHERE k = 1", Consistency::Serial);
    let stored = settle("a SERIAL read", read)?.int(0, "v")?;
    ensure!(stored != -1, "a statement that was refused as Unavailable was applied");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_driver_does_not_repeat_a_statement_whose_connection_broke() -> Result<()> {
    let builder = Cluster::builder("conditional-retry").shipped_timeouts();
    let mut cluster = start(builder, &["lww"], &[TABLE])?;
    let session = session_with(cluster.addresses()[0]).await?;
    let inserted = session.execute(INSERT).await?;
    ensure!(inserted.applied()?);
    // The session stays with the node that has responded last.
    let is_coordinator = |node: &IpAddr| *node == inserted.coordinator.address.ip();
    let home = cluster.addresses().iter().position(is_coordinator).context("an unknown node")?;

    cluster.node(home).pause()?;
    let update = Request::from("UPDATE lww.t SET v = 1 WHERE k = 1 IF v = 0").idempotent();
    let kill = async {
        let address = cluster.node(home).address();
        tokio::task::spawn_blocking(move || wait_for_request(address)).await??;
        cluster.node(home).kill()
    };
    let (outcome, killed) = tokio::join!(session.execute(update), kill);
    killed?;
    let error = outcome.unwrap_err();
    ensure!(matches!(error, ExecuteError::Lost { .. }) && error.may_have_applied(), "{error:?}");
    // Only the paused node has received the statement.
    let mut client = cluster.node((home + 1) % 3).client()?;
    let read = || client.rows_at("SELECT v FROM lww.t WHERE k = 1", Consistency::Serial);
    assert_eq!(settle("a SERIAL read", read)?.int(0, "v")?, 0);
    cluster.finish()
}

/// The manual's advice for a client that has timed out, and abandons its write.
#[test]
fn a_paused_coordinator_applies_a_statement_late_unless_it_was_abandoned() -> Result<()> {
    let builder = Cluster::builder("conditional-late").shipped_timeouts();
    let mut cluster = start(builder, &["lww"], &[TABLE])?;
    let [mut paused, mut other, _] = cluster.clients()?;
    for k in [1, 2] {
        paused.rows(&format!("INSERT INTO lww.t (k, v) VALUES ({k}, 0) IF NOT EXISTS"))?;
    }
    cluster.node(0).pause()?;
    for k in [1, 2] {
        let late = format!("UPDATE lww.t SET v = -1 WHERE k = {k} IF v = 0");
        paused.send_query(k, &late, &Ask::at(Consistency::Quorum))?;
    }
    let read = |client: &mut Client, k: u8| {
        let select = format!("SELECT v FROM lww.t WHERE k = {k}");
        settle("a SERIAL read", || client.rows_at(&select, Consistency::Serial))?.int(0, "v")
    };
    settle("abandoning", || other.rows("UPDATE lww.t SET v = 1 WHERE k = 1 IF v = 0"))?;
    assert_eq!([read(&mut other, 1)?, read(&mut other, 2)?], [1, 0]);

    cluster.node(0).resume()?;
    let replies = [paused.receive()?, paused.receive()?];
    assert_eq!(read(&mut other, 1)?, 1);
    // A node that has just resumed may also refuse the statement.
    if replies.iter().all(|reply| reply.opcode == opcode::RESULT) {
        assert_eq!(read(&mut other, 2)?, -1);
    }
    cluster.finish()
}
