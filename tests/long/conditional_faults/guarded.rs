//! A row that only the holder of a lock may write, and the check of its history.
//!
//! Each write appends its token to a list in the row, so the row shows the order of all writes.
//! Some holders stall until a newer holder has written, and then write with their old token.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use driver::{Consistency, ExecuteError, Lease, LockError, Prepared, Request, Session};
use harness::wait;
use parking_lot::Mutex;
use tokio::time::sleep;

pub(super) const TABLE: &str =
    "guarded (k int PRIMARY KEY, fencing_token bigint, writes list<bigint>)";

const TTL: Duration = Duration::from_secs(2);
const WAIT: Duration = Duration::from_secs(1);
/// How long a holder works. This limits the length of the list.
const WORK: Duration = Duration::from_millis(100);
/// One in this many holders stalls, beginning with the first.
const STALL_EVERY: usize = 20;

pub(super) struct GuardedRow {
    update: Prepared,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// For each token, the time in which its holder was entitled to work.
    leases: BTreeMap<i64, (Instant, Instant)>,
    /// The tokens whose write was applied, and those whose write may have been.
    applied: BTreeSet<i64>,
    unknown: BTreeSet<i64>,
    /// The number of writes whose token was too old.
    rejected: usize,
}

impl GuardedRow {
    pub(super) async fn create(session: &Session) -> Result<Self> {
        session.locks("locks")?.create_table().await?;
        let insert = "INSERT INTO guarded (k, fencing_token) VALUES (1, 0) IF NOT EXISTS";
        ensure!(session.execute(insert).await?.applied()?);
        let update = "UPDATE guarded SET fencing_token = ?, writes = writes + ? WHERE k = 1 \
                      IF fencing_token <= ?";
        Ok(Self { update: session.prepare(update).await?, history: Mutex::default() })
    }

    /// Runs one client until `stop` is set.
    pub(super) async fn write(&self, session: &Session, stop: &AtomicBool) -> Result<()> {
        let locks = session.locks("locks")?;
        while !stop.load(Ordering::Relaxed) {
            if let Some(Some(lease)) = tolerate(locks.acquire("row", TTL, WAIT).await)? {
                self.hold(session, lease, stop).await?;
            }
        }
        Ok(())
    }

    /// The highest token whose write was confirmed.
    pub(super) fn highest(&self) -> i64 {
        self.history.lock().applied.last().copied().unwrap_or(0)
    }

    /// Checks that the writes are in the order of their tokens, and that no two leases overlapped.
    pub(super) async fn check(&self, session: &Session) -> Result<()> {
        let select = Request::from("SELECT writes FROM guarded WHERE k = 1");
        let rows: Vec<(Vec<i64>,)> = session.rows(select.at(Consistency::Serial)).all().await?;
        let [(writes,)] = <[_; 1]>::try_from(rows).ok().context("expected one version")?;
        let disorder = writes.windows(2).find(|pair| pair[0] >= pair[1]);
        ensure!(disorder.is_none(), "the row was written with the tokens {disorder:?}");

        let History { leases, applied, unknown, rejected } = &*self.history.lock();
        let written: BTreeSet<_> = writes.into_iter().collect();
        let lost: Vec<_> = applied.difference(&written).collect();
        ensure!(lost.is_empty(), "confirmed writes are missing: {lost:?}");
        let extra: Vec<_> =
            written.difference(applied).filter(|it| !unknown.contains(it)).collect();
        ensure!(extra.is_empty(), "writes that were not applied appear: {extra:?}");

        // A lease that had expired when it was received has entitled its holder to nothing.
        let valid: Vec<_> = leases.iter().filter(|(_, (from, until))| from < until).collect();
        let overlap = valid.windows(2).find(|pair| pair[0].1.1 > pair[1].1.0);
        ensure!(overlap.is_none(), "two leases overlap: {overlap:?}");
        eprintln!(
            "lock: {} tokens, {} writes, {rejected} rejected for an old token",
            leases.len(),
            written.len()
        );
        ensure!(*rejected > 0, "no stalled holder has tried to write");
        Ok(())
    }

    async fn hold(&self, session: &Session, mut lease: Lease<'_>, stop: &AtomicBool) -> Result<()> {
        let (token, acquired) = (lease.token(), wait::now());
        let stalls = {
            let leases = &mut self.history.lock().leases;
            let earlier = leases.insert(token, (acquired, acquired));
            ensure!(earlier.is_none(), "the token {token} was issued twice");
            leases.len() % STALL_EVERY == 1
        };
        sleep(WORK).await;
        if stalls {
            while self.highest() < token && !stop.load(Ordering::Relaxed) {
                sleep(WORK).await;
            }
        } else {
            tolerate(lease.renew().await)?;
        }
        let write = self.update.bind_values((token, vec![token], token))?;
        let mut outcome = session.execute(write.clone()).await;
        // A write with an outdated token must be rejected, so it can be repeated until it is.
        while outcome.is_err() && self.highest() > token && !stop.load(Ordering::Relaxed) {
            if outcome.as_ref().is_err_and(ExecuteError::may_have_applied) {
                self.history.lock().unknown.insert(token);
            }
            sleep(WORK).await;
            outcome = session.execute(write.clone()).await;
        }
        match outcome {
            Ok(answer) if answer.applied()? => _ = self.history.lock().applied.insert(token),
            Ok(_) => self.history.lock().rejected += 1,
            Err(error) if !error.is_passing() => return Err(error.into()),
            Err(error) if error.may_have_applied() => _ = self.history.lock().unknown.insert(token),
            Err(_) => {}
        }
        self.history.lock().leases.insert(token, (acquired, lease.expires_at().min(wait::now())));
        tolerate(lease.release().await).map(drop)
    }
}

/// Returns `None` for the errors that faults may cause.
fn tolerate<T>(outcome: Result<T, LockError>) -> Result<Option<T>> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(LockError::Lost) => Ok(None),
        Err(LockError::NotApplied(cause) | LockError::Unknown(cause)) if cause.is_passing() => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}
