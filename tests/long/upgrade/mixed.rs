//! Nodes of the previous release and of this one serve, repair and back up together.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::changes::Consumer;
use harness::cluster::{READY_LIMIT, settle};
use harness::cql::simple_keyspace;
use harness::{Cluster, Consistency, Reply, admin, place, wait};

use super::{PREVIOUS, cluster_of, released, restart_with, start_and_wait};

const QUEUE: &str =
    "CREATE TABLE app.queue (k int, c int, PRIMARY KEY (k, c)) WITH conflict = 'lww'";

#[test]
fn every_kind_of_request_works_beside_the_previous_release() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let mut cluster = cluster_of(&previous).start()?;
    cluster.wait_alive()?;
    let tables = [
        "CREATE TABLE app.kept (k int PRIMARY KEY, v text)",
        "CREATE TABLE app.last (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
        "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
        "CREATE TABLE app.turns (k int PRIMARY KEY, v int) WITH conflict = 'merge'",
        "CREATE INDEX ON app.turns (v)",
        "CREATE TABLE app.logged (k int PRIMARY KEY) WITH cdc = true",
        "CREATE TABLE app.shared (k int, c int, s int STATIC, v int, PRIMARY KEY (k, c))",
        QUEUE,
    ];
    cluster.define_app(3, &tables)?;
    cluster.node(0).client()?.run("INSERT INTO app.turns (k, v) VALUES (0, 0)")?;
    let mut rows = 0;
    for upgraded in 0..3 {
        cluster.node(upgraded).stop()?;
        write_and_read(&cluster, &mut rows)?; // Two of three nodes are a quorum.
        cluster.node(upgraded).replace_program(place::binary()?);
        cluster.node(upgraded).set(&format!("node.name=db{upgraded}"));
        start_and_wait(&mut cluster, upgraded)?;
        write_and_read(&cluster, &mut rows)?;
        for (number, node) in cluster.nodes().iter().enumerate() {
            node.client()?.run(&format!("ALTER TABLE app.kept ADD v{upgraded}_{number} int"))?;
            cluster.wait_schema()?;
        }
        show_the_releases(&cluster, upgraded)?;
        take_turns(&cluster, 3 * upgraded)?;
        follow_changes(&cluster)?;
        update_without_a_context(&cluster, upgraded == 2)?;
    }
    cluster.finish()
}

#[test]
fn either_release_defines_and_uses_counters_through_the_other() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let mut cluster = one_of_each(&previous)?;
    cluster.define_app(2, &[])?;
    // A node forwards its schema changes to the lowest acceptor, so the nodes swap their releases.
    for round in 0..2 {
        for (number, node) in cluster.nodes().iter().enumerate() {
            let table = format!("app.t{round}_{number}");
            let mut client = node.client()?;
            client.run(&format!("CREATE TABLE {table} (k int PRIMARY KEY, n counter, v int)"))?;
            client.run(&format!("ALTER TABLE {table} ADD m counter"))?;
            cluster.wait_schema()?;
            let update = format!("UPDATE {table} SET n = n + 1, m = m + 2 WHERE k = 0");
            let select = format!("SELECT n, m FROM {table} WHERE n > ? ALLOW FILTERING");
            let id = client.prepared_id(&select)?;
            for mut other in cluster.clients::<2>()? {
                other.run(&update)?;
                assert_eq!(other.prepared_id(&select)?, id);
            }
            for mut other in cluster.clients::<2>()? {
                let rows = other.rows(&select.replace('?', "1"))?;
                assert_eq!(rows.types, [[0x05], [0x05]], "the protocol's code of a counter");
                assert_eq!(rows.shown()?, ["2 | 4"]);
            }
        }
        if round == 0 {
            restart_with(&mut cluster, 1, &previous)?;
            restart_with(&mut cluster, 0, &place::binary()?)?;
        }
    }
    cluster.finish()
}

#[test]
fn a_removal_that_the_previous_release_has_blocked_ends_as_advised() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let builder = cluster_of(&previous).nodes(4).seeds(1).set("cluster.partitions=16");
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let mut client = cluster.node(0).client()?;
    (0..30).try_for_each(|k| client.run(&format!("INSERT INTO app.t (k) VALUES ({k})")))?;
    let lost = cluster.addresses()[3].to_string();
    // The second node that is down keeps the removal from ending at once.
    (2..4).try_for_each(|node| cluster.take_down(node))?;
    cluster.command(0, &["remove", &lost])?;
    client.run(&simple_keyspace("lone", 1))?;
    start_and_wait(&mut cluster, 2)?;

    restart_with(&mut cluster, 0, &place::binary()?)?;
    let refusal = cluster.node(0).client()?.refusal(&simple_keyspace("second", 1))?;
    ensure!(refusal.message.contains("create it after the removal"), "{refusal:?}");
    let advice = cluster.advice(0, "remove")?;
    ensure!(advice.to_string().contains("--accept-loss"), "{advice}");
    advice.follow()?;
    cluster.wait_settled(3)?;
    cluster.expect_rows("SELECT k FROM app.t", 0..30)?;
    cluster.finish()
}

