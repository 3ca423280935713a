//! Routes the increments that have an idempotency key.
//!
//! Invariant: only the store that a key names stamps the increment. No other replica may take a
//! retry, even after a quorum read, because the first attempt may be on the unreachable replica.

use ring::{HostId, StoreId, Token};
use schema::Table;
use types::Consistency;

use crate::coord::Coordinator;
use crate::coord::error::{ReadError, RowError, WriteError};
use crate::coord::placement::drive::replica_plan::{ReplicaPlan, no_live_replica};
use crate::replica::ReceiptError;

impl Coordinator {
    /// Chooses the store for a new idempotency key: that of the preferred live replica.
    ///
    /// # Errors
    /// Too few replicas are live for an increment at `level`.
    pub fn store_for_key(
        &self,
        table: &Table,
        token: Token,
        level: Consistency,
    ) -> Result<StoreId, ReadError> {
        let plan = self.replica_plan([table], token, level)?;
        let me = self.cluster.me();
        let identity = self.replica.store_identity();
        let mut stampers = self.stampers(&plan);
        if self.replica.is_fenced() || !identity.is_confirmed {
            // This node would refuse the increment now, so it comes last.
            stampers.sort_by_key(|host| *host == me);
        }
        let store = stampers.first().and_then(|host| {
            let registered = || plan.snapshot.member(*host).map(|member| member.store);
            if *host == me { Some(identity.store) } else { registered() }
        });
        store.ok_or_else(|| no_live_replica(level, plan.tally().required()).into())
    }

    /// Returns the node that has `store`, if it can stamp under `plan`.
    pub(super) fn host_of_key(
        &self,
        plan: &ReplicaPlan,
        store: StoreId,
    ) -> Result<HostId, WriteError> {
        let is_mine = self.replica.store_identity().store == store;
        let member = plan.snapshot.value.members.iter().find(|member| member.store == store);
        let host = if is_mine { Some(self.cluster.me()) } else { member.map(|member| member.host) };
        match host.filter(|host| plan.is_stamping_replica(*host)) {
            Some(host) if plan.alive.contains(&host) => Ok(host),
            Some(host) => Err(key_replica_down(plan, host)),
            None => Err(RowError::Receipt(ReceiptError::StoreGone).into()),
        }
    }
}

/// Returns the error for a key that names `host`, which cannot take the increment now.
pub(super) fn key_replica_down(plan: &ReplicaPlan, host: HostId) -> WriteError {
    WriteError::KeyReplicaDown { level: plan.tally().level(), node: plan.snapshot.node_name(host) }
}
