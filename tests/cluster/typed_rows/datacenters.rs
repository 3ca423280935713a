//! Which data center coordinates the driver's requests.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use driver::scylla::policies::load_balancing::DefaultPolicy;
use driver::scylla::policies::speculative_execution::SimpleSpeculativeExecutionPolicy;
use driver::{Request, Session};
use futures::future::{join_all, try_join_all};
use harness::Consistency::{LocalOne, LocalQuorum, LocalSerial, Quorum};
use harness::{Cluster, admin};

use super::{DEFINITIONS, Person};

/// So many requests to random nodes include one to each.
const KEYS: u8 = 16;

/// The first contact point is down, the second is in `west`, and the third is in `datacenter1`.
#[tokio::test]
async fn local_levels_use_the_data_center_of_the_first_contact_that_responds() -> Result<()> {
    let builder = Cluster::builder("typed-datacenters").set_on(1, "node.datacenter=west");
    let mut cluster = builder.start()?;
    cluster.define(&[
        "CREATE KEYSPACE app WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'datacenter1': 2, 'west': 1}",
        &format!("{} WITH conflict = 'merge'", DEFINITIONS[1]),
        "CREATE TABLE app.hits (who text PRIMARY KEY, n counter)",
    ])?;
    cluster.take_down(0)?;
    let nodes = cluster.addresses();
    let builder = nodes.iter().fold(Session::builder(), |it, node| it.contact(node.to_string()));
    let counts = || -> Result<Vec<u64>> {
        let count = |node, kind| admin::counter(node, &format!("starling_client_{kind}_total"));
        let kinds = ["writes", "row_reads", "page_reads"];
        nodes[1..].iter().map(|node| kinds.iter().map(|it| count(*node, it)).sum()).collect()
    };
    let policy = DefaultPolicy::builder().prefer_datacenter("datacenter1".to_owned()).build();
    let retry_interval = Duration::from_micros(1);
    let eager = SimpleSpeculativeExecutionPolicy { max_retry_count: 2, retry_interval };
    for (builder, level, wanted) in [
        (builder.clone(), LocalQuorum, [true, false]),
        (builder.clone(), Quorum, [true, true]),
        (builder.clone().speculative(Arc::new(eager)), LocalOne, [true, false]),
        (builder.clone().stay(), LocalQuorum, [true, false]),
        (builder.load_balancing(policy), LocalOne, [false, true]),
    ] {
        let session = builder.consistency(level).connect().await?;
        let before = counts()?;
        try_join_all((0..KEYS).map(|key| send_each_kind(&session, key.to_string()))).await?;
        let used: Vec<_> = counts()?.iter().zip(&before).map(|(now, then)| now > then).collect();
        assert_eq!(used, wanted, "{level}");
    }

    // `datacenter1` has no quorum. Its write must not follow the read at ONE to `west`.
    let session = Session::builder().contact(nodes[2].to_string()).connect().await?;
    let people = session.table("app.people").at(LocalQuorum).sloppy();
    let change = async |key: u8| {
        let row = people.key((key.to_string(),));
        Box::pin(row.change(|it: &mut Person| it.tags.insert("west".to_owned()))).await
    };
    for changed in join_all((0..KEYS).map(&change)).await {
        ensure!(changed.as_ref().is_err_and(driver::TableError::is_passing), "{changed:?}");
        let read = Request::from("SELECT age FROM app.people WHERE who = '0'").at(LocalSerial);
        assert_eq!(session.execute(read).await?.coordinator.address.ip(), nodes[2]);
    }
    cluster.finish()
}

async fn send_each_kind(session: &Session, who: String) -> Result<()> {
    let key = (who,);
    let row = session.table("app.people").key(key.clone());
    Box::pin(row.change(|it: &mut Person| it.age = Some(1))).await?;
    Box::pin(session.table("app.hits").key(key.clone()).increment("n", 1)).await?;
    let write = session.prepare("INSERT INTO app.people (who, age) VALUES (?, 2)").await?;
    session.execute_batch(vec![write.bind_values(&key)?]).await?;
    let swap = session.prepare("UPDATE app.people SET age = 3 WHERE who = ? IF age = 2").await?;
    session.execute(swap.bind_values(&key)?).await?;
    session.execute(Request::from("SELECT who FROM app.people").idempotent()).await?;
    Box::pin(session.scylla().query_unpaged("SELECT n FROM app.hits WHERE who = ?", key)).await?;
    Ok(())
}
