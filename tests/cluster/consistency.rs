//! Consistency levels behave as in Cassandra while nodes fail and recover.
//!
//! Three nodes, replication factor 3: QUORUM needs two of them.

use anyhow::{Result, ensure};
use harness::cql::code::UNAVAILABLE;
use harness::{Client, Cluster, Consistency};

const TABLE: &[&str] = &["CREATE TABLE app.t (k int PRIMARY KEY, v text)"];

fn write(client: &mut Client, key: i32, level: Consistency) -> Result<()> {
    client.run_at(&format!("INSERT INTO app.t (k, v) VALUES ({key}, 'v{key}')"), level)
}

fn read(client: &mut Client, key: i32, level: Consistency) -> Result<Vec<String>> {
    client.rows_at(&format!("SELECT v FROM app.t WHERE k = {key}"), level)?.texts("v")
}

fn assert_unavailable(
    client: &mut Client,
    level: Consistency,
    required: i32,
    alive: i32,
) -> Result<()> {
    for statement in [
        "SELECT v FROM app.t WHERE k = 1",
        "INSERT INTO app.t (k, v) VALUES (-1, 'never')",
        "UPDATE app.t SET v = 'never' WHERE k = -1",
        "DELETE FROM app.t WHERE k = -1",
    ] {
        let refusal = client.refusal_at(statement, level)?;
        ensure!(refusal.code == UNAVAILABLE, "{statement} at {level}: {refusal:?}");
        assert_eq!(refusal.counts, Some((required, alive)), "{statement} at {level}");
    }
    Ok(())
}

#[test]
fn with_one_of_three_down_quorum_works_and_all_is_unavailable() -> Result<()> {
    let mut cluster = Cluster::builder("one-dead").start_app(TABLE)?;
    cluster.take_down(2)?;
    let mut key = 0;
    for node in 0..2 {
        let mut client = cluster.node(node).client()?;
        for level in [Consistency::One, Consistency::Quorum, Consistency::Two] {
            for _ in 0..50 {
                key += 1;
                write(&mut client, key, level)?;
                assert_eq!(read(&mut client, key, level)?, [format!("v{key}")]);
            }
        }
        assert_unavailable(&mut client, Consistency::All, 3, 2)?;
        assert_unavailable(&mut client, Consistency::Three, 3, 2)?;
        assert_eq!(read(&mut client, -1, Consistency::Quorum)?, [""; 0], "nothing was written");
    }

    // The level of a statement overrides that of the request.
    let mut client = cluster.node(0).client()?;
    let insert = "INSERT INTO app.t (k, v) VALUES (0, 'v0') USING CONSISTENCY";
    client.run_at(&format!("{insert} ONE"), Consistency::All)?;
    let refusal = client.refusal_at(&format!("{insert} ALL"), Consistency::One)?;
    assert_eq!((refusal.code, refusal.counts), (UNAVAILABLE, Some((3, 2))));
    let select = "SELECT v FROM app.t WHERE k = 0 USING CONSISTENCY QUORUM";
    assert_eq!(client.rows_at(select, Consistency::All)?.texts("v")?, ["v0"]);
    cluster.finish()
}

#[test]
fn with_two_of_three_down_quorum_is_unavailable_and_one_works() -> Result<()> {
    let mut cluster = Cluster::builder("two-dead").start_app(TABLE)?;
    let mut client = cluster.node(0).client()?;
    write(&mut client, 1, Consistency::All)?;
    cluster.node(1).kill()?;
    cluster.take_down(2)?;
    assert_unavailable(&mut client, Consistency::Quorum, 2, 1)?;
    assert_eq!(read(&mut client, 1, Consistency::One)?, ["v1"]);
    write(&mut client, 2, Consistency::One)?;
    assert_eq!(read(&mut client, 2, Consistency::One)?, ["v2"]);
    cluster.finish()
}

/// Any two replicas return a write that two acknowledged, whichever node is down.
#[test]
fn quorum_reads_see_quorum_writes_through_every_coordinator_with_any_node_down() -> Result<()> {
    const ROWS: i32 = 200;
    let mut cluster = Cluster::builder("overlap").keeping_replicas_stale().start_app(TABLE)?;
    cluster.take_down(2)?;
    let mut client = cluster.node(0).client()?;
    (0..ROWS).try_for_each(|key| write(&mut client, key, Consistency::Quorum))?;
    cluster.rejoin(2)?;
    for away in 0..3 {
        cluster.take_down(away)?;
        for node in (0..3).filter(|node| *node != away) {
            let mut client = cluster.node(node).client()?;
            for key in 0..ROWS {
                let values = read(&mut client, key, Consistency::Quorum)?;
                assert_eq!(values, [format!("v{key}")], "node {node}, without {away}");
            }
        }
        cluster.rejoin(away)?;
    }
    cluster.finish()
}
