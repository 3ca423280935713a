//! A read with `IN` finds the latest rows of every key, although its coordinator is stale.
//!
//! ```text
//! 1. The disk of the reader's coordinator is full, so it misses a write of all keys.
//! 2. The reader asks for all keys at QUORUM, and must get that write, in the order of the keys.
//! ```

use anyhow::{Context as _, Result, bail};
use harness::{Consistency, Reply};
use server::store::simulated::Room;

use super::Testbed;
use crate::host::NODES;
use crate::session::{Session, accepted};
use crate::tables::KEYSPACE;

const KEYS: usize = 12;

/// The end of the statement, the clustering keys of each CQL partition, and the number of rows.
const QUERIES: [(&str, &[usize], usize); 4] = [
    ("", &[0, 1, 2], 3 * KEYS),
    ("AND c IN (0, 2) LIMIT 15", &[0, 2], 15),
    ("AND c > 0 PER PARTITION LIMIT 1", &[1], KEYS),
    ("AND v >= 0 LIMIT 20 ALLOW FILTERING", &[0, 1, 2], 20),
];

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let (mut writer, table) = (Session::new(0, testbed), format!("{KEYSPACE}.many_keys"));
    let create = format!(
        "CREATE TABLE IF NOT EXISTS {table} (k int, c int, v int, PRIMARY KEY (k, c)) \
         WITH conflict = 'lww' AND sloppy_quorum = false"
    );
    writer.define(&create).await?;
    testbed.until_known(&(0..NODES).collect::<Vec<_>>()).await?;
    let keys = (0..KEYS).map(|it| it.to_string()).collect::<Vec<_>>().join(", ");
    for (round, (rest, rows, count)) in QUERIES.into_iter().enumerate() {
        let mut reader = Session::new(1, testbed);
        let stale = reader.connect().await.context("the coordinator is unreachable")?;
        writer.pinned = Some((stale + 1) % NODES);
        let other = writer.connect().await.context("the coordinator is unreachable")?;
        testbed.host(stale).set_room(Room::ReserveOnly);
        let update = format!(
            "UPDATE {table} USING TIMESTAMP {round} SET v = {round} \
             WHERE k IN ({keys}) AND c IN (0, 1, 2)"
        );
        let written = writer.query(other, &update, Consistency::Quorum).await;
        let select = format!("SELECT 100 * k + 10 * c + v FROM {table} WHERE k IN ({keys}) {rest}");
        let found = reader.query(stale, &select, Consistency::Quorum).await;
        testbed.host(stale).set_room(Room::Ample);
        accepted(written).context(update)?;
        let Reply::Rows(found) = accepted(found)? else { bail!("no rows: {select}") };
        let all = (0..KEYS).flat_map(|k| rows.iter().map(move |c| 100 * k + 10 * c + round));
        let found = found.shown()?;
        if found != all.take(count).map(|it| it.to_string()).collect::<Vec<_>>() {
            testbed
                .ledger
                .record_violation(format!("{select} has missed write {round}: {found:?}"));
        }
    }
    Ok(())
}
