//! Sends a statement to the proposer of its key, which is the first live replica in list order.
//!
//! Coordinators that agree on which nodes are live choose the same proposer. Safety does not depend
//! on that: any replica may start a term at any time.
//!
//! A coordinator whose link to the proposer is cut sends the statement through a *relay*, a node
//! that reaches both. If it chose the next replica, two proposers would preempt each other.
//!
//! Invariant: a statement goes to a second replica only if the first one certainly did not propose
//! it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use plan::{ConditionalPlan, Plan, TransactionPlan};
use ring::HostId;
use schema::RowKey;
use tokio::time::Instant;
use types::Consistency;

use super::group::Group;
use super::message::{Failure, Forwarded, ForwardedAction, encode};
use super::queue::{Action, Statement};
use super::{Serial, SerialError, SerialOutcome};
use crate::coord::Hosts;
use crate::peer::{Body, CallError, Class, PeerRequest, Refusal};

/// How often a statement is routed. It is routed again if the replicas change meanwhile.
const ROUNDS_MAX: usize = 3;

/// The proposer shortens its timeout by 1/20, so that the coordinator still learns that a statement
/// which timed out was not written.
const ANSWER_EARLY_DIVISOR: u32 = 20;

/// A proposer drops a statement that is older than its timeout by more than this. A paused
/// proposer could otherwise apply it long after the coordinator has reported a timeout. The time
/// that a statement has waited for its coordinator is unknown, and has no such bound.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(10);

/// The id and the plan of the transaction that was last bound for a forwarded lock. The locks of a
/// transaction arrive together, and each would otherwise bind all of its statements.
#[derive(Default)]
pub(super) struct LastTransaction(Mutex<(Bytes, Weak<TransactionPlan>)>);

impl LastTransaction {
    fn of(&self, transaction: &Bytes) -> Option<Arc<TransactionPlan>> {
        let (id, plan) = &*self.0.lock();
        plan.upgrade().filter(|_| id == transaction)
    }

    fn remember(&self, transaction: &Bytes, plan: Arc<TransactionPlan>) -> Arc<TransactionPlan> {
        *self.0.lock() = (transaction.clone(), Arc::downgrade(&plan));
        plan
    }
}

impl Serial {
    /// Executes a client's conditional statement. `encoded` is the form in which another node can
    /// bind it again.
    ///
    /// # Errors
    /// [`SerialError`].
    pub async fn write(
        self: &Arc<Self>,
        plan: Arc<ConditionalPlan>,
        encoded: Bytes,
    ) -> Result<SerialOutcome, SerialError> {
        let key = plan.partition().row(&[]);
        let origin = self.cluster.me();
        let statement =
            Statement { key, action: Action::Write(plan), origin, deadline: self.step_deadline() };
        self.route_for_client(statement, &encoded).await
    }

    /// Like [`Self::route`], and counts the outcome of a write.
    pub(super) async fn route_for_client(
        self: &Arc<Self>,
        statement: Statement,
        encoded: &Bytes,
    ) -> Result<SerialOutcome, SerialError> {
        let outcome = self.route(statement, encoded).await;
        let counter = match &outcome {
            Ok(SerialOutcome::Applied { .. })
            | Err(SerialError::LevelNotMet { .. } | SerialError::Unfinished { .. }) => {
                &self.counters.applied
            }
            Ok(SerialOutcome::NotApplied { .. } | SerialOutcome::Tested { .. }) => {
                &self.counters.not_applied
            }
            Err(SerialError::Unknown { .. } | SerialError::NoResponse { .. }) => {
                &self.counters.unknown
            }
            _ => &self.counters.refused,
        };
        counter.increment();
        outcome
    }

