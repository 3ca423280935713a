//! Locks with leases and fencing tokens, built on conditional statements.
//!
//! ```text
//! read the row at SERIAL ── free ──> set owner and token IF both are unchanged ──> lease
//!    ^        └── our owner id ──> lease                    │
//!    └──────────────────── outcome unknown ─────────────────┘
//! ```
//!
//! A lock is one row. Its owner has a TTL, and its token has none.
//!
//! Invariant: the tokens of a lock rise with every acquisition. Each claim names the token that it
//! read, so a delayed claim cannot apply after another one has.

mod holder;
mod lease;
mod statements;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use uuid::Uuid;

pub use self::holder::Holder;
use self::holder::signed_owner;
pub use self::lease::Lease;
use self::lease::Ttl;
use self::statements::{LockRow, LockTable};
use crate::pace::{Backoff, now};
use crate::{ExecuteError, Session, TableError};

/// For how long an uninterrupted series of transient errors is retried. It covers a failover.
const RETRY_LIMIT: Duration = Duration::from_secs(15);

/// A table of named locks; see [`Session::locks`].
///
/// **A lease is not mutual exclusion.** Its holder may pause, lose the lease and then continue to
/// write. The protected resource must reject such writes by their [token](Lease::token).
#[derive(Debug, Clone)]
pub struct Locks<'s> {
    session: &'s Session,
    table: Arc<LockTable>,
    /// The address in the owner ids, if they name this process.
    address: Option<IpAddr>,
}

/// Why a lock could not be acquired, renewed or released.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// The lease has expired, or the lock's row was changed. Another client may hold the lock.
    #[error("the lease was lost")]
    Lost,
    /// The operation failed and changed nothing.
    #[error("nothing was written: {0}")]
    NotApplied(ExecuteError),
    /// The operation may have been applied. The lock is free again after its TTL at the latest.
    #[error("the outcome is unknown: {0}")]
    Unknown(ExecuteError),
    /// The TTL is out of range.
    #[error("invalid TTL {0:?}: a lease lasts from 2 seconds to 20 years")]
    Ttl(Duration),
    /// The lock's token is the largest `bigint`. Only a write by another program can cause this.
    #[error("the fencing token of the lock cannot rise any further")]
    TokenExhausted,
}

impl Session {
    /// Returns a handle to a table of locks. The name uses CQL syntax, as in [`Session::table`].
    /// The table may have any conflict mode, and [`Locks::create_table`] creates it.
    ///
    /// **A lease is not mutual exclusion.** Pass its [token](Lease::token) with every write that
    /// the lock protects.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let locks = session.locks("app.locks")?;
    ///     if let Some(lease) = locks.try_acquire("report", Duration::from_secs(30)).await? {
    ///         println!("writing the report with the token {}", lease.token());
    ///         lease.release().await?;
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn locks(&self, table: &str) -> Result<Locks<'_>, TableError> {
        let table = Arc::new(LockTable::new(table, self.keyspace())?);
        Ok(Locks { session: self, table, address: None })
    }
}

impl<'s> Locks<'s> {
    /// Creates the table unless it exists. Its columns are `name text PRIMARY KEY`, `owner uuid`
    /// and `fencing_token bigint`. The keyspace must exist.
    pub async fn create_table(&self) -> Result<(), ExecuteError> {
        self.table.create(self.session).await
    }

    /// Lets other clients see this process's id, and `address`, in [`Self::holder`].
    #[must_use]
    pub fn signed(self, address: IpAddr) -> Self {
        Self { address: Some(address), ..self }
    }

    /// Reads who holds the lock `name`. Returns `None` if it is free.
    pub async fn holder(&self, name: &str) -> Result<Option<Holder>, ExecuteError> {
        Ok(self.table.read(self.session, name).await?.owner.map(Holder::of))
    }

