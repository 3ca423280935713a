//! `SimpleStrategy` takes stand-ins from another data center, but local levels do not count them.
//!
//! ```text
//! 1. The data centers are cut apart. Writes at QUORUM must succeed on both sides.
//! 2. Node 0 is the only live node of its data center. Writes at LOCAL_QUORUM must be refused.
//! ```

use anyhow::Result;
use harness::{Consistency, Reply};

use super::{ALL, DOWN_AFTER, Testbed};
use crate::host::WEST;
use crate::session::Session;

/// The writes of each step. Their keys spread over the ring.
const WRITES: u8 = 24;

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let mut session = Session::new(0, testbed);
    let keyspace = "CREATE KEYSPACE IF NOT EXISTS anywhere WITH replication = \
                    {'class': 'SimpleStrategy', 'replication_factor': 3}";
    session.define(keyspace).await?;
    session.define("CREATE TABLE IF NOT EXISTS anywhere.t (k int PRIMARY KEY, v int)").await?;

    testbed.part(&[0, 1], &WEST);
    // A node is marked down only after the probes through other unreachable nodes have failed too.
    testbed.pause(DOWN_AFTER * 2).await;
    write(testbed, (0, Consistency::Quorum), true).await;
    write(testbed, (WEST[0], Consistency::Quorum), true).await;
    testbed.join(&[0, 1], &WEST);

    testbed.part(&[1], &ALL);
    testbed.pause(DOWN_AFTER).await;
    write(testbed, (0, Consistency::LocalQuorum), false).await;
    testbed.join(&[1], &ALL);
    Ok(())
}

/// Writes rows through a coordinator, and checks whether each write is acknowledged.
async fn write(testbed: &Testbed, route: (u8, Consistency), must_succeed: bool) {
    let mut session = Session::new(0, testbed);
    for key in 0..WRITES {
        let insert = format!("INSERT INTO anywhere.t (k, v) VALUES ({key}, 0)");
        let response = session.send(route, testbed.host(route.0).wall_us(), &insert).await;
        if response.as_ref().is_some_and(|it| it.reply == Reply::Void) != must_succeed {
            testbed.ledger.record_violation(format!("{insert} at {route:?} gets {response:?}"));
        }
    }
}
