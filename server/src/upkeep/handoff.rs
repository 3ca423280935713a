//! Hinted handoff: delivers rows to the replicas that missed them, as soon as they are reachable.
//!
//! ```text
//! hints for R, in row order ── R is live ──> send each row's current state ──> R acknowledges
//!     owner      sends the row to R, then deletes the hint
//!     stand-in   sends it to all current owners, then deletes the row and the hint
//!     leaving    the same, but rows for down owners go with their hints to a live, staying owner
//! ```
//!
//! A hint does not record whether this node is an owner or a stand-in. The metadata decides that at
//! delivery time, so a row reaches its new owner if ownership has changed. Delivery is paced by the
//! receiver's acknowledgements and by a byte rate. Hints are scanned at every start, without
//! waiting for traffic.
//!
//! Invariant: a hint's value is read before its row, and both are removed by compare-and-delete. A
//! crash or a concurrent write therefore costs at most a second delivery.
//!
//! Source: Dynamo §4.6. See [`repair::hint`] for the rule and `replica::repair::hints` for the storage.

mod batch;
mod log;
mod progress;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use repair::changes::Cause;
use repair::hint::Hint;
use ring::HostId;
use schema::{KeyRange, Order, Snapshot};
use tokio::time::{sleep, timeout};

use self::batch::{Batch, Receiver, Sender};
use self::log::HandOffLog;
pub use self::progress::{HandOffProgress, TargetProgress};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::faults::{Fault, Faults};
use crate::pacer::Pacer;
use crate::peer::{Call, Class, PeerRequest, Peers};
use crate::replica::{DeliveredHint, Replica};
use crate::store::engine::{EngineError, Family};

/// The interval between rounds while liveness does not change.
const PAUSE: Duration = Duration::from_secs(1);

/// The maximum number of rows in a batch.
const BATCH_ROWS: usize = 256;

/// The timeout for a receiver to acknowledge a message.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Delivers hints continuously.
pub struct HandOff {
    /// Liveness and ring ownership.
    pub cluster: Arc<Cluster>,
    /// Connections to other nodes.
    pub peers: Peers,
    /// The local replica, which stores the rows and their hints.
    pub replica: Arc<Replica>,
    /// The clock for deadlines.
    pub clock: Arc<dyn Clock>,
    /// The rate limit per target node, in bytes of rows per second.
    pub rate: u64,
    /// Delivery statistics.
    pub progress: Arc<HandOffProgress>,
    /// Injected faults.
    pub faults: Faults,
}

/// The result of delivering one batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Delivery can continue with the next batch.
    Done {
        /// The number of deleted hints. A stand-in keeps a hint until all owners have its row.
        delivered: usize,
    },
    /// A receiver did not respond or rejected the rows. A later round retries.
    Stuck,
}

impl HandOff {
    /// Runs until the task is dropped.
    pub async fn run(&self) {
        let mut liveness = self.cluster.watch_liveness();
        let mut recounts = true;
        let log = HandOffLog::new(Arc::clone(&self.cluster), Arc::clone(&self.clock));
        loop {
            liveness.mark_unchanged();
            // A fenced store may hold rows that the other replicas have already purged.
            if !self.replica.is_fenced()
                && let Some(snapshot) = self.cluster.snapshot()
                && let Err(error) = self.round(&snapshot, recounts, &log).await
            {
                tracing::warn!(%error, "could not deliver hints, will retry");
            }
            recounts = timeout(PAUSE, liveness.changed()).await.is_ok();
        }
    }

    /// Delivers the pending hints to all live targets concurrently.
    async fn round(
        &self,
        snapshot: &Arc<Snapshot>,
        recounts: bool,
        log: &HandOffLog,
    ) -> Result<(), EngineError> {
        let targets = self.targets()?;
        self.progress.retain(&targets);
        log.finish_except(&targets, self.clock.now());
        if recounts || targets.is_empty() {
            self.replica.stand_in_quota().set(self.held_bytes(snapshot)?);
        }
        let alive = self.cluster.alive();
        // Hints for a former member go to the current owners of its ring partitions.
        let is_served = |host: &&HostId| {
            alive.contains(host) || snapshot.member(**host).is_none() || self.is_leaving(snapshot)
        };
        let deliveries = targets.iter().filter(is_served);
        let deliveries = deliveries.map(|host| {
            log.begin(snapshot, *host, self.clock.now());
            self.deliver_to(*host, log)
        });
        join_all(deliveries).await.into_iter().collect()
    }

    /// Returns whether this node is leaving and must hand off all its hints first.
    fn is_leaving(&self, snapshot: &Snapshot) -> bool {
        snapshot.value.leaving.contains_key(&self.cluster.me())
    }

    /// Returns the hosts that have pending hints.
    fn targets(&self) -> Result<Vec<HostId>, EngineError> {
        let engine = self.replica.engine();
        let mut targets = Vec::new();
        let mut rest = KeyRange::all();
        while let Some((key, value)) =
            engine.rows(Family::Hints, &rest, Order::Forward, 1)?.into_iter().next()
        {
            let Ok(hint) = Hint::read(&key, &value) else {
                tracing::error!(
                    len = key.len(),
                    "ignored a hint that cannot be read: repair will deliver its row"
                );
                rest = rest.after(&key);
                continue;
            };
            targets.push(hint.host);
            match KeyRange::prefix(Hint::prefix(hint.host).to_vec()).end() {
                Some(end) => rest = KeyRange::from(end.clone()),
                None => break,
            }
        }
        Ok(targets)
    }

