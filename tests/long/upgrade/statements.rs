//! Statements keep working while a cluster is upgraded node by node.

use anyhow::{Result, bail, ensure};
use harness::cql::code::{OVERLOADED, UNPREPARED};
use harness::cql::{Batch, BatchStatement, blob_literal};
use harness::{Client, Cluster, Consistency, Node, Reply, log, place};

use super::{SECOND, released, wait_all_up};

const DELETE: &str = "DELETE FROM app.t WHERE k = -1";

fn connect(node: &Node) -> Result<Client> {
    let mut client = node.client()?;
    client.query("USE app")?;
    Ok(client)
}

fn prepare(client: &mut Client) -> Result<Vec<u8>> {
    match client.prepare(DELETE)? {
        Reply::Prepared(id) => Ok(id),
        other => bail!("{other:?}"),
    }
}

/// Executes a statement as drivers do: if it must be prepared again, its id must stay the same.
fn execute(client: &mut Client, id: &[u8]) -> Result<()> {
    let statements = vec![(BatchStatement::Prepared(id), Vec::new())];
    let batch = Batch { kind: 1, statements, level: Consistency::One, timestamp: None };
    let mut reply = client.batch(&batch)?;
    if matches!(&reply, Reply::Refused(refusal) if refusal.code == UNPREPARED) {
        ensure!(prepare(client)? == id, "the statement has another id");
        reply = client.batch(&batch)?;
    }
    ensure!(reply == Reply::Void, "{reply:?}");
    Ok(())
}

/// Replaces rows through an upgraded node, with a column unset. Returns how many were refused.
fn insert_with_unset(client: &mut Client, keys: std::ops::Range<usize>) -> Result<usize> {
    let mut refused = 0;
    for k in keys {
        let json = format!(r#"INSERT INTO t JSON '{{"k": {k}, "v": "new"}}' DEFAULT UNSET"#);
        client.run(&json)?;
        client.run(&format!("DELETE FROM t WHERE k = {k}"))?;
        client.run(&format!("INSERT INTO t (k, v, w) VALUES ({k}, 'old', 'kept')"))?;
        let select = format!("SELECT context(), w FROM t WHERE k = {k}");
        let context = blob_literal(client.rows(&select)?.bytes(0, "context()")?);
        match client.query(&format!("{json} USING CONTEXT {context}"))? {
            Reply::Void => {}
            Reply::Refused(refusal) if refusal.code == OVERLOADED => refused += 1,
            other => bail!("{other:?}"),
        }
        assert_eq!(client.rows(&select)?.texts("w")?, ["kept"]);
    }
    Ok(refused)
}

#[test]
fn statement_ids_and_unset_values_survive_a_rolling_upgrade() -> Result<()> {
    let (released, _directory) = released(SECOND)?;
    let builder = Cluster::builder("upgrade-statements").program(&released);
    let mut cluster = builder.listed(log::PEER_LOSS).start()?;
    cluster.define_app(
        1,
        &["CREATE TABLE app.t (k int PRIMARY KEY, v text, w text) WITH sloppy_quorum = false"],
    )?;
    let old_id = prepare(&mut connect(&cluster.nodes()[0])?)?;
    for upgraded in 0..3 {
        cluster.node(upgraded).stop()?;
        cluster.node(upgraded).replace_program(place::binary()?);
        cluster.node(upgraded).start()?;
        cluster.wait_ready()?;
        wait_all_up(&cluster)?;
        let mut client = connect(&cluster.nodes()[upgraded])?;
        execute(&mut client, &old_id)?;
        let is_mixed = upgraded < 2;
        assert_eq!(prepare(&mut client)? == old_id, is_mixed);
        let refused = insert_with_unset(&mut client, upgraded * 20..(upgraded + 1) * 20)?;
        assert_eq!(refused > 0, is_mixed);
        let counted = client.rows("SELECT writes FROM system_views.cluster_table_stats")?;
        assert_eq!(counted.count(), 1);
        assert_eq!(client.warnings().concat().contains("(earlier release)"), is_mixed);
    }
    cluster.finish()
}
