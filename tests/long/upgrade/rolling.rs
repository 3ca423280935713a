//! Rolling upgrades under load: no request fails, no row is lost and no deleted row returns.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::cql::code::UNPREPARED;
use harness::cql::{Batch, BatchStatement};
use harness::{Client, Cluster, Consistency, Reply, admin, place, wait};

use super::{PREVIOUS, SIXTH, WAY_OUT, cluster_of, released, restart_with};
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
    let (older, _directory) = released(SIXTH)?;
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
            ensure!(nodes[1..].iter().any(is_named), "{reason}");
            Ok(())
        })?;
        ensure!(cluster.node(0).client().is_err(), "the node accepts clients");
        cluster.node(1).client()?.run("CREATE TABLE app.meanwhile (k int PRIMARY KEY)")?;

        (0..3).try_for_each(|node| restart_with(cluster, node, &previous))?;
        (0..3).try_for_each(|node| restart_with(cluster, node, &current))
    })
}

/// Each step changes the metadata, which a node must still read after it has gone back.
#[test]
fn any_node_can_go_back_until_the_last_one_is_upgraded() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    under_load(cluster_of(&previous).start()?, |cluster| {
        let steps = [
            (0, &current),
            (1, &current),
            (0, &previous),
            (2, &current),
            (1, &previous),
            (2, &previous),
            (0, &current),
            (1, &current),
            (2, &current),
        ];
        for (step, (node, program)) in steps.into_iter().enumerate() {
            restart_with(cluster, node, program)?;
            let create = format!("CREATE TABLE app.step{step} (k int PRIMARY KEY, n counter)");
            cluster.node(node).client()?.run(&create)?;
            cluster.wait_schema()?;
        }
        Ok(())
    })
}

#[test]
fn the_command_of_either_release_restores_through_a_node_of_either() -> Result<()> {
    let (previous, directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    under_load(cluster_of(&previous).start()?, |cluster| {
        restart_with(cluster, 0, &current)?;
        for (name, program) in [("previous", &previous), ("current", &current)] {
            for node in 0..2 {
                let table = format!("app.{name}{node}");
                back_up_and_restore(cluster, node, program, &table, directory.path())?;
            }
        }
        (1..3).try_for_each(|node| restart_with(cluster, node, &current))
    })
}

/// A running driver prepares its statements again, and fails if one gets another id.
#[test]
fn a_statement_keeps_its_id_from_the_previous_release() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let builder = cluster_of(&previous).nodes(1);
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let prepare = |client: &mut Client| {
        let without_keyspace = client.prepared_id("DELETE FROM app.t WHERE k = 0")?;
        client.query("USE app")?;
        let qualified = client.prepared_id("DELETE FROM app.t WHERE k = 1")?;
        let unqualified = client.prepared_id("DELETE FROM t WHERE k = 2")?;
        anyhow::Ok([without_keyspace, qualified, unqualified])
    };
    let ids = prepare(&mut cluster.node(0).client()?)?;
    restart_with(&mut cluster, 0, &place::binary()?)?;
    let statements = ids.iter().map(|id| (BatchStatement::Prepared(id), Vec::new())).collect();
    let batch = Batch { kind: 1, statements, level: Consistency::One, timestamp: None };
    let mut client = cluster.node(0).client()?;
    ensure!(matches!(client.batch(&batch)?, Reply::Refused(error) if error.code == UNPREPARED));
    assert_eq!(prepare(&mut client)?, ids);
    assert_eq!(client.batch(&batch)?, Reply::Void);
    cluster.finish()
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

/// Backs up a new table through `node`. The command of `program` then restores it twice: in its
/// place, and into a table whose columns have other numbers.
fn back_up_and_restore(
    cluster: &Cluster,
    node: usize,
    program: &Path,
    table: &str,
    directory: &Path,
) -> Result<()> {
    let copy = format!("{table}_copy");
    cluster.define(&[
        &format!("CREATE TABLE {table} (k int PRIMARY KEY, a int, b int)"),
        &format!("CREATE TABLE {copy} (k int PRIMARY KEY, b int)"),
        &format!("ALTER TABLE {copy} ADD a int"),
    ])?;
    let mut client = cluster.nodes()[node].client()?;
    for k in 0..20 {
        client.run(&format!("INSERT INTO {table} (k, a, b) VALUES ({k}, 1, 2)"))?;
    }
    let folder = directory.join(table).display().to_string();
    cluster.command(node, &["backup", &folder])?;
    cluster.define(&[&format!("TRUNCATE {table}")])?;
    let host = cluster.addresses()[node].to_string();
    for (target, options) in [(table, &[][..]), (&copy, &["--into", &copy])] {
        let mut restore = Command::new(program);
        restore.args(["restore", &folder, "--host", &host, "--table", table]).args(options);
        wait::output(restore.arg("--work-dir").arg(directory), READY_LIMIT)?;
        let rows = client.rows(&format!("SELECT a, b FROM {target}"))?.shown()?;
        assert_eq!(rows, ["1 | 2"; 20], "{target}");
    }
    Ok(())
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
