//! One node whose clock is far ahead destroys no live data.
//!
//! ```text
//! 1. Tables of each conflict mode, with one replica and with three, get a row that lives for an
//!    hour and one that expires at once. Small values would be purged, and large ones dropped.
//! 2. The clock of their first replica jumps a day ahead. In every other run the node restarts too.
//! 3. After several purge ages, every replica must still have the same bytes of the live rows.
//! 4. The clock is corrected. The expired rows must now be purged.
//! ```

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use harness::Consistency;
use harness::cql::Ask;
use schema::RowKey;
use tokio::time::sleep;

use super::{PURGE_AGE, Testbed};
use crate::copies;
use crate::host::NODES;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

const DAY_US: i64 = 86_400_000_000;

/// The keyspace with one replica.
const SINGLE: &str = "single";

/// The longest time from the correction of the clock to the purge.
const PURGED_AFTER: Duration = Duration::from_secs(40);

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let mut session = Session::new(0, testbed);
    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}";
    let create = format!("CREATE KEYSPACE IF NOT EXISTS {SINGLE} WITH replication = {replication}");
    session.define(&create).await?;
    let outcome = write_and_jump(testbed, &mut session).await;
    session.define(&format!("DROP KEYSPACE IF EXISTS {SINGLE}")).await?;
    outcome
}

async fn write_and_jump(testbed: &Testbed, session: &mut Session) -> Result<()> {
    let (partition, [ahead, ..]) = testbed.any_partition()?;
    let [(_, live), (_, expired)] =
        testbed.rows_of(&[Table::Flock], partition, 2)?[..].try_into()?;
    for (keyspace, len) in [(KEYSPACE, 1), (KEYSPACE, 100), (SINGLE, 1), (SINGLE, 100)] {
        for conflict in ["lww", "merge", "siblings"] {
            let (table, v) = (format!("{keyspace}.{conflict}_{len}"), "v".repeat(len));
            let definition = format!("(k int PRIMARY KEY, v text) WITH conflict = '{conflict}'");
            let create = format!("CREATE TABLE IF NOT EXISTS {table} {definition}");
            session.define(&create).await?;
            for (k, ttl) in [(live, 3_600), (expired, 1)] {
                let text =
                    format!("INSERT INTO {table} (k, v) VALUES ({k}, '{v}') USING TTL {ttl}");
                session.execute(&text, &Ask::at(Consistency::All)).await?;
            }
        }
    }

    let (before, host) = (stored(testbed, live), testbed.host(ahead));
    host.jump(DAY_US);
    if testbed.random.below(2) == 0 {
        host.request_power_cut();
    }
    sleep(PURGE_AGE * 3).await;
    host.jump(-DAY_US);
    let after = stored(testbed, live);
    if let lost @ 1.. = before.iter().filter(|copy| !after.contains(copy)).count() {
        testbed
            .ledger
            .record_violation(format!("one clock has destroyed {lost} copies of live rows"));
    }
    let purged = testbed.until_at_most(PURGED_AFTER, || stored(testbed, expired).is_empty()).await;
    if purged.is_none() {
        testbed.ledger.record_violation("purging has not resumed with the right clock".to_owned());
    }
    Ok(())
}

/// Returns the node, the key and the value of each stored row with the partition key `k`.
fn stored(testbed: &Testbed, k: usize) -> Vec<(u8, (Bytes, Bytes))> {
    let k = i32::try_from(k).expect("the key fits in i32").to_be_bytes();
    let has_k = |key: &Bytes| RowKey::read(key.clone()).is_ok_and(|it| it.partition_key() == k);
    let rows = |node| copies::rows(testbed.host(node)).into_iter().map(move |row| (node, row));
    (0..NODES).flat_map(rows).filter(|(_, (key, _))| has_k(key)).collect()
}
