//! The workload `transfer`: transactions that move money between accounts.
//!
//! Each run has new accounts. Their total therefore does not depend on other runs, not even on the
//! unfinished transfers of one that was interrupted.
//!
//! Invariant: a transfer keeps the total whether or not it is applied, so the outcome of a failed
//! one need not be known.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use driver::{Consistency, ExecuteError, Prepared, ServerErrorKind, Session, Value};
use fastrand::Rng;
use futures::{StreamExt, TryStreamExt, future, stream};
use tokio::time::sleep;
use uuid::Uuid;

/// The names and the columns of the tables.
pub(super) const TABLES: [(&str, &str); 2] = [
    ("accounts", "run uuid, k bigint, balance bigint, PRIMARY KEY ((run, k))"),
    ("transfers", "id uuid PRIMARY KEY, done boolean"),
];
pub(super) const INSERT: &str = "INSERT INTO accounts (run, k, balance) VALUES (?, ?, ?)";
pub(super) const SELECT: &str = "SELECT balance FROM accounts WHERE run = ? AND k = ?";
pub(super) const BATCH: &str = "BEGIN BATCH \
    UPDATE accounts SET balance = balance - ? WHERE run = ? AND k = ? IF balance >= ?; \
    UPDATE accounts SET balance = balance + ? WHERE run = ? AND k = ? IF EXISTS; \
    INSERT INTO transfers (id, done) VALUES (?, true) IF NOT EXISTS; \
    APPLY BATCH";

const OPENING_BALANCE: i64 = 1_000;
const AMOUNT_MAX: i64 = 100;

const READS_IN_FLIGHT: usize = 128;

/// The attempts to read the total outlast the recovery of the locks that a crashed node has left.
const TOTAL_ATTEMPTS: usize = 15;
const TOTAL_PAUSE: Duration = Duration::from_secs(1);

/// The accounts of this run, and the statements on them.
#[derive(Debug)]
pub(super) struct Accounts {
    insert: Prepared,
    select: Prepared,
    batch: Prepared,
    run: Uuid,
    overloaded: AtomicU64,
}

impl Accounts {
    pub(super) fn new(insert: Prepared, select: Prepared, batch: Prepared) -> Self {
        Self { insert, select, batch, run: Uuid::new_v4(), overloaded: AtomicU64::new(0) }
    }

    /// Creates an account. Conditions read a quorum, so a lower level could hide it from them.
    pub(super) async fn open(&self, session: &Session, key: u32) -> Result<(), String> {
        let request = self.insert.bind_values((self.run, i64::from(key), OPENING_BALANCE));
        let request = request.map_err(|error| error.to_string())?.at(Consistency::Quorum);
        session.execute(request).await.map(drop).map_err(|error| error.to_string())
    }

    /// Moves a random amount from the account `from` to another one among `keys`, which must be at
    /// least two. Returns whether the transfer was applied.
    pub(super) async fn transfer(
        &self,
        session: &Session,
        (from, keys): (u32, u32),
        choice: u64,
    ) -> Result<bool, String> {
        let mut random = Rng::with_seed(choice);
        let from = i64::from(from);
        let keys = i64::from(keys);
        let to = (from + random.i64(1..keys)) % keys;
        let amount = random.i64(1..=AMOUNT_MAX);
        let values = (amount, self.run, from, amount, amount, self.run, to, Uuid::new_v4());
        let request = self.batch.bind_values(values).map_err(|error| error.to_string())?;
        let answer = session.execute(request).await;
        if let Err(ExecuteError::Server(error)) = &answer
            && error.kind == ServerErrorKind::Overloaded
        {
            self.overloaded.fetch_add(1, Ordering::Relaxed);
        }
        answer.map_err(|error| error.to_string())?.applied().map_err(|error| error.to_string())
    }

    /// Returns how many transfers have failed with `Overloaded` since the last call.
    pub(super) fn take_overloaded(&self) -> u64 {
        self.overloaded.swap(0, Ordering::Relaxed)
    }

    /// Checks that the balances add up to what the accounts were opened with.
    ///
    /// A transfer with an unknown outcome may still be applied between the reads of its two
    /// accounts. A wrong total is therefore final only when it is read twice in a row.
    pub(super) async fn verify(&self, session: &Session, keys: u32) -> Result<(), String> {
        let expected = i64::from(keys) * OPENING_BALANCE;
        let mut last = Ok(expected);
        for _ in 0..TOTAL_ATTEMPTS {
            let reads = stream::iter(0..keys).map(|key| self.balance(session, key));
            let add = |sum: i64, balance: i64| future::ok(sum.saturating_add(balance));
            let total = reads.buffer_unordered(READS_IN_FLIGHT).try_fold(0, add).await;
            if total == Ok(expected) {
                return Ok(());
            }
            if total.is_ok() && total == last {
                break;
            }
            last = total;
            sleep(TOTAL_PAUSE).await;
        }
        let total =
            last.map_err(|why| format!("cannot verify the total of the balances: {why}"))?;
        let run = self.run;
        Err(format!(
            "the total of the balances has changed from {expected} to {total}; see the accounts \
             with run = {run}"
        ))
    }

    /// Reads at `SERIAL`, which waits for a transfer that has locked the account. A missing account
    /// has no money.
    async fn balance(&self, session: &Session, key: u32) -> Result<i64, String> {
        let request = self.select.bind_values((self.run, i64::from(key)));
        let request = request.map_err(|error| error.to_string())?.at(Consistency::Serial);
        let answer = session.execute(request.idempotent()).await;
        let answer = answer.map_err(|error| error.to_string())?;
        match answer.rows.first().map(|row| row.value(0)) {
            Some(Ok(Some(Value::Bigint(balance)))) => Ok(balance),
            None | Some(Ok(None)) => Ok(0),
            _ => Err(format!("the balance of account {key} is not a bigint")),
        }
    }
}
