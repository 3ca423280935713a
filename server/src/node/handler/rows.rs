//! The replica's side of client writes, and the checks that reads share with them.

use std::future::ready;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::changes::Cause;
use ring::{HostId, Token};
use schema::{PartitionPrefix, RowKey, Table, TableEpoch};
use tokio::sync::oneshot;
use tokio::time::timeout_at;
use types::Consistency;

use super::{Outcome, PeerHandler, refusal};
use crate::cluster::Cluster;
use crate::faults::plant;
use crate::memory::Permit;
use crate::node::table_epoch::current_table;
use crate::peer::{
    Body, Class, ForwardedWrite, PeerAnswer, Refusal, RelayRole, RelayedApply, RowList,
};
use crate::replica::Missed;
use crate::trace::Trace;

/// The fields of a request to merge rows.
pub(super) struct IncomingRows {
    pub(super) body: Bytes,
    pub(super) created_us: i64,
    pub(super) missed: Vec<HostId>,
    pub(super) as_stand_in: bool,
    pub(super) cause: Cause,
}

impl PeerHandler {
    /// Merges rows into the local store. `respond` gets the response after the fsync, or a refusal
    /// immediately. It must not block.
    pub(super) fn apply(
        &self,
        incoming: IncomingRows,
        respond: impl FnOnce(&Cluster, PeerAnswer) + Send + 'static,
    ) {
        let cause = incoming.cause;
        let Merge { rows, missed, table_epochs } = match self.to_apply(incoming) {
            Ok(merge) => merge,
            Err(refusal) => return respond(&self.cluster, PeerAnswer::Refused(refusal)),
        };
        let cluster = Arc::clone(&self.cluster);
        self.replica.apply_with_callback(rows, cause, &missed, move |applied| {
            let applied = applied.map_err(|failure| refusal(&failure));
            let applied = applied.and_then(|()| still_current(&cluster, &table_epochs));
            respond(&cluster, applied.map_or_else(PeerAnswer::Refused, |()| PeerAnswer::Applied));
        });
    }

    /// Like [`Self::apply`], but returns the response. Large rows first wait for their memory.
    pub(super) async fn apply_and_wait(
        &self,
        class: Class,
        incoming: IncomingRows,
        wait: Duration,
    ) -> Outcome {
        if class == Class::Upkeep {
            let prefetch = Box::pin(self.replica.prefetch_bulk(incoming.body.clone()));
            timeout_at(self.clock.now() + wait, prefetch).await.map_err(|_| Refusal::Overloaded)?;
        }
        let _memory = match class {
            Class::LargeRows => Some(self.reserve_for_merge(incoming.body.len(), wait).await?),
            _ => None,
        };
        let (sender, receiver) = oneshot::channel();
        self.apply(incoming, |_: &Cluster, answer| drop(sender.send(answer)));
        Ok((receiver.await.map_err(|_| Refusal::StoreFailed)?, Body::new()))
    }

    /// Like [`Self::apply_and_wait`], as the relay or a receiver of a relayed write.
    pub(super) async fn apply_relayed(
        &self,
        class: Class,
        RelayedApply { created_us, missed, as_stand_in, id, role }: RelayedApply,
        body: Bytes,
        wait: Duration,
    ) -> Outcome {
        let rows =
            |body| IncomingRows { body, created_us, missed, as_stand_in, cause: Cause::Write };
        match role {
            RelayRole::Relay { receivers } => {
                // The receivers depend neither on this node's disk nor on its checks.
                self.coordinator.relay_rows(id, &receivers, &body, wait);
                self.apply_and_wait(class, rows(body), wait).await
            }
            RelayRole::Receiver { is_large } => {
                let arrived = self.coordinator.wait_for_relay(id, is_large, wait).await;
                let Some((body, _memory)) = arrived else {
                    return Ok((PeerAnswer::NotRelayed, Body::new()));
                };
                self.apply_and_wait(Class::of_rows(is_large), rows(body), wait).await
            }
        }
    }

    /// Waits for the memory to merge large rows, and for the store to catch up with earlier ones.
    async fn reserve_for_merge(&self, bytes: usize, wait: Duration) -> Result<Permit, Refusal> {
        let now = self.clock.now();
        // A refusal would only bring the rows back as hints.
        _ = timeout_at(now + wait / 2, self.replica.wait_for_flushes()).await;
        let permit = self.replica.memory().replica.reserve(ready(None), bytes, now + wait).await;
        permit.ok_or(Refusal::Overloaded)
    }

    /// Coordinates a write that another node has forwarded.
    pub(super) async fn write(
        &self,
        write: ForwardedWrite,
        level: Consistency,
        as_stand_in: bool,
        wait: Duration,
        trace: Trace,
    ) -> Outcome {
        let ForwardedWrite { changes, is_divisible } = write;
        let placed =
            |(key, change)| self.row(key, as_stand_in).map(|(key, table)| (table, key, change));
        let changes = changes.into_iter().map(placed).collect::<Result<Vec<_>, _>>()?;
        let table_epochs = table_epochs(changes.iter().map(|(_, key, _)| key));
        let traced = trace.is_on().then(|| self.coordinator.tracing(trace));
        let coordinator = traced.as_ref().unwrap_or(&self.coordinator);
        // A refusal makes the sender repeat the write, also in the tables that were not truncated.
        let would_count_twice =
            table_epochs.len() > 1 && changes.iter().any(|(it, ..)| it.conflict.has_counters());
        let written =
            coordinator.write_forwarded(changes, is_divisible, level, wait, self.limits).await?;
        if !would_count_twice {
            still_current(&self.cluster, &table_epochs)?;
        }
        Ok((PeerAnswer::Written, Body::from_iter([written])))
    }

