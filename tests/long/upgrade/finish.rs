//! The end of an upgrade: the metadata and the data directories change their formats, the nodes
//! begin to pack blocks, and none can go back.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::damage::Kind;
use harness::{Cluster, Node, place, remains};
use scylla::client::session_builder::SessionBuilder;
use tokio::runtime::Builder;

use super::{PREVIOUS, cluster_of, released, restart_with, start_and_wait};
use crate::packed::{self, points};

/// What `starling status` says until the last node is upgraded.
pub(super) const UNFINISHED: &str = "the upgrade is unfinished";

/// What both sides log when the previous release connects afterwards.
const NO_WAY_BACK: &str = "runs 0.1.7, but all members of this cluster have run 0.2.0";

/// What the previous release says about the directory of an upgraded cluster.
const UNREADABLE: &str = "the data directory has format 2";

/// The name of the codec, without which RocksDB opens no `SSTable` that has it in its properties.
const CODEC: &str = "StarlingColumns1";

/// A node checks about once a second whether the upgrade can finish.
const SEVERAL_CHECKS: Duration = Duration::from_secs(4);

/// The previous release hashes the schema in another way after each of these.
const DEFINITIONS: [&str; 5] = [
    "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww'",
    "CREATE TYPE app.address (street text)",
    "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
    "CREATE INDEX ON app.t (v)",
    "CREATE MATERIALIZED VIEW app.by_v AS SELECT * FROM app.t \
     WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
];

#[test]
fn a_driver_reaches_schema_agreement_during_and_after_the_upgrade() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    let mut cluster = cluster_of(&previous).start_app(&[])?;
    (0..2).try_for_each(|node| restart_with(&mut cluster, node, &current))?;
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let contact = SocketAddr::new(cluster.addresses()[0], place::CQL_PORT);
    let session = runtime.block_on(SessionBuilder::new().known_node_addr(contact).build())?;
    let expect_agreement = |cluster: &Cluster| {
        settle("the driver's version on every node", || {
            let agreed = runtime.block_on(session.await_schema_agreement())?;
            for node in cluster.nodes() {
                ensure!(node.schema_version()? == agreed, "{} differs", node.address());
            }
            Ok(())
        })
    };
    for definition in DEFINITIONS {
        runtime.block_on(session.query_unpaged(definition, ()))?;
        expect_agreement(&cluster)?;
    }
    let increment = "UPDATE app.hits SET n = n + 1 WHERE k = ?";
    let increment = runtime.block_on(session.prepare(increment))?;
    runtime.block_on(session.execute_unpaged(&increment, (0,)))?;

    restart_with(&mut cluster, 2, &current)?;
    wait_finished(&cluster)?;
    expect_agreement(&cluster)?;
    runtime.block_on(session.query_unpaged("ALTER TABLE app.hits ADD m counter", ()))?;
    expect_agreement(&cluster)?;
    for _ in 0..9 {
        runtime.block_on(session.execute_unpaged(&increment, (0,)))?;
    }
    assert_eq!(cluster.node(2).client()?.rows("SELECT n FROM app.hits")?.shown()?, ["10"]);
    cluster.finish()
}

