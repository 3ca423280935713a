//! Read repair for range reads.
//!
//! It follows the rule for single rows: above level `ONE`, the answer waits until a write quorum
//! has the merged rows. If a repair fails or is slow, the rows go to a replica that was not read.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use ring::HostId;
use schema::RangeRead;
use tokio::time::Instant;

use crate::coord::Coordinator;
use crate::coord::drive::attempt::{AttemptError, ReplicaEvent, ReplicaWait};
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::read::gather::{Hosts, ReplicaSelector};
use crate::coord::read::repairs_first;
use crate::faults::plant;

/// A group of replicas that have the same page, and what this page lacks.
pub(super) struct MissingRows {
    pub(super) hosts: Hosts,
    /// Rows and range tombstones, in their stored encoding.
    pub(super) rows: Vec<(Bytes, Bytes)>,
}

/// The read repairs after one round of a range read.
pub(super) struct RangeRepair<'a> {
    pub(super) coordinator: &'a Coordinator,
    pub(super) plan: &'a ReplicaPlan,
    pub(super) lacking: Vec<MissingRows>,
    /// The wall time at which the round began.
    pub(super) begun_us: i64,
    pub(super) deadline: Instant,
}

impl RangeRepair<'_> {
    /// Sends the missing rows, and waits for them if the level promises monotonic reads. `gather`
    /// is the state of the round that read the rows.
    pub(super) async fn run(
        &self,
        read: &RangeRead,
        gather: &ReplicaSelector,
        mut wait: ReplicaWait,
    ) -> Result<(), AttemptError> {
        let Self { coordinator, plan, lacking, begun_us, .. } = self;
        let (whole, stale): (Vec<_>, Vec<_>) =
            lacking.iter().partition(|lack| lack.rows.is_empty());
        if stale.is_empty() {
            return Ok(());
        }
        let mut tally = Coordinator::write_quorum_of(plan, read);
        for host in whole.iter().flat_map(|lack| &lack.hosts) {
            tally.acknowledge(*host);
        }
        let stale: Hosts = stale.iter().flat_map(|lack| &lack.hosts).copied().collect();
        if tally.is_met() || !repairs_first(read.level) {
            for host in stale {
                coordinator.repair_later(plan, host, self.rows_for(host), *begun_us);
            }
            return Ok(());
        }
        wait.speculation.on_repairs(coordinator.clock.now());
        let mut sent: FuturesUnordered<_> = stale.iter().map(|to| self.send(*to)).collect();
        let mut repairs = ReplicaSelector::of_repairs(stale, gather.unheard().collect(), tally);
        while !repairs.is_met() {
            let others = match wait.next(&mut sent).await {
                ReplicaEvent::Response(to, ()) => {
                    repairs.on_answer(to);
                    Hosts::new()
                }
                ReplicaEvent::Failed(to) => repairs.on_failed(to),
                ReplicaEvent::Slow => repairs.on_slow(),
                ReplicaEvent::Restart | ReplicaEvent::Deadline => {
                    return Err(wait.fail(repairs.timeout()));
                }
            };
            plant!(coordinator.faults, SkipSparePage, {
                others.into_iter().for_each(|to| repairs.on_answer(to));
                continue;
            });
            sent.extend(others.into_iter().map(|to| self.send(to)));
        }
        Ok(())
    }

    async fn send(&self, to: HostId) -> (HostId, Result<(), ReplicaError>) {
        self.coordinator.counters.repairs_awaited.increment();
        let client = self.coordinator.client(self.plan, to, self.deadline);
        (to, client.apply(self.rows_for(to), self.begun_us).await)
    }

    /// Returns the rows that a replica lacks.
    ///
    /// A replica that was not read gets every row that any replica lacks. It needs no other rows,
    /// because all replicas that were read have those, and they form a quorum.
    fn rows_for(&self, host: HostId) -> Vec<(Bytes, Bytes)> {
        if let Some(own) = self.lacking.iter().find(|lack| lack.hosts.contains(&host)) {
            return own.rows.clone();
        }
        // Replicas can lack different range tombstones under the same key.
        let all: BTreeSet<_> = self.lacking.iter().flat_map(|lack| &lack.rows).collect();
        all.into_iter().cloned().collect()
    }
}
