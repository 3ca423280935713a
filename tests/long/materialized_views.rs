//! A materialized view equals its table after kills, a lost disk, a join and a restore.
//!
//! During each fault, a client per conflict mode changes the view's key column, and looks for each
//! acknowledged write in the view. Half of the rows are never written again, so a node gets their
//! entries only by recovery, streaming or the restore.

use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::cql::{Ask, blob_literal};
use harness::{Client, Cluster, Consistency, TestRng, log, place, wait};

/// Each table has the name of its conflict mode.
const MODES: [&str; 3] = ["lww", "merge", "siblings"];

const ROWS: usize = 120;

/// The number of partitions of each view.
const TEAMS: usize = 5;

/// The pause after a failed request.
const BACKOFF: Duration = Duration::from_millis(20);

#[test]
fn a_view_equals_its_table_after_kills_a_lost_disk_a_join_and_a_restore() -> Result<()> {
    let home = place::scratch("backup-folders")?;
    let folder = home.path().join("views");
    let folder = folder.to_str().context("the path is not UTF-8")?;
    let builder = Cluster::builder("materialized-views").shipped_timeouts().nodes(4).seeds(1);
    let builder = builder.listed(log::PEER_LOSS).set("cluster.partitions=16");
    let mut cluster = builder.set("moves.settle=200ms").start_first(3)?;
    cluster.define_app(3, &[])?;
    MODES.into_iter().try_for_each(|mode| create(&cluster, mode))?;

    under_load(&mut cluster, "kills", |cluster, progress| {
        cluster.command(0, &["backup", folder])?;
        for node in [1, 2] {
            cluster.node(node).kill()?;
            progress()?;
            cluster.node(node).start()?;
            cluster.wait_ready()?;
        }
        Ok(())
    })?;
    under_load(&mut cluster, "a lost disk", |cluster, _| cluster.replace_disk(2))?;
    under_load(&mut cluster, "a join", |cluster, _| {
        cluster.node(3).start()?;
        cluster.wait_settled(4)
    })?;
    under_load(&mut cluster, "a restore", |cluster, _| {
        cluster.command(1, &["restore", folder])?;
        cluster.command(1, &["restore", folder, "--keyspace", "app", "--into", "copy"])?;
        cluster.wait_schema()
    })?;
    compare(&cluster, "copy")?;
    cluster.finish()
}

fn create(cluster: &Cluster, mode: &str) -> Result<()> {
    cluster.define(&[
        &format!(
            "CREATE TABLE app.{mode} (k int PRIMARY KEY, team int) \
             WITH conflict = '{mode}' AND sloppy_quorum = false"
        ),
        &format!(
            "CREATE MATERIALIZED VIEW app.{mode}_by_team AS SELECT * FROM app.{mode} \
             WHERE team IS NOT NULL AND k IS NOT NULL PRIMARY KEY (team, k)"
        ),
    ])?;
    let mut client = cluster.nodes()[0].client()?;
    (0..ROWS).try_for_each(|k| settle("a write", || write(&mut client, mode, k, Some(k % TEAMS))))
}

/// Runs the clients during `fault`, and then compares. The second argument of `fault` waits until
/// each client has made progress.
fn under_load(
    cluster: &mut Cluster,
    name: &str,
    fault: impl FnOnce(&mut Cluster, &dyn Fn() -> Result<()>) -> Result<()>,
) -> Result<()> {
    let (stop, nodes) = (&AtomicBool::new(false), &cluster.addresses());
    let counts = MODES.map(|_| AtomicUsize::new(0));
    let progress = || {
        counts.iter().try_for_each(|count| {
            let wanted = count.load(Relaxed) + 10;
            wait::until("writes", READY_LIMIT, || Ok((count.load(Relaxed) >= wanted).then_some(())))
        })
    };
    thread::scope(|scope| {
        let start = |(mode, count)| {
            scope.spawn(move || move_rows(nodes, mode, TestRng::new(name), count, stop))
        };
        let clients: Vec<_> = MODES.into_iter().zip(&counts).map(start).collect();
        let outcome = progress().and_then(|()| fault(cluster, &progress)).and_then(|()| progress());
        stop.store(true, Relaxed);
        clients.into_iter().try_for_each(|it| it.join().expect("a client does not panic"))?;
        outcome
    })?;
    eprintln!("{name}: {counts:?} writes were checked");
    compare(cluster, "app").with_context(|| format!("after {name}"))
}