#[test]
fn a_stopped_node_can_go_back_but_none_after_all_have_run_this_release_together() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    let builder = cluster_of(&previous).nodes(4).listed(&[NO_WAY_BACK, UNREADABLE]);
    let mut cluster = builder.start_first(3)?;
    cluster.define_app(3, &DEFINITIONS)?;
    cluster.node(0).client()?.run("INSERT INTO app.t (k, v) VALUES (1, 2)")?;
    points::define(&cluster)?;
    (0..2).try_for_each(|node| restart_with(&mut cluster, node, &current))?;
    points::write(cluster.node(1), 0)?;
    packed::flush(&cluster, 1)?;

    // The first node has then seen this release on every member, but never on all at once.
    cluster.node(1).stop()?;
    restart_with(&mut cluster, 2, &current)?;
    thread::sleep(SEVERAL_CHECKS);
    cluster.nodes()[..3].iter().try_for_each(expect_old_format)?;
    cluster.node(1).replace_program(previous.clone());
    start_and_wait(&mut cluster, 1)?;
    points::expect_all(cluster.node(1), "app", 0..1)?;
    thread::sleep(SEVERAL_CHECKS);
    ensure!(cluster.command(0, &["status"])?.contains(UNFINISHED));

    restart_with(&mut cluster, 1, &current)?;
    wait_finished(&cluster)?;
    cluster.running().try_for_each(packed::wait_packing)?;
    points::write(cluster.node(1), 1)?;
    packed::flush(&cluster, 1)?;
    cluster.node(1).stop()?;
    let data = cluster.node(1).data_dir();
    packed::expect_packed(&data, 1)?;
    remains::expect_all(&Kind::Table.files(&data)?, &[CODEC.to_owned()])?;
    let files = packed::files(&data)?;
    cluster.node(1).replace_program(previous);
    cluster.node(1).start()?;
    cluster.node(1).expect_exit(UNREADABLE, 1)?;
    ensure!(packed::files(&data)? == files, "the refused start has changed a file");
    cluster.node(1).replace_program(current.clone());
    start_and_wait(&mut cluster, 1)?;
    points::expect_all(cluster.node(1), "app", 0..2)?;

    cluster.node(3).start()?;
    cluster.node(3).wait_logged(NO_WAY_BACK)?;
    ensure!(cluster.node(3).client().is_err(), "the node accepts clients");
    restart_with(&mut cluster, 3, &current)?;
    cluster.wait_settled(4)?;
    cluster.expect_rows("SELECT k FROM app.t", [1])?;
    cluster.finish()
}

#[test]
fn a_lone_node_is_upgraded_when_it_is_ready_and_restores_backups_of_both_formats() -> Result<()> {
    let (previous, directory) = released(PREVIOUS)?;
    let mut cluster = cluster_of(&previous).nodes(1).start_app(&DEFINITIONS)?;
    cluster.node(0).client()?.run("UPDATE app.hits SET n = n + 1 WHERE k = 0")?;
    let folder = |name: &str| directory.path().join(name).display().to_string();
    cluster.command(0, &["backup", &folder("old")])?;
    restart_with(&mut cluster, 0, &place::binary()?)?;
    ensure!(!cluster.command(0, &["status"])?.contains(UNFINISHED));
    cluster.command(0, &["backup", &folder("new")])?;
    for name in ["old", "new"] {
        cluster.define(&["DROP KEYSPACE app"])?;
        cluster.command(0, &["restore", &folder(name)])?;
        let mut client = cluster.node(0).client()?;
        client.run("UPDATE app.hits SET n = n + 1 WHERE k = 0")?;
        assert_eq!(client.rows("SELECT n FROM app.hits")?.shown()?, ["2"], "{name}");
    }
    cluster.finish()
}

/// Checks that the previous release could open the directory of a node with flushed points.
fn expect_old_format(node: &Node) -> Result<()> {
    let data = node.data_dir();
    assert_eq!(packed::directory_format(&data)?, 1);
    let found = remains::search(&[data], &[CODEC.to_owned(), points::marker(0, 0, 0)])?;
    let is_in_table = |value: &str| {
        let mut files = found.get(value).into_iter().flatten();
        files.any(|file| file.extension().is_some_and(|extension| extension == "sst"))
    };
    ensure!(is_in_table(&points::marker(0, 0, 0)) && !is_in_table(CODEC), "{found:#?}");
    Ok(())
}

pub(super) fn wait_finished(cluster: &Cluster) -> Result<()> {
    settle("the upgrade to finish", || {
        for node in 0..3 {
            let status = cluster.command(node, &["status"])?;
            ensure!(!status.contains(UNFINISHED), "{status}");
        }
        Ok(())
    })
}
