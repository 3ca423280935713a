//! Conditional statements and indexes are refused until every node can take part in them.

use anyhow::{Result, ensure};
use starling_tests::cluster::settle;
use starling_tests::cql::code::OVERLOADED;
use starling_tests::{Cluster, Consistency, log, place};

use super::{SECOND, UPGRADE_FIRST, released, wait_all_up};

const INDEX: &str = "CREATE INDEX ON app.t (v)";
const INSERT: &str = "INSERT INTO app.t (k) VALUES (1) IF NOT EXISTS";

#[test]
fn a_cluster_with_an_outdated_node_refuses_conditions_and_indexes_and_names_the_node() -> Result<()>
{
    let (released, _directory) = released(SECOND)?;
    let builder = Cluster::builder("upgrade-conditional").program(&released);
    let builder = builder.listed(log::PEER_LOSS).listed(&[UPGRADE_FIRST]);
    let mut cluster = builder.set("cluster.nodes_min=3").build()?;
    for node in 0..2 {
        cluster.node(node).replace_program(place::binary()?);
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    wait_all_up(&cluster)?;
    cluster.define_app(3, &["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;

    let named = format!("{UPGRADE_FIRST} {}:{}", cluster.addresses()[2], place::INTERNODE_PORT);
    let read = ("SELECT k FROM app.t WHERE k = 1", Consistency::Serial);
    for node in &cluster.nodes()[..2] {
        let mut client = node.client()?;
        for (statement, level) in [(INSERT, Consistency::Quorum), read] {
            let refusal = client.refusal_at(statement, level)?;
            let is_named = refusal.code == OVERLOADED && refusal.message.contains(&named);
            ensure!(is_named, "{statement}: {refusal:?}");
        }
        let refusal = client.refusal(INDEX)?;
        ensure!(refusal.message.contains(&named), "{refusal:?}");
    }

    cluster.node(2).stop()?;
    cluster.node(2).replace_program(place::binary()?);
    cluster.node(2).start()?;
    cluster.wait_ready()?;
    wait_all_up(&cluster)?;
    let mut client = cluster.node(0).client()?;
    assert_eq!(settle("the first condition", || client.rows(INSERT))?.shown()?, ["true"]);
    settle("the first index", || client.run(INDEX))?;
    cluster.finish()
}
