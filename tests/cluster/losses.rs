//! If too many replicas lose data at once, the nodes report it and keep their damaged stores.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::run_on;
use harness::{Cluster, Consistency, admin, damage, log};

const ROWS: usize = 100;
const RECOVERED: &str = "recovered all rows";
const FIRST: &str = "rows.damaged-1";

/// Waits until the status of every node has exactly these reports, each a node and its directory.
pub(crate) fn expect_reports(cluster: &Cluster, reports: &[(usize, &str)]) -> Result<()> {
    for (index, address) in cluster.addresses().into_iter().enumerate() {
        settle("the reports of lost writes", || {
            let status = run_on(address, &["status"])?;
            let text = &status.stdout;
            ensure!(
                text.matches("may be lost in keyspace app:").count() == reports.len(),
                "{text}"
            );
            for (node, directory) in reports {
                let path = cluster.nodes()[*node].data_dir().join(directory);
                ensure!(text.contains(&format!("delete {} on", path.display())), "{text}");
            }
            ensure!(status.status.code() == Some(i32::from(!reports.is_empty())), "{text}");
            Ok(())
        })?;
        cluster.command(index, &["status", "--ready"])?;
        let reports_loss = reports.iter().any(|(node, _)| *node == index);
        assert_eq!(admin::gauge(address, "starling_loss_reported")?, u64::from(reports_loss));
    }
    Ok(())
}

#[test]
fn damage_on_all_replicas_is_reported_until_the_damaged_stores_are_deleted() -> Result<()> {
    let mut cluster = filled("loss-all", 2)?;
    expect_reports(&cluster, &[])?;
    lose_largest_table(&mut cluster, &[1, 2])?;
    ensure!(count(&cluster)? < ROWS, "the damage has missed the rows");
    let both = [(1, FIRST), (2, FIRST)];
    expect_reports(&cluster, &both)?;
    for node in &cluster.nodes()[1..] {
        let logged = node.log()?;
        ensure!(logged.contains(log::LOST_WRITES) && !logged.contains(RECOVERED), "{logged}");
    }
    cluster.kill_all()?;
    cluster.rejoin_all()?;
    expect_reports(&cluster, &both)?;

    // The peers make up for later damage. Those salvages delete only their own damaged stores.
    for salvages in 1..=2 {
        write(&cluster)?;
        lose_largest_table(&mut cluster, &[1])?;
        let released = cluster.node(1).data_dir().join(format!("rows.damaged-{}", salvages + 1));
        settle("the release", || Ok(fs::metadata(released.join("RECOVERED"))?))?;
        assert_eq!(count(&cluster)?, ROWS);
    }
    ensure!(!cluster.node(1).data_dir().join("rows.damaged-2").exists());
    expect_reports(&cluster, &both)?;

    fs::remove_dir_all(cluster.node(1).data_dir().join(FIRST))?;
    expect_reports(&cluster, &[(2, FIRST)])?;
    fs::remove_dir_all(cluster.node(2).data_dir().join(FIRST))?;
    expect_reports(&cluster, &[])?;
    cluster.finish()
}

#[test]
fn a_peer_that_has_recovered_first_is_no_proof_even_after_restarts() -> Result<()> {
    let mut cluster = filled("loss-late", 2)?;
    damage_largest_table(&mut cluster, &[1, 2])?;
    // Node 2 salvages while its peer is down. It then fails to store its report, and stays fenced.
    cluster.node(2).start()?;
    let obstacle = cluster.node(2).data_dir().join(FIRST).join("LOSS.new");
    settle("the salvage", || Ok(fs::create_dir(&obstacle)?))?;
    cluster.node(1).start()?;
    cluster.node(1).wait_logged(log::LOST_WRITES)?;
    cluster.node(2).wait_logged("could not record that writes may be lost")?;
    ensure!(!admin::is_ready(cluster.addresses()[2]), "the fence is down without a report");
    settle("node 1 to be ready", || cluster.command(1, &["status", "--ready"]))?;
    cluster.kill_all()?;
    fs::remove_dir(obstacle)?;
    cluster.rejoin_all()?;
    expect_reports(&cluster, &[(1, FIRST), (2, FIRST)])?;
    ensure!(!cluster.node(2).log()?.contains(RECOVERED));
    cluster.finish()
}

#[test]
fn damage_on_one_of_three_replicas_is_no_loss() -> Result<()> {
    let mut cluster = filled("loss-none", 3)?;
    lose_largest_table(&mut cluster, &[2])?;
    cluster.node(2).wait_logged(RECOVERED)?;
    assert_eq!(count(&cluster)?, ROWS);
    ensure!(!cluster.node(2).log()?.contains(log::LOST_WRITES));
    expect_reports(&cluster, &[])?;
    cluster.finish()
}

/// Starts three nodes with rows. Only the first is a seed.
fn filled(name: &str, replicas: usize) -> Result<Cluster> {
    let builder = Cluster::builder(name).seeds(1).listed(log::DAMAGE);
    let cluster = builder.listed(&["could not record that writes may be lost"]).start()?;
    cluster.wait_settled(3)?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH conflict = 'lww'";
    cluster.define_app(replicas, &[table])?;
    write(&cluster)?;
    Ok(cluster)
}

/// Writes values that make the rows' `SSTable` the largest one, even when it is compressed.
fn write(cluster: &Cluster) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for key in 0..ROWS as u64 {
        let mixed = |part: u64| (key * 256 + part).wrapping_mul(0x9E37_79B9_7F4A_7C15).to_string();
        let value: String = (0..200).map(mixed).collect();
        let insert = format!("INSERT INTO app.t (k, v) VALUES ({key}, '{value}')");
        settle("a write", || client.run_at(&insert, Consistency::All))?;
    }
    Ok(())
}

fn count(cluster: &Cluster) -> Result<usize> {
    let mut client = cluster.nodes()[0].client()?;
    settle("a scan", || Ok(client.rows_at("SELECT k FROM app.t", Consistency::All)?.count()))
}

/// Damages these nodes, and starts them together.
fn lose_largest_table(cluster: &mut Cluster, nodes: &[usize]) -> Result<()> {
    damage_largest_table(cluster, nodes)?;
    cluster.rejoin_all()
}

/// Stops these nodes, and overwrites the footer of each one's largest `SSTable`.
fn damage_largest_table(cluster: &mut Cluster, nodes: &[usize]) -> Result<()> {
    for node in nodes {
        // A start moves the rows from the WAL into an SSTable.
        cluster.node(*node).stop()?;
        cluster.rejoin(*node)?;
    }
    for node in nodes {
        cluster.node(*node).stop()?;
        let table = damage::largest_table(&cluster.node(*node).data_dir())?;
        let file = OpenOptions::new().write(true).open(table)?;
        let footer = file.metadata()?.len().checked_sub(512).context("the file is too short")?;
        file.write_all_at(&[0xFF; 512], footer)?;
    }
    Ok(())
}
