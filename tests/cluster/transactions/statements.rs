//! What a transaction writes and returns.

use anyhow::{Result, ensure};
use harness::bank::wait_unlocked;
use harness::changes::Consumer;
use harness::cluster::settle_at;
use harness::cql::{Batch, BatchStatement, opcode};
use harness::{Client, Cluster, Consistency, Reply, admin};

use super::{APPLIED, answer, batch, expect_state, only_row, result, start, transfer};
use crate::conditional::MODES;

const COMMITTED: &str = "starling_transactions_committed_total";

/// A way to send the transfer with an id in a keyspace.
type Request = fn(&mut Client, &str, i32) -> Result<Reply>;

/// With four nodes, some coordinators are not replicas of all partitions.
#[test]
fn every_coordinator_transfers_once_in_every_kind_of_request_and_table() -> Result<()> {
    let cluster = start(Cluster::builder("transactions").nodes(4), &MODES, 1_000)?;
    let mut clients: [Client; 4] = cluster.clients()?;
    let requests: [Request; 3] = [as_text, as_prepared, as_protocol_batch];
    for mode in MODES {
        let mut id = 0;
        for node in 0..4 {
            let next = (node + 1) % 4;
            for send in requests {
                id += 1;
                assert_eq!(only_row(answer(|| send(&mut clients[node], mode, id))?)?, APPLIED);
                expect_state(&mut clients[next], mode, [1_000 - 30 * id, 30 * id], id)?;
                let repeated = answer(|| send(&mut clients[next], mode, id))?;
                assert_eq!(only_row(repeated)?, "false | [2]");
            }
        }
        expect_state(&mut clients[0], mode, [640, 360], 12)?;
    }
    assert_eq!(cluster.total(COMMITTED)?, 36);
    cluster.finish()
}

fn as_text(client: &mut Client, keyspace: &str, id: i32) -> Result<Reply> {
    client.query(&batch(&transfer(keyspace, &id.to_string())))
}

fn as_prepared(client: &mut Client, keyspace: &str, id: i32) -> Result<Reply> {
    let prepared = client.prepared_id(&batch(&transfer(keyspace, "?")))?;
    let mut body = u16::try_from(prepared.len())?.to_be_bytes().to_vec();
    body.extend(prepared);
    body.extend(Consistency::Quorum.code().to_be_bytes());
    // The flag for values, their number, and the length of the only one.
    body.extend([1, 0, 1, 0, 0, 0, 4]);
    body.extend(id.to_be_bytes());
    client.exchange(opcode::EXECUTE, &body)
}

/// The batch is logged for even ids, and unlogged for odd ones.
fn as_protocol_batch(client: &mut Client, keyspace: &str, id: i32) -> Result<Reply> {
    let [debit, credit, insert] = transfer(keyspace, "?");
    let credit = client.prepared_id(&credit)?;
    let insert = client.prepared_id(&insert)?;
    let statements = vec![
        (BatchStatement::Text(&debit), Vec::new()),
        (BatchStatement::Prepared(&credit), Vec::new()),
        (BatchStatement::Prepared(&insert), vec![Some(id.to_be_bytes().to_vec())]),
    ];
    let kind = u8::try_from(id % 2)?;
    client.batch(&Batch { kind, statements, level: Consistency::Quorum, timestamp: None })
}

