//! Limits, missing replicas and missing permissions. A refused transaction changes nothing.

use anyhow::{Result, ensure};
use harness::bank::wait_unlocked;
use harness::cql::code::{INVALID, UNAUTHORIZED, UNAVAILABLE};
use harness::{Client, Cluster, Consistency};

use super::{APPLIED, answer, batch, expect_state, only_row, result, start, transfer};
use crate::conditional::{self, MODES};

const TOO_LARGE: &str = "the limit is 1048576";

#[test]
fn a_transaction_beyond_a_limit_is_invalid() -> Result<()> {
    let table = "t (k int PRIMARY KEY, n int, pad text)";
    let cluster = conditional::start(Cluster::builder("transactions-limits"), &MODES, &[table])?;
    let client = &mut cluster.nodes()[0].client()?;
    // Two such rows fit into a transaction, and three do not.
    let large = "x".repeat(400 << 10);
    for mode in MODES {
        let insert = |k: usize, pad: &str| {
            format!("INSERT INTO {mode}.t (k, n, pad) VALUES ({k}, 0, '{pad}') IF NOT EXISTS")
        };
        let small: Vec<_> = (10..43).map(|k| insert(k, "")).collect();
        let large = [0, 1, 2].map(|k| insert(k, &large));
        expect_invalid(client, &small, "at most 32 CQL partitions")?;
        expect_invalid(client, &large, TOO_LARGE)?;
        let count = format!("SELECT count(*) FROM {mode}.t");
        assert_eq!(result(client, &count)?, "0");

        assert_eq!(result(client, &batch(&small[..32]))?, APPLIED);
        assert_eq!(result(client, &batch(&large[..2]))?, APPLIED);
        assert_eq!(result(client, &large[2])?, "true");
        assert_eq!(result(client, &count)?, "35");
    }

    let add =
        |mode: &str, k: usize| format!("UPDATE {mode}.t SET n = n + 1 WHERE k = {k} IF EXISTS");
    expect_invalid(client, &[add("lww", 10), add("merge", 10)], "several keyspaces")?;
    expect_invalid(client, &[10, 10, 11].map(|k| add("lww", k)), "combine them into one")?;
    // A write to a siblings table stores the whole row, whose size only its proposer learns.
    let growing = [0, 1, 2].map(|k| add("siblings", k));
    expect_invalid(client, &growing, TOO_LARGE)?;
    wait_unlocked(&cluster)?;
    for mode in MODES {
        assert_eq!(result(client, &format!("SELECT sum(n) FROM {mode}.t"))?, "0");
    }
    assert_eq!(result(client, &batch(&growing[..2]))?, APPLIED);
    cluster.finish()
}

fn expect_invalid(client: &mut Client, statements: &[String], phrase: &str) -> Result<()> {
    let refusal = answer(|| client.query(&batch(statements)))?.refusal()?;
    ensure!(refusal.code == INVALID && refusal.message.contains(phrase), "{refusal:?}");
    Ok(())
}

#[test]
fn a_transaction_needs_a_majority_and_the_replicas_of_its_level() -> Result<()> {
    let builder = Cluster::builder("transactions-outages").without_anti_entropy();
    let mut cluster = start(builder, &["lww"], 200)?;
    let mut client = cluster.nodes()[0].client()?;
    let mut send = |id: &str, level: Consistency| {
        answer(|| client.query_at(&batch(&transfer("lww", id)), level))
    };
    assert_eq!(only_row(send("1", Consistency::All)?)?, APPLIED);
    for mut replica in cluster.clients::<3>()? {
        let select = "SELECT balance FROM lww.accounts WHERE name IN ('ann', 'bob')";
        assert_eq!(replica.rows_at(select, Consistency::One)?.sorted()?, ["170", "30"]);
    }

    cluster.take_down(2)?;
    assert_eq!(only_row(send("2", Consistency::Quorum)?)?, APPLIED);
    let refusal = send("3", Consistency::All)?.refusal()?;
    assert_eq!((refusal.code, refusal.counts), (UNAVAILABLE, Some((3, 2))), "{refusal:?}");

    cluster.take_down(1)?;
    let refusal = send("4", Consistency::One)?.refusal()?;
    assert_eq!((refusal.code, refusal.counts), (UNAVAILABLE, Some((2, 1))), "{refusal:?}");

    cluster.rejoin_all()?;
    wait_unlocked(&cluster)?;
    expect_state(&mut cluster.nodes()[2].client()?, "lww", [140, 60], 2)?;
    cluster.finish()
}

#[test]
fn each_written_table_needs_modify_and_a_checked_one_only_select() -> Result<()> {
    let builder = Cluster::builder("transactions-permissions").nodes(1).secured();
    let cluster = start(builder, &["lww"], 30)?;
    let limits = "CREATE TABLE lww.limits (name text PRIMARY KEY)";
    cluster.define(&[limits, "CREATE USER u WITH PASSWORD 'p'"])?;
    let node = &cluster.nodes()[0];
    let mut admin = node.client()?;
    let mut user = Client::log_in(node.address(), "u", "p")?;
    let needed = [
        "SELECT ON lww.accounts",
        "MODIFY ON lww.accounts",
        "SELECT ON lww.transfers",
        "MODIFY ON lww.transfers",
        "SELECT ON lww.limits",
    ];
    needed.iter().try_for_each(|permission| admin.run(&format!("GRANT {permission} TO u")))?;
    let checks =
        ["ann", "bob"].map(|name| format!("CHECK lww.limits WHERE name = '{name}' IF NOT EXISTS"));
    let checked_transfer = batch(&[&transfer("lww", "1")[..], &checks[..]].concat());
    for permission in needed {
        admin.run(&format!("REVOKE {permission} FROM u"))?;
        assert_eq!(user.refusal(&checked_transfer)?.code, UNAUTHORIZED, "without {permission}");
        admin.run(&format!("GRANT {permission} TO u"))?;
    }
    expect_state(&mut admin, "lww", [30, 0], 0)?;
    assert_eq!(result(&mut user, &batch(&checks))?, APPLIED);
    admin.run("REVOKE SELECT ON lww.transfers FROM u")?;
    let blind = [checks[0].clone(), "DELETE FROM lww.transfers WHERE id = 1".to_owned()];
    assert_eq!(user.refusal(&batch(&blind))?.code, UNAUTHORIZED);
    admin.run("GRANT SELECT ON lww.transfers TO u")?;
    assert_eq!(result(&mut user, &checked_transfer)?, APPLIED);
    expect_state(&mut admin, "lww", [0, 30], 1)?;
    cluster.finish()
}
