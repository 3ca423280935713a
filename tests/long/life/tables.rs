//! The tables with their models, and the queries that are checked against them.
//!
//! Every table has the key `(p, c)`. The value `v` is the time at which its write began. The other
//! columns follow from it, so a row that mixes two writes is found.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use harness::checkers::WriteOutcome;
use harness::checkers::table::{FoundRows, RowChange, RowKey, TableHistory};
use harness::{Rows, TestRng, wait};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

pub(super) const PARTITIONS: usize = 30;

/// The rows of a CQL partition that are written again and again.
pub(super) const ROWS: usize = 40;

/// The number of values of the column `g`, which the indexes and views use.
pub(super) const GROUPS: i64 = 7;

const MODES: [&str; 3] = ["siblings", "merge", "lww"];

/// How a table is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// Filled once, and never written again.
    Archive,
    /// Overwritten, deleted and altered.
    Busy,
    /// Truncated and dropped.
    Scratch,
    /// A consumer follows its change log.
    Followed,
    /// Gets new rows, most of which expire. Its change log overflows.
    Series,
    Counters,
}

pub(super) struct Table {
    pub(super) name: String,
    pub(super) usage: Usage,
    pub(super) mode: &'static str,
    /// Whether its rows have no text, so that their blocks are packed.
    pub(super) is_narrow: bool,
    pub(super) history: Mutex<TableHistory>,
    /// The requests of the clients share this lock.
    turns: RwLock<()>,
    acknowledged: AtomicUsize,
}

/// The rows that a read selects.
#[derive(Debug, Clone, Copy)]
pub(super) enum Query {
    Scan,
    Partition(usize),
    Index(i64),
    View(i64),
}

/// Returns the wall clock in microseconds, but never the same value twice.
pub(super) fn tick() -> i64 {
    static NEXT: AtomicI64 = AtomicI64::new(0);
    NEXT.fetch_max(wait::wall_us(), Ordering::SeqCst);
    NEXT.fetch_add(1, Ordering::SeqCst)
}

pub(super) fn keys_of(partition: usize, rows: Range<usize>) -> Vec<RowKey> {
    rows.map(|row| (partition, row)).collect()
}

impl Table {
    /// Returns all tables in a random order, which becomes the order of their keys on disk.
    pub(super) fn all(random: &mut TestRng) -> Vec<Self> {
        let table = |usage: Usage, mode| {
            let name = format!("{usage:?}_{mode}").to_lowercase();
            Self::new(name, usage, mode, TableHistory::default())
        };
        let mut tables = vec![table(Usage::Series, "lww"), table(Usage::Counters, "merge")];
        for usage in [Usage::Archive, Usage::Busy] {
            tables.extend(MODES.map(|mode| table(usage, mode)));
        }
        for usage in [Usage::Scratch, Usage::Followed] {
            tables.push(table(usage, *random.of_these(&MODES)));
        }
        for usage in [Usage::Archive, Usage::Busy] {
            let wide = table(usage, *random.of_these(&MODES));
            tables.push(Self { name: format!("narrow_{}", wide.name), is_narrow: true, ..wide });
        }
        random.shuffle(&mut tables);
        tables
    }

    fn new(name: String, usage: Usage, mode: &'static str, history: TableHistory) -> Self {
        let history = Mutex::new(history);
        let turns = RwLock::default();
        Self { name, usage, mode, is_narrow: false, history, turns, acknowledged: 0.into() }
    }

    /// Returns the model of a restored copy, which has the writes so far.
    pub(super) fn copy_as(&self, name: &str) -> Self {
        let copy = Self::new(name.to_owned(), self.usage, self.mode, self.history.lock().clone());
        Self { is_narrow: self.is_narrow, ..copy }
    }

    /// Returns the keys that the clients write again and again.
    pub(super) fn all_keys() -> Vec<RowKey> {
        (0..PARTITIONS).flat_map(|partition| keys_of(partition, 0..ROWS)).collect()
    }