    /// Acquires the lock `name` for `ttl`, or returns `None` if another client holds it. The TTL
    /// must be at least 2 seconds, and is rounded up to whole seconds.
    ///
    /// Transient errors are retried for 15 seconds. If the outcome of an attempt is unknown, the
    /// lock is read at `SERIAL`, and claimed again if it is free. If the future is dropped, the
    /// lock may stay taken for `ttl`.
    pub async fn try_acquire(
        &self,
        name: &str,
        ttl: Duration,
    ) -> Result<Option<Lease<'s>>, LockError> {
        self.acquire(name, ttl, Duration::ZERO).await
    }

    /// Like [`Self::try_acquire`], but waits for the lock. Returns `None` if it is still held after
    /// `wait`. `Duration::MAX` waits without a limit.
    ///
    /// The lock is polled at random intervals of up to half a second, so waiting clients get it in
    /// no particular order.
    pub async fn acquire(
        &self,
        name: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<Option<Lease<'s>>, LockError> {
        let ttl = Ttl::new(ttl)?;
        let owner = self.address.map_or_else(Uuid::new_v4, signed_owner);
        let mut claim = Claim { name, ttl, owner, uncertain_since: None };
        let started = now();
        let mut backoff = Backoff::default();
        let mut failing_since = None;
        loop {
            match self.attempt(&mut claim).await {
                Ok(Attempt::Acquired(lease)) => return Ok(Some(lease)),
                Ok(Attempt::Held) if started.elapsed() >= wait => return Ok(None),
                Ok(Attempt::Held | Attempt::ReadAgain) => failing_since = None,
                Ok(Attempt::TokenExhausted) => return Err(LockError::TokenExhausted),
                Err(error) => {
                    let failing_for = failing_since.get_or_insert_with(now).elapsed();
                    if !error.is_passing() || failing_for >= RETRY_LIMIT {
                        return Err(LockError::new(error, claim.uncertain_since.is_some()));
                    }
                }
            }
            backoff.pause().await;
        }
    }

    async fn attempt(&self, claim: &mut Claim<'_>) -> Result<Attempt<'s>, ExecuteError> {
        let session = self.session;
        let Claim { name, ttl, owner, .. } = *claim;
        let acquired = |token, sent| {
            Attempt::Acquired(Lease::new(self.clone(), name, owner, token, ttl, sent))
        };
        let row = self.table.read(session, name).await?;
        match (row, claim.uncertain_since) {
            (LockRow { owner: None, .. }, _) => {}
            // An earlier attempt was applied.
            (LockRow { owner: Some(holder), token: Some(token) }, Some(sent))
                if holder == owner =>
            {
                if sent.elapsed() < ttl.usable() {
                    return Ok(acquired(token, sent));
                }
                let sent = now();
                let is_renewed = self.table.renew(session, name, owner, ttl).await?;
                return Ok(if is_renewed { acquired(token, sent) } else { Attempt::ReadAgain });
            }
            _ => return Ok(Attempt::Held),
        }
        let Some(token) = next_token(row.token, wall_us()) else {
            return Ok(Attempt::TokenExhausted);
        };
        let sent = now();
        match self.table.claim(session, name, owner, ttl, (row.token, token)).await {
            Ok(true) => Ok(acquired(token, sent)),
            // The winner may be a delayed attempt of this claim.
            Ok(false) if claim.uncertain_since.is_some() => Ok(Attempt::ReadAgain),
            Ok(false) => Ok(Attempt::Held),
            Err(error) => {
                if error.may_have_applied() {
                    claim.uncertain_since.get_or_insert(sent);
                }
                Err(error)
            }
        }
    }
}

impl LockError {
    fn new(cause: ExecuteError, may_have_applied: bool) -> Self {
        if may_have_applied { Self::Unknown(cause) } else { Self::NotApplied(cause) }
    }
}

/// The state that the attempts of one acquisition share.
#[derive(Clone, Copy)]
struct Claim<'a> {
    name: &'a str,
    ttl: Ttl,
    /// A new id for each acquisition, by which a read recognizes an attempt that was applied.
    owner: Uuid,
    /// When the first attempt with an unknown outcome was sent.
    uncertain_since: Option<Instant>,
}

enum Attempt<'s> {
    Acquired(Lease<'s>),
    /// Another client holds the lock.
    Held,
    /// The row has changed since it was read.
    ReadAgain,
    TokenExhausted,
}

/// Returns a token above `last`. The clock keeps tokens rising after the row has been deleted.
fn next_token(last: Option<i64>, wall_us: i64) -> Option<i64> {
    Some(last.unwrap_or(0).checked_add(1)?.max(wall_us))
}

#[expect(clippy::disallowed_methods, reason = "a token is at least the current time")]
fn wall_us() -> i64 {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_1970.as_micros()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_rises_whatever_the_clock_says() {
        assert_eq!(next_token(None, 500), Some(500));
        assert_eq!(next_token(Some(7), 500), Some(500));
        assert_eq!(next_token(Some(500), 7), Some(501));
        assert_eq!(next_token(Some(i64::MAX), 7), None);
    }
}
