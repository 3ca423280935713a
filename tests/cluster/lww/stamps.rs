//! Which of two writes wins.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::{rounds, settle};
use harness::cql::code::INVALID;
use harness::cql::{Ask, Batch, BatchStatement};
use harness::log::CLOCK_RETURNED;
use harness::place::scratch;
use harness::{Client, Cluster, Consistency, Reply, admin, wait};

use super::{assert_shown, shown};

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY, v text, w int) WITH conflict = 'lww'";

#[test]
fn a_write_without_a_timestamp_is_later_than_what_its_writer_saw() -> Result<()> {
    let cluster = Cluster::builder("clock").start_app(&[TABLE])?;
    let mut clients = cluster.clients::<3>()?;
    for round in 0..usize::from(rounds(60)) {
        let client = &mut clients[round % 3];
        client.run(&format!("INSERT INTO app.t (k, v) VALUES (1, '{round}')"))?;
        assert_eq!(shown(client, "SELECT v FROM app.t WHERE k = 1")?, [round.to_string()]);
        client.run(&format!("UPDATE app.t SET v = 'again {round}' WHERE k = 1"))?;
        let wanted = [format!("again {round}")];
        assert_eq!(shown(client, "SELECT v FROM app.t WHERE k = 1")?, wanted);
    }
    cluster.finish()
}

#[test]
fn a_clock_that_is_ahead_shows_in_the_gauge_and_does_no_harm_once_corrected() -> Result<()> {
    let home = scratch("clock-file")?;
    let file = home.path().join("clock");
    let builder = Cluster::builder("corrected").listed(&[CLOCK_RETURNED]);
    let builder = builder.set_on(2, &format!("testing.clock_file={}", file.display()));
    let mut cluster = builder.start_app(&[TABLE])?;
    let nodes = cluster.addresses();
    let wait_skew = |wanted_s: f64| {
        settle("the skew gauge", || {
            for node in &nodes {
                let skew_s = admin::values(*node, "starling_clock_skew_seconds")?[0];
                ensure!((skew_s - wanted_s).abs() < 5.0, "{node} shows {skew_s} s");
            }
            Ok(())
        })
    };
    // The second step comes when the handshakes of the start are over.
    for ahead_s in [100, 300] {
        std::fs::write(&file, (ahead_s * 1_000).to_string())?;
        wait_skew(f64::from(ahead_s))?;
    }
    // A start stores the clock bound, and the last one has the right time again.
    for ahead_ms in ["300000", "0"] {
        cluster.node(2).kill()?;
        std::fs::write(&file, ahead_ms)?;
        cluster.bring_up(2)?;
    }
    let [mut other, _, mut corrected] = cluster.clients()?;
    corrected.run("INSERT INTO app.t (k, v) VALUES (1, 'earlier')")?;
    other.run("DELETE FROM app.t WHERE k = 1")?;
    ensure!(shown(&mut other, "SELECT v FROM app.t")?.is_empty());
    ensure!(cluster.nodes()[2].log()?.contains(CLOCK_RETURNED));
    wait_skew(0.0)?;
    cluster.finish()
}

#[test]
fn the_first_write_of_a_restarted_node_is_taken_and_loses_against_a_later_one() -> Result<()> {
    let mut cluster = Cluster::builder("restarted").start_app(&[TABLE])?;
    let [mut other, ..] = cluster.clients::<3>()?;
    for _ in 0..3 {
        cluster.node(2).kill()?;
        cluster.node(2).start()?;
        let mut client = settle("a connection", || cluster.nodes()[2].client())?;
        client.run("INSERT INTO app.t (k, v) VALUES (1, 'earlier')")?;
        other.run("INSERT INTO app.t (k, v) VALUES (1, 'later')")?;
        assert_eq!(shown(&mut client, "SELECT v FROM app.t WHERE k = 1")?, ["later"]);
    }
    cluster.finish()
}

