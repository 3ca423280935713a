//! The Python package and its examples while nodes are down.
//!
//! `tests/python/package_outages.py` has the scenarios. It prints which nodes to kill, pause or
//! start, and waits for a line in response.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::python::{self, Python};
use harness::{Cluster, Node, place, wait};

pub(crate) const LIBRARIES: &str = "flask==3.1.3 gunicorn==27.0.1 pandas==3.1.2";
const CHAT_LIBRARIES: &str =
    "fastapi==0.170.12 uvicorn==0.59.0 mypy==2.5.0 pyright[nodejs]==1.1.414";
const INSTALL_LIMIT: Duration = Duration::from_mins(5);

#[test]
fn the_shop_under_gunicorn_loses_no_addition_with_two_of_five_nodes_down() -> Result<()> {
    let builder = Cluster::builder("python-shop").shipped_timeouts().nodes(5);
    run_scenario("shop", LIBRARIES, builder.start()?)
}

#[test]
fn the_chat_passes_the_type_checkers_and_loses_no_like_when_a_node_is_killed() -> Result<()> {
    let builder = Cluster::builder("python-chat").shipped_timeouts().nodes(3);
    run_scenario("chat", CHAT_LIBRARIES, builder.start()?)
}

#[test]
fn a_causal_handle_reads_its_writes_from_a_stale_replica() -> Result<()> {
    let builder = Cluster::builder("python-levels").keeping_replicas_stale().nodes(2);
    run_scenario("levels", LIBRARIES, builder.start()?)
}

#[test]
fn only_local_levels_fail_with_their_data_center() -> Result<()> {
    let mut builder = Cluster::builder("python-centers").shipped_timeouts().nodes(5);
    for (node, name) in ["north", "north", "south", "south", "south"].iter().enumerate() {
        builder = builder.set_on(node, &format!("node.datacenter={name}"));
    }
    run_scenario("datacenters", LIBRARIES, builder.start()?)
}

/// Installs the package's wheel outside the checkout, and runs a scenario there.
fn run_scenario(name: &str, libraries: &str, mut cluster: Cluster) -> Result<()> {
    let python = Python::with(&format!("{} {libraries}", python::DRIVER))?;
    let home = tempfile::tempdir()?;
    let mut pip = python.command("python");
    pip.args(["-m", "pip", "install", "--no-deps", "--target"]).arg(home.path());
    let installed = wait::run(pip.arg(place::repository().join("driver/python")), INSTALL_LIMIT)?;
    ensure!(installed.status.success(), "{installed:?}");

    let mut command = python.command("python");
    command.arg("-B").arg(place::repository().join("tests/python/package_outages.py")).arg(name);
    command.args(cluster.addresses().iter().map(ToString::to_string));
    command.current_dir(home.path()).env("PYTHONPATH", home.path());
    let mut script = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let served = serve_requests(&mut script, &mut cluster);
    let status = script.wait()?;
    served?;
    ensure!(status.success(), "the scenario ended with {status}");
    cluster.finish()
}

fn serve_requests(script: &mut Child, cluster: &mut Cluster) -> Result<()> {
    let mut responses = script.stdin.take().context("no standard input")?;
    for request in BufReader::new(script.stdout.take().context("no standard output")?).lines() {
        let request = request?;
        if let Some(nodes) = request.strip_prefix("kill ") {
            for node in nodes.split(' ') {
                cluster.node(node.parse()?).kill()?;
            }
            cluster.wait_alive()?;
        } else if let Some(nodes) = request.strip_prefix("pause ") {
            for node in nodes.split(' ') {
                cluster.node(node.parse()?).pause()?;
            }
        } else if request == "start" {
            cluster.running().try_for_each(Node::resume)?;
            cluster.bring_up_all()?;
        } else {
            bail!("unknown request {request:?}");
        }
        writeln!(responses)?;
    }
    Ok(())
}
