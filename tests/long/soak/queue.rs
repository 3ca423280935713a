//! A CQL partition as a queue: jobs are appended at the tail, and read and deleted at the head.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::TestRng;
use harness::cql::blob_literal;

use super::Workload;
use super::session::Session;

pub(super) const TABLE: &str = "CREATE TABLE soak.jobs (queue int, id int, job blob, \
                                PRIMARY KEY (queue, id)) WITH conflict = 'lww'";

/// The number of jobs that wait.
const DEPTH: i32 = 50;

/// One job of this many is removed with a range delete, and the others with row deletes.
const RANGE_DELETE_EVERY: i32 = 10;

const JOB_BYTES: usize = 2048;

/// The queue holds the jobs `head..tail`. A failed request is repeated in the next step.
#[derive(Default)]
pub(super) struct Queue {
    head: i32,
    tail: i32,
    /// Whether a delete of the head was sent and not acknowledged.
    is_deleting: bool,
}

impl Queue {
    fn pop(&mut self, session: &mut Session<'_>) -> Result<()> {
        let head = self.head;
        if !self.is_deleting {
            let rows = session.read("SELECT id, job FROM soak.jobs WHERE queue = 0 LIMIT 1")?;
            let found = rows.int(0, "id")?;
            ensure!(found == head, "the head is job {found} instead of job {head}");
            ensure!(rows.bytes(0, "job")? == job(head), "job {head} has changed");
        }
        self.is_deleting = true;
        let relation = if head % RANGE_DELETE_EVERY == 0 { "<=" } else { "=" };
        session
            .write(&format!("DELETE FROM soak.jobs WHERE queue = 0 AND id {relation} {head}"))?;
        self.is_deleting = false;
        self.head += 1;
        Ok(())
    }
}

impl Workload for Queue {
    fn period(&self) -> Duration {
        Duration::from_millis(100)
    }

    fn step(&mut self, session: &mut Session<'_>) -> Result<()> {
        if self.tail - self.head >= DEPTH {
            self.pop(session)?;
        }
        let (id, job) = (self.tail, blob_literal(&job(self.tail)));
        session
            .write(&format!("INSERT INTO soak.jobs (queue, id, job) VALUES (0, {id}, {job})"))?;
        self.tail += 1;
        Ok(())
    }

    fn verify(&mut self, session: &mut Session<'_>) -> Result<()> {
        let rows = session.read("SELECT id FROM soak.jobs WHERE queue = 0")?;
        let mut found: Vec<_> =
            (0..rows.count()).map(|row| rows.int(row, "id")).collect::<Result<_>>()?;
        // The outcome of a failed last request is unknown.
        found.retain(|id| *id != self.tail && !(self.is_deleting && *id == self.head));
        let expected = self.head + i32::from(self.is_deleting)..self.tail;
        ensure!(found.iter().copied().eq(expected.clone()), "{found:?} instead of {expected:?}");
        Ok(())
    }
}

fn job(id: i32) -> Vec<u8> {
    TestRng::of(id.unsigned_abs().into()).bytes(JOB_BYTES)
}
