//! A client that writes one time series, and checks its slices.
//!
//! Appended rows have even clustering keys, so that later rows can be written between them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cql::code::SYNTAX;
use harness::{Consistency, Reply};
use schema::RowKey;
use tokio::time::sleep;

use super::model::{Model, Version};
use crate::copies;
use crate::host::SKEW_MAX;
use crate::ledger::Stage;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::tables::KEYSPACE;
use crate::writer::{TRIES_MAX, TRY_AGAIN};

/// Maximum think time between two actions.
const THINK_MAX: Duration = Duration::from_millis(400);

/// A `LIMIT` that no series reaches.
const ALL_ROWS: usize = 5_000;

/// One client and its CQL partition.
pub(super) struct Series<'a> {
    pub(super) key: usize,
    pub(super) session: Session,
    /// The level of writes.
    pub(super) level: Consistency,
    /// Whether a failed write is a violation, because a script would then test nothing.
    pub(super) must_write: bool,
    testbed: &'a Testbed,
    model: Model,
    last_id: usize,
    /// All clustering keys are below this one.
    end: usize,
    /// When the last TTL has certainly ended.
    expired_at: Duration,
}

impl<'a> Series<'a> {
    pub(super) fn new(number: u8, key: usize, testbed: &'a Testbed) -> Self {
        Self {
            key,
            session: Session::new(number, testbed),
            level: Consistency::Quorum,
            must_write: false,
            testbed,
            model: Model::default(),
            last_id: 0,
            end: 0,
            expired_at: Duration::ZERO,
        }
    }

    pub(super) async fn work(&mut self, until: Duration) {
        let random = &self.testbed.random;
        self.append(40, 1).await;
        while turmoil::elapsed() < until {
            sleep(random.up_to(THINK_MAX)).await;
            let (row, ttl_s) = (random.below(self.end), [0, 1, 2][random.below(3)]);
            let some = row..self.end.min(row + 1 + random.below(48));
            match random.below(12) {
                0 | 1 => drop(self.append(16 + random.below(16), ttl_s).await),
                2..5 => self.insert(&[row], ttl_s).await,
                5 => self.delete(&some.collect::<Vec<_>>()).await,
                6 => self.delete_range(some).await,
                choice => {
                    let (rows, limit) =
                        if choice < 9 { (some, ALL_ROWS) } else { (0..self.end, 2) };
                    self.read(rows, limit, random.below(2) == 0, Consistency::Quorum).await;
                }
            }
        }
    }

    /// Inserts rows at the end, and returns their keys. With a TTL of 0, they do not expire.
    pub(super) async fn append(&mut self, count: usize, ttl_s: u64) -> Vec<usize> {
        let rows: Vec<_> = (self.end..).step_by(2).take(count).collect();
        self.end += 2 * count;
        self.insert(&rows, ttl_s).await;
        rows
    }

    pub(super) async fn insert(&mut self, rows: &[usize], ttl_s: u64) {
        let (key, id, begun) = (self.key, self.next_id(), turmoil::elapsed());
        let insert = |row: &usize| {
            format!(
                "INSERT INTO {KEYSPACE}.series (k, c, id) VALUES ({key}, {row}, {id}) \
                 USING TIMESTAMP {id} AND TTL {ttl_s}"
            )
        };
        let inserts = rows.iter().map(insert).collect::<Vec<_>>().join("; ");
        let is_acknowledged =
            self.write(&format!("BEGIN UNLOGGED BATCH {inserts}; APPLY BATCH")).await;
        let mut dies = Duration::MAX..Duration::MAX;
        if ttl_s > 0 {
            let (ttl, skew) = (Duration::from_secs(ttl_s), SKEW_MAX * 3);
            dies = (begun + ttl).saturating_sub(skew)..turmoil::elapsed() + ttl + skew;
            self.expired_at = self.expired_at.max(dies.end);
        }
        for row in rows {
            self.model.write(*row, Version { id, dies: dies.clone() }, is_acknowledged);
        }
    }

    /// Gives each row a tombstone of its own.
    pub(super) async fn delete(&mut self, rows: &[usize]) {
        let list = rows.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
        self.delete_where(&format!("c IN ({list})"), rows.iter().copied()).await;
    }

    /// Counts the keys of the series on a node's disk.
    pub(super) fn stored_on(&self, node: u8) -> usize {
        let wanted = i32::try_from(self.key).expect("the key fits in i32").to_be_bytes();
        let keys = copies::rows(self.testbed.host(node)).into_keys();
        let keys = keys.filter_map(|key| RowKey::read(key).ok());
        keys.filter(|key| key.partition_key() == wanted).count()
    }