    /// Waits for the running requests of the clients, and keeps them from sending others.
    pub(super) fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.turns.write()
    }

    /// Lets a client send a request, unless the table is paused.
    pub(super) fn take_turn(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.turns.try_read()
    }

    /// The number of acknowledged writes.
    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Whether the table has an index and a materialized view.
    pub(super) fn is_indexed(&self) -> bool {
        matches!(self.usage, Usage::Archive | Usage::Busy) && !self.is_narrow
    }

    /// Returns the statements that create whatever is missing of the table, its index and its view.
    pub(super) fn definitions(&self) -> Vec<String> {
        let Self { name, mode, .. } = self;
        let columns = match self.usage {
            Usage::Counters => "v counter",
            _ => "v bigint, g bigint, pad text, extra bigint",
        };
        let options = match self.usage {
            Usage::Series => "AND cdc = true AND gc_grace_seconds = 16",
            Usage::Followed => "AND cdc = true",
            // A slow read at ONE must not turn to another replica.
            Usage::Archive => "AND speculative_retry = 'NONE'",
            _ => "",
        };
        let mut statements = vec![format!(
            "CREATE TABLE IF NOT EXISTS app.{name} (p int, c int, {columns}, PRIMARY KEY (p, c)) \
             WITH conflict = '{mode}' AND sloppy_quorum = false {options}"
        )];
        if self.is_indexed() {
            statements.push(format!("CREATE INDEX IF NOT EXISTS {name}_index ON app.{name} (g)"));
            statements.push(format!(
                "CREATE MATERIALIZED VIEW IF NOT EXISTS app.{name}_view AS \
                 SELECT p, c, v, g, pad FROM app.{name} \
                 WHERE g IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (g, p, c)"
            ));
        }
        statements
    }

    /// Returns the statement that sets rows of one CQL partition to `value`.
    pub(super) fn update(&self, keys: &[RowKey], value: i64, using: &str) -> String {
        let rows: Vec<_> = keys.iter().map(|(_, row)| row.to_string()).collect();
        let rows = match &rows[..] {
            [row] => format!("= {row}"),
            _ => format!("IN ({})", rows.join(", ")),
        };
        // Without a context, a siblings table would refuse to change a row.
        let is_blind = using.is_empty() && self.mode == "siblings";
        let using = if is_blind { "USING CONTEXT null" } else { using };
        format!(
            "UPDATE app.{} {using} SET v = {value}, g = {}, pad = '{}', extra = {value} \
             WHERE p = {} AND c {rows}",
            self.name,
            value % GROUPS,
            self.pad(value),
            keys[0].0,
        )
    }

    /// Records the write that `send` executes. Returns whether it was acknowledged.
    pub(super) fn record(
        &self,
        keys: &[RowKey],
        change: RowChange,
        began_us: i64,
        send: impl FnOnce() -> WriteOutcome,
    ) -> bool {
        let number = self.history.lock().begin(keys, change, began_us);
        let outcome = send();
        self.history.lock().end(number, outcome, tick());
        let is_acknowledged = outcome == WriteOutcome::Acknowledged;
        self.acknowledged.fetch_add(is_acknowledged.into(), Ordering::Relaxed);
        is_acknowledged
    }

    pub(super) fn select(&self, keyspace: &str, query: Query) -> String {
        let columns = if self.usage == Usage::Counters { "p, c, v" } else { "p, c, v, g, pad" };
        let select = format!("SELECT {columns} FROM {keyspace}.{}", self.name);
        match query {
            Query::Scan => select,
            Query::Partition(partition) => format!("{select} WHERE p = {partition}"),
            Query::Index(group) => format!("{select} WHERE g = {group}"),
            Query::View(group) => format!("{select}_view WHERE g = {group}"),
        }
    }

    /// Checks the result of a query against the model, and returns its rows. `backup_us` is the
    /// time of their backup, if they are restored.
    pub(super) fn check(
        &self,
        query: Query,
        began_us: i64,
        backup_us: Option<&Range<i64>>,
        rows: &Rows,
    ) -> Result<FoundRows> {
        let read_us = began_us..tick();
        let state_us = backup_us.unwrap_or(&read_us);
        let found = self.decode(rows, matches!(query, Query::Partition(_) | Query::View(_)))?;
        let keys = match query {
            Query::Partition(partition) => (partition, 0)..(partition + 1, 0),
            _ => (0, 0)..(PARTITIONS, 0),
        };
        let is_selected = |value| match query {
            Query::Index(group) | Query::View(group) => value % GROUPS == group,
            Query::Scan | Query::Partition(_) => true,
        };
        let violations = self.history.lock().check(keys, &is_selected, state_us, &read_us, &found);
        let first: Vec<_> = violations.iter().take(3).map(ToString::to_string).collect();
        ensure!(
            violations.is_empty(),
            "{query:?} of {} during {state_us:?} has {} wrong rows:\n{}",
            self.name,
            violations.len(),
            first.join("\n"),
        );
        Ok(found)
    }

    fn decode(&self, rows: &Rows, is_sorted: bool) -> Result<FoundRows> {
        let name = &self.name;
        let mut found = FoundRows::new();
        let mut last_key = (0, 0);
        for row in 0..rows.count() {
            let key = (rows.int(row, "p")?.try_into()?, rows.int(row, "c")?.try_into()?);
            ensure!(!is_sorted || last_key <= key, "{name}: {key:?} follows {last_key:?}");
            last_key = key;
            let value = rows.integer_at(row, 2)?;
            if self.usage != Usage::Counters {
                let group = rows.integer_at(row, 3)?;
                let pad = rows.text(row, "pad")?;
                let is_whole = group == value % GROUPS && pad == self.pad(value);
                ensure!(is_whole, "{name}: {key:?} mixes writes: {value}, {group}, '{pad}'");
            }
            let values = found.entry(key).or_default();
            values.push(value);
            ensure!(self.mode == "siblings" || values.len() == 1, "{name}: {key:?} is repeated");
        }
        Ok(found)
    }

    /// Returns a text of up to 2 kB, a short one for a table with a change log, and an empty one
    /// for a narrow table.
    pub(super) fn pad(&self, value: i64) -> String {
        let repeats_max = match self.usage {
            _ if self.is_narrow => 1,
            Usage::Series | Usage::Followed => 3,
            _ => 127,
        };
        value.to_string().repeat(usize::try_from(value % repeats_max).unwrap_or(0))
    }
}
