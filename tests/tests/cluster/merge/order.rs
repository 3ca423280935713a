//! A driver's timestamps order the writes of that client, and of no other.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use starling_tests::cql::{Ask, opcode, put_string};
use starling_tests::{Client, Cluster, Consistency, Reply};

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
    let (mut client, mut body) = (Client::dial(cluster.addresses()[node])?, vec![0, 2]);
    for text in ["CQL_VERSION", "3.0.0", "CLIENT_ID", id] {
        put_string(&mut body, text);
    }
    ensure!(client.exchange(opcode::STARTUP, &body)? == Reply::Ready);
    Ok(client)
}

#[test]
fn a_late_write_loses_to_its_clients_later_one_for_a_few_seconds() -> Result<()> {
    // With four nodes, some writes are forwarded.
    let builder = Cluster::builder("merge-order").set("timeouts.write=20s");
    let (cluster, mut clients) = start::<4>(builder, &[TABLE])?;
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
    sleep(Duration::from_millis(5_100));
    send(&mut connect_as(&cluster, 2, "behind")?, 10, &set(6, 3))?;
    send(&mut clients[0], 10, &set(3, 1))?;
    expect(&mut clients[0], select, &["3"])?;
    expect(&mut clients[0], "SELECT v FROM app.t WHERE k = 3", &["1"])?;
    cluster.finish()
}
