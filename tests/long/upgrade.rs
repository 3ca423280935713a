//! Upgrades from earlier releases, node by node and under load.
//!
//! The released programs are too large for the repository. `RELEASES` names their directory.
//! Without it these tests fail, so `make test-long` skips them and says so.

mod changes;
mod conditional;
mod merge;
mod order;
mod secure;
mod sessions;
mod statements;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::commands::succeed_on;
use harness::{Cluster, admin, log, place, wait};
use tempfile::TempDir;

use crate::growth::application::{Application, DEFINITIONS, Refused};

/// The error for a membership change while a node of the first release is live.
const UPGRADE_FIRST: &str = "needs a newer release on all nodes: upgrade";

const READ_TIMEOUT: &str = "1 of 2 replicas answered in time";

/// The releases, by commit.
const FIRST: &str = "72afc4c";
const SECOND: &str = "372c66b";
const THIRD: &str = "3c78638";
const FOURTH: &str = "7ae50e5";

/// The path of a file in the directory of the releases.
fn release_file(name: &str) -> Result<PathBuf> {
    let directory =
        std::env::var_os("RELEASES").context("RELEASES is not set; see CONTRIBUTING.md")?;
    let path = place::repository().join(directory).join(name);
    ensure!(path.exists(), "{} is missing", path.display());
    Ok(path)
}

/// Unpacks a released program. Returns it with the directory that holds it.
fn released(release: &str) -> Result<(PathBuf, TempDir)> {
    let directory = place::scratch("upgrade")?;
    let program = directory.path().join("starling");
    let packed = release_file(&format!("starling-{release}.zst"))?;
    let status = Command::new("zstd").arg("-dq").arg(packed).arg("-o").arg(&program).status()?;
    ensure!(status.success(), "zstd: {status}");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    Ok((program, directory))
}

#[test]
fn a_cluster_of_the_first_release_is_upgraded_under_load() -> Result<()> {
    upgrade_under_load_then_grow_and_shrink(FIRST)
}

#[test]
fn a_cluster_of_the_second_release_is_upgraded_under_load() -> Result<()> {
    upgrade_under_load_then_grow_and_shrink(SECOND)
}

#[test]
fn a_cluster_of_the_third_release_is_upgraded_under_load() -> Result<()> {
    upgrade_under_load_then_grow_and_shrink(THIRD)
}

#[test]
fn a_cluster_of_the_fourth_release_is_upgraded_under_load() -> Result<()> {
    upgrade_under_load_then_grow_and_shrink(FOURTH)
}

#[test]
fn nodes_of_the_first_release_serve_together_with_new_ones() -> Result<()> {
    serve_together(FIRST)
}

#[test]
fn nodes_of_the_second_release_serve_together_with_new_ones() -> Result<()> {
    serve_together(SECOND)
}

#[test]
fn nodes_of_the_third_release_serve_together_with_new_ones() -> Result<()> {
    serve_together(THIRD)
}

#[test]
fn nodes_of_the_fourth_release_serve_together_with_new_ones() -> Result<()> {
    serve_together(FOURTH)
}