#[test]
fn all_cells_of_one_statement_win_or_lose_together_under_equal_timestamps() -> Result<()> {
    let cluster = Cluster::builder("together").start_app(&[TABLE])?;
    let mut clients = cluster.clients::<3>()?;
    for key in 0..rounds(100) {
        for (writer, client) in clients.iter_mut().enumerate() {
            client.run(&format!(
                "INSERT INTO app.t (k, v, w) VALUES ({key}, '{writer}', {writer}) \
                 USING TIMESTAMP 5"
            ))?;
        }
        let select = format!("SELECT v, w FROM app.t WHERE k = {key}");
        let first = shown(&mut clients[0], &select)?;
        ensure!(["0 | 0", "1 | 1", "2 | 2"].contains(&first[0].as_str()), "{first:?}");
        assert_shown(&mut clients, &select, &[first[0].as_str()])?;
    }
    cluster.finish()
}

/// Sends an INSERT with the client's own timestamp, as drivers do.
fn insert_at(client: &mut Client, key: i32, timestamp: i64) -> Result<Reply> {
    let text = format!("INSERT INTO app.t (k, v) VALUES ({key}, 'x')");
    client.batch(&Batch {
        kind: 0,
        statements: vec![(BatchStatement::Text(&text), vec![])],
        level: Consistency::Quorum,
        timestamp: Some(timestamp),
    })
}

#[test]
fn a_timestamp_from_the_far_future_is_refused_and_one_of_the_past_is_kept() -> Result<()> {
    let cluster = Cluster::builder("future").start_app(&[TABLE])?;
    let [mut client, ..] = cluster.clients::<3>()?;
    let minutes = |count: u64| i64::try_from(Duration::from_mins(count).as_micros());
    let far = wait::wall_us() + minutes(11)?;
    let refusal = insert_at(&mut client, 1, far)?.refusal()?;
    ensure!(refusal.code == INVALID && refusal.message.contains("future_max"), "{refusal:?}");
    let stated = format!("INSERT INTO app.t (k) VALUES (1) USING TIMESTAMP {far}");
    assert_eq!(client.refusal(&stated)?.code, INVALID);

    let near = wait::wall_us() + minutes(5)?;
    ensure!(insert_at(&mut client, 2, near)? == Reply::Void);
    client.run("UPDATE app.t SET v = 'later, by the server' WHERE k = 2")?;
    let select = "SELECT v, writetime(v) FROM app.t WHERE k = 2";
    assert_eq!(shown(&mut client, select)?, [format!("x | {near}")], "no clock was advanced");
    ensure!(insert_at(&mut client, 3, -7)? == Reply::Void);
    let select = "SELECT v, writetime(v) FROM app.t WHERE k = 3";
    assert_eq!(shown(&mut client, select)?, ["x | -7"]);
    cluster.finish()
}

#[test]
fn requests_with_one_timestamp_never_mix_their_cells_or_repeat_a_uuid() -> Result<()> {
    let table = "CREATE TABLE app.tied (k int PRIMARY KEY, up int, down int, ids set<uuid>, \
                 l list<int>) WITH conflict = 'lww'";
    let cluster = Cluster::builder("ties").nodes(1).start_app(&[table])?;
    let mut client = cluster.nodes()[0].client()?;
    let ask = Ask { timestamp_us: Some(wait::wall_us()), ..Ask::at(Consistency::Quorum) };
    for number in 1..=270_usize {
        let update = format!(
            "UPDATE app.tied SET up = {number}, down = -{number}, ids = ids + {{uuid()}}, \
             l = l + [0] WHERE k = 1"
        );
        assert_eq!(client.ask(&update, &ask)?, Reply::Void);
        let select = "SELECT up + down, collection_count(ids), collection_count(l) FROM app.tied";
        assert_eq!(shown(&mut client, select)?, [format!("0 | {number} | {number}")]);
        // The first 256 requests have short operation ids, which rise. The others have random ones.
        if number <= 256 {
            assert_eq!(shown(&mut client, "SELECT up FROM app.tied")?, [number.to_string()]);
        }
    }
    cluster.finish()
}
