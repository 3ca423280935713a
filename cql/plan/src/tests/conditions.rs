//! Tests conditional statements in all conflict modes, as a proposer executes them.

mod arithmetic;
mod binding;
mod checks;
mod operators;
mod results;
mod stamps;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use repair::cells::{Ranges, merge_encoded};
use repair::version::{Actor, Minter, SafeRule, Siblings, stamp};
use ring::StoreId;
use schema::{Conflict, ReplicaMutation, RowCopy, RowKey};

use crate::fixture::{Fixture, NOW_US, Sent, changes_of, shown, shown_row};
use crate::{BindContext, ConditionalPlan, Decision, FoundRows, Plan, PlanError, TransactionPlan};

const MODES: [&str; 3] = ["siblings", "lww", "merge"];

/// The actor of the conditional writes.
const ACTOR: Actor = Actor { epoch: 1, ..Actor::LEGACY_SERIAL };

/// The table `app.x`, and the stored values of one replica.
struct Replica {
    fixture: Fixture,
    conflict: Conflict,
    stored: BTreeMap<Bytes, Bytes>,
    /// The wall clock.
    now_us: i64,
    /// The clock that stamps writes. It stands still unless a test moves it.
    clock_us: i64,
    /// The warnings of the last conditional statement.
    warnings: Vec<String>,
    epochs: u64,
}

impl Replica {
    fn new(mode: &str) -> Self {
        Self::with_columns(mode, "v text, w int, m map<text, int>, l list<int>, s int STATIC")
    }

    fn with_columns(mode: &str, columns: &str) -> Self {
        let mut fixture = Fixture::new();
        fixture.define("CREATE TYPE app.point (x int, y int)");
        fixture.define(&format!(
            "CREATE TABLE app.x (k int, c int, {columns}, PRIMARY KEY (k, c)) \
             WITH conflict = '{mode}'"
        ));
        let conflict = fixture.snapshot.keyspaces["app"].tables["x"].conflict;
        Self {
            fixture,
            conflict,
            stored: BTreeMap::default(),
            now_us: NOW_US,
            clock_us: NOW_US,
            warnings: Vec::default(),
            epochs: 0,
        }
    }

    /// Runs statements and checks their results.
    fn check(&mut self, script: &[(&str, &str)]) {
        for (text, wanted) in script {
            assert_eq!(self.run(text), *wanted, "{:?}: {text}", self.conflict);
        }
    }

    /// Runs a conditional statement, a read of one row or a plain write. Returns the result as
    /// `names: row; row`, or the error.
    fn run(&mut self, text: &str) -> String {
        self.run_with(text, &[])
    }

