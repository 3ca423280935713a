//! Writes reach the three replicas of another data center although one of them fails as a relay.
//!
//! ```text
//! 1. R is cut off from its neighbours. Writes at ALL must succeed, and be on every disk.
//! 2. The disk of R hangs. Writes at EACH_QUORUM must succeed, and be on the other disks.
//! 3. R is cut off from all nodes, and is not marked down yet. The same must hold.
//! ```

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use harness::{Consistency, Reply};
use schema::{RowKey, TableId};

use super::{ALL, DOWN_AFTER, HANGS, Testbed};
use crate::copies;
use crate::host::WEST;
use crate::session::Session;

/// The writes of each step. Their keys spread over the ring, and so over the relays.
const WRITES: u8 = 12;

const TABLES: [&str; 2] = ["lww", "siblings"];

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let mut session = Session::new(0, testbed);
    let keyspace = "CREATE KEYSPACE IF NOT EXISTS both_sides WITH replication = \
                    {'class': 'NetworkTopologyStrategy', 'datacenter1': 2, 'west': 3}";
    session.define(keyspace).await?;
    for mode in TABLES {
        let table = format!(
            "CREATE TABLE IF NOT EXISTS both_sides.as_{mode} (k int PRIMARY KEY, v int) \
             WITH conflict = '{mode}'"
        );
        session.define(&table).await?;
    }
    // Gossip must have announced that the nodes can relay.
    testbed.pause(DOWN_AFTER).await;
    let relay = WEST[testbed.random.below(WEST.len())];
    let others: Vec<u8> = ALL.into_iter().filter(|node| *node != relay).collect();

    testbed.part(&[relay], &WEST);
    write(testbed, 1, (0, Consistency::All), &ALL).await;
    testbed.join(&[relay], &WEST);

    // The other coordinator knows of no failed relay.
    testbed.slow_down(&[relay], HANGS);
    write(testbed, 2, (1, Consistency::EachQuorum), &others).await;
    testbed.part(&[relay], &ALL);
    write(testbed, 3, (1, Consistency::EachQuorum), &others).await;
    testbed.slow_down(&[relay], Duration::ZERO);
    testbed.join(&[relay], &ALL);
    testbed.pause(HANGS).await;
    Ok(())
}

/// Writes new rows through a coordinator, and checks that `holders` then have those of all steps.
async fn write(testbed: &Testbed, step: u8, route: (u8, Consistency), holders: &[u8]) {
    let writes = (0..WRITES).zip(TABLES.into_iter().cycle()).map(async |(client, mode)| {
        let key = step * WRITES + client;
        let insert = format!("INSERT INTO both_sides.as_{mode} (k, v) VALUES ({key}, 0)");
        let now_us = testbed.host(route.0).wall_us();
        let reply = Session::new(client, testbed).send(route, now_us, &insert).await;
        if reply.as_ref().is_none_or(|it| it.reply != Reply::Void) {
            testbed
                .ledger
                .record_violation(format!("{insert} has failed in step {step}: {reply:?}"));
        }
    });
    join_all(writes).await;
    for node in holders {
        let count = count_rows(testbed, *node);
        if count != Some(usize::from(step * WRITES)) {
            testbed
                .ledger
                .record_violation(format!("node {node} has {count:?} rows after step {step}"));
        }
    }
}

fn count_rows(testbed: &Testbed, node: u8) -> Option<usize> {
    let metadata = testbed.metadata().ok()?;
    let keys = copies::rows(testbed.host(node)).into_keys().filter_map(|it| RowKey::read(it).ok());
    let tables = keys.filter_map(|key| metadata.table_by_id(TableId(key.table_epoch().table)));
    Some(tables.filter(|table| table.name.starts_with("as_")).count())
}
