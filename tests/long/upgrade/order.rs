//! One client's writes to a merge table keep their order between nodes of two releases.

use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use harness::cql::{Ask, opcode, put_string};
use harness::{Client, Cluster, Consistency, Reply, place, wait};

use super::{FOURTH, cluster_of, released, restart_with};

const TABLE: &str =
    "CREATE TABLE app.t (k int, c int, v int, PRIMARY KEY (k, c)) WITH conflict = 'merge'";

/// With one upgraded node of four, that node forwards only to the fourth release. With three, the
/// last node forwards only to this release.
#[test]
fn writes_and_range_deletes_keep_their_order_beside_the_fourth_release() -> Result<()> {
    let (released, _directory) = released(FOURTH)?;
    let mut cluster = cluster_of(&released).nodes(4).start_app(&[TABLE])?;
    let keys = (0..4).map(|node| forwarded_by(&cluster, node)).collect::<Result<Vec<_>>>()?;
    for upgraded in 0..4 {
        restart_with(&mut cluster, upgraded, &place::binary()?)?;
        let nodes = cluster.addresses();
        for (node, k) in keys.iter().enumerate() {
            let (forwarder, replica) = (nodes[node], nodes[(node + 1) % 4]);
            for pair in [[forwarder, replica], [replica, forwarder]] {
                check_order(pair, *k).with_context(|| format!("{pair:?} after node {upgraded}"))?;
            }
        }
    }
    cluster.wait_equal()?;
    cluster.finish()
}

/// Returns a partition key of which `node` is not a replica.
fn forwarded_by(cluster: &Cluster, node: usize) -> Result<i32> {
    let is_foreign =
        |k: &i32| cluster.replicas_of(&k.to_be_bytes()).is_ok_and(|it| !it.contains(&node));
    (0..200).find(is_foreign).context("the node replicates every key")
}

/// Sends each statement through the first node, between two earlier writes through the second.
fn check_order(nodes: [IpAddr; 2], k: i32) -> Result<()> {
    let (mut first, mut second) = (connect(nodes[0])?, connect(nodes[1])?);
    let insert = |v| format!("INSERT INTO app.t (k, c, v) VALUES ({k}, 0, {v})");
    let delete = |rows| format!("DELETE FROM app.t WHERE k = {k} {rows}");
    let select = format!("SELECT v FROM app.t WHERE k = {k}");
    for (statement, left) in [
        (delete("AND c = 0"), &[][..]),
        (delete("AND c >= 0"), &[]),
        (delete(""), &[]),
        (insert(3), &["3"]),
    ] {
        let now_us = wait::wall_us();
        send(&mut second, now_us, &insert(1))?;
        ensure!(first.rows(&select)?.shown()? == ["1"], "the write before {statement} is lost");
        send(&mut first, now_us + 2, &statement)?;
        send(&mut second, now_us + 1, &insert(2))?;
        let found = second.rows(&select)?.shown()?;
        ensure!(found == left, "{statement} has left {found:?}");
    }
    Ok(())
}

fn connect(node: IpAddr) -> Result<Client> {
    let (mut client, mut body) = (Client::dial(node)?, vec![0, 2]);
    for text in ["CQL_VERSION", "3.0.0", "CLIENT_ID", "loader"] {
        put_string(&mut body, text);
    }
    ensure!(client.exchange(opcode::STARTUP, &body)? == Reply::Ready);
    Ok(client)
}

fn send(client: &mut Client, timestamp_us: i64, statement: &str) -> Result<()> {
    let ask = Ask { timestamp_us: Some(timestamp_us), ..Ask::at(Consistency::Quorum) };
    let (reply, warnings) = (client.ask(statement, &ask)?, client.warnings());
    ensure!(reply == Reply::Void && warnings.is_empty(), "{statement}: {reply:?} {warnings:?}");
    Ok(())
}
