//! What a client does during random faults.

use std::time::Duration;

use harness::Consistency;
use harness::checkers::linearizable::WriteId;
use harness::checkers::serializable::{Conclusion, Effect, Outcome, Step};
use tokio::time::sleep;

use super::{Transactor, WORK_DURATION};
use crate::conditional::contender::WRITE_LEVELS;
use crate::ledger::RowId;

/// Maximum think time between two actions.
const THINK_MAX: Duration = Duration::from_millis(500);

/// The effects of a transaction's statements, by their frequency.
const EFFECTS: [Effect; 10] = {
    use Effect::{Check, Delete, Put};
    [Put, Put, Put, Put, Put, Put, Check, Check, Check, Delete]
};

/// The rows of operation ids have keys above this one.
const FIRST_ID_KEY: usize = 100_000;

/// How often an operation with an id is sent.
const ATTEMPTS_MAX: usize = 3;

impl Transactor {
    /// Performs random actions on random rows.
    pub(super) async fn work(&mut self) {
        let until = self.workload.ticks.now() + WORK_DURATION;
        while self.workload.ticks.now() < until {
            sleep(self.random.up_to(THINK_MAX)).await;
            let rows = self.pick_rows();
            if rows.len() > 1 {
                self.act(&rows).await;
            }
        }
    }

    async fn act(&mut self, rows: &[RowId]) {
        let pick = |row: &RowId| (*row, EFFECTS[self.random.below(EFFECTS.len())]);
        let effects: Vec<_> = rows.iter().map(pick).collect();
        match self.random.below(12) {
            0 => _ = self.read_all(rows).await,
            1 => {
                // The transaction applies only if the reads were consistent.
                for row in rows {
                    self.read(*row, Consistency::Quorum).await;
                }
                let checks: Vec<_> = rows.iter().map(|row| (*row, Effect::Check)).collect();
                self.write(&checks).await;
            }
            2 | 3 => self.write_and_read(&[(rows[0], Effect::Put)]).await,
            4..7 => self.write_once(&effects[1..]).await,
            _ => self.write_and_read(&effects).await,
        }
    }

    /// Picks two to four rows. In a run that purges, a deleted row is left alone until its purge.
    fn pick_rows(&self) -> Vec<RowId> {
        let workload = &self.workload;
        let now = workload.ticks.now();
        let mut free = workload.rows.borrow().clone();
        free.retain(|row| {
            let deleted_at = workload.deleted_at.borrow().get(row).copied();
            deleted_at
                .zip(workload.plan.purge_age())
                .is_none_or(|(at, age)| now > at + age + age / 4)
        });
        let count = (2 + self.random.below(3).min(self.random.below(3))).min(free.len());
        (0..count).map(|_| free.swap_remove(self.random.below(free.len()))).collect()
    }

    /// Writes at a random level, and then reads the row that tells most about the outcome.
    async fn write_and_read(&mut self, effects: &[(RowId, Effect)]) {
        let level = WRITE_LEVELS[self.random.below(WRITE_LEVELS.len())];
        let id = self.workload.ticks.next_id();
        let steps = self.steps(effects);
        let any = self.random.below(effects.len());
        let (at, level) = match self.send(id, steps, level).await {
            Outcome::Applied => (any, Consistency::Quorum),
            Outcome::Committed | Outcome::Unknown => (any, Consistency::Serial),
            Outcome::Failed(failed) => (failed.last().copied().unwrap_or(any), Consistency::Serial),
            Outcome::Refused => return,
        };
        self.read(effects[at].0, level).await;
    }

    /// Repeats a transaction that inserts an id until it has a result, and records the conclusion.
    async fn write_once(&mut self, effects: &[(RowId, Effect)]) {
        let number = usize::try_from(self.workload.ticks.next_id()).expect("ids are positive");
        let key = (self.workload.tables[1], FIRST_ID_KEY + number);
        let original = self.steps(effects);
        let mut attempts = Vec::new();
        let mut is_in_doubt = false;
        let mut is_applied = None;
        while is_applied.is_none() && attempts.len() < ATTEMPTS_MAX {
            // With the latest values, only the id keeps an attempt from applying again.
            match self.attempt(key, self.steps(effects), &mut attempts).await {
                Outcome::Applied | Outcome::Committed => is_applied = Some(true),
                // An earlier attempt may have applied, or may still arrive.
                Outcome::Failed(_) if is_in_doubt => {
                    is_applied = self.record_refusal(key, &attempts).await;
                }
                Outcome::Failed(_) => is_applied = Some(false),
                Outcome::Unknown => is_in_doubt = true,
                Outcome::Refused => {}
            }
        }
        let Some(is_applied) = is_applied else { return };
        if is_applied && self.random.below(2) == 0 {
            // A client that had lost the result would send this attempt.
            self.attempt(key, original, &mut attempts).await;
        }
        let conclusion = Conclusion { key, attempts, is_applied };
        self.workload.history.borrow_mut().conclusions.push(conclusion);
    }

    async fn attempt(
        &mut self,
        key: RowId,
        mut steps: Vec<Step<RowId>>,
        attempts: &mut Vec<WriteId>,
    ) -> Outcome {
        let id = self.workload.ticks.next_id();
        attempts.push(id);
        steps.push(insert(key));
        self.send(id, steps, Consistency::Quorum).await
    }

    /// Inserts the id without the other statements. Returns whether an attempt has applied, if the
    /// response tells.
    async fn record_refusal(&mut self, key: RowId, attempts: &[WriteId]) -> Option<bool> {
        let id = self.workload.ticks.next_id();
        match self.send(id, vec![insert(key)], Consistency::Quorum).await {
            Outcome::Applied | Outcome::Committed => Some(false),
            Outcome::Failed(_) => self.known(key).map(|stored| attempts.contains(&stored)),
            Outcome::Refused | Outcome::Unknown => None,
        }
    }
}

fn insert(key: RowId) -> Step<RowId> {
    Step { key, expected: None, effect: Effect::Put }
}
