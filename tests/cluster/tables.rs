//! Tables that are altered and truncated while they are in use.

use std::collections::BTreeMap;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use harness::cluster::{settle, settle_true};
use harness::cql::code::{INVALID, UNAVAILABLE};
use harness::{Client, Cluster, Consistency, Reply, Writer, Writers, threads, wait};
use parking_lot::Mutex;

const TABLE: &[&str] = &["CREATE TABLE app.t (k int PRIMARY KEY, v text)"];

/// Each client adds its own column and a shared one. Exactly one succeeds with the shared one.
#[test]
fn alterations_from_all_nodes_at_once_are_all_made() -> Result<()> {
    let cluster = Cluster::builder("alter-race").start_app(TABLE)?;
    let nodes = cluster.addresses();
    let replies = threads::each(0..9, |number: usize| {
        let mut client = Client::connect(nodes[number % nodes.len()])?;
        let own = client.query(&format!("ALTER TABLE app.t ADD own_{number} int"))?;
        Ok((own, client.query("ALTER TABLE app.t ADD shared int")?))
    })?;
    let is_done = |reply: &Reply| matches!(reply, Reply::SchemaChange);
    ensure!(replies.iter().all(|(own, _)| is_done(own)), "{replies:?}");
    let lost = |reply: &Reply| {
        matches!(reply, Reply::Refused(refusal)
            if refusal.code == INVALID && refusal.message.contains("already exists"))
    };
    let won = replies.iter().filter(|(_, shared)| is_done(shared)).count();
    ensure!(won == 1, "{replies:?}");
    ensure!(replies.iter().filter(|(_, shared)| lost(shared)).count() == 8, "{replies:?}");
    cluster.wait_schema()?;
    for mut client in cluster.clients::<3>()? {
        client.run("INSERT INTO app.t (k, own_0, own_8, shared) VALUES (2, 0, 8, 9)")?;
    }
    cluster.finish()
}

#[test]
fn after_truncate_no_node_shows_an_older_row_and_newer_ones_stay() -> Result<()> {
    let cluster = Cluster::builder("truncate").start_app(TABLE)?;
    let mut clients = cluster.clients::<3>()?;
    for key in 0..50 {
        clients[0].run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, 'old')"))?;
    }
    let context = clients[0].context_of("app.t WHERE k = 1")?;
    ensure!(clients[1].query("TRUNCATE app.t")? == Reply::Void, "expected a void result");
    for client in &mut clients {
        for key in 0..50 {
            let select = format!("SELECT v FROM app.t WHERE k = {key}");
            ensure!(client.rows_at(&select, Consistency::One)?.count() == 0, "row {key} is there");
        }
    }
    let stale = format!("INSERT INTO app.t (k, v) VALUES (1, 'x') USING CONTEXT {context}");
    ensure!(clients[2].refusal(&stale)?.code == INVALID, "the row of that context is gone");
    clients[2].run("INSERT INTO app.t (k, v) VALUES (1, 'new')")?;
    for client in &mut clients {
        assert_eq!(client.rows("SELECT v FROM app.t WHERE k = 1")?.texts("v")?, ["new"]);
    }
    cluster.finish()
}

#[test]
fn truncate_is_refused_while_a_node_is_down_and_changes_nothing() -> Result<()> {
    let mut cluster = Cluster::builder("truncate-down").start_app(TABLE)?;
    let mut client = cluster.node(0).client()?;
    client.run("INSERT INTO app.t (k, v) VALUES (1, 'kept')")?;
    cluster.take_down(2)?;
    let refusal = client.refusal("TRUNCATE app.t")?;
    assert_eq!((refusal.code, refusal.counts), (UNAVAILABLE, Some((3, 2))), "{refusal:?}");
    let down = cluster.addresses()[2];
    assert_eq!(refusal.message, format!("TRUNCATE needs every node; down: {down}"));
    assert_eq!(client.rows("SELECT v FROM app.t WHERE k = 1")?.texts("v")?, ["kept"]);
    cluster.bring_up(2)?;
    settle("the node to be alive again", || client.run("TRUNCATE app.t"))?;
    assert_eq!(client.rows("SELECT v FROM app.t WHERE k = 1")?.count(), 0);
    cluster.finish()
}

