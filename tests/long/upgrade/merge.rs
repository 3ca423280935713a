//! Merge tables and counters are refused until every node can read their metadata.

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::{Cluster, admin, log, place};

use super::{SECOND, UPGRADE_FIRST, released, wait_all_up};

const REPLICATION: &str = "replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

#[test]
fn an_outdated_node_that_proposes_schema_changes_blocks_merge_tables() -> Result<()> {
    refuse_until_upgraded(0)
}

#[test]
fn an_outdated_node_that_only_votes_blocks_merge_tables() -> Result<()> {
    refuse_until_upgraded(2)
}

/// Upgrades the acceptor at `rank` last. Schema changes are forwarded to the acceptor at rank 0.
fn refuse_until_upgraded(rank: usize) -> Result<()> {
    let (released, _directory) = released(SECOND)?;
    let builder = Cluster::builder("upgrade-merge").program(&released);
    let mut cluster = builder.listed(log::PEER_LOSS).listed(&[UPGRADE_FIRST]).start()?;
    cluster.define(&[&format!("CREATE KEYSPACE app WITH {REPLICATION}")])?;
    let statuses = cluster.addresses().into_iter().map(admin::status);
    let statuses = statuses.collect::<Result<Vec<_>>>()?;
    let outdated = statuses.iter().position(|it| it.store == it.acceptors[rank]);
    let outdated = outdated.context("every node is an acceptor")?;
    let upgraded: Vec<_> = (0..3).filter(|node| *node != outdated).collect();
    upgraded.iter().try_for_each(|node| upgrade(&mut cluster, *node))?;

    let statements = [
        "CREATE TABLE app.chosen (k int PRIMARY KEY, v int) WITH conflict = 'merge'",
        "CREATE TABLE app.by_default (k int PRIMARY KEY, v int)",
        "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
        &format!("CREATE KEYSPACE other WITH {REPLICATION} AND conflict = 'merge'"),
        "ALTER KEYSPACE app WITH conflict = 'merge'",
    ];
    let named =
        format!("{UPGRADE_FIRST} {}:{}", cluster.addresses()[outdated], place::INTERNODE_PORT);
    for node in upgraded {
        let mut client = cluster.nodes()[node].client()?;
        // The gossip of a node that was just upgraded may still be on its way.
        settle("the refusal to name only the outdated node", || {
            let refusal = client.refusal(statements[0])?;
            ensure!(refusal.message.ends_with(&named), "{refusal:?}");
            Ok(())
        })?;
        for statement in statements {
            let refusal = client.refusal(statement)?;
            ensure!(refusal.message.ends_with(&named), "{statement}: {refusal:?}");
        }
        client.run(&format!("CREATE KEYSPACE plain{node} WITH {REPLICATION}"))?;
        for mode in ["lww", "siblings"] {
            let table = format!("app.{mode}{node}");
            client.run(&format!(
                "CREATE TABLE {table} (k int PRIMARY KEY) WITH conflict = '{mode}'"
            ))?;
            cluster.wait_schema()?;
            cluster.nodes()[outdated]
                .client()?
                .run(&format!("INSERT INTO {table} (k) VALUES (1)"))?;
        }
    }

    upgrade(&mut cluster, outdated)?;
    settle("the first merge table", || cluster.define(&statements[..1]))?;
    cluster.define(&statements[1..])?;
    for node in cluster.nodes() {
        let mut client = node.client()?;
        client.run("UPDATE app.hits SET n = n + 1 WHERE k = 1")?;
        client.run("UPDATE app.by_default SET v = 1 WHERE k = 1")?;
    }
    let mut client = cluster.nodes()[outdated].client()?;
    assert_eq!(client.rows("SELECT n FROM app.hits")?.shown()?, ["3"]);
    assert_eq!(client.rows("SELECT v, conflicts(v) FROM app.by_default")?.shown()?, ["1 | []"]);
    cluster.finish()
}

/// Restarts a node with this release and with merge tables as its default.
fn upgrade(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.node(node).stop()?;
    cluster.node(node).replace_program(place::binary()?);
    cluster.node(node).set("tables.default_conflict=merge");
    cluster.node(node).start()?;
    cluster.wait_ready()?;
    wait_all_up(cluster)
}
