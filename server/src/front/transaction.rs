//! Transactions: prepares their keyspace, passes them to `serial`, and builds the result.

use std::collections::BTreeSet;
use std::sync::Arc;

use plan::TransactionPlan;
use schema::MetadataChange;
use wire::{ErrorKind, ErrorReply};

use super::conditional::unreadable;
use super::request::{Done, InFlightRequest, Outcome};
use super::{Front, errors};
use crate::serial::{SerialError, SerialOutcome};

impl Front {
    /// Executes a batch with conditions that spans several CQL partitions.
    pub(super) async fn transact(
        &self,
        plan: Arc<TransactionPlan>,
        request: &InFlightRequest,
    ) -> Result<Done, ErrorReply> {
        let first = plan.first();
        self.ensure_decision_groups(&first.table().keyspace).await?;
        let encoded = self.encode_request(first, request)?;
        let context = &request.context;
        let count = plan.partitions().len();
        context.note(|| format!("Sending a transaction of {count} partitions to its leader"));
        let outcome = self.parts.serial.transact(Arc::clone(&plan), encoded).await;
        let (failed, warnings) = match outcome {
            Ok(SerialOutcome::Applied { warnings }) => (BTreeSet::new(), warnings),
            Ok(SerialOutcome::Tested { failed }) if !failed.is_empty() => (failed, Vec::new()),
            Ok(SerialOutcome::Aborted { partition, cause }) => {
                let plan = plan.partitions().get(partition).ok_or_else(unreadable)?;
                return Err(errors::of_conditional(&cause, plan.table()));
            }
            Ok(_) => return Err(unreadable()),
            Err(error @ (SerialError::Unknown { .. } | SerialError::NoResponse { .. })) => {
                let text = "the outcome of the transaction is unknown: it is applied as a whole or \
                            not at all, and safe to repeat if it inserts an id with IF NOT EXISTS";
                return Err(ErrorReply::new(
                    errors::of_conditional(&error, first.table()).kind,
                    text,
                ));
            }
            Err(error) => return Err(errors::of_conditional(&error, first.table())),
        };
        let is_applied = failed.is_empty();
        context.note(|| format!("The leader has answered: [applied] = {is_applied}"));
        let rows = plan.answer(&failed);
        Ok(Done { warnings, is_final: is_applied, ..Outcome::Conditional(rows).into() })
    }

    /// Gives a keyspace its decision groups, if this is its first transaction.
    async fn ensure_decision_groups(&self, keyspace: &str) -> Result<(), ErrorReply> {
        let snapshot = self.snapshot()?;
        if snapshot.value.decision_groups.has(keyspace) {
            return Ok(());
        }
        if !snapshot.value.is_upgraded {
            let text = "a batch with conditions can span several partitions only when the upgrade \
                        of all nodes has finished";
            return Err(ErrorReply::new(ErrorKind::Invalid, text));
        }
        let drawn = u32::try_from(self.parts.random.next_u64() >> u32::BITS).unwrap_or_default();
        let change = MetadataChange::AddDecisionGroups { keyspace: keyspace.to_owned(), drawn };
        let deadline = self.parts.clock.now() + self.parts.config.timeouts.write;
        let proposed = Box::pin(self.parts.proposals.propose(change, deadline)).await;
        match proposed {
            // Another transaction may have made the change meanwhile.
            Err(failure) if !self.snapshot()?.value.decision_groups.has(keyspace) => {
                let text = format!(
                    "the first transaction of keyspace {keyspace} must change the cluster \
                     metadata: {failure}; nothing was written"
                );
                Err(ErrorReply::new(ErrorKind::Overloaded, text))
            }
            _ => Ok(()),
        }
    }
}