/// A paused node misses the change, resumes with old metadata, and gets a request at once.
#[test]
#[expect(clippy::disallowed_methods, reason = "one client blocks while the others continue")]
fn truncate_waits_for_a_paused_node() -> Result<()> {
    let mut cluster = Cluster::builder("truncate-sleeper").start_app(TABLE)?;
    let mut sleeper = cluster.node(2).client()?;
    let mut awake = cluster.node(0).client()?;
    let mut observer = cluster.node(0).client()?;
    awake.run_at("INSERT INTO app.t (k, v) VALUES (1, 'old')", Consistency::All)?;
    cluster.node(2).pause()?;
    let truncating = thread::spawn(move || {
        awake.run("TRUNCATE app.t")?;
        anyhow::Ok(awake)
    });
    settle_true("the coordinator to truncate the table", || {
        let old = observer.rows_at("SELECT v FROM app.t WHERE k = 1", Consistency::One)?;
        Ok(old.count() == 0)
    })?;
    // Other schema changes give up on a paused node. The earlier TRUNCATE must outlast this one.
    observer.run("CREATE TABLE app.later (k int PRIMARY KEY)")?;
    let has_waited = !truncating.is_finished();
    cluster.node(2).resume()?;
    // If the write was planned before the TRUNCATE, the node executes it again.
    sleeper.run("INSERT INTO app.t (k, v) VALUES (2, 'raced')")?;
    let mut awake = truncating.join().expect("TRUNCATE ends")?;
    ensure!(has_waited, "TRUNCATE answered although a node did not know of it");
    for client in [&mut awake, &mut sleeper] {
        let old = client.rows_at("SELECT v FROM app.t WHERE k = 1", Consistency::One)?;
        ensure!(old.count() == 0, "a truncated row is visible");
    }
    sleeper.run("INSERT INTO app.t (k, v) VALUES (3, 'after')")?;
    assert_eq!(awake.rows("SELECT v FROM app.t WHERE k = 3")?.texts("v")?, ["after"]);
    cluster.finish()
}

/// One acknowledged write of a unique row.
struct Written {
    key: usize,
    began: Instant,
    acknowledged: Instant,
}

/// Clients write through all nodes during repeated truncates. Writes acknowledged before the last
/// TRUNCATE began must be gone, and writes begun after it returned must be present.
#[test]
fn truncate_removes_earlier_writes_and_keeps_later_ones_under_load() -> Result<()> {
    let cluster = Cluster::builder("truncate-race").start_app(TABLE)?;
    let writers = Writers::new(6, Consistency::Quorum, cluster.addresses());
    let written = Mutex::new(Vec::new());
    let write = |writer: &mut Writer<'_>| {
        let key = writer.number * 1_000_000 + writer.step;
        let began = wait::now();
        // No node is down, so a TRUNCATE must not make a write fail.
        writer.run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, 'x')"))?;
        let acknowledged = wait::now();
        written.lock().push(Written { key, began, acknowledged });
        Ok(())
    };
    let [mut truncator, mut client, _] = cluster.clients()?;
    let (began, ended) =
        writers.try_run_while(write, || truncate_often(&mut truncator, &writers))?;
    let mut counts = BTreeMap::<&str, usize>::new();
    for Written { key, began: write_began, acknowledged } in written.into_inner() {
        let rows = client.rows(&format!("SELECT v FROM app.t WHERE k = {key}"))?;
        let is_there = rows.count() > 0;
        let place = if acknowledged < began {
            ensure!(!is_there, "{key} was acknowledged before TRUNCATE began, and is there");
            "before"
        } else if write_began > ended {
            ensure!(is_there, "{key} was written after TRUNCATE, and is lost");
            "after"
        } else {
            "meanwhile"
        };
        *counts.entry(place).or_default() += 1;
    }
    eprintln!("writes by the last TRUNCATE: {counts:?}");
    ensure!(counts.contains_key("before") && counts.contains_key("after"), "{counts:?}");
    cluster.finish()
}

/// Truncates several times, and returns when the last TRUNCATE began and ended.
fn truncate_often(client: &mut Client, writers: &Writers) -> Result<(Instant, Instant)> {
    let mut last = None;
    for _ in 0..8 {
        // A write that overlaps three TRUNCATEs is refused, so each writer gets a turn in between.
        writers.wait_requests(1, |_| true)?;
        let began = wait::now();
        client.run("TRUNCATE app.t")?;
        last = Some((began, wait::now()));
    }
    // The second of these writes begins after the last TRUNCATE.
    writers.wait_requests(2, |_| true)?;
    Ok(last.expect("there were some"))
}