    /// Executes a statement that the node `from` has forwarded, or relays it to its proposer.
    /// Returns the encoded outcome. `bind` plans the statement.
    ///
    /// # Errors
    /// The request cannot be decoded.
    pub async fn serve_forwarded(
        self: &Arc<Self>,
        from: HostId,
        body: &[u8],
        wait: Duration,
        bind: impl FnOnce(&[u8]) -> Result<Plan, String>,
    ) -> Result<Body, Refusal> {
        let Forwarded { key, sent_us, action } =
            postcard::from_bytes(body).map_err(|_| Refusal::Damaged)?;
        let key = RowKey::read(key).map_err(|_| Refusal::Damaged)?;
        let clock = &self.clock;
        let me = self.cluster.me();
        let (origin, proposer, action) = match action {
            ForwardedAction::Relayed { origin, proposer, action } => {
                (origin, proposer, postcard::from_bytes(&action).map_err(|_| Refusal::Damaged)?)
            }
            action => (from, me, action),
        };
        let deadline = clock.now() + wait - wait / ANSWER_EARLY_DIVISOR;
        let age_us = clock.wall_us().saturating_sub(sent_us);
        let outcome = async {
            if i128::from(age_us) > (wait + CLOCK_SKEW_MAX).as_micros().cast_signed() {
                return Err(SerialError::Late(age_us / 1_000_000));
            }
            let group = Group::of_row(&self.cluster, &key);
            let group = group.ok_or(SerialError::TableEnded)?;
            let _room = self.admit_waiter(&action, body.len())?;
            if proposer != me {
                let is_write = action.is_write();
                let body = Bytes::copy_from_slice(body);
                return self.send_forwarded(&group, proposer, body, is_write, deadline).await;
            }
            let action = bound(action, &key, &self.last_transaction, bind)?;
            self.execute_here(&group, Statement { key, action, origin, deadline }).await
        };
        let mut body = Body::from_iter([encode(&outcome.await)]);
        if !self.pool.can_send(&body) {
            // Only the rows of a statement that has not written can be this large.
            let error = SerialError::Invalid(Failure::TooLarge.to_string());
            body = Body::from_iter([encode(&Err::<SerialOutcome, _>(error))]);
        }
        Ok(body)
    }

    /// Checks that enough replicas are live for `level`. Stand-ins never count.
    pub(super) fn check_available(
        &self,
        group: &Group,
        level: Consistency,
    ) -> Result<(), SerialError> {
        let me = self.cluster.me();
        let alive = self.cluster.alive();
        Ok(group.tally(level, me).check_alive(|host| alive.contains(&host))?)
    }

    /// Executes a statement on its proposer. `encoded` is the encoding of a write.
    pub(super) async fn route(
        self: &Arc<Self>,
        statement: Statement,
        encoded: &Bytes,
    ) -> Result<SerialOutcome, SerialError> {
        let cluster = &self.cluster;
        let mut refusal = SerialError::Declined(Failure::NotReady);
        for _ in 0..ROUNDS_MAX {
            let group = Group::of_row(cluster, &statement.key).ok_or(SerialError::TableEnded)?;
            self.check_available(&group, Consistency::Serial)?;
            if let Some(plan) = statement.plan() {
                self.check_available(&group, plan.level())?;
            }
            let mut proposers = Hosts::from(group.proposers());
            // Each proposal waits for its proposer's fsync, so sick disks come last.
            proposers.sort_by_key(|host| cluster.has_sick_disk(*host));
            for host in proposers.into_iter().filter(|it| self.is_reachable(*it)) {
                if self.clock.now() >= statement.deadline {
                    return Err(SerialError::Timeout);
                }
                let outcome = if host == cluster.me() {
                    self.execute_here(&group, statement.clone()).await
                } else {
                    self.forward(&group, host, &statement, encoded).await
                };
                match outcome {
                    // Only these errors show that nothing was proposed and that another replica may
                    // succeed.
                    Err(error @ (SerialError::Declined(_) | SerialError::Unavailable { .. })) => {
                        refusal = error;
                    }
                    outcome => return outcome,
                }
                if cluster.epoch() != group.snapshot.epoch() {
                    break;
                }
            }
            if cluster.epoch() == group.snapshot.epoch() {
                break;
            }
        }
        Err(refusal)
    }

