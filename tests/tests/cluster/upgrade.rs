//! An upgrade of a cluster, one node after the other, without a pause for its clients.
//!
//! The released program is too large for the repository: where it does not lie beside the checkout, this
//! says so and tests nothing.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use starling_tests::cluster::READY_LIMIT;
use starling_tests::{Cluster, admin, log, place, wait};
use tempfile::TempDir;

use crate::chaos::settle;
use crate::growth::application::{Application, DEFINITIONS, Refused};
use crate::growth::wait_settled;

/// The first release, beside the checkout.
const RELEASED: &str = "../shared/released/starling-72afc4c.zst";

/// What a change of the members is told while a released node answers.
const UPGRADE_FIRST: &str = "needs a newer release on all nodes: upgrade";

const READ_TIMEOUT: &str = "1 of 2 replicas answered in time";

/// The released program and the folder that it is in, if there is one.
fn released() -> Result<Option<(PathBuf, TempDir)>> {
    let packed = place::repository().join(RELEASED);
    if !packed.exists() {
        eprintln!("not tested: there is no {}", packed.display());
        return Ok(None);
    }
    let directory = place::scratch("upgrade")?;
    let released = directory.path().join("starling");
    unpack(packed, &released)?;
    Ok(Some((released, directory)))
}

#[test]
fn a_released_cluster_is_upgraded_under_load_and_then_grows_and_shrinks() -> Result<()> {
    let Some((released, _directory)) = released()? else { return Ok(()) };
    let builder = Cluster::builder("upgrade-grows").nodes(5).program(&released);
    let builder = builder.listed(log::PEER_LOSS).listed(&[UPGRADE_FIRST]);
    let mut cluster = builder.set("cluster.nodes_min=4").build()?;
    (0..4).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_ready()?;
    cluster.define(DEFINITIONS)?;
    let application = Application::connect(cluster.addresses()[0])?;
    let mut upgraded_us = BTreeMap::new();
    let errors = application.run_while(|| {
        for node in (0..4).rev() {
            cluster.node(node).stop()?;
            if node == 2 {
                // With a node down a leave is another kind of change, which the released ones do not know either.
                refuse_leave(&cluster)?;
            }
            cluster.node(node).replace_program(place::binary()?);
            upgraded_us.insert(cluster.node(node).address(), wait::wall_us());
            cluster.node(node).start()?;
            cluster.wait_ready()?;
            wait_all_up(&cluster)?;
            if node > 0 {
                refuse_leave(&cluster)?;
            }
        }
        cluster.node(4).replace_program(place::binary()?);
        cluster.node(4).start()?;
        wait_settled(&cluster, 5)?;
        cluster.command(3, &["leave", "--wait"])?;
        ensure!(cluster.node(3).wait_end(READY_LIMIT)?.success());
        wait_settled(&cluster, 4)
    })?;
    eprintln!("{errors:?}");
    // As a coordinator the released program gives a read up when the replica stops that it is repairing.
    let is_of_released = |it: &Refused| {
        let upgraded_us = it.by.and_then(|node| upgraded_us.get(&node));
        upgraded_us.is_some_and(|at_us| it.at_us < *at_us) && it.text.contains(READ_TIMEOUT)
    };
    ensure!(errors.refused.len() <= 1 && errors.refused.iter().all(is_of_released), "{errors:#?}");
    application.check()?;
    settle::wait_equal(&cluster)?;
    cluster.finish()
}

/// The node that was upgraded first cannot leave yet, and is told why.
fn refuse_leave(cluster: &Cluster) -> Result<()> {
    let told = cluster.command(3, &["leave"]).map_err(|error| format!("{error:#}"));
    ensure!(told.as_ref().is_err_and(|why| why.contains(UPGRADE_FIRST)), "{told:?}");
    Ok(())
}

fn wait_all_up(cluster: &Cluster) -> Result<()> {
    wait::until_ok("all nodes to see each other", READY_LIMIT, || {
        cluster.running().try_for_each(|node| {
            let states = admin::states(node.address())?;
            ensure!(states.values().all(|state| state == "up"), "{states:?}");
            Ok(())
        })
    })
}

#[test]
fn released_nodes_and_new_ones_serve_together() -> Result<()> {
    let Some((released, _directory)) = released()? else { return Ok(()) };
    let mut cluster = Cluster::builder("upgrade").program(&released).start()?;
    cluster.define(&[
        "CREATE KEYSPACE app WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE app.kept (k int PRIMARY KEY, v text)",
        "CREATE TABLE app.last (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
    ])?;
    let mut rows = 0;
    for upgraded in 0..3 {
        cluster.node(upgraded).stop()?;
        write_and_read(&cluster, &mut rows)?; // Two of three nodes are a quorum.
        cluster.node(upgraded).replace_program(place::binary()?);
        cluster.node(upgraded).start()?;
        cluster.node(upgraded).wait_ready(READY_LIMIT)?;
        write_and_read(&cluster, &mut rows)?;
    }
    // A change of the schema needs an agreement of the new ones.
    cluster.define(&["ALTER TABLE app.kept ADD w int"])?;
    cluster.finish()
}

/// Writes a row by way of each running node, and reads all rows by way of each.
fn write_and_read(cluster: &Cluster, rows: &mut usize) -> Result<()> {
    let running = || cluster.nodes().iter().filter(|node| node.is_running());
    for node in running() {
        let mut client = node.client()?;
        for table in ["kept", "last"] {
            client.run(&format!("INSERT INTO app.{table} (k, v) VALUES ({rows}, 'x')"))?;
        }
        *rows += 1;
    }
    for node in running() {
        let mut client = node.client()?;
        for table in ["kept", "last"] {
            let found = client.rows(&format!("SELECT k FROM app.{table}"))?.cells.len();
            ensure!(
                found == *rows,
                "{found} of {rows} rows in {table} by way of {}",
                node.address()
            );
        }
    }
    Ok(())
}

fn unpack(packed: PathBuf, program: &PathBuf) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let file = File::create(program)?;
    let done = Command::new("zstd").arg("-dc").arg(packed).stdout(file.try_clone()?).status()?;
    ensure!(done.success(), "zstd: {done}");
    file.set_permissions(std::fs::Permissions::from_mode(0o755))?;
    Ok(())
}