    /// Returns the size of the rows that this node holds as a stand-in, in bytes.
    fn held_bytes(&self, snapshot: &Snapshot) -> Result<u64, EngineError> {
        let (engine, me) = (self.replica.engine(), self.cluster.me());
        let (mut rest, mut bytes) = (KeyRange::all(), 0);
        loop {
            let hints = engine.rows(Family::Hints, &rest, Order::Forward, BATCH_ROWS)?;
            let Some(last) = hints.last() else { return Ok(bytes) };
            // Most hints are for a node's own rows, and there can be a billion of them.
            rest =
                batch::after_owned(snapshot, me, last).map_or(rest.after(&last.0), KeyRange::from);
            bytes += batch::held_bytes(engine.as_ref(), snapshot, me, &hints)?;
        }
    }

    /// Delivers all hints for one host in batches, and stops at the first batch that fails.
    async fn deliver_to(&self, host: HostId, log: &HandOffLog) -> Result<(), EngineError> {
        let mut rest = KeyRange::prefix(Hint::prefix(host).to_vec());
        let engine = self.replica.engine();
        let pacer = Pacer::new(self.rate, Duration::ZERO);
        self.progress.begin(host, self.clock.now());
        loop {
            let hints = engine.rows(Family::Hints, &rest, Order::Forward, BATCH_ROWS)?;
            if hints.is_empty() {
                return Ok(());
            }
            let begun = self.clock.now();
            // Reload the metadata: a delivery can take hours, and tables may change meanwhile.
            let Some(snapshot) = self.cluster.snapshot() else { return Ok(()) };
            let alive = self.cluster.alive();
            let heirs = self.is_leaving(&snapshot).then_some(&*alive);
            let sender = Sender { me: self.cluster.me(), heirs };
            let batch = Batch::read(engine.as_ref(), &snapshot, sender, host, &hints)?;
            let (count, bytes) = (batch.hints(), batch.bytes());
            rest = rest.after(&hints[count - 1].0);
            let Outcome::Done { delivered } = self.deliver(&snapshot, host, batch).await else {
                self.progress.note(host, 0, 0, true);
                log.interrupt(host);
                return Ok(());
            };
            self.progress.note(host, delivered, bytes, false);
            log.note(host, delivered, bytes, self.clock.now());
            pacer.charge(bytes, begun);
            sleep(pacer.delay(self.clock.now())).await;
        }
    }

    /// Sends a batch to its receivers and deletes the hints whose rows reached all of them.
    async fn deliver(&self, snapshot: &Snapshot, host: HostId, batch: Batch) -> Outcome {
        let created_us = self.clock.wall_us();
        let sends = batch.sends(self.peers.pool.row_bytes_max()).into_iter();
        let sends = sends.map(async |(to, messages)| {
            for message in messages {
                if !self.send(snapshot, &to, message.into_body(), created_us).await {
                    return None;
                }
            }
            Some(to)
        });
        let reached: Vec<Receiver> =
            if self.faults.on(Fault::LeaveUndelivered) && self.is_leaving(snapshot) {
                batch.receivers().cloned().collect()
            } else {
                join_all(sends).await.into_iter().flatten().collect()
            };
        let is_stuck = !batch.receivers().all(|to| reached.contains(to));
        let mut delivered: Vec<DeliveredHint> = batch.delivered_to(&reached);
        if let Some(now) = self.cluster.snapshot().filter(|now| now.epoch() != snapshot.epoch()) {
            for hint in &mut delivered {
                hint.held.take_if(|_| batch::is_kept_by(&now, &hint.row, self.cluster.me()));
            }
        }
        let count = delivered.len();
        if count > 0
            && let Err(error) = self.replica.forget(delivered).await
        {
            tracing::warn!(%error, "could not delete delivered hints, will retry");
            return Outcome::Stuck;
        }
        // Continue if only another owner of a stand-in row failed. That owner may be down.
        let host_is_stuck = batch.receivers().any(|to| to.host == host && !reached.contains(to));
        if host_is_stuck || (is_stuck && !self.cluster.alive().contains(&host)) {
            Outcome::Stuck
        } else {
            Outcome::Done { delivered: count }
        }
    }

    async fn send(&self, snapshot: &Snapshot, to: &Receiver, body: Bytes, created_us: i64) -> bool {
        let Receiver { host: to, missed } = to.clone();
        let request = PeerRequest::Apply { created_us, missed, as_stand_in: false };
        let request = request.with_cause(Cause::Repair, snapshot);
        let call = Call::applied(request, body).on(Class::Rows).at_epoch(snapshot.epoch());
        let sent = self.peers.call_live(snapshot, to, &call, ANSWER_MAX).await;
        if let Err(error) = &sent {
            tracing::debug!(%to, %error, "hinted rows were not accepted, will retry");
        }
        sent.is_ok()
    }
}

#[cfg(test)]
mod tests;
