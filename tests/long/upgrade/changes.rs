//! A table has no change log until every node can write one, and `cdc = true` is set after that.

use anyhow::{Result, ensure};
use harness::changes::Consumer;
use harness::cluster::settle;
use harness::{Cluster, Consistency, place};

use super::UPGRADE_FIRST;

/// A table that an earlier release creates. The third release only stores the option.
pub(super) const TABLE: &str = "CREATE TABLE app.early (k int PRIMARY KEY) WITH cdc = true";

const SET_AGAIN: &str = "ALTER TABLE app.early WITH cdc = true";

/// Checks that each node continues from a position that another one has returned.
pub(super) fn follow(cluster: &Cluster) -> Result<()> {
    let mut clients = cluster.clients::<3>()?;
    let consumer = Consumer::new("early", "k").start(&mut clients[2])?;
    for (k, client) in clients.iter_mut().enumerate() {
        client.run_at(&format!("INSERT INTO app.early (k) VALUES ({k})"), Consistency::All)?;
    }
    let events = [0, 1, 2].map(|k| format!("upsert | {k}"));
    clients.iter_mut().try_for_each(|client| consumer.clone().expect(client, &events))
}

/// Checks a cluster whose first `upgraded` nodes run this release.
pub(super) fn check(cluster: &Cluster, upgraded: usize) -> Result<()> {
    for node in cluster.nodes() {
        node.client()?.run(&format!("INSERT INTO app.early (k) VALUES ({upgraded})"))?;
    }
    let mut client = cluster.nodes()[0].client()?;
    let consumer = Consumer::new("early", "k");
    consumer.expect_refusal(&mut client, "")?;
    let active = "SELECT table_name FROM system_views.change_logs WHERE is_active = true";
    assert_eq!(client.rows(active)?.shown()?, [""; 0]);

    // The gossip of a node that was just upgraded may still be on its way.
    if upgraded == cluster.nodes().len() {
        settle("the first change log", || {
            client.run(SET_AGAIN)?;
            ensure!(client.rows(active)?.shown()? == ["early"]);
            Ok(())
        })?;
        let mut consumer = consumer.start(&mut client)?;
        client.run("INSERT INTO app.early (k) VALUES (0)")?;
        return consumer.expect(&mut client, &["upsert | 0"]);
    }
    settle("the warning to name the outdated nodes", || {
        client.run("ALTER TABLE app.kept WITH cdc = true")?;
        let message = client.warnings().concat();
        let is_named = |node| message.contains(&format!("{node}:{}", place::INTERNODE_PORT));
        let named: Vec<_> = cluster.addresses().into_iter().filter(|it| is_named(*it)).collect();
        ensure!(message.contains(UPGRADE_FIRST), "{message}");
        ensure!(named == cluster.addresses()[upgraded..], "{message}");
        Ok(())
    })?;
    for statement in [&*TABLE.replace("early", &format!("mixed{upgraded}")), SET_AGAIN] {
        client.run(statement)?;
        ensure!(client.warnings().concat().contains("cdc"), "{statement}: {:?}", client.warnings());
    }
    cluster.wait_schema()
}
