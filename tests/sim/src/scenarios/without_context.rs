//! An UPDATE or a DELETE without a context has its whole effect, or is refused and has none.
//!
//! ```text
//! 1. An UPDATE creates a row. Another value is then refused, and the same value is accepted.
//! 2. One replica misses the row's deletion. An UPDATE must then create the row again.
//! 3. All replicas are cut off. A DELETE must be unavailable, although stand-ins are live.
//! ```

use std::ops::RangeInclusive;

use anyhow::{Context as _, Result};
use harness::Consistency::{All, Any, One, Quorum};
use harness::cql::{Ask, code};
use harness::{Consistency, Reply};
use server::store::simulated::Room;

use super::{ALL, DOWN_AFTER, SENT_AFTER, Testbed, non_replica};
use crate::host::WRITE_TIMEOUT;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

/// The seeds that run this scenario.
pub(crate) const SEEDS: RangeInclusive<u64> = 11_000_001..=12_000_000;

/// How many rows go through the first two steps.
const ROWS: usize = 4;

/// Each statement with the column that it sets. The logged batch also writes a row of another CQL partition.
const UPDATES: [(&str, &str); 4] = [
    ("v", "UPDATE $table SET v = $value WHERE k = $k AND c = 0"),
    ("s", "UPDATE $table SET s = $value WHERE k = $k"),
    ("v", "UPDATE $table SET s = $value, v = $value WHERE k = $k AND c IN (0)"),
    (
        "v",
        "BEGIN BATCH UPDATE $table SET v = $value WHERE k = $k AND c = 0; \
         UPDATE $table SET v = 0 WHERE k = -$k AND c = $value; APPLY BATCH",
    ),
];

const DELETES: [&str; 4] = [
    "DELETE FROM $table WHERE k = $k AND c = 0",
    "DELETE FROM $table WHERE k = $k",
    "DELETE v FROM $table WHERE k = $k AND c = 0",
    "BEGIN BATCH DELETE FROM $table WHERE k = $k AND c = 0; \
     DELETE FROM $table WHERE k = -$k AND c = 0; APPLY BATCH",
];

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let mut session = Session::new(0, testbed);
    for conflict in ["siblings", "merge"] {
        let create = format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.blind_{conflict} \
             (k int, c int, s int STATIC, v int, PRIMARY KEY (k, c)) WITH conflict = '{conflict}' \
             AND sloppy_quorum = true"
        );
        session.define(&create).await?;
        testbed.until_known(&ALL).await?;
    }
    let (partition, mut replicas) = testbed.any_partition()?;
    replicas.rotate_left(testbed.random.below(3));
    let mut row = Row { testbed, session, replicas, k: 0 };
    for (_, k) in testbed.rows_of(&[Table::Flock], partition, ROWS)? {
        row.k = k;
        row.update_in_turn().await?;
    }
    row.delete_on_stand_ins().await
}

/// One row of the siblings table, and its replicas. The first replica misses deletions.
struct Row<'a> {
    testbed: &'a Testbed,
    session: Session,
    replicas: [u8; 3],
    k: usize,
}

impl Row<'_> {
    async fn update_in_turn(&mut self) -> Result<()> {
        let testbed = self.testbed;
        let [stale, fresh, _] = self.replicas;
        let form = testbed.pick(&UPDATES)?;
        self.update(form, 1, None).await?;
        self.update(form, 2, Some(1)).await?;
        self.update(form, 1, None).await?;

        testbed.host(stale).set_room(Room::None);
        self.session.pinned = Some(fresh);
        let delete = self.statement(DELETES[1], "siblings");
        self.session.execute(&delete, &Ask::at(Quorum)).await?;
        testbed.pause(SENT_AFTER).await;
        testbed.host(stale).set_room(Room::Ample);
        // Until its disk counts as healthy again, the replica would forward the UPDATE.
        testbed.pause(WRITE_TIMEOUT).await;
        self.update(form, 3, None).await
    }

    /// Sets a column to `value`. If the row has another value, the statement must be refused.
    async fn update(
        &mut self,
        (column, template): (&str, &str),
        value: i32,
        other: Option<i32>,
    ) -> Result<()> {
        let [stale, fresh, _] = self.replicas;
        let node = self.testbed.pick(&[stale, stale, fresh, non_replica(self.replicas)])?;
        let level = self.testbed.pick(&[One, Quorum, All])?;
        let update = self.statement(template, "siblings").replace("$value", &value.to_string());
        let reply = self.send(node, level, &update).await?;
        let is_refused = matches!(&reply, Reply::Refused(refusal)
            if refusal.code == code::INVALID && refusal.message.starts_with("the row exists"));
        let is_right = if other.is_some() { is_refused } else { reply == Reply::Void };
        if !is_right {
            let violation = format!("with the value {other:?}, {update} gets {reply:?}");
            self.testbed.ledger.record_violation(violation);
        }
        let select = format!("SELECT {column} FROM $table WHERE k = $k");
        let values = self.read(&select).await?;
        let beside =
            self.read(&format!("SELECT v FROM $table WHERE k = -$k AND c = {value}")).await?;
        if values != [other.unwrap_or(value).to_string()] || (is_refused && !beside.is_empty()) {
            let violation =
                format!("{update} gets {reply:?}, and leaves {values:?} and {beside:?}");
            self.testbed.ledger.record_violation(violation);
        }
        Ok(())
    }

    async fn delete_on_stand_ins(&mut self) -> Result<()> {
        let node = non_replica(self.replicas);
        let stand_ins: Vec<u8> = ALL.into_iter().filter(|it| !self.replicas.contains(it)).collect();
        self.testbed.part(&self.replicas, &stand_ins);
        // A node is marked down only after the probes through other unreachable nodes have failed.
        self.testbed.pause(DOWN_AFTER * 2).await;
        for conflict in ["siblings", "merge"] {
            for template in DELETES {
                let level = self.testbed.pick(&[Any, One, Quorum])?;
                let delete = self.statement(template, conflict);
                let reply = self.send(node, level, &delete).await?;
                if !matches!(&reply, Reply::Refused(refusal) if refusal.code == code::UNAVAILABLE) {
                    let violation = format!("without replicas, {delete} at {level} gets {reply:?}");
                    self.testbed.ledger.record_violation(violation);
                }
            }
        }
        Ok(())
    }

    fn statement(&self, template: &str, conflict: &str) -> String {
        let table = format!("{KEYSPACE}.blind_{conflict}");
        template.replace("$table", &table).replace("$k", &self.k.to_string())
    }

    async fn send(&mut self, node: u8, level: Consistency, statement: &str) -> Result<Reply> {
        let timestamp_us = self.testbed.host(node).wall_us();
        let response = self.session.send((node, level), timestamp_us, statement).await;
        Ok(response.with_context(|| format!("no response to {statement}"))?.reply)
    }

    async fn read(&mut self, template: &str) -> Result<Vec<String>> {
        let select = self.statement(template, "siblings");
        self.session.rows(&select, All).await?.shown()
    }
}
