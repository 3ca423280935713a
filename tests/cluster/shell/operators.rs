//! The commands for operators.

use std::net::{Ipv6Addr, TcpListener};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::{LIMIT, rows, starling, succeed};
use harness::{Cluster, Process, log, place, wait};
use serde_json::Value;

#[test]
fn status_and_ring_are_there_for_people_and_for_programs() -> Result<()> {
    let cluster = Cluster::builder("status").start()?;
    let host = cluster.addresses()[0].to_string();
    // `status` fails until the node sees all peers up, which can be slightly after it is ready.
    settle("a status with all nodes up", || succeed(&["status", "--host", &host]))?;
    let status: Value = serde_json::from_str(&succeed(&["status", "--json", "--host", &host])?)?;
    assert_eq!(status["members"].as_array().map(Vec::len), Some(3));
    let ring: Value = serde_json::from_str(&succeed(&["ring", "--json", "--host", &host])?)?;
    assert_eq!(ring["partitions"].as_array().map(Vec::len), Some(256));
    let text = succeed(&["status", "--host", &host])?;
    for node in cluster.addresses() {
        ensure!(text.contains(&node.to_string()), "{node} is not in {text}");
    }
    cluster.finish()
}

#[test]
fn status_shows_nodes_that_make_different_tables() -> Result<()> {
    let builder = Cluster::builder("defaults").set_on(1, "tables.default_conflict=lww");
    let cluster = builder.start()?;
    let host = cluster.addresses()[0].to_string();
    wait::until("the other node's configuration", Duration::from_secs(30), || {
        let text = succeed(&["status", "--host", &host]).unwrap_or_default();
        let said = text.lines().find(|line| line.contains("tables.default_conflict differs"));
        Ok(said.map(str::to_owned))
    })
    .and_then(|said| {
        let other = format!("lww on {}:7000", cluster.addresses()[1]);
        ensure!(said.contains(&other) && said.contains("siblings on"), "{said}");
        Ok(())
    })?;
    cluster.finish()
}

#[test]
fn a_node_and_its_tools_speak_over_ipv6() -> Result<()> {
    TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).context("this machine has no IPv6")?;
    let (_lock, directory) = (place::lock("ipv6")?, place::scratch("ipv6")?);
    let mut node = Command::new(place::binary()?);
    node.args(["serve", "--listen", "::1", "--data-dir"]).arg(directory.path());
    let _node = Process(node.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    settle("the node on ::1", || succeed(&["status", "--ready", "--host", "::1"]))?;
    ensure!(succeed(&["status", "--host", "[::1]:7080"])?.contains("[::1]:9042"));
    let select = "SELECT rpc_address FROM system.local";
    let shown = succeed(&["shell", "::1", "--format", "json", "-e", select])?;
    assert_eq!(rows(&shown, "rpc_address"), ["::1"]);
    Ok(())
}

/// The tests are built with the same profile as the program, and only `dev` lacks optimization.
#[test]
fn only_an_unoptimized_program_warns_and_is_refused_for_packages() -> Result<()> {
    let program = place::binary()?;
    let is_dev = program.ends_with("debug/starling");
    let cluster = Cluster::builder("unoptimized").nodes(1).start()?;
    let host = cluster.addresses()[0].to_string();
    let version = starling(&["--version"])?;
    ensure!(version.status.success() && version.stdout.lines().count() == 1, "{version:?}");
    let bench = starling(&["bench", &host, "--workload=write", "--seconds=1", "--rate=10"])?;
    let playground = starling(&["playground", "--dir=/dev/null/none"])?;
    for text in [version.stderr, bench.stderr, playground.stderr, cluster.nodes()[0].log()?] {
        let is_warning =
            |line: &str| line.contains(log::UNOPTIMIZED) && line.contains("make build");
        assert_eq!(text.lines().any(is_warning), is_dev, "{text}");
    }
    if is_dev {
        let out = place::scratch("unoptimized")?;
        for script in ["package/build", "docker/root"] {
            let mut command = Command::new(place::repository().join(script));
            command.arg(&program).arg(out.path()).env("STARLING", &program).env("OUT", out.path());
            let outcome = wait::run(&mut command, LIMIT)?;
            ensure!(!outcome.status.success() && outcome.stderr.contains("not optimized"));
        }
    }
    cluster.finish()
}
