//! Rows survive a kill of all nodes, and a round trip through COPY. The program `long` has the
//! same tests under load. A data directory serves one process at a time.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::commands::succeed_on;
use harness::damage::Kind;
use harness::{Cluster, Consistency, log, place, wait};

use crate::losses;

#[test]
fn imported_rows_survive_a_kill_of_all_nodes_and_are_exported_again() -> Result<()> {
    let builder = Cluster::builder("restarts");
    let mut cluster =
        builder.start_app(&["CREATE TABLE app.t (k int, c int, PRIMARY KEY (k, c))"])?;
    let directory = place::scratch("restarts")?;
    let (source, export) = (directory.path().join("in.csv"), directory.path().join("out.csv"));
    let rows: Vec<_> = (0..500).map(|c| format!("1,{c}")).collect();
    std::fs::write(&source, rows.join("\n"))?;
    let [first, second] = [0, 1].map(|node| cluster.addresses()[node]);
    succeed_on(first, &["shell", "-e", &format!("COPY app.t FROM '{}'", source.display())])?;
    cluster.kill_all()?;
    cluster.rejoin_all()?;
    succeed_on(second, &["shell", "-e", &format!("COPY app.t TO '{}'", export.display())])?;
    assert_eq!(std::fs::read_to_string(export)?.lines().collect::<Vec<_>>(), rows);
    cluster.finish()
}

#[test]
fn a_node_that_has_lost_writes_without_another_replica_logs_an_error() -> Result<()> {
    for (nodes, seeds) in [(1, 0), (2, 1)] {
        let builder = Cluster::builder("lost-writes").nodes(nodes).seeds(seeds);
        let mut cluster = builder.listed(log::DAMAGE).start()?;
        cluster.define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;
        let node = cluster.node(nodes - 1);
        // After this restart, the write-ahead log does not have the schema.
        node.stop()?;
        node.start()?;
        node.wait_ready(READY_LIMIT)?;
        let update = "UPDATE app.t SET v = 1 WHERE k IN (1, 2, 3, 4, 5, 6)";
        settle("a write", || node.client()?.run(update))?;
        node.kill()?;
        for path in Kind::Log.files(&node.data_dir())? {
            std::fs::write(path, "")?;
        }
        node.start()?;
        node.wait_ready(READY_LIMIT)?;
        let line = settle("the error", || {
            let logged = node.log()?;
            Ok(logged.lines().find(|it| it.contains(log::LOST_WRITES)).context("none")?.to_owned())
        })?;
        ensure!(line.contains("ERROR") && line.contains(r#"keyspaces=["app"]"#), "{line}");
        ensure!(!node.log()?.contains("recovered all rows"));
        losses::expect_reports(&cluster, &[(nodes - 1, "rows.loss")])?;
        cluster.kill_all()?;
        cluster.rejoin_all()?;
        losses::expect_reports(&cluster, &[(nodes - 1, "rows.loss")])?;
        std::fs::remove_dir_all(cluster.node(nodes - 1).data_dir().join("rows.loss"))?;
        losses::expect_reports(&cluster, &[])?;
        cluster.finish()?;
    }
    Ok(())
}

#[test]
fn a_second_process_on_a_data_directory_reports_the_lock_holder() -> Result<()> {
    let mut cluster = Cluster::builder("held").nodes(1).seeds(0).start()?;
    let node = cluster.node(0);
    let mut second = Command::new(place::binary()?);
    second.arg("serve").arg("--data-dir").arg(node.data_dir());
    second.arg("--listen").arg(node.address().to_string());
    let outcome = wait::run(&mut second, READY_LIMIT)?;
    assert_eq!(outcome.status.code(), Some(1), "{}", outcome.stderr);
    let holder = node.process_id()?.to_string();
    let last = outcome.stderr.lines().last().context("stderr is empty")?;
    ensure!(last.contains(&holder), "it does not name process {holder}: {last}");
    ensure!(last.contains(&node.data_dir().display().to_string()), "no directory in: {last}");
    cluster.node(0).wait_ready(READY_LIMIT)?;
    cluster.finish()
}

#[test]
fn a_node_that_restarts_alone_takes_writes_except_keyed_increments() -> Result<()> {
    let mut cluster = Cluster::builder("restart-alone").start_app(&[
        "CREATE TABLE app.flock (k int PRIMARY KEY, n int)",
        "CREATE TABLE app.merged (k int PRIMARY KEY, n int) WITH conflict = 'merge'",
        "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
    ])?;
    let key = cluster.node(0).client()?.idempotency_key("app.hits", 1)?;
    cluster.node(0).stop()?;
    cluster.kill_all()?;
    cluster.node(0).start()?;
    let mut client = settle("the node to serve", || cluster.nodes()[0].client())?;
    let writes = [("flock", "1"), ("merged", "1"), ("hits", "n + 1")];
    for (table, value) in writes {
        let update = format!("UPDATE app.{table} SET n = {value} WHERE k = 1");
        client.run_at(&update, Consistency::One)?;
        ensure!(client.warnings().iter().any(|it| it.contains("has reached no peer")));
    }
    let keyed = format!("UPDATE app.hits USING IDEMPOTENCY KEY {key} SET n = n + 1 WHERE k = 1");
    client.refusal_at(&keyed, Consistency::One)?;

    cluster.rejoin_all()?;
    for (table, _) in writes {
        let select = format!("SELECT n FROM app.{table}");
        assert_eq!(client.rows_at(&select, Consistency::All)?.shown()?, ["1"]);
    }
    client.run_at(&keyed, Consistency::All)?;
    ensure!(client.warnings().is_empty());
    cluster.finish()
}
