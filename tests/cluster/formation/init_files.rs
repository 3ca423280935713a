//! `node.init_dir`: its files run once, and a half-initialized directory never serves.

use std::fs;

use anyhow::{Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::{Advice, Client, Cluster, Node, admin, place};
use tempfile::TempDir;

const SCHEMA: &str = "CREATE KEYSPACE app WITH replication = \
    {'class': 'SimpleStrategy', 'replication_factor': 3};\n\
    CREATE TABLE app.t (k text PRIMARY KEY);\n";

fn with_files(name: &str, files: &[(&str, &str)]) -> Result<(Cluster, TempDir)> {
    let directory = place::scratch("init")?;
    for (name, text) in files {
        fs::write(directory.path().join(name), text)?;
    }
    let setting = format!("node.init_dir={}", directory.path().display());
    let builder = Cluster::builder(name).nodes(1).seeds(0).listed(&["QUORUM and IF will fail"]);
    Ok((builder.set(&setting).build()?, directory))
}

fn expect_failure(node: &mut Node, message: &str) -> Result<()> {
    let earlier = node.log()?.len();
    node.start()?;
    assert_eq!(node.wait_end(READY_LIMIT)?.code(), Some(1));
    let log = node.log()?;
    ensure!(log[earlier..].contains(message) && !log.contains("ready: "), "{log}");
    Ok(())
}

#[test]
fn the_files_run_once_in_order_at_one_before_the_port_opens_also_with_a_secret() -> Result<()> {
    let files = [
        ("2.cql", "COPY app.t FROM 'rows.csv';"),
        ("1.cql", SCHEMA),
        ("3.cql", "CREATE KEYSPACE single;"),
        ("rows.csv", "tea\n"),
        (".hidden.cql", "not CQL;"),
    ];
    let (mut cluster, _directory) = with_files("init-once", &files)?;
    let secret = cluster.secret().clone();
    let node = cluster.node(0);
    node.use_secret(&secret);
    node.start()?;
    settle("the port to open", || Client::dial(node.address()))?;
    let rows = node.client()?.rows("SELECT k FROM app.t USING CONSISTENCY ONE")?;
    assert_eq!(rows.texts("k")?, ["tea"]);
    let log = node.log()?;
    ensure!(log.matches("will fail").count() == 1 && log.contains("app has 3 replicas"), "{log}");
    node.client()?.run("DROP KEYSPACE app")?;
    node.kill()?;
    node.start()?;
    node.wait_ready(READY_LIMIT)?;
    node.client()?.refusal("SELECT k FROM app.t USING CONSISTENCY ONE")?;
    cluster.finish()
}

#[test]
fn a_failing_file_is_named_with_its_line_and_its_directory_never_serves() -> Result<()> {
    let (mut cluster, directory) = with_files("init-fails", &[])?;
    let node = cluster.node(0);
    expect_failure(node, "has no .cql files")?;
    let file = directory.path().join("1.cql");
    fs::write(&file, format!("{SCHEMA}CONSISTENCY QUORUM;\nSELECT * FROM app.t;"))?;
    expect_failure(node, "1.cql, line 4")?;
    fs::write(&file, SCHEMA)?;
    expect_failure(node, "half initialized")?;
    node.set("node.init_dir=");
    expect_failure(node, "half initialized")?;
    cluster.finish()
}

#[test]
fn a_cluster_refuses_the_files_and_advises_the_shell() -> Result<()> {
    let mut cluster = Cluster::builder("init-cluster").set_on(0, "node.init_dir=init").build()?;
    cluster.node(0).start()?;
    assert_eq!(cluster.node(0).wait_end(READY_LIMIT)?.code(), Some(2));
    let shell = Advice::find(&cluster.node(0).log()?, "shell")?;
    cluster.node(0).set("node.init_dir=");
    cluster.bring_up_all()?;
    let file = cluster.node(0).data_dir().with_extension("cql");
    fs::write(&file, format!("{SCHEMA}INSERT INTO app.t (k) VALUES ('tea');"))?;
    shell.fill("FILE", file.display()).with(&[&cluster.addresses()[0].to_string()]).follow()?;
    cluster.expect_rows("SELECT k FROM app.t", ["tea"])?;
    cluster.finish()
}

#[test]
fn a_node_is_closed_while_a_file_runs_and_after_an_interruption() -> Result<()> {
    let endless = "SELECT partitioner FROM system.local;\n\\watch 1\n";
    let (mut cluster, _directory) = with_files("init-stopped", &[("1.cql", endless)])?;
    let node = cluster.node(0);
    node.start()?;
    node.wait_logged("1.cql")?;
    ensure!(!admin::is_ready(node.address()) && Client::dial(node.address()).is_err());
    node.stop()?;
    expect_failure(node, "1.cql failed or was interrupted")?;
    cluster.finish()
}
