//! A write replaces exactly the siblings that its read returned.
//!
//! ```text
//! 1. A B C are the replicas. A misses all siblings of a row, because its disk is full.
//! 2. The client reads some of them through B, with an index, a filter or a limit.
//! 3. It writes with that context through A, through B, or through a node that must forward the
//!    write. It does so with each kind of statement, alone and in a logged batch.
//! ```

use std::time::Duration;

use anyhow::Result;
use harness::cql::{Ask, blob_literal};
use harness::{Consistency, Rows};
use server::store::simulated::Room;

use super::{Testbed, non_replica};
use crate::host::NODES;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

const SIBLINGS: [&str; 3] = ["a", "b", "c"];

/// What follows the restriction of the partition key.
const READS: [&str; 5] = [
    "AND v = 'b'",
    "AND w > 'a' ALLOW FILTERING",
    "AND c = 0 AND w = 'a' ALLOW FILTERING",
    "LIMIT 2",
    "PER PARTITION LIMIT 1",
];

/// Each adds the version `x`, except for the DELETE.
const WRITES: [&str; 3] = [
    "INSERT INTO $table (k, c, v) VALUES ($k, 0, 'x') USING CONTEXT $context",
    "UPDATE $table USING CONTEXT $context SET v = 'x', w = 'x' WHERE k = $k AND c = 0",
    "DELETE FROM $table USING CONTEXT $context WHERE k = $k AND c = 0",
];

/// The time for the last replica to get a write, or to refuse it.
const REPLICATED_AFTER: Duration = Duration::from_millis(100);

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let (session, table) = (&mut Session::new(0, testbed), format!("{KEYSPACE}.partly_read"));
    let columns = "(k int, c int, v text, w text, PRIMARY KEY (k, c))";
    for definition in [
        format!("CREATE TABLE IF NOT EXISTS {table} {columns} WITH conflict = 'siblings'"),
        format!("CREATE INDEX IF NOT EXISTS ON {table} (v) USING 'sai'"),
    ] {
        session.define(&definition).await?;
        testbed.until_known(&(0..NODES).collect::<Vec<_>>()).await?;
    }
    let (partition, replicas @ [stale, fresh, _]) = testbed.any_partition()?;
    let coordinators = [stale, fresh, non_replica(replicas)];
    let logged = WRITES.map(|write| {
        format!("BEGIN BATCH {write}; INSERT INTO $table (k, c) VALUES (0, $k); APPLY BATCH")
    });
    let writes = WRITES.into_iter().chain(logged.iter().map(String::as_str));
    let cases: Vec<_> = writes.flat_map(|write| coordinators.map(|node| (write, node))).collect();
    let keys = testbed.rows_of(&[Table::Flock], partition, cases.len())?;
    for ((write, coordinator), (_, k)) in cases.into_iter().zip(keys) {
        session.pinned = Some(fresh);
        testbed.host(stale).set_room(Room::ReserveOnly);
        let read = read_some_siblings(testbed, session, &table, k).await;
        testbed.host(stale).set_room(Room::Ample);
        let read = read?;
        let context = read.bytes(0, "context()")?;
        let returned = read.texts("v")?;
        let write = write.replace("$table", &table).replace("$k", &k.to_string());
        let write = write.replace("$context", &blob_literal(context));
        session.pinned = Some(coordinator);
        session.execute(&write, &Ask::at(Consistency::Quorum)).await?;

        let select = format!("SELECT v FROM {table} WHERE k = {k}");
        let mut left = session.rows(&select, Consistency::All).await?.texts("v")?;
        left.sort();
        let unread = SIBLINGS.into_iter().filter(|v| !returned.iter().any(|it| it == v));
        if left != unread.chain(write.contains("'x'").then_some("x")).collect::<Vec<_>>() {
            testbed.ledger.record_violation(format!(
                "a write has not replaced exactly what was read: {returned:?} of {SIBLINGS:?} were \
                 read, and {left:?} are left by {write}"
            ));
        }
    }
    Ok(())
}

/// Writes the siblings of a row, and reads some of them.
async fn read_some_siblings(
    testbed: &Testbed,
    session: &mut Session,
    table: &str,
    k: usize,
) -> Result<Rows> {
    for v in SIBLINGS {
        let insert = format!("INSERT INTO {table} (k, c, v, w) VALUES ({k}, 0, '{v}', '{v}')");
        session.execute(&insert, &Ask::at(Consistency::Quorum)).await?;
    }
    testbed.pause(REPLICATED_AFTER).await;
    let clauses = READS[testbed.random.below(READS.len())];
    let select = format!("SELECT context(), v FROM {table} WHERE k = {k} {clauses}");
    session.rows(&select, Consistency::One).await
}