    fn run_with(&mut self, text: &str, values: &[Sent<'_>]) -> String {
        match self.plan(text, values) {
            Err(error) => error.to_string(),
            Ok(Plan::Conditional(plan)) => {
                let mut found = self.read(&[&plan]);
                let result = self.execute(&plan, &mut found);
                self.commit(found.written());
                result
            }
            Ok(Plan::Transaction(plan)) => self.transact(&plan),
            Ok(Plan::ReadRow(mut plan)) => {
                let static_row = plan.answer.static_row_of(&plan.key);
                plan.answer.set_static_row(static_row.and_then(|key| self.fetch(&key)));
                let row = self.fetch(&plan.key).unwrap_or_else(|| RowCopy::new(self.conflict));
                shown_row(&plan, &row).texts().join("; ")
            }
            plain => {
                self.write_plain(plain);
                String::new()
            }
        }
    }

    fn plan(&self, text: &str, values: &[Sent<'_>]) -> Result<Plan, PlanError> {
        let (now_us, write_time_us) = (self.now_us, self.clock_us);
        let request = self.fixture.request();
        // The coordinator's clock is an hour slow, which must not shorten any TTL.
        let wall_us = now_us - 3_600_000_000;
        let request =
            BindContext { now_us, wall_us, own_wall_us: now_us, write_time_us, ..request };
        self.fixture.plan_of(text, values, &request)
    }

    /// Reads the rows and ranges of all plans, and nothing else.
    fn read(&self, plans: &[&ConditionalPlan]) -> FoundRows {
        let mut found = FoundRows::default();
        for plan in plans {
            let is_inside = |key: &&Bytes| {
                *key != plan.partition().as_bytes()
                    && plan.ranges().iter().any(|range| range.contains(key))
            };
            let inside = self.stored.keys().filter(is_inside);
            let inside = inside.map(|key| RowKey::read(key.clone()).unwrap());
            for key in inside.chain(plan.rows().iter().cloned()) {
                if let Some(row) = self.fetch(&key) {
                    found.merge(key.into(), &row);
                }
            }
        }
        found
    }

    fn execute(&mut self, plan: &ConditionalPlan, found: &mut FoundRows) -> String {
        let is_applied = match plan.decide(found, self.now_us, self.clock_us, ACTOR) {
            Err(error) => return error.to_string(),
            Ok(Decision::NotApplied) => false,
            Ok(Decision::Applied { rows, .. }) => {
                found.apply(self.conflict, &rows).unwrap();
                true
            }
        };
        let (rows, warnings) = plan.answer(is_applied, found, self.now_us).unwrap();
        self.warnings = warnings;
        let result = shown(&rows.columns, |out| rows.write(out));
        assert_eq!(result.names()[0], "[applied]");
        match &result.names()[1..] {
            [] => result.texts().join("; "),
            names => format!("{}: {}", names.join(" "), result.texts().join("; ")),
        }
    }

    /// Evaluates each partition alone, and writes the rows of all if no condition is false.
    fn transact(&mut self, plan: &TransactionPlan) -> String {
        let (mut failed, mut written) = (BTreeSet::new(), Vec::new());
        for partition in plan.partitions() {
            let found = self.read(&[&**partition]);
            failed.extend(partition.failed_statements(&found, self.now_us).unwrap());
            let decision = partition.decide(&found, self.now_us, self.clock_us, ACTOR).unwrap();
            if let Decision::Applied { rows, .. } = decision {
                written.extend(rows);
            }
        }
        if failed.is_empty() {
            self.commit(written);
        }
        let rows = plan.answer(&failed);
        let result = shown(&rows.columns, |out| rows.write(out));
        assert_eq!(result.names(), ["[applied]", "[failed]"]);
        result.texts().join("; ")
    }

    /// Returns a row with the range tombstone that covers it.
    fn fetch(&self, key: &RowKey) -> Option<RowCopy> {
        let row = self.stored.get(key.as_bytes());
        let mut row = row.map(|value| RowCopy::decode(self.conflict, value).unwrap());
        let ranges = self.stored.get(key.partition().as_bytes()).filter(|_| !key.is_static());
        if let Some(at) = ranges.and_then(|it| Ranges::decode(it).unwrap().at(key.clustering()))
            && let RowCopy::Cells(row) = row.get_or_insert_with(|| RowCopy::new(self.conflict))
        {
            row.delete(at);
        }
        row
    }

    fn commit(&mut self, rows: Vec<(Bytes, Bytes)>) {
        for (key, value) in rows {
            let before = self.stored.get(&key);
            let after = if self.conflict == Conflict::Lww {
                merge_encoded(before.map(AsRef::as_ref), [value.as_ref()])
            } else {
                let mut row = Siblings::decode(&value).unwrap();
                let before = before.map(|it| Siblings::decode(it).unwrap()).unwrap_or_default();
                assert_eq!(row.merge(&before).duplicate_dots, 0);
                row.encode()
            };
            self.stored.insert(key, after.into());
        }
    }

    /// Executes a write that needs no read.
    fn write_plain(&mut self, plan: Result<Plan, PlanError>) {
        for change in changes_of(plan).writes.into_iter().flat_map(|write| write.changes) {
            let row = match change.change {
                ReplicaMutation::Cells { key, operand } => (key, operand),
                ReplicaMutation::Versioned { key, write } => {
                    let local = self.fetch(&key).and_then(RowCopy::into_siblings);
                    let epochs = || {
                        self.epochs += 1;
                        self.epochs
                    };
                    let mut minter = Minter { store: StoreId(1), epochs, rule: SafeRule };
                    let row = stamp(local.as_ref(), &write, &mut minter).unwrap().row;
                    (key.into(), row.encode().into())
                }
            };
            self.commit(vec![row]);
        }
    }
}

fn conditional(plan: Result<Plan, PlanError>) -> ConditionalPlan {
    match plan {
        Ok(Plan::Conditional(plan)) => *plan,
        other => panic!("{other:?}"),
    }
}

fn batch(statements: &[&str]) -> String {
    format!("BEGIN BATCH {}; APPLY BATCH", statements.join("; "))
}