#[test]
fn either_release_takes_and_reads_the_backup_of_a_mixed_cluster() -> Result<()> {
    let (released, directory) = released(SECOND)?;
    let builder = Cluster::builder("upgrade-backup").program(&released);
    let mut cluster = builder.set("cluster.nodes_min=3").build()?;
    for node in 0..2 {
        cluster.node(node).replace_program(place::binary()?);
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    wait_all_up(&cluster)?;
    cluster.define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let mut client = cluster.nodes()[0].client()?;
    (0..30).try_for_each(|k| client.run(&format!("INSERT INTO app.t (k) VALUES ({k})")))?;
    let warning = format!("{}:{} runs an earlier", cluster.addresses()[2], place::INTERNODE_PORT);
    for (coordinator, is_new) in [(0, true), (2, false)] {
        let folder = format!("{}/{coordinator}", directory.path().display());
        let taken = cluster.command(coordinator, &["backup", &folder, "--json"])?;
        ensure!(taken.contains(&warning) == is_new, "{taken}");
        for program in [&place::binary()?, &released] {
            let mut restore = Command::new(program);
            let read = wait::run(restore.args(["restore", &folder, "--dry-run"]), READY_LIMIT)?;
            ensure!(read.stdout.trim_end().ends_with(" 30"), "{}: {read:?}", program.display());
        }
    }
    let url = format!("file://{}/store", directory.path().display());
    let refusal = format!("{:#}", cluster.command(0, &["backup", "--to", &url]).unwrap_err());
    let old = format!("upgrade {}:{}", cluster.addresses()[2], place::INTERNODE_PORT);
    ensure!(refusal.contains(&old), "{refusal}");
    cluster.finish()
}

#[test]
fn a_schema_that_the_second_release_let_grow_too_large_can_shrink() -> Result<()> {
    let (released, _directory) = released(SECOND)?;
    let builder = Cluster::builder("upgrade-large").program(&released);
    let mut cluster = builder.listed(log::PEER_LOSS).set("timeouts.metadata=4s").start_app(&[])?;
    // The seeds accept this value, whether or not the release then finds it chosen in time.
    cluster.node(0).client()?.query(&commented("large", 9 << 20))?;
    cluster.kill_all()?;
    for node in 0..3 {
        cluster.node(node).replace_program(place::binary()?);
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    wait::until_ok("the large value to be chosen", READY_LIMIT, || {
        let refusal = cluster.node(0).client()?.refusal(&commented("small", 0))?;
        ensure!(refusal.message.contains("the schema would exceed its limit"), "{refusal:?}");
        Ok(())
    })?;
    ensure!(cluster.problems()?.contains("cannot grow"), "{}", cluster.problems()?);
    cluster.define(&["DROP TABLE app.large", &commented("small", 0)])?;
    ensure!(!cluster.problems()?.contains("cannot grow"), "{}", cluster.problems()?);
    cluster.finish()
}

fn upgrade_under_load_then_grow_and_shrink(release: &str) -> Result<()> {
    let (released, _directory) = released(release)?;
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
            if release == FIRST && node == 2 {
                // With a node down, a leave is another kind of change. The first release lacks it too.
                refuse_leave(&cluster, node)?;
            }
            cluster.node(node).replace_program(place::binary()?);
            upgraded_us.insert(cluster.node(node).address(), wait::wall_us());
            cluster.node(node).start()?;
            cluster.wait_ready()?;
            wait_all_up(&cluster)?;
            if release == FIRST && node > 0 {
                refuse_leave(&cluster, node)?;
            }
        }
        cluster.node(4).replace_program(place::binary()?);
        cluster.node(4).start()?;
        cluster.wait_settled(5)?;
        cluster.command(3, &["leave", "--wait"])?;
        ensure!(cluster.node(3).wait_end(READY_LIMIT)?.success());
        cluster.wait_settled(4)
    })?;
    eprintln!("{errors:?}");
    // A coordinator of the first release times a read out if the replica that it repairs stops.
    let is_of_released = |it: &Refused| {
        let upgraded_us = it.by.and_then(|node| upgraded_us.get(&node));
        release == FIRST
            && upgraded_us.is_some_and(|at_us| it.at_us < *at_us)
            && it.text.contains(READ_TIMEOUT)
    };
    ensure!(errors.refused.len() <= 1 && errors.refused.iter().all(is_of_released), "{errors:#?}");
    application.check()?;
    cluster.wait_equal()?;
    cluster.finish()
}

