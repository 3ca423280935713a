//! Passes the deleted and expired rows at the start of a slice, without transferring them.
//!
//! Invariant: rows are skipped only if as many replicas as the level needs store exactly the same
//! ones. An ordinary round would then have neither returned nor repaired any of them. In every
//! other case that round follows, and it reports any error.

use futures::stream::FuturesUnordered;
use schema::{Conflict, RangeRead};
use tokio::time::Instant;

use crate::coord::Coordinator;
use crate::coord::drive::attempt::{ReplicaEvent, ReplicaWait};
use crate::coord::placement::drive::replica_plan::keyspace_of;
use crate::coord::placement::latency::Kind;
use crate::coord::read::gather::{Hosts, ReplicaSelector};
use crate::faults::plant;
use crate::replica::DeadRun;

impl Coordinator {
    /// Returns the rows that are dead at `now_us` at the start of `read`, a slice of one CQL
    /// partition. Returns `None` if they must be read.
    pub async fn skip_dead(
        &self,
        read: &RangeRead,
        now_us: i64,
        deadline: Instant,
    ) -> Option<DeadRun> {
        let snapshot = self.metadata();
        let table = &read.table;
        let keyspace = keyspace_of(&snapshot, table).ok()?;
        let partition = snapshot.ring.partition_of(*read.tokens.start());
        let plan = self.replica_plan_in(&snapshot, keyspace, partition, read.level, false).ok()?;
        // A stand-in may hold live rows among the dead ones.
        if table.conflict != Conflict::Lww
            || !self.range_stand_ins(&plan, table, &read.tokens).is_empty()
        {
            return None;
        }
        let plan = &*plan;
        let deadline = self.halfway_to(deadline);
        let retry = self.retry_of(plan, table);
        let nearest = self.nearest(plan);
        let mut wait = ReplicaWait::new(self.speculation(retry, &nearest, Kind::Range, deadline));
        let (mut gather, mut hosts) = ReplicaSelector::begin(&nearest, plan.tally().clone());
        let ask =
            |of| async move { (of, self.client(plan, of, deadline).dead_run(read, now_us).await) };
        let mut asked = FuturesUnordered::new();
        let mut agreed = None::<DeadRun>;
        while !gather.is_met() {
            asked.extend(hosts.into_iter().map(ask));
            hosts = match wait.next(&mut asked).await {
                ReplicaEvent::Response(from, mut run) => {
                    plant!(self.faults, SkipWithoutHash, {
                        run = DeadRun { count: 0, hash: 0, ..run };
                    });
                    if agreed.as_ref().is_some_and(|agreed| *agreed != run) {
                        return None;
                    }
                    agreed = Some(run);
                    gather.on_answer(from);
                    Hosts::new()
                }
                ReplicaEvent::Failed(from) => gather.on_failed(from),
                ReplicaEvent::Slow => {
                    let more = gather.on_slow();
                    wait.speculation.note_asked(more.first().copied());
                    more
                }
                ReplicaEvent::Restart | ReplicaEvent::Deadline => return None,
            };
        }
        let run =
            agreed.filter(|run| run.next.as_ref().is_none_or(|key| read.range.contains(key)))?;
        self.note(|| format!("Skipped {} deleted or expired rows", run.count));
        Some(run)
    }
}
