//! TRUNCATE, and its effect on concurrent statements.
//!
//! ```text
//! check that all members are live -> end the table epoch in the register -> wait for all members
//! ```
//!
//! If a statement's table epoch has ended by the time it finishes, it is planned and executed
//! again, because the rows that it wrote or read are gone. This also covers a coordinator with old
//! metadata: it fetches the new metadata from the first replica that refuses its request.
//!
//! Invariant: after TRUNCATE returns, no node returns a row of the ended table epoch or
//! acknowledges a write to it.

use std::collections::BTreeSet;

use plan::{Prepared, TruncatePlan};
use ring::HostId;
use schema::{EpochState, Member, Snapshot};
use types::Consistency;
use wire::{ErrorKind, ErrorReply};

use super::Front;
use super::request::RequestContext;
use crate::register::Proposed;

/// The maximum number of attempts for a statement whose table keeps being truncated.
pub(super) const ATTEMPTS_MAX: usize = 3;

impl Front {
    /// Removes all rows of a table.
    pub(super) async fn truncate(
        &self,
        plan: TruncatePlan,
        context: &RequestContext,
    ) -> Result<(), ErrorReply> {
        self.counters.schema_changes.increment();
        let serving = self.snapshot()?;
        let snapshot = self.parts.cluster.snapshot_with_liveness(self.parts.clock.as_ref()).await;
        let snapshot = snapshot.unwrap_or(serving);
        let deadline = self.parts.clock.now() + self.parts.config.timeouts.metadata;
        require_all_live(&snapshot, &self.parts.cluster.alive())?;
        let name = format!("{}.{}", plan.keyspace, plan.table);
        let Proposed::Chosen { epoch } =
            self.propose(plan.change(), None, context, deadline).await?
        else {
            return Ok(());
        };
        let spread = self.parts.proposals.spread(epoch, deadline).await;
        spread.map_err(|lacking| unconfirmed_truncate(&name, &snapshot, &lacking))
    }

    /// Whether none of the table epochs for which a statement was planned has ended.
    pub(super) fn is_current(&self, prepared: &Prepared) -> bool {
        let Some(snapshot) = self.parts.cluster.snapshot() else { return true };
        prepared
            .table_epochs()
            .iter()
            .all(|(table, epoch)| snapshot.epoch_state(*table, *epoch) != EpochState::Ended)
    }
}

/// Returns the error for a statement whose table was truncated during every attempt.
pub(super) fn truncated_repeatedly() -> ErrorReply {
    let text =
        format!("table was truncated during the statement; gave up after {ATTEMPTS_MAX} attempts");
    ErrorReply::new(ErrorKind::Overloaded, text)
}

/// Fails if a member is down, because it would not learn of the TRUNCATE in time.
fn require_all_live(snapshot: &Snapshot, alive: &BTreeSet<HostId>) -> Result<(), ErrorReply> {
    let members = &snapshot.value.members;
    let absent: Vec<&Member> =
        members.iter().filter(|member| !alive.contains(&member.host)).collect();
    if absent.is_empty() {
        return Ok(());
    }
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let kind = ErrorKind::Unavailable {
        consistency: Consistency::All,
        required: count(members.len()),
        alive: count(members.len() - absent.len()),
    };
    // `Front::finish` adds the names of the nodes that are down.
    Err(ErrorReply::new(kind, "TRUNCATE needs every node"))
}

fn unconfirmed_truncate(table: &str, snapshot: &Snapshot, lacking: &[HostId]) -> ErrorReply {
    let address = |host: &HostId| match snapshot.member(*host) {
        Some(member) => member.internode.to_string(),
        None => host.to_string(),
    };
    let names: Vec<String> = lacking.iter().map(address).collect();
    let text = format!(
        "{table} was truncated, but {} has not confirmed it and may show the old rows for a while",
        names.join(", ")
    );
    ErrorReply::new(ErrorKind::Truncate, text)
}
