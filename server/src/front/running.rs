//! The statements that run for long: `system_views.statements`, and how they are stopped.
//!
//! | Statement | An operator cancels it | Its client disconnects |
//! | --- | --- | --- |
//! | a read, except at SERIAL | stops at once | stops at once |
//! | a DELETE in steps | stops after its step | continues |
//! | any other | ends within its timeout | continues |
//!
//! A statement that ends within [`LISTED_AFTER`] costs only a timer.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use plan::RunningStatement;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use wire::{ErrorKind, ErrorReply};

use super::Front;
use super::execute::Work;
use super::request::{Done, InFlightRequest};
use crate::reports::{Report, Reporter};

/// A statement is listed, and can be stopped, once it has run for this long. A client that closes
/// only its sending side therefore gets the answers to its ordinary reads.
const LISTED_AFTER: Duration = Duration::from_millis(200);

/// What a node has done about the request to cancel a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cancellation {
    /// The node runs no statement with that id.
    Unknown,
    /// The statement stops.
    Cancelled,
    /// The statement changes data in one step, which must end.
    Unstoppable,
}

/// The listed statements of this node.
#[derive(Debug, Default)]
pub(super) struct Running(Mutex<List>);

#[derive(Debug, Default)]
struct List {
    /// The number in the last id.
    last: i64,
    entries: BTreeMap<String, Entry>,
}

#[derive(Debug)]
struct Entry {
    statement: RunningStatement,
    begun: Instant,
    cancel: Option<CancellationToken>,
}

/// Removes an entry when it is dropped.
struct Listed<'a>(&'a Running, String);

/// How a statement can be stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stop {
    AtOnce,
    BetweenSteps,
    Never,
}

impl Front {
    /// Executes `work`, unless it is stopped.
    pub(super) async fn execute_watched(
        &self,
        work: Work,
        request: &InFlightRequest,
    ) -> Result<Done, ErrorReply> {
        let stop = match &work {
            // These are the most frequent, and they end within their timeout.
            Work::ReadRow(..) => return self.execute(work, request).await,
            Work::ReadPage(plan) if plan.serial_key.is_none() => Stop::AtOnce,
            Work::Conflicts(_) => Stop::AtOnce,
            Work::ReadAndWrite(_) => Stop::BetweenSteps,
            _ => Stop::Never,
        };
        let watch = async {
            sleep_until(request.context.begun + LISTED_AFTER).await;
            Box::pin(self.watch(request, stop)).await
        };
        let done = tokio::select! {
            biased;
            done = self.execute(work, request) => done,
            error = watch => Err(error),
        };
        // A read can end before `watch` sees a cancellation that has reported success. The
        // statement is no longer listed, so no cancellation can follow this check.
        if stop == Stop::AtOnce && request.is_cancelled() { Err(cancelled()) } else { done }
    }

    /// Lists a statement. Returns its error if it must stop at once.
    async fn watch(&self, request: &InFlightRequest, stop: Stop) -> ErrorReply {
        let cancel = request.cancel.get_or_init(CancellationToken::new);
        let _listed = self.list(request, (stop != Stop::Never).then(|| cancel.clone()));
        tokio::select! {
            biased;
            () = cancel.cancelled() => {}
            () = request.context.client.hung_up.cancelled(), if stop == Stop::AtOnce => {
                if request.context.client.pauses.was_paused() {
                    return super::write::paused();
                }
                return ErrorReply::new(ErrorKind::Invalid, "the client has closed the connection");
            }
        }
        if stop == Stop::AtOnce { cancelled() } else { std::future::pending().await }
    }

    fn list(&self, request: &InFlightRequest, cancel: Option<CancellationToken>) -> Listed<'_> {
        let (begun, actor) = (request.context.begun, request.context.actor.clone());
        let so_far =
            self.log_entry(self.parts.clock.now().saturating_duration_since(begun), request);
        let mut list = self.running.0.lock();
        // The time keeps an id from being used again after a restart.
        list.last = (list.last + 1).max(so_far.started_us / 1_000);
        let id = format!("{:.8}-{:x}", self.parts.cluster.me().to_string(), list.last);
        let statement = RunningStatement { id: id.clone(), actor, so_far };
        list.entries.insert(id.clone(), Entry { statement, begun, cancel });
        Listed(&self.running, id)
    }
}

impl Running {
    /// Returns the listed statements, oldest first.
    pub(super) fn all(&self, now: Instant) -> Vec<RunningStatement> {
        let current = |entry: &Entry| {
            let mut statement = entry.statement.clone();
            statement.so_far.took = now.saturating_duration_since(entry.begun);
            statement
        };
        self.0.lock().entries.values().map(current).collect()
    }

    /// Cancels a statement. The lock keeps it from ending between the lookup and the cancellation.
    fn cancel(&self, id: &str) -> Cancellation {
        let list = self.0.lock();
        let Some(entry) = list.entries.get(id) else { return Cancellation::Unknown };
        let Some(cancel) = &entry.cancel else { return Cancellation::Unstoppable };
        cancel.cancel();
        Cancellation::Cancelled
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.0.0.lock().entries.remove(&self.1);
    }
}

impl Report for Cancellation {
    const NAME: &'static str = "cancel/1";

    /// The id of the statement.
    type Query = String;
}

#[async_trait]
impl Reporter<Cancellation> for Front {
    async fn report(&self, id: String) -> Result<Cancellation, String> {
        let cancellation = self.running.cancel(&id);
        if cancellation == Cancellation::Cancelled {
            tracing::info!(id, "an operator has cancelled a statement");
        }
        Ok(cancellation)
    }
}

/// Returns the error of a cancelled statement. No driver repeats a statement after this code.
pub(super) fn cancelled() -> ErrorReply {
    ErrorReply::new(ErrorKind::Invalid, "an operator has cancelled the statement")
}
