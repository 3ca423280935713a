//! Transactions, as clients see them: batches with conditions that span several CQL partitions.
//!
//! Three nodes with replication factor 3, unless a test says otherwise.

mod clients;
mod load;
mod refusals;
mod statements;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::cluster::Builder;
use harness::cql::code::OVERLOADED;
use harness::{Client, Cluster, Reply, wait};

use crate::conditional;

const TABLES: [&str; 2] = [
    "accounts (name text PRIMARY KEY, balance int)",
    "transfers (id int PRIMARY KEY, done boolean)",
];

const APPLIED: &str = "true | []";

/// How long a request may be `Overloaded` on a busy machine.
const LIMIT: Duration = Duration::from_mins(2);

/// Starts a cluster with a keyspace for each mode, in which Ann has `balance` and Bob has nothing.
fn start(builder: Builder, modes: &[&str], balance: i32) -> Result<Cluster> {
    let cluster = conditional::start(builder, modes, &TABLES)?;
    let mut client = cluster.nodes()[0].client()?;
    for mode in modes {
        for row in [format!("'ann', {balance}"), "'bob', 0".to_owned()] {
            let insert =
                format!("INSERT INTO {mode}.accounts (name, balance) VALUES ({row}) IF NOT EXISTS");
            assert_eq!(result(&mut client, &insert)?, "true");
        }
    }
    Ok(cluster)
}

/// Returns the statements that transfer 30 from Ann to Bob. `id` is a number or a bind marker.
fn transfer(keyspace: &str, id: &str) -> [String; 3] {
    let update = format!("UPDATE {keyspace}.accounts SET balance = balance");
    [
        format!("{update} - 30 WHERE name = 'ann' IF balance >= 30"),
        format!("{update} + 30 WHERE name = 'bob' IF EXISTS"),
        format!("INSERT INTO {keyspace}.transfers (id, done) VALUES ({id}, true) IF NOT EXISTS"),
    ]
}

fn batch(statements: &[String]) -> String {
    format!("BEGIN BATCH {}; APPLY BATCH", statements.join("; "))
}

/// Repeats a request while it is `Overloaded`, which means that nothing was written.
fn answer(mut send: impl FnMut() -> Result<Reply>) -> Result<Reply> {
    wait::until("an answer other than Overloaded", LIMIT, || {
        let reply = send()?;
        let is_overloaded = matches!(&reply, Reply::Refused(error) if error.code == OVERLOADED);
        Ok((!is_overloaded).then_some(reply))
    })
}

/// Executes a statement at QUORUM, and formats the only row of its result.
fn result(client: &mut Client, statement: &str) -> Result<String> {
    only_row(answer(|| client.query(statement))?)
}

fn only_row(reply: Reply) -> Result<String> {
    let rows = match reply {
        Reply::Rows(rows) => rows.shown()?,
        other => bail!("expected a row, got {other:?}"),
    };
    ensure!(rows.len() == 1, "expected one row, got {rows:?}");
    Ok(rows.concat())
}

/// Checks the balances of Ann and Bob and the number of transfers, at QUORUM.
fn expect_state(client: &mut Client, keyspace: &str, balances: [i32; 2], ids: i32) -> Result<()> {
    let accounts = client.rows(&format!("SELECT name, balance FROM {keyspace}.accounts"))?;
    let [ann, bob] = balances;
    assert_eq!(accounts.sorted()?, [format!("ann | {ann}"), format!("bob | {bob}")], "{keyspace}");
    let transfers = client.rows(&format!("SELECT id FROM {keyspace}.transfers"))?;
    assert_eq!(transfers.count(), usize::try_from(ids)?, "{keyspace}");
    Ok(())
}
