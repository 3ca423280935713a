//! The driver while one node is paused.

use std::time::Duration;

use anyhow::{Result, ensure};
use driver::{Request, Session};
use futures::future::{join, join_all, try_join_all};
use harness::{Cluster, Consistency};

use super::{DEFINITIONS, Person};

/// So many requests to random nodes include one to the paused node.
const BURST: u8 = 45;
/// It ends before a keepalive closes the connection to the paused node.
const LIMIT: Duration = Duration::from_secs(7);
const READ: &str = "SELECT age FROM app.people WHERE who = 'nobody'";

#[tokio::test]
async fn only_plain_reads_leave_a_paused_node_and_later_requests_avoid_it() -> Result<()> {
    let builder = Cluster::builder("typed-stalls").nodes(3).set_on(2, "node.datacenter=west");
    let cluster = builder.start()?;
    cluster.define(&[
        "CREATE KEYSPACE app WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'datacenter1': 2, 'west': 1}",
        DEFINITIONS[1],
        DEFINITIONS[3],
    ])?;
    let paused = &cluster.nodes()[2];
    let session = Session::builder().contact(paused.address().to_string()).connect().await?;
    let later = Session::builder().contact(cluster.addresses()[0].to_string()).connect().await?;
    let count_at_paused = async |request: Request| {
        let mut count = 0;
        for answer in join_all((0..BURST).map(|_| session.execute(request.clone()))).await {
            count += u8::from(answer?.coordinator.address.ip() == paused.address());
        }
        anyhow::Ok(count)
    };
    let write = Request::from("UPDATE app.latest SET note = 'a' WHERE who = 'a'").idempotent();
    let sent_once = [
        write.clone(),
        Request::from("SELECT key FROM system.local").idempotent(),
        Request::from(READ).at(Consistency::Serial),
        Request::from(READ).at(Consistency::LocalOne),
    ];

    paused.pause()?;
    let meanwhile = async {
        let counts = async {
            let counts = [count_at_paused(READ.into()).await, count_at_paused(write).await];
            // Another session must first detect the stall, so its copies follow any wrong copy.
            try_join_all((0..BURST).map(|_| later.execute(READ))).await?;
            anyhow::Ok(counts)
        };
        let counts = tokio::time::timeout(LIMIT, Box::pin(counts)).await;
        paused.resume()?;
        counts?
    };
    let waiting = join_all(sent_once.into_iter().map(&count_at_paused));
    let (waited, moved) = join(waiting, meanwhile).await;
    for count in moved? {
        assert_eq!(count?, 0);
    }
    for (index, count) in waited.into_iter().enumerate() {
        ensure!(count? > 0, "request {index} was sent twice");
    }

    let returned = async {
        while count_at_paused(READ.into()).await? == 0 {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_mins(2), returned).await??;
    cluster.finish()
}

/// The changes begin before the driver can notice the pause.
#[tokio::test]
async fn a_change_writes_through_the_node_that_has_answered_its_read() -> Result<()> {
    let builder = Cluster::builder("typed-stalled-change").nodes(3);
    let cluster = builder.start()?;
    cluster.define(&DEFINITIONS[..2])?;
    let builder = Session::builder().contact(cluster.addresses()[0].to_string());
    let session = builder.connect().await?;
    let change = async |who: u8| {
        let row = session.table("app.people").key((who.to_string(),));
        Box::pin(row.change(|person: &mut Person| person.age = Some(1))).await
    };
    // These prepare the statements, which waits for all nodes.
    change(BURST).await?;
    change(BURST).await?;
    cluster.nodes()[2].pause()?;
    let changed = join_all((0..BURST).map(&change)).await;
    cluster.nodes()[2].resume()?;
    for versions in changed {
        assert_eq!(versions?.len(), 1);
    }
    cluster.finish()
}
