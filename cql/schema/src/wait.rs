//! The wait of a table: the time between the two confirmations that purge a tombstone.
//!
//! It is `gc.age`, unless an LWW table has a shorter `gc_grace_seconds`. The metadata records the
//! shorter waits, so that all nodes purge and reject old row states by the same value.
//!
//! Invariant: a row state is accepted only for half of the shortest wait by which its table can
//! have been purged since. A wait that is raised therefore still applies to the earlier states.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::keys::TableEpoch;
use super::snapshot::Snapshot;
use super::tables::{Conflict, Schema, Table, TableId};

/// The seconds of a wait that only `gc.age` limits.
const UNLIMITED_S: u32 = u32::MAX;

/// The end of a wait by which some member may still purge.
const NOT_ENDED_US: i64 = i64::MAX;

/// The current and the earlier waits of one table, or the strictest of several tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Wait {
    current_s: u32,
    /// The shortest wait that has been raised.
    earlier_s: u32,
    /// When all members knew of the last raise, in microseconds since the Unix epoch.
    ended_us: i64,
}

/// The tables whose wait is or was shorter than `gc.age`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Waits(BTreeMap<TableId, Wait>);

impl Wait {
    /// The wait of a table that has always been purged by `gc.age`.
    pub const FULL: Self = Self { current_s: UNLIMITED_S, earlier_s: UNLIMITED_S, ended_us: 0 };

    /// The shortest wait that has ever applied, and at most `gc_age`.
    pub fn shortest(self, gc_age: Duration) -> Duration {
        seconds(self.current_s.min(self.earlier_s)).min(gc_age)
    }

    /// How long a row state from `created_us` is accepted. `limit` is half of `gc.age`.
    pub fn age_max(self, created_us: i64, limit: Duration) -> Duration {
        // A purge takes the whole wait. The other half allows for clock skew.
        let may_predate_purge =
            created_us.saturating_add(i64::from(self.earlier_s) * 500_000) < self.ended_us;
        let earlier_s = if may_predate_purge { self.earlier_s } else { UNLIMITED_S };
        (seconds(self.current_s.min(earlier_s)) / 2).min(limit)
    }

    /// Whether a row state from `created_us` has exceeded [`Self::age_max`] at `now_us`.
    pub fn is_stale(self, created_us: i64, now_us: i64, limit: Duration) -> bool {
        let age_us = u64::try_from(now_us.saturating_sub(created_us)).unwrap_or(0);
        Duration::from_micros(age_us) > self.age_max(created_us, limit)
    }

    fn strictest(self, other: Self) -> Self {
        Self {
            current_s: self.current_s.min(other.current_s),
            earlier_s: self.earlier_s.min(other.earlier_s),
            ended_us: self.ended_us.max(other.ended_us),
        }
    }

    fn next(self, current_s: u32, now_us: i64) -> Self {
        if current_s > self.current_s {
            let earlier_s = self.earlier_s.min(self.current_s);
            return Self { current_s, earlier_s, ended_us: NOT_ENDED_US };
        }
        let ended_us = if self.ended_us == NOT_ENDED_US { now_us } else { self.ended_us };
        Self { current_s, ended_us, ..self }
    }
}

impl Waits {
    /// Whether all tables have always been purged by `gc.age`.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The wait of a table.
    pub fn of(&self, table: TableId) -> Wait {
        self.0.get(&table).copied().unwrap_or(Wait::FULL)
    }

    /// The strictest wait of all tables.
    pub fn of_all(&self) -> Wait {
        self.0.values().copied().fold(Wait::FULL, Wait::strictest)
    }

    /// The strictest wait of the tables of some row keys.
    pub fn of_keys(&self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Wait {
        if self.is_empty() {
            return Wait::FULL;
        }
        let tables = keys.into_iter().filter_map(|key| TableEpoch::of_key(key.as_ref()));
        tables.map(|it| self.of(TableId(it.table))).fold(Wait::FULL, Wait::strictest)
    }

    /// Returns the waits that `schema` asks for, from `gc.age_min` to `gc.age`. All members must
    /// have known `self` at `now_us`.
    #[must_use]
    pub fn next(&self, schema: &Schema, bounds: &Range<Duration>, now_us: i64) -> Self {
        let least_s = u32::try_from(bounds.start.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX);
        let next = |table: &Table| {
            let wanted_s = declared_s(table).max(least_s);
            let wanted_s = if seconds(wanted_s) < bounds.end { wanted_s } else { UNLIMITED_S };
            (table.id, self.of(table.id).next(wanted_s, now_us))
        };
        let tables = schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
        Self(tables.map(next).filter(|(_, wait)| *wait != Wait::FULL).collect())
    }
}

impl Snapshot {
    /// The wait by which a table is purged. A longer `gc_grace_seconds` applies at once, and a
    /// shorter one when the metadata records it.
    pub fn wait_of(&self, table: TableId, gc_age: Duration) -> Duration {
        let option_s = self.table_by_id(table).map_or(UNLIMITED_S, |table| declared_s(table));
        seconds(self.value.waits.of(table).current_s.max(option_s)).min(gc_age)
    }

    /// A lower bound of [`Self::wait_of`] for all tables.
    pub fn shortest_wait(&self, gc_age: Duration) -> Duration {
        seconds(self.value.waits.of_all().current_s).min(gc_age)
    }
}

/// Other tables than LWW tables keep `gc.age`, because it is the lifetime of their contexts.
fn declared_s(table: &Table) -> u32 {
    let option = table.options.get("gc_grace_seconds").filter(|_| table.conflict == Conflict::Lww);
    option.and_then(|text| text.parse().ok()).unwrap_or(UNLIMITED_S)
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

#[cfg(test)]
mod tests;
