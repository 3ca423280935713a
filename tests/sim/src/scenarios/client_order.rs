//! The writes of one client end in the order in which it sent them, at the drivers' default level.
//!
//! ```text
//! 1. The client writes over many connections without waiting, and each statement is delayed at
//!    random. Its clock may be an hour off, and the nodes' clocks differ. A merge table must end up
//!    like a last-write-wins table.
//! 2. A replica's disk is slow. The client inserts rows into a siblings table, and deletes each
//!    through that replica as soon as the INSERT is acknowledged. No row may be left.
//! ```

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use harness::Consistency;
use harness::cql::Ask;
use harness::pipelined::{self, COLUMNS, TABLE};
use tokio::time::sleep;

use super::Testbed;
use crate::host::NODES;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

const CONNECTIONS: u8 = 16;
const STATEMENTS: usize = 240;

/// The longest time between a statement's timestamp and its sending.
const DELAY_MAX: Duration = Duration::from_millis(80);

/// The extra latency of a slow disk. It exceeds the time from one statement to the next.
const SLOW_DISK: Duration = Duration::from_millis(150);

/// The time for the last replica to get a write.
const REPLICATED_AFTER: Duration = Duration::from_millis(300);

const HOUR_US: i64 = 3_600_000_000;

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let mut sessions: Vec<_> =
        (0..CONNECTIONS).map(|it| Session::named(it, "loader", testbed)).collect();
    let [merge, lww, siblings] =
        ["merge", "lww", "siblings"].map(|it| (it, format!("{KEYSPACE}.as_{it}")));
    for (conflict, table) in [&merge, &lww, &siblings] {
        let create =
            format!("CREATE TABLE IF NOT EXISTS {table} {COLUMNS} WITH conflict = '{conflict}'");
        sessions[0].define(&create).await?;
    }
    testbed.until_known(&(0..NODES).collect::<Vec<_>>()).await?;

    let draw = |number| pipelined::statement(number, |bound| testbed.random.below(bound));
    let statements: Vec<_> = (0..STATEMENTS).map(draw).collect();
    let skew_us = [-HOUR_US, 0, HOUR_US][testbed.random.below(3)];
    let merged = pipeline(testbed, &mut sessions, &statements, &merge.1, skew_us).await?;
    let latest = pipeline(testbed, &mut sessions, &statements, &lww.1, 0).await?;
    let latest: Vec<_> = latest.iter().map(|row| pipelined::with_sorted_list(row)).collect();
    if merged != latest {
        let difference = merged.iter().zip(&latest).find(|(one, other)| one != other);
        testbed
            .ledger
            .record_violation(format!("one client's writes were reordered: {difference:?}"));
    }
    delete_after_insert(testbed, &mut sessions[0], &siblings.1).await
}

/// Executes the statements on a table, and returns its rows.
async fn pipeline(
    testbed: &Testbed,
    sessions: &mut [Session],
    statements: &[String],
    table: &str,
    skew_us: i64,
) -> Result<Vec<String>> {
    let (first_us, step) = (testbed.host(0).wall_us() + skew_us, sessions.len());
    let connections = sessions.iter_mut().enumerate().map(async |(first, session)| {
        for (timestamp_us, statement) in (first_us..).zip(statements).skip(first).step_by(step) {
            sleep(testbed.random.up_to(DELAY_MAX)).await;
            write(session, &statement.replace(TABLE, table), Some(timestamp_us)).await?;
        }
        Ok(())
    });
    join_all(connections).await.into_iter().collect::<Result<()>>()?;
    rows_of(&mut sessions[0], table).await
}

async fn delete_after_insert(testbed: &Testbed, session: &mut Session, table: &str) -> Result<()> {
    let (partition, [fast, slow, _]) = testbed.any_partition()?;
    let keys = testbed.rows_of(&[Table::Flock], partition, 2)?;
    testbed.slow_down(&[slow], SLOW_DISK);
    for ((_, k), rows) in keys.into_iter().zip([" AND c = 0", ""]) {
        session.pinned = Some(fast);
        write(session, &format!("INSERT INTO {table} (k, c) VALUES ({k}, 0)"), None).await?;
        session.pinned = Some(slow);
        write(session, &format!("DELETE FROM {table} WHERE k = {k}{rows}"), None).await?;
    }
    testbed.slow_down(&[slow], Duration::ZERO);
    let left = rows_of(session, table).await?;
    if !left.is_empty() {
        testbed
            .ledger
            .record_violation(format!("a DELETE has missed the INSERT before it: {left:?}"));
    }
    Ok(())
}

async fn write(session: &mut Session, statement: &str, timestamp_us: Option<i64>) -> Result<()> {
    let ask = Ask { timestamp_us, ..Ask::at(Consistency::LocalOne) };
    session.execute(statement, &ask).await.map(drop)
}

async fn rows_of(session: &mut Session, table: &str) -> Result<Vec<String>> {
    sleep(REPLICATED_AFTER).await;
    session.rows(&format!("SELECT * FROM {table}"), Consistency::All).await?.shown()
}
