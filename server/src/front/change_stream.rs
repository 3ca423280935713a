//! The statements of the change stream: `cdc = true`, and `SELECT … USING CHANGES`.
//!
//! ```text
//! ALTER TABLE   check that all members are live -> begin the log -> wait for all members -> confirm
//! ```
//!
//! Invariant: no position is issued while a member may acknowledge writes without logging them.

use plan::ChangeStreamPlan;
use schema::{ChangeLog, MetadataChange, Snapshot};
use tokio::time::Instant;
use types::Consistency;
use wire::{ErrorKind, ErrorReply};

use super::request::{Done, InFlightRequest, Outcome};
use super::truncate::require_all_live;
use super::{Front, errors};
use crate::cluster::Feature;
use crate::coord::{ChangesError, ChangesPage, Coordinator};

impl Front {
    /// Reads a page of events, which ends with the next position.
    pub(super) async fn read_changes(
        &self,
        plan: ChangeStreamPlan,
        request: &InFlightRequest,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        let page = coordinator.read_changes(&plan.read).await;
        let ChangesPage { events, position, is_pending, unread } =
            page.map_err(|error| reply_of(&error))?;
        request.set_rows_read(events.len() as u64);
        let rows = plan.answer(&events, &position, is_pending)?;
        let bytes = rows.rows.iter().flatten().flatten().map(bytes::Bytes::len).sum();
        let mut warnings = Vec::new();
        if !unread.is_empty() {
            let nodes = self.snapshot()?.node_names(unread);
            warnings.push(format!("no response from {nodes}: some changes may come later"));
        }
        Ok(Done { warnings, _memory: self.memory.share(bytes)?, ..Outcome::Rows(rows).into() })
    }

    /// Makes a change that sets `cdc = true` begin the table's log.
    ///
    /// If that is not possible now, an ALTER TABLE that turns the option on is refused. Any other
    /// statement only stores the option, as in earlier releases, and gets a warning.
    pub(super) async fn with_log(
        &self,
        change: MetadataChange,
        warnings: &mut Vec<String>,
    ) -> Result<MetadataChange, ErrorReply> {
        let Some((keyspace, name)) = change.sets_cdc() else { return Ok(change) };
        let (cluster, serving) = (&self.parts.cluster, self.snapshot()?);
        let snapshot = cluster.snapshot_with_liveness(self.parts.clock.as_ref()).await;
        let snapshot = snapshot.unwrap_or(serving);
        let is_alter = matches!(change, MetadataChange::AlterTable { .. });
        let table = snapshot.table(keyspace, name);
        let mut checked = Ok(());
        if snapshot.value.change_logs.is_empty() {
            let supported = cluster.require(Feature::ChangeLogs, &snapshot.value.members);
            checked = supported.map_err(|it| ErrorReply::new(ErrorKind::Invalid, it.to_string()));
        }
        if is_alter && log_of(&snapshot, keyspace, name).is_none() {
            checked = require_all_live("cdc = true", &snapshot, &cluster.alive()).and(checked);
        }
        match checked {
            Ok(()) => Ok(MetadataChange::WithLog(Box::new(change))),
            Err(error) if is_alter && !table.is_some_and(|it| it.has_cdc_option()) => Err(error),
            Err(ErrorReply { message, .. }) => {
                warnings.push(format!(
                    "cdc = true is stored, but no change log is written until it is set again: \
                     {message}"
                ));
                Ok(change)
            }
        }
    }

    /// Waits until all members write the table's log, and records that. Returns a warning otherwise.
    pub(super) async fn confirm_log(
        &self,
        (keyspace, name): (&str, &str),
        deadline: Instant,
    ) -> Option<String> {
        let (snapshot, proposals) = (self.parts.cluster.snapshot()?, &self.parts.proposals);
        let log = log_of(&snapshot, keyspace, name).filter(|log| !log.is_confirmed)?;
        let cause = match proposals.spread(log.id.since, deadline).await {
            Ok(()) => {
                let confirm = MetadataChange::ConfirmLog(log.id);
                proposals.propose(confirm, deadline).await.err()?.to_string()
            }
            Err(lacking) => format!("no response from {}", snapshot.node_names(lacking)),
        };
        Some(format!(
            "cdc = true is not confirmed ({cause}): a new change position needs all nodes until \
             this statement is repeated"
        ))
    }
}

fn log_of<'a>(snapshot: &'a Snapshot, keyspace: &str, name: &str) -> Option<&'a ChangeLog> {
    snapshot.value.change_logs.of(snapshot.table(keyspace, name)?.id)
}

fn reply_of(error: &ChangesError) -> ErrorReply {
    let kind = match *error {
        ChangesError::Read(ref error) => return errors::of_read(error),
        ChangesError::TooOld { .. } | ChangesError::LogsLost => ErrorKind::Invalid,
        ChangesError::Unconfirmed { required, alive, .. } => {
            ErrorKind::Unavailable { consistency: Consistency::All, required, alive }
        }
        ChangesError::TooFewLogs { required, alive, .. } => {
            ErrorKind::Unavailable { consistency: Consistency::Quorum, required, alive }
        }
    };
    ErrorReply::new(kind, error.to_string())
}
