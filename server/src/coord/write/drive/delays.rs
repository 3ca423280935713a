//! Measures the replication delays of one successful write (see `coord/write/staleness`).
//!
//! The node that sends the write to the replicas measures it. For a forwarded write that is the
//! stamping node, whose answer precedes the client's. The clock is read once at the answer, and
//! once for each later response.
//!
//! Invariant: each replica of a successful write is recorded exactly once.

use std::time::Instant;

use ring::HostId;
use types::Consistency;

use crate::coord::Coordinator;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::write::WriteOp;
use crate::coord::write::staleness::Delay;
use crate::faults::plant;

/// The successful answer to a write, from which delays are counted.
#[derive(Debug, Clone, Copy)]
pub(super) struct WriteAnswer {
    level: Consistency,
    at: Instant,
}

impl Coordinator {
    /// Records the replicas that have responded before the answer, and those that are down.
    pub(super) fn measure_answer(
        &self,
        plan: &ReplicaPlan,
        op: &mut WriteOp,
        level: Consistency,
    ) -> WriteAnswer {
        let at = self.clock.now().into_std();
        for replica in &plan.targets.down {
            self.record_delay(*replica, level, Delay::Missed, at);
        }
        self.record_responses(op, level, Delay::Fresh, at);
        WriteAnswer { level, at }
    }

    /// Records the replicas that have responded or failed since the last event of the write.
    pub(super) fn measure_late_responses(&self, op: &mut WriteOp, answer: WriteAnswer) {
        let now = self.clock.now().into_std();
        let delay = Delay::Late(now.saturating_duration_since(answer.at));
        self.record_responses(op, answer.level, delay, now);
    }

    /// `delay` applies to the replicas that have the write.
    fn record_responses(&self, op: &mut WriteOp, level: Consistency, delay: Delay, now: Instant) {
        while let Some((replica, has_write)) = op.take_response() {
            let delay = if has_write { delay } else { Delay::Missed };
            match delay {
                Delay::Fresh => {}
                Delay::Late(_) => plant!(self.faults, IgnoreLateAcks, continue),
                Delay::Missed => plant!(self.faults, IgnoreSilentReplicas, continue),
            }
            self.record_delay(replica, level, delay, now);
        }
    }

    fn record_delay(&self, replica: HostId, level: Consistency, delay: Delay, now: Instant) {
        let is_member = |host| self.metadata().member(host).is_some();
        self.counters.delays.record(replica, level, delay, now, is_member);
    }
}
