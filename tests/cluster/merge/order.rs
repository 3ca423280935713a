//! A driver's timestamps order the writes of that client, and of no other.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::cluster::{rounds, settle};
use harness::cql::{Ask, code, named_startup_body, opcode, read_reply};
use harness::{Client, Cluster, Consistency, Reply, wait};

use super::{expect, start};

const TABLE: &str = "CREATE TABLE app.t (k int, c int, v int, PRIMARY KEY (k, c))";

/// Executes a statement with a client's timestamp, at the drivers' default level.
fn send(client: &mut Client, timestamp_us: i64, statement: &str) -> Result<()> {
    let ask = Ask { timestamp_us: Some(timestamp_us), ..Ask::at(Consistency::LocalOne) };
    let reply = client.ask(statement, &ask)?;
    ensure!(reply == Reply::Void, "{statement}: {reply:?}");
    Ok(())
}

fn set(k: i32, v: i32) -> String {
    format!("INSERT INTO app.t (k, c, v) VALUES ({k}, 0, {v})")
}

fn connect_as(cluster: &Cluster, node: usize, id: &str) -> Result<Client> {
    let mut client = Client::dial(cluster.addresses()[node])?;
    ensure!(client.exchange(opcode::STARTUP, &named_startup_body(id))? == Reply::Ready);
    Ok(client)
}

#[test]
fn a_late_write_loses_to_its_clients_later_one_for_a_few_seconds() -> Result<()> {
    // With four nodes, some writes are forwarded.
    let builder = Cluster::builder("merge-order").with_test_clock();
    let (cluster, _) = start::<4>(builder, &[TABLE])?;
    let clients = (0..4).map(|node| connect_as(&cluster, node, "one"));
    let mut clients = clients.collect::<Result<Vec<_>>>()?;
    for node in 0..4 {
        for (k, later, left) in [
            (1, set(1, 2), &["2"][..]),
            (2, "DELETE FROM app.t WHERE k = 2 AND c = 0".to_owned(), &[]),
            (3, "DELETE FROM app.t WHERE k = 3".to_owned(), &[]),
            (4, format!("BEGIN BATCH {}; {}; APPLY BATCH", set(4, 2), set(5, 2)), &["2"]),
        ] {
            let timestamp_us = 100 * i64::try_from(node)?;
            send(&mut clients[node], timestamp_us + 20, &later)?;
            send(&mut clients[(node + 1) % 4], timestamp_us + 10, &set(k, 1))?;
            expect(&mut clients[0], &format!("SELECT v FROM app.t WHERE k = {k}"), left)?;
        }
    }

    let select = "SELECT v FROM app.t WHERE k = 6";
    send(&mut connect_as(&cluster, 0, "ahead")?, 900, &set(6, 1))?;
    send(&mut connect_as(&cluster, 1, "behind")?, 20, &set(6, 2))?;
    send(&mut connect_as(&cluster, 2, "behind")?, 10, &set(6, 3))?;
    expect(&mut clients[0], select, &["2"])?;
    cluster.advance_clocks(Duration::from_millis(5_100))?;
    send(&mut connect_as(&cluster, 2, "behind")?, 10, &set(6, 3))?;
    send(&mut clients[0], 10, &set(3, 1))?;
    expect(&mut clients[0], select, &["3"])?;
    expect(&mut clients[0], "SELECT v FROM app.t WHERE k = 3", &["1"])?;
    cluster.finish()
}

#[test]
fn clients_whose_writes_cross_leave_the_last_write_of_one() -> Result<()> {
    let (cluster, [mut reader, ..]) = start::<3>(Cluster::builder("merge-crossing"), &[TABLE])?;
    let mut links = Vec::new();
    for (id, turn, node) in [("a", 2, 0), ("b", 2, 1), ("b", 1, 0), ("a", 1, 1)] {
        links.push((connect_as(&cluster, node, id)?, turn));
    }
    let rows = rounds(200);
    for k in 0..i32::from(rows) {
        for (link, turn) in &mut links {
            let delete = format!("DELETE FROM app.t WHERE k = {k} AND c = 0");
            let statement = if *turn == 1 && k % 2 == 1 { delete } else { set(k, *turn) };
            let ask = Ask { timestamp_us: Some((*turn).into()), ..Ask::at(Consistency::Quorum) };
            link.send_query(1, &statement, &ask)?;
        }
        for (link, _) in &mut links {
            let reply = read_reply(&link.receive()?)?;
            ensure!(reply == (Reply::Void, Vec::new()), "{reply:?}");
        }
    }
    expect(&mut reader, "SELECT v FROM app.t", &vec!["2"; rows.into()])?;
    ensure!(cluster.total("starling_contested_rows_total")? > 0);
    cluster.finish()
}