    async fn forward(
        &self,
        group: &Group,
        host: HostId,
        statement: &Statement,
        encoded: &Bytes,
    ) -> Result<SerialOutcome, SerialError> {
        let key = statement.key.as_bytes().clone();
        let sent_us = self.clock.wall_us();
        let mut action = match &statement.action {
            Action::Write(_) => ForwardedAction::Write(encoded.clone()),
            Action::Read(selection) => ForwardedAction::Read(selection.clone()),
            Action::Transaction(plan, request) => {
                let partitions = prefixes(plan).cloned().collect();
                ForwardedAction::Transaction { request: request.clone(), partitions }
            }
            Action::Lock { owner, claim, .. } => {
                let request = encoded.clone();
                ForwardedAction::Lock { request, owner: owner.clone(), claim: *claim }
            }
            Action::Unlock(unlock) => ForwardedAction::Unlock(unlock.clone()),
            Action::Ask(partition) => ForwardedAction::Ask(partition.clone()),
        };
        let is_write = action.is_write();
        let relay = self.cluster.relay_to(host).filter(|relay| self.is_reachable(*relay));
        if relay.is_some() {
            let origin = statement.origin;
            let proposer = host;
            action = ForwardedAction::Relayed { origin, proposer, action: encode(&action) };
        }
        let body = encode(&Forwarded { key, sent_us, action });
        if body.len() > self.pool.row_bytes_max() {
            let text = "the conditional statement is larger than internode.frame_bytes_max";
            return Err(SerialError::Invalid(text.to_owned()));
        }
        let to = relay.unwrap_or(host);
        match self.send_forwarded(group, to, body, is_write, statement.deadline).await {
            // The proposer parses the text again, so it refuses CQL that its release lacks.
            Err(SerialError::Invalid(cause)) if !self.cluster.is_upgraded() => {
                Err(SerialError::Invalid(format!(
                    "{cause}; the key's proposer may run an earlier release, so a conditional \
                     statement can use new CQL such as USING EXPIRY only after the upgrade"
                )))
            }
            outcome => outcome,
        }
    }

    /// Sends an encoded [`Forwarded`], and returns the proposer's outcome.
    async fn send_forwarded(
        &self,
        group: &Group,
        to: HostId,
        body: Bytes,
        is_write: bool,
        deadline: Instant,
    ) -> Result<SerialOutcome, SerialError> {
        let unknown = SerialError::NoResponse { required: group.quorum() };
        match self.call(to, Class::Rows, PeerRequest::Conditional, body, deadline).await {
            Ok(Some(body)) => postcard::from_bytes(&body).unwrap_or(Err(unknown)),
            Ok(None) => Err(SerialError::Declined(Failure::NotReady)),
            // A lost read can go to another proposer, but a lost write may have been applied.
            Err(CallError::Lost) if is_write => Err(unknown),
            Err(_) => Err(SerialError::Declined(Failure::Uncertain)),
        }
    }
}

/// Decodes a forwarded action. Its text is bound again, so a TRUNCATE may have changed its keys.
fn bound(
    action: ForwardedAction,
    key: &RowKey,
    last: &LastTransaction,
    bind: impl FnOnce(&[u8]) -> Result<Plan, String>,
) -> Result<Action, SerialError> {
    let bind = |request: &[u8]| bind(request).map_err(SerialError::Invalid);
    let has_key = |plan: &ConditionalPlan| plan.partition().as_bytes() == key.as_bytes();
    let action = match action {
        ForwardedAction::Write(request) => match bind(&request)? {
            Plan::Conditional(plan) if has_key(&plan) => Some(Action::Write(plan.into())),
            _ => None,
        },
        ForwardedAction::Transaction { request, partitions } => match bind(&request)? {
            Plan::Transaction(plan) if prefixes(&plan).eq(&partitions) => {
                Some(Action::Transaction(plan.into(), request))
            }
            _ => None,
        },
        ForwardedAction::Lock { request, owner, claim } => {
            let whole = match last.of(&owner.transaction) {
                Some(whole) => whole,
                None => match bind(&request)? {
                    Plan::Transaction(whole) => last.remember(&owner.transaction, whole.into()),
                    _ => return Err(SerialError::TableEnded),
                },
            };
            let plan = whole.partitions().iter().find(|plan| has_key(plan)).cloned();
            plan.map(|plan| Action::Lock { plan, _whole: whole, owner, claim })
        }
        ForwardedAction::Read(selection) => Some(Action::Read(selection)),
        ForwardedAction::Unlock(unlock) => Some(Action::Unlock(unlock)),
        ForwardedAction::Ask(partition) => Some(Action::Ask(partition)),
        ForwardedAction::Relayed { .. } => return Err(SerialError::Declined(Failure::Damaged)),
    };
    action.ok_or(SerialError::TableEnded)
}

fn prefixes(plan: &TransactionPlan) -> impl Iterator<Item = &Bytes> {
    plan.partitions().iter().map(|plan| plan.partition().as_bytes())
}