#[test]
fn the_result_names_all_false_conditions_and_nothing_changes() -> Result<()> {
    let cluster = start(Cluster::builder("transactions-failed"), &MODES, 30)?;
    let mut client = cluster.nodes()[0].client()?;
    for mode in MODES {
        // Each statement has a condition that holds, and one that does not.
        let update = format!("UPDATE {mode}.accounts SET balance = 7 WHERE name = 'ann' IF");
        let check = format!("CHECK {mode}.accounts WHERE name = 'bob' IF");
        let write = format!("UPDATE {mode}.transfers SET done = true WHERE id = 1 IF");
        let absent = format!("CHECK {mode}.transfers WHERE id = 2 IF");
        let choices = [
            (update, ["balance = 30", "balance > 30"]),
            (check, ["balance = 0", "NOT EXISTS"]),
            (write, ["done = null", "EXISTS"]),
            (absent, ["NOT EXISTS", "EXISTS"]),
        ];
        // Each bit makes one condition false. The last batch has none.
        for bits in (0..16_usize).rev() {
            expect_state(&mut client, mode, [30, 0], 0)?;
            let mut statements = vec![format!("INSERT INTO {mode}.transfers (id) VALUES (3)")];
            let mut failed = Vec::new();
            for (bit, (statement, conditions)) in choices.iter().enumerate() {
                let choice = (bits >> bit) & 1;
                failed.extend((choice == 1).then_some(statements.len()));
                statements.push(format!("{statement} {}", conditions[choice]));
            }
            let expected = format!("{} | {failed:?}", failed.is_empty());
            assert_eq!(result(&mut client, &batch(&statements))?, expected, "{mode}");
        }
        expect_state(&mut client, mode, [7, 0], 2)?;
    }
    wait_unlocked(&cluster)?;
    cluster.finish()
}

/// One transaction writes a table of each mode.
#[test]
fn indexes_and_change_streams_get_only_the_committed_rows() -> Result<()> {
    let cluster = Cluster::builder("transactions-derived").start_app(&[])?;
    let [mut writer, mut reader, _] = cluster.clients()?;
    let mut consumers = Vec::new();
    for mode in MODES {
        let table = format!(
            "CREATE TABLE app.{mode} (k int PRIMARY KEY, v text) \
             WITH conflict = '{mode}' AND cdc = true"
        );
        cluster.define(&[&table, &format!("CREATE INDEX ON app.{mode} (v)")])?;
        consumers.push(Consumer::new(mode, "k, v").start(&mut writer)?);
    }
    let insert = |mode: &str, k: usize| {
        format!("INSERT INTO app.{mode} (k, v) VALUES ({k}, 'new') IF NOT EXISTS")
    };
    assert_eq!(result(&mut writer, &batch(&MODES.map(|mode| insert(mode, 1))))?, APPLIED);
    let refused = [insert("siblings", 2), insert("lww", 2), insert("merge", 2), insert("lww", 1)];
    assert_eq!(result(&mut writer, &batch(&refused))?, "false | [3]");
    for consumer in &mut consumers {
        consumer.expect(&mut reader, &["upsert | 1 | new"])?;
        let search = format!("SELECT k FROM app.{} WHERE v = 'new'", consumer.table);
        settle_at("the index", ["1"], || reader.rows(&search)?.shown())?;
    }
    cluster.finish()
}

/// The decision groups are a change of the metadata, so its epoch shows when they are added.
#[test]
fn only_the_first_transaction_adds_decision_groups_and_each_is_counted() -> Result<()> {
    let cluster = start(Cluster::builder("transactions-first").nodes(1), &["lww"], 60)?;
    let mut client = cluster.nodes()[0].client()?;
    let epoch = || admin::status(cluster.addresses()[0]).map(|status| status.epoch);
    let before = epoch()?;
    let one_partition =
        ["UPDATE lww.accounts SET balance = 0 WHERE name = 'bob' IF EXISTS".to_owned()];
    assert_eq!(result(&mut client, &batch(&one_partition))?, "true");
    client.run("BEGIN BATCH DELETE FROM lww.transfers WHERE id IN (8, 9); APPLY BATCH")?;
    assert_eq!(epoch()?, before);
    for event in ["committed", "restarted", "recovered"] {
        assert_eq!(cluster.total(&format!("starling_transactions_{event}_total"))?, 0);
    }

    let applied = cluster.total("starling_conditional_applied_total")?;
    for (id, expected) in [(1, APPLIED), (2, APPLIED), (3, "false | [0]")] {
        let reply = answer(|| as_text(&mut client, "lww", id))?;
        let Reply::Rows(rows) = &reply else { panic!("{reply:?}") };
        ensure!(rows.columns == ["[applied]", "[failed]"], "{rows:?}");
        assert_eq!(only_row(reply)?, expected);
        assert_eq!(epoch()?, before + 1);
    }
    assert_eq!(cluster.total(COMMITTED)?, 2);
    assert_eq!(cluster.total("starling_conditional_applied_total")?, applied + 2);
    cluster.finish()
}
