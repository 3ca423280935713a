//! A held lock: its token, its expiry, renewal and release.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::{LockError, Locks, now};
use crate::ExecuteError;
use crate::pace::Backoff;

/// A lock that is held until it is released or expires.
///
/// **A lease is not mutual exclusion.** The holder may pause between checking
/// [`expires_at`](Self::expires_at) and writing, and the write may be delayed in the network. By
/// then another client may hold the lock. Send the [`token`](Self::token) with every write, and
/// make the resource reject a token that is lower than one it has seen.
///
/// A lease does not renew itself. Dropping it leaves the lock taken until the TTL has passed.
///
/// ```no_run
/// use starling_driver::{Lease, Session};
///
/// async fn save(session: &Session, lease: &Lease<'_>) -> Result<(), Box<dyn std::error::Error>> {
///     let write = "UPDATE app.files SET data = ?, fencing_token = ? WHERE id = 1 \
///                  IF fencing_token <= ?";
///     let write = session.prepare(write).await?;
///     let write = write.bind_values(("text", lease.token(), lease.token()))?;
///     if !session.execute(write).await?.applied()? {
///         println!("a newer holder has written the file");
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
#[must_use = "the lock stays taken until the lease is released or expires"]
pub struct Lease<'s> {
    locks: Locks<'s>,
    name: String,
    owner: Uuid,
    token: i64,
    ttl: Ttl,
    expires_at: Instant,
}

impl<'s> Lease<'s> {
    /// Returns the fencing token. It is greater than the token of every earlier lease of this lock,
    /// and a renewal does not change it.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Returns when the holder must stop working, unless it renews the lease.
    ///
    /// The time counts from before the request was sent. It is shorter than the TTL by a tenth, and
    /// by at least a second, to allow for clock skew between nodes. After a slow response it may
    /// already have passed.
    pub fn expires_at(&self) -> Instant {
        self.expires_at
    }

    /// Restarts the TTL. Transient errors are retried until [`Self::expires_at`].
    ///
    /// After [`LockError::Lost`], stop working at once. After any other error, the lease is valid
    /// until the unchanged `expires_at`. The future may be dropped at any time.
    pub async fn renew(&mut self) -> Result<(), LockError> {
        let reply = self.change(Change::Renew).await?;
        if !reply.is_applied {
            self.expires_at = self.expires_at.min(now());
            return Err(LockError::Lost);
        }
        self.expires_at = reply.sent + self.ttl.usable();
        Ok(())
    }

    /// Frees the lock. Transient errors are retried until [`Self::expires_at`].
    ///
    /// Returns [`LockError::Lost`] if the lease had already ended. A later holder is not affected.
    pub async fn release(self) -> Result<(), LockError> {
        let reply = self.change(Change::Release).await?;
        // The condition is also false if an earlier attempt has released the lock.
        if reply.is_applied || reply.follows_unknown { Ok(()) } else { Err(LockError::Lost) }
    }

    /// `sent` must not be later than the sending of the statement that set the TTL.
    pub(super) fn new(
        locks: Locks<'s>,
        name: &str,
        owner: Uuid,
        token: i64,
        ttl: Ttl,
        sent: Instant,
    ) -> Self {
        Self { locks, name: name.to_owned(), owner, token, ttl, expires_at: sent + ttl.usable() }
    }

    /// Sends a statement until it is answered. Repeating it is safe, because it applies only while
    /// this lease owns the lock, and applying it twice does no harm.
    async fn change(&self, change: Change) -> Result<Reply, LockError> {
        let Self { locks: Locks { session, table, .. }, name, owner, ttl, .. } = self;
        let mut backoff = Backoff::default();
        let mut follows_unknown = false;
        loop {
            let sent = now();
            let waited = ttl.attempt_limit();
            let attempt = async {
                match change {
                    Change::Renew => table.renew(session, name, *owner, *ttl).await,
                    Change::Release => table.release(session, name, *owner).await,
                }
            };
            let outcome = tokio::time::timeout(waited, attempt).await;
            match outcome.unwrap_or(Err(ExecuteError::Silent { node: None, waited })) {
                Ok(is_applied) => return Ok(Reply { is_applied, sent, follows_unknown }),
                Err(error) => {
                    follows_unknown |= error.may_have_applied();
                    if !error.is_passing() || now() >= self.expires_at {
                        return Err(LockError::new(error, follows_unknown));
                    }
                }
            }
            backoff.pause().await;
        }
    }
}

#[derive(Clone, Copy)]
enum Change {
    Renew,
    Release,
}

/// The answer to a [`Change`].
struct Reply {
    is_applied: bool,
    /// When the answered attempt was sent.
    sent: Instant,
    /// Whether an earlier attempt may have been applied.
    follows_unknown: bool,
}

/// The TTL of a lease, in whole seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ttl(Duration);

impl Ttl {
    /// The margin for clock skew takes one second, and the server allows 20 years.
    const RANGE: RangeInclusive<Duration> =
        Duration::from_secs(2)..=Duration::from_hours(20 * 365 * 24);

    pub(super) fn new(ttl: Duration) -> Result<Self, LockError> {
        if !Self::RANGE.contains(&ttl) {
            return Err(LockError::Ttl(ttl));
        }
        Ok(Self(Duration::from_secs(ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0))))
    }

    pub(super) fn seconds(self) -> i32 {
        i32::try_from(self.0.as_secs()).expect("20 years have fewer than 2^31 seconds")
    }

    /// The TTL without the margin for clock skew.
    pub(super) fn usable(self) -> Duration {
        self.0.saturating_sub((self.0 / 10).max(Duration::from_secs(1)))
    }

    /// The timeout of one renewal or release. A node that hangs must leave time to ask another.
    fn attempt_limit(self) -> Duration {
        (self.0 / 4).max(Duration::from_secs(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_a_tenth_and_at_least_a_second_before_its_ttl() {
        for (ttl_ms, seconds, usable_ms) in
            [(2_000, 2, 1_000), (2_001, 3, 2_000), (30_000, 30, 27_000)]
        {
            let ttl = Ttl::new(Duration::from_millis(ttl_ms)).unwrap();
            assert_eq!((ttl.seconds(), ttl.usable()), (seconds, Duration::from_millis(usable_ms)));
        }
    }

    #[test]
    fn a_ttl_out_of_range_is_refused() {
        for ttl in [Duration::ZERO, Duration::from_millis(1_999), Duration::MAX] {
            assert_eq!(Ttl::new(ttl), Err(LockError::Ttl(ttl)));
        }
        assert_eq!(Ttl::new(*Ttl::RANGE.end()).map(Ttl::seconds), Ok(630_720_000));
    }
}