/// Moves rows between teams through random nodes, and counts the writes that it has checked.
fn move_rows(
    nodes: &[IpAddr],
    mode: &str,
    mut random: TestRng,
    count: &AtomicUsize,
    stop: &AtomicBool,
) -> Result<()> {
    // A failed write can take effect at any later time.
    let mut is_uncertain = [false; ROWS / 2];
    while !stop.load(Relaxed) {
        let Ok(mut client) = Client::connect(nodes[random.below(nodes.len())]) else {
            thread::sleep(BACKOFF);
            continue;
        };
        for _ in 0..5 {
            let (k, team) = (random.below(ROWS / 2), random.below(TEAMS));
            let value = (random.below(5) > 0).then_some(team);
            if write(&mut client, mode, k, value).is_err() {
                is_uncertain[k] = true;
                thread::sleep(BACKOFF);
                break;
            }
            let select = format!("SELECT k FROM app.{mode}_by_team WHERE team = {team}");
            let Ok(found) = client.rows_at(&select, Consistency::Quorum) else { break };
            let found = found.shown()?;
            let is_right = found.contains(&k.to_string()) == value.is_some();
            ensure!(is_right || is_uncertain[k], "row {k} has {value:?}, but {select}: {found:?}");
            count.fetch_add((!is_uncertain[k]).into(), Relaxed);
        }
    }
    Ok(())
}

/// Sets the team of a row, or deletes the row.
fn write(client: &mut Client, mode: &str, k: usize, team: Option<usize>) -> Result<()> {
    let using = if mode == "siblings" {
        let seen = client.rows(&format!("SELECT context() FROM app.{mode} WHERE k = {k}"))?;
        format!("USING CONTEXT {}", blob_literal(seen.bytes(0, "context()")?))
    } else {
        String::new()
    };
    client.run(&match team {
        Some(team) => format!("UPDATE app.{mode} {using} SET team = {team} WHERE k = {k}"),
        None => format!("DELETE FROM app.{mode} {using} WHERE k = {k}"),
    })
}

/// Compares each view with its table through each node. At ONE, no other replica can make up for a
/// missing entry.
fn compare(cluster: &Cluster, keyspace: &str) -> Result<()> {
    cluster.wait_alive()?;
    for mode in MODES {
        let table = format!("{keyspace}.{mode}");
        // Read repair makes the replicas equal.
        let mut wanted = scan(&mut cluster.nodes()[0].client()?, &table, Consistency::All)?;
        wanted.sort_unstable();
        ensure!(wanted.len() >= ROWS / 2, "{table} has only {wanted:?}");
        for node in cluster.running() {
            for level in [Consistency::One, Consistency::Quorum] {
                let mut found = scan(&mut node.client()?, &format!("{table}_by_team"), level)?;
                // The sort is stable, so the order within each team is checked.
                found.sort_by_key(|(team, _)| *team);
                ensure!(found == wanted, "{table} at {level:?}: {found:?} is not {wanted:?}");
            }
        }
    }
    Ok(())
}

/// Returns the team and the key of all rows. It repeats only requests that fail.
fn scan(client: &mut Client, table: &str, level: Consistency) -> Result<Vec<(i32, i32)>> {
    let select = format!("SELECT team, k FROM {table}");
    let (mut rows, mut state) = (Vec::new(), None::<Vec<u8>>);
    loop {
        let ask = Ask { page_rows: Some(17), paging_state: state.as_deref(), ..Ask::at(level) };
        let page = settle(&select, || client.rows_asked(&select, &ask))?;
        for row in 0..page.count() {
            rows.push((page.int(row, "team")?, page.int(row, "k")?));
        }
        state = page.paging_state;
        if state.is_none() {
            return Ok(rows);
        }
    }
}
