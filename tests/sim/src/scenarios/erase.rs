//! When an erasure is done, no family of any store has a value that was removed before it.
//!
//! ```text
//! 1. Tables of each conflict mode get values, with indexes and change logs.
//! 2. One node is cut off. The values are removed in every way, and others are written to expire.
//! 3. The node returns, and an erasure runs beside the clients. The seed picks what disturbs it.
//! 4. As soon as one node calls it done, all disks are searched.
//! ```
//!
//! These runs have no background repair, and half of them have no hints.

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::{join, try_join};
use harness::Consistency;
use harness::cql::Ask;
use server::node::AdminCall;
use server::store::engine::Family;
use server::upkeep::reclaim::erase::{EraseRecord, Step};
use tokio::time::sleep;

use super::{ALL, DOWN_AFTER, Testbed, copies_of_all};
use crate::host::NODES;
use crate::session::Session;
use crate::tables::KEYSPACE;
use crate::writer::Writer;

/// The seeds of this scenario.
pub(crate) const SEEDS: RangeInclusive<u64> = 14_000_001..=15_000_000;

const MODES: [&str; 3] = ["lww", "merge", "siblings"];

/// The number of values for each mode and removal.
const VALUES: usize = 2;

/// How every removed value begins, and how those begin that must stay.
const REMOVED: &str = "removed-";
const KEPT: &str = "kept-";

/// An undisturbed erasure takes about this time, and none may take longer than the other.
const USUAL_TIME: Duration = Duration::from_secs(16);
const ERASURE_MAX: Duration = Duration::from_mins(2);

const POLL_PAUSE: Duration = Duration::from_millis(100);

/// How a value is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removal {
    DeleteRow,
    DeleteRange,
    DeletePartition,
    Overwrite,
    Expire,
    DropColumn,
    Truncate,
    /// The control.
    Keep,
}

const REMOVALS: [Removal; 8] = [
    Removal::DeleteRow,
    Removal::DeleteRange,
    Removal::DeletePartition,
    Removal::Overwrite,
    Removal::Expire,
    Removal::DropColumn,
    Removal::Truncate,
    Removal::Keep,
];

/// A row with a value that occurs nowhere else.
struct Marked {
    mode: &'static str,
    removal: Removal,
    key: usize,
}

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let mut session = Session::new(0, testbed);
    create_tables(&mut session).await?;
    testbed.until_known(&ALL).await?;
    let rows = Marked::all(testbed.random.below(1_000));
    remove_values(testbed, &mut session, &rows).await?;
    for row in &rows {
        let value = row.value();
        ensure!(!search(testbed, &value).is_empty(), "the search does not find {value}");
    }

    let is_done = Cell::new(false);
    let load = async {
        while !is_done.get() {
            testbed.act_at_random(&mut clients[..2]).await;
            sleep(POLL_PAUSE * 5).await;
        }
    };
    let erasure = async {
        let outcome = try_join(erase_and_search(testbed), disturb(testbed)).await;
        is_done.set(true);
        outcome
    };
    join(erasure, load).await.0?;

    // This also repairs the writes that the disturbance has kept from a replica.
    testbed.pause(DOWN_AFTER).await;
    erase(testbed, 2).await?;
    session.disconnect();
    for row in rows.iter().filter(|row| row.removal == Removal::Keep) {
        let select = format!("SELECT v FROM {} WHERE k = {}", row.table(), row.key);
        let found = session.rows(&select, Consistency::All).await?.texts("v")?;
        if found != [row.value()] {
            testbed.ledger.record_violation(format!("{select} returns {found:?}"));
        }
    }
    Ok(())
}

impl Marked {
    fn all(first_key: usize) -> Vec<Self> {
        let mut rows = Vec::new();
        for mode in MODES {
            for removal in REMOVALS.repeat(VALUES) {
                // A siblings version keeps a dropped column, which the erasure only reports.
                if (mode, removal) != ("siblings", Removal::DropColumn) {
                    rows.push(Self { mode, removal, key: first_key + rows.len() });
                }
            }
        }
        rows
    }

    fn value(&self) -> String {
        let prefix = if self.removal == Removal::Keep { KEPT } else { REMOVED };
        format!("{prefix}{}-{:?}-{}.", self.mode, self.removal, self.key)
    }

    fn table(&self) -> String {
        let name = match self.removal {
            Removal::Truncate => "truncated",
            // With an index, any visit would drop a small value.
            Removal::Expire | Removal::DropColumn => "plain",
            _ => "indexed",
        };
        format!("{KEYSPACE}.{name}_{}", self.mode)
    }

    fn insert(&self) -> String {
        let column = if self.removal == Removal::DropColumn { "old" } else { "v" };
        let values = format!("({}, 1, '{}')", self.key, self.value());
        let using = if self.removal == Removal::Expire { " USING TTL 2" } else { "" };
        format!("INSERT INTO {} (k, c, {column}) VALUES {values}{using}", self.table())
    }

