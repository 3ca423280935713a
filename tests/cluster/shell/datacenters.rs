//! At a local level, COPY, bulk statements and routed statements stay in their data center.

use std::fs;

use anyhow::{Result, ensure};
use driver::scylla::policies::load_balancing::DefaultPolicy;
use driver::{Request, Session};
use harness::Consistency::{LocalOne, LocalQuorum, LocalSerial, One};
use harness::commands::succeed_on;
use harness::{Cluster, admin, place};

/// So many requests to random replicas include one to each.
const KEYS: i32 = 32;

/// Starts a node in each of two data centers. Both have every row.
fn two_datacenters(name: &str) -> Result<Cluster> {
    let cluster = Cluster::builder(name).nodes(2).set_on(1, "node.datacenter=far").start()?;
    cluster.define(&[
        "CREATE KEYSPACE app WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'datacenter1': 1, 'far': 1}",
        "CREATE TABLE app.siblings (k int PRIMARY KEY, v int) WITH conflict = 'siblings'",
        "CREATE TABLE app.merge (k int PRIMARY KEY, v int) WITH conflict = 'merge'",
        "CREATE TABLE app.lww (k int PRIMARY KEY, v int) WITH conflict = 'lww'",
        "CREATE TABLE app.counts (k int PRIMARY KEY, v counter)",
    ])?;
    Ok(cluster)
}

#[test]
fn copy_and_bulk_statements_use_no_coordinator_elsewhere() -> Result<()> {
    let cluster = two_datacenters("local-copy")?;
    let near = cluster.addresses()[0];
    let far = cluster.addresses()[1];
    let directory = place::scratch("local-copy-files")?;
    let file = directory.path().join("rows.csv");
    let lines: Vec<_> = (0..KEYS).map(|key| format!("{key},1\n")).collect();
    fs::write(&file, lines.concat())?;
    for level in [LocalQuorum, LocalOne] {
        let mut script = vec![format!("CONSISTENCY {level}")];
        for table in ["siblings", "merge", "lww", "counts"] {
            let adds = table == "counts";
            script.push(format!("COPY app.{table} FROM '{}' WITH ADD = {adds}", file.display()));
            script.push(format!("COPY app.{table} TO STDOUT"));
        }
        script.push("UPDATE app.merge SET v = 2 WHERE v = 1 ALLOW FILTERING".to_owned());
        script.push("DELETE FROM app.siblings WHERE v = 1 ALLOW FILTERING".to_owned());
        script.push("INSERT INTO app.siblings (k, v) SELECT k, v FROM app.lww".to_owned());
        let outcome = succeed_on(near, &["shell", "-e", &script.join("; ")])?;
        assert_eq!(outcome.stdout.lines().count(), 4 * lines.len(), "{outcome:?}");
        let label = format!("level=\"{level}\"");
        let coordinates = |node| anyhow::Ok(admin::metrics(node)?.contains(&label));
        assert_eq!([coordinates(near)?, coordinates(far)?], [true, false], "{level}");
    }
    cluster.finish()
}

#[tokio::test]
async fn routed_statements_stay_local_even_if_that_data_center_is_down() -> Result<()> {
    let mut cluster = two_datacenters("local-routed")?;
    let near = cluster.addresses()[0];
    let far = cluster.addresses()[1];
    let builder = Session::builder().contact(near.to_string());
    let policy = DefaultPolicy::builder().prefer_datacenter("far".to_owned()).build();
    for (builder, local) in [
        (builder.clone(), near),
        (builder.clone().stay(), near),
        (builder.clone().load_balancing(policy), far),
    ] {
        let session = builder.connect().await?;
        let read = session.prepare("SELECT v FROM app.merge WHERE k = ?").await?.routed();
        let swap = "UPDATE app.merge SET v = 2 WHERE k = ? IF v = 1";
        let swap = session.prepare(swap).await?.routed();
        for key in 0..KEYS {
            for (statement, level) in [
                (&read, LocalOne),
                (&read, LocalQuorum),
                (&read, LocalSerial),
                (&swap, LocalQuorum),
            ] {
                let answer = session.execute(statement.bind_values((key,))?.at(level)).await?;
                assert_eq!(answer.coordinator.address.ip(), local, "{level}");
            }
        }
    }

    // The session's coordinator moves to `far`, but its local levels do not.
    let session = builder.stay().consistency(LocalQuorum).connect().await?;
    let write = session.prepare("INSERT INTO app.lww (k, v) VALUES (?, 1)").await?;
    cluster.take_down(0)?;
    let scan = Request::from("SELECT v FROM app.lww").idempotent();
    assert_eq!(session.execute(scan.clone().at(One)).await?.coordinator.address.ip(), far);
    ensure!(session.execute(scan).await.is_err());
    ensure!(session.execute_batch(vec![write.bind_values((1,))?]).await.is_err());
    ensure!(session.execute(write.routed().bind_values((1,))?).await.is_err());
    cluster.finish()
}