#[test]
fn either_release_takes_and_reads_a_backup() -> Result<()> {
    let (previous, directory) = released(PREVIOUS)?;
    let cluster = one_of_each(&previous)?;
    cluster.define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let mut client = cluster.nodes()[0].client()?;
    (0..30).try_for_each(|k| client.run(&format!("INSERT INTO app.t (k) VALUES ({k})")))?;
    for coordinator in 0..2 {
        let folder = format!("{}/{coordinator}", directory.path().display());
        cluster.command(coordinator, &["backup", &folder])?;
        for program in [&place::binary()?, &previous] {
            let mut restore = Command::new(program);
            let read = wait::run(restore.args(["restore", &folder, "--dry-run"]), READY_LIMIT)?;
            ensure!(read.stdout.trim_end().ends_with(" 30"), "{}: {read:?}", program.display());
        }
        cluster.command(coordinator, &["backup", "--to", &format!("file://{folder}-store")])?;
        let key = format!("{folder}.key");
        std::fs::write(&key, [7; 32])?;
        let url = format!("file://{folder}-secret");
        cluster.command(coordinator, &["backup", "--to", &url, "--key-file", &key])?;
    }
    cluster.finish()
}

#[test]
fn either_release_repairs_differences_in_both_directions() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let mut cluster = one_of_each(&previous)?;
    cluster.define_app(2, &[QUEUE])?;
    // The rows make a Merkle tree of several levels, in which only a few leaves will differ.
    let insert = |c| format!("INSERT INTO app.queue (k, c) VALUES (0, {c});");
    for first in (0..4_000).step_by(200) {
        let rows: String = (first..first + 200).step_by(2).map(insert).collect();
        cluster.node(0).client()?.run(&format!("BEGIN BATCH {rows} APPLY BATCH"))?;
    }
    let nodes = cluster.addresses();
    for initiator in 0..2 {
        for (writer, absent) in [(0, 1), (1, 0)] {
            cluster.take_down(absent)?;
            let c = 2_000 * initiator + 1_000 * writer;
            let delete = format!("DELETE FROM app.queue WHERE k = 0 AND c = {c}");
            for statement in [delete, insert(c + 301), insert(c + 601)] {
                cluster.node(writer).client()?.run_at(&statement, Consistency::One)?;
            }
            start_and_wait(&mut cluster, absent)?;
        }
        cluster.command(initiator, &["repair", "--wait"])?;
        let digests = [admin::api(nodes[0], "digests")?, admin::api(nodes[1], "digests")?];
        assert_eq!(digests[0]["tables"], digests[1]["tables"], "after node {initiator}'s repair");
    }
    let count = cluster.node(0).client()?.rows("SELECT count(*) FROM app.queue WHERE k = 0")?;
    assert_eq!(count.shown()?, ["2004"]);
    cluster.finish()
}

#[test]
fn a_row_with_siblings_is_counted_once_if_the_previous_release_sends_it() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let mut cluster = one_of_each(&previous)?;
    // With one replica, only the previous release has about half of the rows.
    cluster.define_app(1, &["CREATE TABLE app.t (k int, c int, v int, PRIMARY KEY (k, c))"])?;
    let mut client = cluster.node(1).client()?;
    for k in 0..20 {
        for v in 1..=2 {
            client.run(&format!("INSERT INTO app.t (k, c, v) VALUES ({k}, 0, {v})"))?;
        }
    }
    let keys: Vec<_> = (0..20).map(|k: i32| k.to_string()).collect();
    for clause in ["", "WHERE v > 0", &format!("WHERE k IN ({}) AND c >= 0", keys.join(", "))] {
        let count = client.rows(&format!("SELECT count(*) FROM app.t {clause} ALLOW FILTERING"))?;
        assert_eq!(count.shown()?, ["20"], "{clause}");
    }
    cluster.finish()
}