/// Checks that the last node cannot leave, and that of the running nodes the error names the first
/// `outdated` ones.
fn refuse_leave(cluster: &Cluster, outdated: usize) -> Result<()> {
    // The gossip of a node that was just upgraded may still be on its way.
    wait::until("the refusal to name the outdated nodes", READY_LIMIT, || {
        let refusal = cluster.command(3, &["leave"]).err().context("the node may leave")?;
        let refusal = format!("{refusal:#}");
        let (_, named) = refusal.split_once(UPGRADE_FIRST).with_context(|| refusal.clone())?;
        let mut running = cluster.nodes().iter().enumerate().filter(|(_, node)| node.is_running());
        let is_right = running.all(|(index, node)| {
            let address = format!("{}:{}", node.address(), place::INTERNODE_PORT);
            named.contains(&address) == (index < outdated)
        });
        Ok(is_right.then_some(()))
    })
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

fn serve_together(release: &str) -> Result<()> {
    let (released, _directory) = released(release)?;
    let builder = Cluster::builder("upgrade").program(&released).listed(&[UPGRADE_FIRST]);
    let mut cluster = builder.start_app(&[
        "CREATE TABLE app.kept (k int PRIMARY KEY, v text)",
        "CREATE TABLE app.last (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
        "CREATE TABLE app.queue (k int, c int, PRIMARY KEY (k, c)) WITH conflict = 'lww'",
    ])?;
    if matches!(release, THIRD | FOURTH) {
        cluster.wait_alive()?;
        cluster.define(&[
            "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
            "CREATE TABLE app.turns (k int PRIMARY KEY, v int) WITH conflict = 'merge'",
            "CREATE INDEX ON app.turns (v)",
            changes::TABLE,
        ])?;
        cluster.node(0).client()?.run("INSERT INTO app.turns (k, v) VALUES (0, 0)")?;
    }
    let mut rows = 0;
    for upgraded in 0..3 {
        cluster.node(upgraded).stop()?;
        write_and_read(&cluster, &mut rows)?; // Two of three nodes are a quorum.
        cluster.node(upgraded).replace_program(place::binary()?);
        cluster.node(upgraded).start()?;
        cluster.node(upgraded).wait_ready(READY_LIMIT)?;
        write_and_read(&cluster, &mut rows)?;
        for (number, node) in cluster.nodes().iter().enumerate() {
            node.client()?.run(&commented(&format!("t{upgraded}_{number}"), 1_000))?;
        }
        cluster.wait_schema()?;
        show_the_releases(&cluster)?;
        if release == THIRD {
            take_turns(&cluster, 3 * upgraded)?;
            changes::check(&cluster, upgraded + 1)?;
        } else if release == FOURTH {
            take_turns(&cluster, 3 * upgraded)?;
            changes::follow(&cluster)?;
        } else {
            name_the_outdated(&cluster, upgraded + 1)?;
        }
    }
    // A schema change needs a quorum of the upgraded nodes.
    cluster.define(&["ALTER TABLE app.kept ADD w int"])?;
    cluster.finish()
}

/// Checks that the first node's status has the version that each node reports for itself.
fn show_the_releases(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.addresses();
    wait::until_ok("the releases to be shown", READY_LIMIT, || {
        let status = admin::api(nodes[0], "status")?;
        for (place, node) in nodes.iter().enumerate() {
            let own = admin::api(*node, "status")?;
            ensure!(status["members"][place]["version"] == own["version"], "{status} {own}");
        }
        Ok(())
    })
}

/// Uses a counter, a condition and an index through each node, after `turns` earlier turns.
fn take_turns(cluster: &Cluster, turns: usize) -> Result<()> {
    cluster.wait_alive()?;
    for (turn, node) in (turns + 1..).zip(cluster.nodes()) {
        let mut client = node.client()?;
        client.run("UPDATE app.hits SET n = n + 1 WHERE k = 0")?;
        assert_eq!(client.rows("SELECT n FROM app.hits")?.shown()?, [turn.to_string()]);
        let update = format!("UPDATE app.turns SET v = {turn} WHERE k = 0 IF v = {}", turn - 1);
        assert_eq!(client.rows(&update)?.shown()?, ["true"]);
        let search = format!("SELECT k FROM app.turns WHERE v = {turn}");
        assert_eq!(client.rows(&search)?.shown()?, ["0"]);
    }
    Ok(())
}

/// Checks that cluster-wide views name the nodes after the first `upgraded` ones as missing, and
/// that the commands say so if such a node can show only itself.
fn name_the_outdated(cluster: &Cluster, upgraded: usize) -> Result<()> {
    let nodes = cluster.addresses();
    wait::until_ok("the outdated nodes to be named", READY_LIMIT, || {
        let mut client = cluster.nodes()[0].client()?;
        let select = "SELECT node FROM system_views.cluster_disk_usage WHERE table_name = 'kept'";
        let (reported, warning) = (client.rows(select)?.count(), client.warnings().concat());
        let is_named = |node| warning.contains(&format!("{node} (earlier release)"));
        ensure!(reported == upgraded && nodes[upgraded..].iter().all(is_named), "{warning}");
        Ok(())
    })?;
    let Some(outdated) = nodes.get(upgraded) else { return Ok(()) };
    for node in [nodes[0], *outdated] {
        let shown = succeed_on(node, &["hints"])?;
        let is_honest = !shown.stdout.contains("up to date");
        ensure!(is_honest && shown.stderr.contains("earlier release"), "{shown:?}");
    }
    let shown = succeed_on(*outdated, &["shell", "-e", "SHOW HINTS; SHOW REPAIR app.kept"])?;
    ensure!(shown.stderr.matches("covers only the connected node").count() == 2, "{shown:?}");
    Ok(())
}

/// Writes a row through each running node, and reads all rows through each.
fn write_and_read(cluster: &Cluster, rows: &mut usize) -> Result<()> {
    let running = || cluster.nodes().iter().filter(|node| node.is_running());
    for node in running() {
        let mut client = node.client()?;
        for table in ["kept", "last"] {
            client.run(&format!("INSERT INTO app.{table} (k, v) VALUES ({rows}, 'x')"))?;
        }
        client.run(&format!("INSERT INTO app.queue (k, c) VALUES (0, {rows})"))?;
        client.run(&format!("DELETE FROM app.queue WHERE k = 0 AND c < {rows}"))?;
        *rows += 1;
    }
    for node in running() {
        let mut client = node.client()?;
        for table in ["kept", "last"] {
            let found = client.rows(&format!("SELECT k FROM app.{table}"))?.cells.len();
            ensure!(found == *rows, "{found} of {rows} rows in {table} through {}", node.address());
        }
        for clause in ["", "WHERE k = 0", "WHERE k = 0 ORDER BY c DESC"] {
            let found = client.rows(&format!("SELECT c FROM app.queue {clause}"))?.cells;
            let last = i32::try_from(*rows - 1)?.to_be_bytes().to_vec();
            ensure!(found == [[Some(last)]], "{found:?} in the queue through {}", node.address());
        }
    }
    Ok(())
}

/// Returns a CREATE TABLE statement with a comment of this length.
fn commented(table: &str, bytes: usize) -> String {
    format!("CREATE TABLE app.{table} (k int PRIMARY KEY) WITH comment = '{}'", "x".repeat(bytes))
}
