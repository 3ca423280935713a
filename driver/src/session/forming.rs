//! Waits for a cluster that is still forming.
//!
//! A node reports that a level "can never be met" if the cluster has too few members for it. The
//! missing nodes may be about to join, so the request is repeated for a limited time.
//!
//! Invariant: a request is repeated only after `Unavailable`, which means that nothing was written.

use std::fmt;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::Session;
use crate::pace::{Backoff, now};
use crate::{ExecuteError, ServerErrorKind};

/// What the waiting requests of a session share.
#[derive(Debug)]
pub(super) struct Forming {
    limit: Mutex<Duration>,
    /// How many requests are waiting. Only the first of them logs the cause.
    waiting: AtomicUsize,
    log: Log,
}

/// Where a session's warnings go.
#[derive(Clone)]
pub(super) struct Log(pub(super) Arc<dyn Fn(&str) + Send + Sync>);

/// The wait of one request.
pub(crate) struct FormingWait<'a> {
    forming: &'a Forming,
    /// Overrides the session's limit.
    limit: Option<Duration>,
    /// When the wait began, if it has.
    since: Option<Instant>,
    backoff: Backoff,
}

impl Session {
    /// The default of [`Session::set_forming_limit`].
    pub const FORMING_LIMIT: Duration = Duration::from_secs(15);

    /// Sets for how long a request is retried if its level [can never be
    /// met](ExecuteError::is_never_met) with the current members. While a cluster is forming, the
    /// missing nodes may join soon. The cause is [logged](crate::Builder::log) at once.
    ///
    /// ```no_run
    /// async fn example(session: &starling_driver::Session) {
    ///     // Return that error immediately.
    ///     session.set_forming_limit(std::time::Duration::ZERO);
    /// }
    /// ```
    pub fn set_forming_limit(&self, limit: Duration) {
        *self.forming.limit() = limit;
    }

    pub(crate) fn forming_wait(&self, limit: Option<Duration>) -> FormingWait<'_> {
        FormingWait { forming: &self.forming, limit, since: None, backoff: Backoff::default() }
    }
}

impl Forming {
    pub(super) fn new(limit: Duration, log: Log) -> Self {
        Self { limit: Mutex::new(limit), waiting: AtomicUsize::new(0), log }
    }

    fn limit(&self) -> MutexGuard<'_, Duration> {
        self.limit.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FormingWait<'_> {
    /// Returns whether to retry after this error.
    pub(crate) fn allows_retry(&mut self, error: &ExecuteError) -> bool {
        let limit = self.limit.unwrap_or_else(|| *self.forming.limit());
        if let Some(since) = self.since {
            // While a new member receives its ring partitions, the level is merely unavailable.
            let is_unavailable = matches!(error, ExecuteError::Server(error)
                if matches!(error.kind, ServerErrorKind::Unavailable { .. }));
            return is_unavailable && since.elapsed() < limit;
        }
        if limit.is_zero() || !error.is_never_met() {
            return false;
        }
        self.since = Some(now());
        if self.forming.waiting.fetch_add(1, Ordering::Relaxed) == 0 {
            let warning = format!("retrying for {limit:?} in case the cluster is forming: {error}");
            (self.forming.log.0)(&warning);
        }
        true
    }

    /// Sleeps before that retry.
    pub(super) async fn pause(&mut self) {
        self.backoff.pause().await;
    }
}

impl Drop for FormingWait<'_> {
    fn drop(&mut self) {
        if self.since.is_some() {
            self.forming.waiting.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self(Arc::new(|warning: &str| _ = writeln!(io::stderr(), "starling: {warning}")))
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Log")
    }
}