    /// Returns the statement that runs while a node is cut off, if the row has one.
    fn removal(&self) -> Option<String> {
        let table = self.table();
        let key = self.key;
        Some(match self.removal {
            Removal::DeleteRow => format!("DELETE FROM {table} WHERE k = {key} AND c = 1"),
            Removal::DeleteRange => format!("DELETE FROM {table} WHERE k = {key} AND c < 5"),
            Removal::DeletePartition => format!("DELETE FROM {table} WHERE k = {key}"),
            Removal::Overwrite => {
                // A condition replaces all siblings, and passes through the Paxos records.
                let condition = if self.mode == "siblings" { " IF EXISTS" } else { "" };
                format!("UPDATE {table} SET v = 'new' WHERE k = {key} AND c = 1{condition}")
            }
            // The repair then brings an expired value to the node, which logs it.
            Removal::Expire => self.insert(),
            Removal::DropColumn | Removal::Truncate | Removal::Keep => return None,
        })
    }
}

async fn create_tables(session: &mut Session) -> Result<()> {
    for mode in MODES {
        for name in ["indexed", "plain", "truncated"] {
            let table = format!("{KEYSPACE}.{name}_{mode}");
            let columns = "k int, c int, v text, old text, PRIMARY KEY (k, c)";
            let options = format!("conflict = '{mode}' AND cdc = true");
            let create = format!("CREATE TABLE IF NOT EXISTS {table} ({columns}) WITH {options}");
            session.define(&create).await?;
            if name != "plain" {
                session.define(&format!("CREATE INDEX IF NOT EXISTS ON {table} (v)")).await?;
            }
        }
    }
    Ok(())
}

async fn remove_values(testbed: &Testbed, session: &mut Session, rows: &[Marked]) -> Result<()> {
    for row in rows.iter().filter(|row| row.removal != Removal::Expire) {
        session.execute(&row.insert(), &Ask::at(Consistency::All)).await?;
    }
    for mode in MODES {
        session.define(&format!("TRUNCATE {KEYSPACE}.truncated_{mode}")).await?;
        session.define(&format!("ALTER TABLE {KEYSPACE}.plain_{mode} DROP IF EXISTS old")).await?;
    }
    testbed.until_known(&ALL).await?;
    let stale = testbed.pick(&ALL)?;
    session.pinned = Some((stale + 1) % NODES);
    testbed.part(&[stale], &ALL);
    testbed.pause(DOWN_AFTER).await;
    for statement in rows.iter().filter_map(Marked::removal) {
        // This retries at `QUORUM`. The coordinator may still forward a write to the lost node.
        session.define(&statement).await?;
    }
    sleep(Duration::from_secs(3)).await;
    testbed.join(&[stale], &ALL);
    Ok(())
}

/// Does nothing, cuts the power of a node or of all, isolates a node, or moves ring partitions.
async fn disturb(testbed: &Testbed) -> Result<()> {
    let node = testbed.pick(&ALL)?;
    sleep(testbed.random.up_to(USUAL_TIME)).await;
    match testbed.random.below(5) {
        0 => testbed.cut_power(&[node]).await?,
        1 => testbed.cut_power(&ALL).await?,
        2 => {
            testbed.part(&[node], &ALL);
            testbed.pause(DOWN_AFTER).await;
            testbed.join(&[node], &ALL);
        }
        3 => testbed.order(node, copies_of_all(2)),
        _ => {}
    }
    Ok(())
}

async fn erase_and_search(testbed: &Testbed) -> Result<()> {
    erase(testbed, 1).await?;
    if let Some(place) = search(testbed, REMOVED).first() {
        testbed.ledger.record_violation(format!("the erasure has left {place}"));
    }
    Ok(())
}

/// Begins the erasure with this number, and waits until any node calls it done.
async fn erase(testbed: &Testbed, number: u64) -> Result<()> {
    let deadline = turmoil::elapsed() + ERASURE_MAX;
    loop {
        let stored =
            |node| testbed.host(node).disk().content(Family::Local).remove(EraseRecord::KEY);
        let records = ALL.into_iter().filter_map(|node| EraseRecord::decode(&stored(node)?));
        let records: Vec<_> = records.filter(|record| record.number() == number).collect();
        if records.iter().any(|record| record.step == Step::Done) {
            let leftovers = records.iter().flat_map(|record| &record.leftovers).next();
            ensure!(leftovers.is_none(), "the erasure reports {leftovers:?}");
            return Ok(());
        }
        let left = deadline.checked_sub(turmoil::elapsed());
        left.with_context(|| format!("erasure {number} has not ended: {records:?}"))?;
        if records.is_empty() {
            // A node refuses as long as it takes a member for down.
            let begin = AdminCall::new(|services| {
                Box::pin(async move { drop(services.eraser.begin(None).await) })
            });
            testbed.host(testbed.pick(&ALL)?).call(begin);
            sleep(POLL_PAUSE * 10).await;
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Describes each key or value of any family of any node that contains `text`.
fn search(testbed: &Testbed, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for node in ALL {
        for family in Family::ALL {
            for (key, value) in testbed.host(node).disk().content(family) {
                let entry = [key, value].concat();
                let start = entry.windows(text.len()).position(|part| part == text.as_bytes());
                let rest =
                    start.and_then(|start| entry[start..].split(|byte| *byte == b'.').next());
                let shown = rest.map(String::from_utf8_lossy);
                found.extend(shown.map(|value| format!("{value} in {family:?} of node {node}")));
            }
        }
    }
    found
}