#[test]
fn a_proposer_of_the_previous_release_refuses_an_expiry_and_writes_nothing() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let cluster = one_of_each(&previous)?;
    cluster.define_app(2, &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let mut client = cluster.nodes()[1].client()?;
    let using = "USING EXPIRY current_timestamp() + 1h";
    let mut refused = 0;
    for k in 0..40 {
        let insert = format!("INSERT INTO app.t (k) VALUES ({k}) IF NOT EXISTS {using}");
        if let Reply::Refused(refusal) = client.query(&insert)? {
            ensure!(refusal.message.contains("only after the upgrade"), "{refusal:?}");
            refused += 1;
        }
        client.run(&format!("INSERT INTO app.t (k) VALUES ({}) {using}", k + 100))?;
    }
    ensure!((1..40).contains(&refused), "each node proposes for some keys, not {refused}");
    let written = client.rows("SELECT count(*), count(expiry()) FROM app.t")?;
    assert_eq!(written.shown()?, [format!("{0} | {0}", 80 - refused)]);
    cluster.finish()
}

/// Starts a node of each release, without hints and periodic anti-entropy.
fn one_of_each(previous: &Path) -> Result<Cluster> {
    let builder = cluster_of(previous).nodes(2).set("cluster.nodes_min=2");
    let builder = builder.set("hints.window=0s").set("repair.interval=1h");
    let mut cluster = builder.build()?;
    cluster.node(1).replace_program(place::binary()?);
    cluster.node(0).start()?;
    start_and_wait(&mut cluster, 1)?;
    Ok(cluster)
}

/// Checks that the first node's status has the version that each node reports for itself, and the
/// names of the nodes up to `upgraded`.
fn show_the_releases(cluster: &Cluster, upgraded: usize) -> Result<()> {
    let nodes = cluster.addresses();
    settle("the releases to be shown", || {
        let status = admin::api(nodes[0], "status")?;
        for (place, node) in nodes.iter().enumerate() {
            let own = admin::api(*node, "status")?;
            ensure!(status["members"][place]["version"] == own["version"], "{status} {own}");
            let name = (place <= upgraded).then(|| format!("db{place}"));
            ensure!(status["members"][place]["name"].as_str() == name.as_deref(), "{status}");
        }
        Ok(())
    })
}

/// Uses a counter, a condition and an index through each node, after `turns` earlier turns.
fn take_turns(cluster: &Cluster, turns: usize) -> Result<()> {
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

/// Checks that every node refuses to change a live row once all are upgraded, and none before.
fn update_without_a_context(cluster: &Cluster, are_all_upgraded: bool) -> Result<()> {
    for node in cluster.nodes() {
        let mut client = node.client()?;
        client.run("DELETE FROM app.shared WHERE k = 0")?;
        client.run("INSERT INTO app.shared (k, c, s, v) VALUES (0, 0, 1, 1)")?;
        for statement in [
            "UPDATE app.shared SET v = 2 WHERE k = 0 AND c = 0",
            "DELETE s FROM app.shared WHERE k = 0",
        ] {
            if are_all_upgraded {
                ensure!(client.refusal(statement)?.message.starts_with("the row exists"));
            } else {
                client.run(statement)?;
            }
        }
        let expected: &[_] = if are_all_upgraded { &["1 | 1"] } else { &["null | 2", "null | 1"] };
        assert_eq!(client.rows("SELECT s, v FROM app.shared")?.shown()?, expected);
    }
    Ok(())
}

/// Checks that each node continues from a position that another one has returned.
fn follow_changes(cluster: &Cluster) -> Result<()> {
    let mut clients = cluster.clients::<3>()?;
    let consumer = Consumer::new("logged", "k").start(&mut clients[2])?;
    for (k, client) in clients.iter_mut().enumerate() {
        client.run_at(&format!("INSERT INTO app.logged (k) VALUES ({k})"), Consistency::All)?;
    }
    let events = [0, 1, 2].map(|k| format!("upsert | {k}"));
    clients.iter_mut().try_for_each(|client| consumer.clone().expect(client, &events))
}

/// Writes a row through each running node, and reads all rows through each.
fn write_and_read(cluster: &Cluster, rows: &mut usize) -> Result<()> {
    for node in cluster.running() {
        let mut client = node.client()?;
        for table in ["kept", "last"] {
            client.run(&format!("INSERT INTO app.{table} (k, v) VALUES ({rows}, 'x')"))?;
        }
        client.run(&format!("INSERT INTO app.queue (k, c) VALUES (0, {rows})"))?;
        client.run(&format!("DELETE FROM app.queue WHERE k = 0 AND c < {rows}"))?;
        *rows += 1;
    }
    for node in cluster.running() {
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