    pub(super) async fn outlast_ttls(&self) {
        sleep(self.expired_at.saturating_sub(turmoil::elapsed())).await;
    }

    /// Checks the rows of all replicas, and returns their number.
    pub(super) async fn read_all(&mut self) -> Result<usize> {
        self.read_first(ALL_ROWS, Consistency::All).await
    }

    /// Retries a read of the first rows until it succeeds, and returns their number.
    pub(super) async fn read_first(&mut self, limit: usize, level: Consistency) -> Result<usize> {
        for _ in 0..TRIES_MAX {
            if let Some(count) = self.read(0..self.end.max(1), limit, false, level).await {
                return Ok(count);
            }
            sleep(TRY_AGAIN).await;
        }
        bail!("all retries failed: a read of series {} at {level}", self.key)
    }

    async fn delete_range(&mut self, rows: Range<usize>) {
        self.delete_where(&format!("c >= {} AND c < {}", rows.start, rows.end), rows).await;
    }

    async fn delete_where(&mut self, condition: &str, rows: impl Iterator<Item = usize>) {
        let (key, id) = (self.key, self.next_id());
        let delete = format!(
            "DELETE FROM {KEYSPACE}.series USING TIMESTAMP {id} WHERE k = {key} AND {condition}"
        );
        let is_acknowledged = self.write(&delete).await;
        for row in rows {
            self.model.write(row, Version::deleted(id), is_acknowledged);
        }
    }

    /// Returns whether a quorum has acknowledged the write.
    async fn write(&mut self, statement: &str) -> bool {
        let is_done = self.send(statement, self.level).await.is_some();
        self.testbed.ledger.acknowledged.update(|count| count + u32::from(is_done));
        if self.must_write && !is_done {
            self.testbed
                .ledger
                .record_violation(format!("write {} of a script has failed", self.last_id));
        }
        is_done && self.level == Consistency::Quorum
    }

    /// Checks a slice, and returns the number of its rows.
    async fn read(
        &mut self,
        mut slice: Range<usize>,
        limit: usize,
        is_reversed: bool,
        level: Consistency,
    ) -> Option<usize> {
        let (order, begun) = (if is_reversed { "DESC" } else { "ASC" }, turmoil::elapsed());
        let select = format!(
            "SELECT c, id FROM {KEYSPACE}.series WHERE k = {} AND c >= {} AND c < {} \
             ORDER BY c {order} LIMIT {limit}",
            self.key, slice.start, slice.end
        );
        let Reply::Rows(rows) = self.send(&select, level).await? else { return None };
        let int = |row: usize, column: &str| {
            let bytes = rows.cell(row, column)?.with_context(|| format!("{column} is null"))?;
            anyhow::Ok(usize::try_from(i32::from_be_bytes(bytes.try_into()?))?)
        };
        let shown: Result<BTreeMap<_, _>> =
            (0..rows.count()).map(|row| Ok((int(row, "c")?, int(row, "id")?))).collect();
        let checked = shown.and_then(|shown| {
            if rows.count() == limit {
                let last = int(limit - 1, "c")?;
                slice = if is_reversed { last..slice.end } else { slice.start..last + 1 };
            }
            let inside = shown.keys().filter(|row| slice.contains(*row)).count();
            ensure!(inside == rows.count(), "{shown:?} has rows twice, or out of place");
            let during = begun..turmoil::elapsed();
            slice.try_for_each(|row| self.model.read(row, shown.get(&row).copied(), &during))
        });
        if let Err(error) = checked {
            self.testbed.ledger.record_violation(format!("{select}: {error:#}"));
        }
        Some(rows.count())
    }

    /// Returns the reply to a statement, if it has succeeded.
    async fn send(&mut self, statement: &str, level: Consistency) -> Option<Reply> {
        let node = self.session.connect().await?;
        let reply = self.session.query(node, statement, level).await?.reply;
        let Reply::Refused(error) = reply else { return Some(reply) };
        // A schema change does not wait for a node that is still starting. The warm-up does.
        let is_starting = self.testbed.ledger.stage.get() < Stage::Working
            && error.message == format!("keyspace {KEYSPACE} does not exist");
        // An invalid statement would test nothing.
        let is_expected = error.code < SYNTAX || error.message.contains("unconfigured table");
        if !is_expected && !is_starting {
            self.testbed.ledger.record_violation(format!("{statement}: {error:?}"));
        }
        None
    }

    fn next_id(&mut self) -> usize {
        self.last_id += 1;
        self.last_id
    }
}
