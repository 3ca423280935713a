//! The statements of the change stream: `cdc = true`, and `SELECT … USING CHANGES`.
//!
//! ```text
//! ALTER TABLE    begin the log -> wait for all members -> confirm it, or warn
//! new position   of an unconfirmed log: needs all members -> confirm it
//! ```
//!
//! Invariant: no position is issued while a member may acknowledge writes without logging them.

use plan::ChangeStreamError::TooLong;
use plan::{ChangeStreamPlan, PlanError};
use schema::MetadataChange;
use types::Consistency;
use wire::{ErrorKind, ErrorReply};

use super::request::{Done, InFlightRequest, Outcome};
use super::{Front, errors};
use crate::coord::{ChangeReader, ChangesError, ChangesPage, Coordinator};
use crate::faults::plant;

impl Front {
    /// Reads a page of events, which ends with the next position.
    pub(super) async fn read_changes(
        &self,
        mut plan: ChangeStreamPlan,
        request: &InFlightRequest,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        let reader = ChangeReader { coordinator, history: &self.streams };
        let (rows, unread) = loop {
            let page = reader.read_page(&plan.read).await;
            let ChangesPage { events, position, is_pending, unread } =
                page.map_err(|error| reply_of(&error))?;
            request.set_rows_read(events.len() as u64);
            let rows = plan.answer(&events, &position, is_pending);
            let Err(PlanError::ChangeStream(TooLong { fitting: fitting @ 1.., .. })) = rows else {
                break (rows?, unread);
            };
            plant!(self.parts.config.faults(), SkipCutEvents, {
                break (plan.answer(&events[..fitting], &position, is_pending)?, unread);
            });
            // The position has passed all these events, so a shorter page needs a new read.
            plan.read.limit = fitting;
        };
        if plan.read.position.is_none() {
            // The position is valid without this. After a failure, the next one tries again.
            self.confirm_log(&plan.read.table.keyspace, &plan.read.table.name).await;
        }
        let bytes = rows.rows.iter().flatten().flatten().map(bytes::Bytes::len).sum();
        let mut warnings = Vec::new();
        if !unread.is_empty() {
            let nodes = self.snapshot()?.node_names(unread);
            warnings.push(format!("no response from {nodes}: some changes may come later"));
        }
        Ok(Done { warnings, _memory: self.memory.share(bytes)?, ..Outcome::Rows(rows).into() })
    }

    /// Records that all members write the table's log, if they do. Returns a warning otherwise.
    pub(super) async fn confirm_log(&self, keyspace: &str, name: &str) -> Option<String> {
        let (snapshot, proposals) = (self.parts.cluster.snapshot()?, &self.parts.proposals);
        let log = snapshot.value.change_logs.of(snapshot.table(keyspace, name)?.id);
        let log = log.filter(|log| !log.is_confirmed)?.id;
        // A member that has just failed must not delay the response beyond a driver's timeout.
        let deadline = self.parts.clock.now() + self.parts.config.timeouts.write;
        let (alive, members) = (self.parts.cluster.alive(), snapshot.value.members.iter());
        let down: Vec<_> = members.map(|it| it.host).filter(|it| !alive.contains(it)).collect();
        let spread =
            if down.is_empty() { proposals.spread(log.since, deadline).await } else { Err(down) };
        let cause = match spread {
            Ok(()) => {
                let confirm = MetadataChange::ConfirmLog(log);
                proposals.propose(confirm, deadline).await.err()?.to_string()
            }
            Err(lacking) => format!("no response from {}", snapshot.node_names(lacking)),
        };
        Some(format!(
            "cdc = true is not confirmed ({cause}): the first change position needs all nodes"
        ))
    }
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
