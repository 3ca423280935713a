//! The staleness views, their metrics and SHOW STALENESS. The simulation checks their accuracy.

use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::{Cluster, Consistency, admin, wait};

#[test]
fn staleness_is_measured_added_up_and_shown() -> Result<()> {
    let builder = Cluster::builder("staleness").set("repair.interval=1s");
    let mut cluster = builder.start_app(&[
        "CREATE TABLE app.siblings (k int PRIMARY KEY) WITH conflict = 'siblings'",
        "CREATE TABLE app.lww (k int PRIMARY KEY) WITH conflict = 'lww'",
    ])?;
    let addresses = cluster.addresses();
    let idle = show(&cluster)?;
    ensure!(idle.contains("There were no writes in the last minute."), "{idle}");

    // Both kinds of writes are measured, and the cluster's view adds up those of two coordinators.
    let mut clients = [cluster.node(0).client()?, cluster.node(1).client()?];
    for (client, table) in clients.iter_mut().zip(["siblings", "lww"]) {
        for key in 0..10 {
            let insert = format!("INSERT INTO app.{table} (k) VALUES ({key})");
            client.run_at(&insert, Consistency::All)?;
        }
    }
    let written_ms = wait::wall_us() / 1_000;
    let [mut client, _] = clients;
    let columns = "level, writes, fresh_at_once, missed";
    let local = client.rows(&format!("SELECT {columns} FROM system_views.staleness"))?;
    assert_eq!(local.shown()?, ["ALL | 10 | 10 | 0"; 3]);
    settle("all replicas to be verified", || {
        let rows = client.rows(&format!("SELECT {columns} FROM system_views.cluster_staleness"))?;
        ensure!(rows.shown()? == ["ALL | 20 | 20 | 0"; 3], "{:?}", rows.shown());
        let times = client.rows("SELECT complete_as_of FROM system_views.cluster_staleness")?;
        for row in 0..3 {
            ensure!(times.integer_at(row, 0)? > written_ms);
        }
        Ok(())
    })?;
    let mut ages = 0;
    for node in &addresses {
        let metrics = admin::metrics(*node)?;
        ages += metrics.lines().filter(|it| it.starts_with("starling_replica_unverified")).count();
    }
    assert_eq!(ages, 3 * 3, "each node has one series for each node");

    // A replica that is down misses writes, and is named as missing from the result.
    let down = addresses[2];
    cluster.node(2).stop()?;
    cluster.wait_alive()?;
    for key in 10..15 {
        client.run(&format!("INSERT INTO app.siblings (k) VALUES ({key})"))?;
    }
    let text = settle("the missed writes to be shown", || {
        let rows = client.rows(
            "SELECT level, missed, hints_pending, p50_ms FROM system_views.cluster_staleness",
        )?;
        ensure!(rows.shown()?.iter().any(|row| row == "QUORUM | 5 | 5 | null"), "{rows:?}");
        show(&cluster)
    })?;
    let warnings = client.warnings();
    ensure!(warnings.iter().any(|it| it.contains(&format!("{down} (down)"))), "{warnings:?}");
    for expected in [
        "Reads at ONE from any replica see 99.9 % of these writes at once.".to_owned(),
        format!("{down} missed 5 of 5 writes."),
        format!("{down} may lack writes since 20"),
    ] {
        ensure!(text.contains(&expected), "no {expected:?} in:\n{text}");
    }
    ensure!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
    let metrics = admin::metrics(addresses[0])?;
    assert_eq!(delays(&metrics, down, "_count{", "")?, "15");
    assert_eq!(delays(&metrics, down, "_bucket{", "le=\"0.0\"")?, "10");
    assert_eq!(delays(&metrics, addresses[1], "_bucket{", "le=\"0.0\"")?, "15");
    cluster.finish()
}

fn show(cluster: &Cluster) -> Result<String> {
    cluster.command(0, &["shell", "-e", "SHOW STALENESS"])
}

/// Returns one sample of a replica's delay histogram.
fn delays<'a>(metrics: &'a str, replica: IpAddr, suffix: &str, label: &str) -> Result<&'a str> {
    let name = format!("starling_replication_delay_seconds{suffix}");
    let replica = format!("replica=\"{replica}\"");
    let is_wanted =
        |it: &&str| it.starts_with(&name) && it.contains(&replica) && it.contains(label);
    let line = metrics.lines().find(is_wanted);
    line.and_then(|line| line.rsplit(' ').next()).with_context(|| format!("no {name} in {metrics}"))
}