#[test]
fn clients_at_one_address_are_told_apart_and_none_is_split() -> Result<()> {
    let (cluster, mut clients) = start::<4>(Cluster::builder("merge-address"), &[TABLE])?;
    let mut write_twice = |k: i32| {
        send(&mut clients[0], 30_000_000 + i64::from(k), &set(k, 1))?;
        let mut behind = cluster.nodes()[1].client()?;
        let ask = Ask { timestamp_us: Some(k.into()), ..Ask::at(Consistency::All) };
        ensure!(behind.ask(&set(k, 2), &ask)? == Reply::Void);
        let warnings = behind.warnings().join(" ");
        ensure!(warnings.contains("seems to be behind"), "{warnings}");
        expect(&mut behind, &format!("SELECT v FROM app.t WHERE k = {k}"), &["2"])
    };
    // The nodes begin to compare their clocks when the first merge table is created.
    settle("the nodes to share a time", || write_twice(0))?;
    (1..20).try_for_each(write_twice)?;

    // One connection of a client has sent a future timestamp, and then the other one is delayed.
    let mut links = [cluster.nodes()[1].client()?, cluster.nodes()[1].client()?];
    for (link, shift_us, requests) in
        [(0, 0, 10), (1, 0, 10), (0, 10_000_000, 1), (1, -300_000, 10)]
    {
        for _ in 0..requests {
            send(&mut links[link], wait::wall_us() + shift_us, &set(20, 0))?;
        }
    }
    let sent_us = wait::wall_us();
    send(&mut links[0], sent_us, &set(21, 2))?;
    send(&mut links[1], sent_us - 300_000, &set(21, 1))?;
    expect(&mut links[0], "SELECT v FROM app.t WHERE k = 21", &["2"])?;
    cluster.finish()
}

#[test]
fn the_setting_makes_each_connection_a_client() -> Result<()> {
    let builder = Cluster::builder("merge-connection").set("cql.order_by_connection=true");
    let (cluster, [mut one, mut other, _]) = start(builder, &[TABLE])?;
    send(&mut one, 30, &set(1, 1))?;
    cluster.wait_equal()?;
    send(&mut other, 20, &set(1, 2))?;
    ensure!(!other.warnings().concat().contains("address"), "{:?}", other.warnings());
    send(&mut other, 10, &set(1, 3))?;
    expect(&mut one, "SELECT v FROM app.t", &["2"])?;
    cluster.finish()
}

#[test]
fn a_replica_that_hangs_causes_warnings_and_a_refused_delete_cancels_nothing() -> Result<()> {
    let builder = Cluster::builder("merge-hanging").shipped_timeouts();
    let (cluster, _) = start::<3>(builder, &[TABLE])?;
    let statements = [
        (Consistency::All, "DELETE FROM app.t WHERE k = 1".to_owned(), None),
        (
            Consistency::Quorum,
            "DELETE FROM app.t WHERE k = 2".to_owned(),
            Some("repeat the DELETE"),
        ),
        (Consistency::One, set(3, 3), Some("did not respond to the read")),
    ];
    let links = statements.iter().map(|_| connect_as(&cluster, 0, "one"));
    let mut links = links.collect::<Result<Vec<_>>>()?;
    cluster.nodes()[2].pause()?;
    for (link, (level, statement, _)) in links.iter_mut().zip(&statements) {
        let ask = Ask { timestamp_us: Some(20), ..Ask::at(*level) };
        link.send_query(1, statement, &ask)?;
    }
    for (link, (_, statement, warning)) in links.iter_mut().zip(&statements).rev() {
        match (read_reply(&link.receive()?)?, warning) {
            ((Reply::Refused(error), _), None) if error.code == code::READ_TIMEOUT => {}
            ((Reply::Void, found), Some(text)) if found.concat().contains(text) => {
                send(link, 10, &set(1, 1))?;
            }
            other => bail!("{statement}: {other:?}"),
        }
    }
    cluster.nodes()[2].resume()?;
    settle("the node to return", || {
        expect(&mut links[0], "SELECT v FROM app.t WHERE k = 1", &["1"])
    })?;
    cluster.finish()
}
