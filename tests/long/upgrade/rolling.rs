//! Rolling upgrades under load: no request fails, no row is lost and no deleted row returns.

use anyhow::{Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::{Cluster, admin, place, wait};

use super::{FIFTH, PREVIOUS, WAY_OUT, cluster_of, released, restart_with};
use crate::growth::application::{Application, DEFINITIONS};
use crate::restarts::{TABLES, write_rows};

/// The join streams rows from the previous release to this one, and the leave streams them back.
#[test]
fn a_cluster_of_the_previous_release_grows_and_shrinks_during_its_upgrade() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    let builder = Cluster::builder("upgrade-rolling").nodes(4).program(&previous);
    let mut cluster = builder.set("cluster.nodes_min=3").build()?;
    (0..3).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_ready()?;
    under_load(cluster, |cluster| {
        cluster.node(3).replace_program(current.clone());
        cluster.node(3).start()?;
        cluster.wait_settled(4)?;
        ensure!(cluster.total("starling_moved_bytes_total")? > 0, "no row was streamed");
        restart_with(cluster, 2, &current)?;
        restart_with(cluster, 1, &current)?;
        cluster.command(3, &["leave", "--wait"])?;
        ensure!(cluster.node(3).wait_end(READY_LIMIT)?.success());
        cluster.wait_settled(3)?;
        restart_with(cluster, 0, &current)
    })
}

#[test]
fn an_older_cluster_is_refused_and_then_upgraded_through_the_previous_release() -> Result<()> {
    let (older, _directory) = released(FIFTH)?;
    let (previous, _directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    let builder = Cluster::builder("upgrade-through").program(&older).listed(&[WAY_OUT]);
    under_load(builder.start()?, |cluster| {
        cluster.node(0).stop()?;
        cluster.node(0).replace_program(current.clone());
        cluster.node(0).start()?;
        let nodes = cluster.addresses();
        wait::until_ok("the node to name an older member", READY_LIMIT, || {
            let (status, reason) = admin::readiness(nodes[0])?;
            let is_named = |node| reason.contains(&format!("{node}:{}", place::INTERNODE_PORT));
            ensure!(status == 503 && reason.contains(WAY_OUT), "{status} {reason}");
            ensure!(reason.contains("Take no backup"), "{reason}");
            ensure!(nodes[1..].iter().any(is_named), "{reason}");
            Ok(())
        })?;
        ensure!(cluster.node(0).client().is_err(), "the node accepts clients");
        cluster.node(1).client()?.run("CREATE TABLE app.meanwhile (k int PRIMARY KEY)")?;

        (0..3).try_for_each(|node| restart_with(cluster, node, &previous))?;
        (0..3).try_for_each(|node| restart_with(cluster, node, &current))
    })
}

/// Node 1 is upgraded first, so that node 0 has a notary when it goes back.
#[test]
fn a_node_goes_back_and_forth_and_keeps_its_store_its_rows_and_its_receipts() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    let mut cluster = cluster_of(&previous).nodes(3).start()?;
    cluster.define_app(3, TABLES)?;
    let mut client = cluster.node(0).client()?;
    write_rows(&mut client, 1)?;
    client.run("CREATE TABLE app.keyed (k int PRIMARY KEY, n counter)")?;
    let key = client.idempotency_key("app.keyed", 0)?;
    let increment =
        format!("UPDATE app.keyed USING IDEMPOTENCY KEY {key} SET n = n + 1 WHERE k = 0");
    client.run(&increment)?;
    for (count, (node, program)) in
        (2..).zip([(1, &current), (0, &current), (0, &previous), (0, &current)])
    {
        restart_with(&mut cluster, node, program)?;
        let mut client = cluster.node(node).client()?;
        write_rows(&mut client, count)?;
        client.run(&increment)?;
        assert_eq!(client.rows("SELECT n FROM app.keyed")?.shown()?, ["1"]);
    }
    cluster.wait_equal()?;
    cluster.finish()
}

fn under_load(
    mut cluster: Cluster,
    upgrade: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    cluster.define(DEFINITIONS)?;
    let application = Application::connect(cluster.addresses()[0])?;
    let errors = application.run_while(|| upgrade(&mut cluster))?;
    ensure!(errors.refused.is_empty(), "{errors:#?}");
    application.check()?;
    cluster.wait_equal()?;
    cluster.finish()
}
