//! Entries with a TTL, as the rows of a time series or as the elements of a map in one living row.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::cql::blob_literal;
use harness::{TestRng, wait};

use super::report::Size;
use super::session::Session;
use super::{Workload, int_set};

pub(super) const SETUP: &[&str] = &[
    "CREATE TABLE soak.series (sensor int, id int, value blob, PRIMARY KEY (sensor, id)) \
     WITH conflict = 'lww'",
    "CREATE TABLE soak.users (user int PRIMARY KEY, name text, sessions map<int, blob>) \
     WITH conflict = 'lww'",
    "INSERT INTO soak.users (user, name) VALUES (0, 'alice')",
    "CREATE TABLE soak.members (user int PRIMARY KEY, name text, sessions map<int, blob>) \
     WITH conflict = 'merge'",
    "INSERT INTO soak.members (user, name) VALUES (0, 'alice')",
];

const TTL: Duration = Duration::from_secs(10);

/// Allows for expiry times in whole seconds.
const MARGIN: Duration = Duration::from_secs(2);

/// All entries are read after this many writes.
const READ_EVERY: i32 = 5;

/// Where the entries are stored.
#[derive(Clone, Copy)]
pub(super) enum Layout {
    TimeSeries,
    LwwMap,
    MergeMap,
}

/// Writes entries with ascending ids, and checks that exactly the unexpired ones are returned.
pub(super) struct Expiring {
    layout: Layout,
    random: TestRng,
    /// The acknowledged entries that may not have expired yet, oldest first.
    entries: VecDeque<Entry>,
    /// The id of the next entry. A failed write is repeated with the same id.
    next: i32,
}

/// An entry whose TTL began between `sent` and `acknowledged`.
struct Entry {
    id: i32,
    sent: Instant,
    acknowledged: Instant,
}

impl Layout {
    fn table(self) -> &'static str {
        match self {
            Self::TimeSeries => "series",
            Self::LwwMap => "users",
            Self::MergeMap => "members",
        }
    }
}

impl Expiring {
    pub(super) fn new(layout: Layout, random: TestRng) -> Self {
        Self { layout, random, entries: VecDeque::new(), next: 0 }
    }

    fn next_statement(&mut self) -> String {
        let (id, ttl, table) = (self.next, TTL.as_secs(), self.layout.table());
        let mut value = |length| blob_literal(&self.random.bytes(length));
        match self.layout {
            Layout::TimeSeries => format!(
                "INSERT INTO soak.{table} (sensor, id, value) VALUES (0, {id}, {}) USING TTL {ttl}",
                value(2048)
            ),
            Layout::LwwMap | Layout::MergeMap => format!(
                "UPDATE soak.{table} USING TTL {ttl} SET sessions[{id}] = {} WHERE user = 0",
                value(256)
            ),
        }
    }

    fn read_ids(&self, session: &mut Session<'_>) -> Result<BTreeSet<i32>> {
        let table = self.layout.table();
        match self.layout {
            Layout::TimeSeries => {
                let rows =
                    session.read(&format!("SELECT id FROM soak.{table} WHERE sensor = 0"))?;
                (0..rows.count()).map(|row| rows.int(row, "id")).collect()
            }
            Layout::LwwMap | Layout::MergeMap => {
                let rows = session.read(&format!(
                    "SELECT name, map_keys(sessions) AS ids FROM soak.{table} WHERE user = 0"
                ))?;
                ensure!(rows.text(0, "name")? == "alice", "the name has changed: {rows:?}");
                if matches!(self.layout, Layout::MergeMap) {
                    let bytes = session.stored_bytes(table, 0)?;
                    session.record(Size::RowBytes, bytes);
                }
                int_set(&rows, "ids")
            }
        }
    }
}

impl Workload for Expiring {
    fn period(&self) -> Duration {
        Duration::from_millis(100)
    }

    fn step(&mut self, session: &mut Session<'_>) -> Result<()> {
        let sent = wait::now();
        session.write(&self.next_statement())?;
        self.entries.push_back(Entry { id: self.next, sent, acknowledged: wait::now() });
        self.next += 1;
        if self.next % READ_EVERY == 0 { self.verify(session) } else { Ok(()) }
    }

    fn verify(&mut self, session: &mut Session<'_>) -> Result<()> {
        self.entries.retain(|entry| entry.acknowledged.elapsed() < TTL + MARGIN);
        let found = self.read_ids(session)?;
        let allowed = self.entries.front().map_or(self.next, |entry| entry.id)..=self.next;
        let expired: Vec<_> = found.iter().filter(|id| !allowed.contains(id)).collect();
        ensure!(expired.is_empty(), "expired or unwritten entries were returned: {expired:?}");
        let live = self.entries.iter().filter(|entry| entry.sent.elapsed() + MARGIN < TTL);
        let lost: Vec<_> = live.map(|entry| entry.id).filter(|id| !found.contains(id)).collect();
        ensure!(lost.is_empty(), "acknowledged entries are missing: {lost:?}");
        Ok(())
    }
}