    /// Records a range delete that another node coordinates.
    pub(super) async fn announce_delete(&self, body: &[u8]) -> Outcome {
        let delete = postcard::from_bytes(body).map_err(|_| Refusal::Damaged)?;
        self.replica.announce_delete(delete).await.map_err(|error| refusal(&error.into()))?;
        if self.replica.is_fenced() {
            // The sweep would otherwise fail to read this node.
            return Err(Refusal::Fenced);
        }
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Proposes a conditional statement that its coordinator has forwarded.
    pub(super) async fn conditional(&self, from: HostId, body: &[u8], wait: Duration) -> Outcome {
        let bind = |statement: &[u8]| self.front.bind_forwarded(statement);
        let outcome = Box::pin(self.serial.serve_forwarded(from, body, wait, bind)).await?;
        Ok((PeerAnswer::Paxos, outcome))
    }

    /// Decodes and validates the rows of an `Apply` request.
    fn to_apply(&self, incoming: IncomingRows) -> Result<Merge, Refusal> {
        let IncomingRows { body, created_us, missed, as_stand_in, .. } = incoming;
        self.refuse_old(created_us, RowList::keys(&body))?;
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        // The checks depend only on the CQL partition, which the rows of a batch share.
        let mut firsts = Vec::<RowKey>::new();
        for (key, _) in &rows {
            let last = firsts.last().and_then(|it| PartitionPrefix::of_key(it.as_ref()));
            if last.is_none_or(|prefix| !key.starts_with(prefix)) {
                firsts.push(self.row(key.clone(), as_stand_in)?.0);
            }
        }
        let table_epochs = table_epochs(&firsts);
        if as_stand_in {
            self.admit(rows.iter().map(|(key, row)| key.len() + row.len()).sum())?;
        }
        let missed =
            if as_stand_in { missed.as_slice().into() } else { self.coordinator.hinted(&missed) };
        Ok(Merge { rows, missed, table_epochs })
    }

    /// Rejects rows that were read or created too long ago for the wait of their tables.
    pub(super) fn refuse_old(
        &self,
        created_us: i64,
        keys: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Refusal> {
        let now_us = self.clock.wall_us();
        let mut wait = self.cluster.wait_of_keys(keys);
        plant!(self.faults, RowsIgnoreWait, wait = schema::Wait::FULL);
        let is_old = wait.is_stale(created_us, now_us, self.age_max);
        let age_us = now_us.saturating_sub(created_us);
        if is_old { Err(Refusal::Stale { age_us }) } else { Ok(()) }
    }

    /// Reserves stand-in quota for rows of another node.
    fn admit(&self, bytes: usize) -> Result<(), Refusal> {
        if self.replica.stand_in_quota().admit(bytes) { Ok(()) } else { Err(Refusal::NoStandIn) }
    }

    /// Decodes a row key and returns it with its table. The key's table epoch must be current, and
    /// this node must be a replica of the row or a stand-in.
    pub(super) fn row(
        &self,
        key: Bytes,
        as_stand_in: bool,
    ) -> Result<(RowKey, Arc<Table>), Refusal> {
        let key = RowKey::read(key).map_err(|_| Refusal::Damaged)?;
        let token = key.token();
        let table = self.table(key.table_epoch(), &(token..=token), as_stand_in)?;
        Ok((key, table))
    }

    /// Returns the table. `table_epoch` must be current, and this node must be a replica of all of
    /// `tokens` or a stand-in.
    pub(super) fn table(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        as_stand_in: bool,
    ) -> Result<Arc<Table>, Refusal> {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let epoch = snapshot.epoch();
        let table = current_table(&snapshot, table_epoch)?;
        let keyspace = snapshot.keyspaces.get(&table.keyspace);
        let placement = &keyspace.ok_or(Refusal::NotReplica { epoch })?.placement;
        let ring = &snapshot.ring;
        let mine = |partition| placement.replicas(partition).contains(&self.cluster.me());
        let (first, last) = (ring.partition_of(*tokens.start()), ring.partition_of(*tokens.end()));
        let owns_all = if as_stand_in {
            true
        } else if first == last {
            mine(first)
        } else {
            ring.partitions().iter().filter(|it| (first..=last).contains(it)).all(mine)
        };
        if owns_all { Ok(Arc::clone(table)) } else { Err(Refusal::NotReplica { epoch }) }
    }
}

/// Validated rows that are ready to be merged.
struct Merge {
    /// Keys and rows.
    rows: Vec<(Bytes, Bytes)>,
    /// The replicas that have missed the rows and need hints.
    missed: Missed,
    table_epochs: Vec<TableEpoch>,
}

/// Checks after a write that its table epochs are still current. Otherwise the coordinator must not
/// count the acknowledgement.
pub(super) fn still_current(cluster: &Cluster, table_epochs: &[TableEpoch]) -> Result<(), Refusal> {
    let snapshot = cluster.snapshot().ok_or(Refusal::NotReady)?;
    table_epochs
        .iter()
        .try_for_each(|table_epoch| current_table(&snapshot, *table_epoch).map(|_| ()))
}

/// Returns the table epochs of a write's rows, without consecutive duplicates.
pub(super) fn table_epochs<'a>(keys: impl IntoIterator<Item = &'a RowKey>) -> Vec<TableEpoch> {
    let mut table_epochs: Vec<TableEpoch> = keys.into_iter().map(RowKey::table_epoch).collect();
    table_epochs.dedup();
    table_epochs
}
