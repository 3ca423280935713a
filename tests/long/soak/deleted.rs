//! Rows of a merge table or a counter table that are written once and then deleted.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::Workload;
use super::report::Size;
use super::session::Session;

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE soak.notes (id int PRIMARY KEY, v int) WITH conflict = 'merge'",
    "CREATE TABLE soak.visits (id int PRIMARY KEY, v counter)",
];

/// How many purged rows one step looks for. It must exceed the one row that a step deletes.
const PROBES_MAX: usize = 5;

/// Writes and deletes rows with ascending ids, and counts those that the replicas still store.
pub(super) struct DeletedRows {
    table: &'static str,
    assignment: &'static str,
    next: i32,
    /// The deleted rows that may still be stored, oldest first.
    unpurged: VecDeque<i32>,
    /// The rows with a failed write or a failed delete. Such a row may still be live.
    uncertain: BTreeSet<i32>,
}

impl DeletedRows {
    pub(super) fn new(table: &'static str, assignment: &'static str) -> Self {
        Self { table, assignment, next: 0, unpurged: VecDeque::new(), uncertain: BTreeSet::new() }
    }

    /// Deletes a row, or for an even id its only column.
    fn delete(&self, session: &mut Session<'_>, id: i32) -> Result<()> {
        let columns = if id % 2 == 0 { "v" } else { "" };
        session.write(&format!("DELETE {columns} FROM soak.{} WHERE id = {id}", self.table))
    }

    /// Forgets the oldest rows if no replica stores them.
    fn forget_purged(&mut self, session: &mut Session<'_>) -> Result<()> {
        for _ in 0..PROBES_MAX {
            let Some(&id) = self.unpurged.front() else { break };
            if session.stored_bytes(self.table, id)? == 0 {
                self.unpurged.pop_front();
                continue;
            }
            let select = format!("SELECT id FROM soak.{} WHERE id = {id}", self.table);
            if session.read(&select)?.count() == 0 {
                break;
            }
            ensure!(self.uncertain.contains(&id), "the deleted row {id} is live");
            self.delete(session, id)?;
            self.unpurged.rotate_left(1);
        }
        Ok(())
    }
}

impl Workload for DeletedRows {
    fn period(&self) -> Duration {
        Duration::from_millis(250)
    }

    fn step(&mut self, session: &mut Session<'_>) -> Result<()> {
        let (id, table, assignment) = (self.next, self.table, self.assignment);
        self.next += 1;
        self.unpurged.push_back(id);
        self.uncertain.insert(id);
        session.write(&format!("UPDATE soak.{table} SET {assignment} WHERE id = {id}"))?;
        self.delete(session, id)?;
        self.uncertain.remove(&id);
        self.forget_purged(session)?;
        session.record(Size::DeletedRows, self.unpurged.len() as u64);
        Ok(())
    }

    fn verify(&mut self, session: &mut Session<'_>) -> Result<()> {
        let rows = session.read(&format!("SELECT id FROM soak.{}", self.table))?;
        (0..rows.count()).try_for_each(|row| {
            let id = rows.int(row, "id")?;
            ensure!(self.uncertain.contains(&id), "the deleted row {id} is live");
            Ok(())
        })
    }
}
