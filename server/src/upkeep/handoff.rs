//! Hand-over: rows go to the replicas that have missed them, as soon as those answer again.
//!
//! ```text
//! hints of R, in the order of rows ── R is alive ──> each row as it is now ──> R acknowledges
//!     owner     R gets the row; the hint is forgotten
//!     stand-in  every present owner gets it; when all have it, row and hint are forgotten
//!     leaver    the same, but what R or another dead owner is to have goes to a live one that stays, hint and all
//! ```
//!
//! Whether this node is an owner or only stood in is not written down: the metadata say it when the
//! hint is delivered, so a copy whose owner has moved on finds the new one. Law: a hint's value is read
//! before its row, and both are forgotten only as they were read (compare and delete); so a crash
//! or a write at any moment costs at most a second delivery. Paced by the receiver's acknowledgements
//! and by a byte rate. The rows are looked for at every start, without waiting for traffic.
//!
//! Source: Dynamo §4.6. The rule is [`repair::hint`], the rows are those of `replica::hints`.

mod batch;
mod progress;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use repair::hint::Hint;
use ring::HostId;
use schema::{KeyRange, Order, Snapshot};
use tokio::time::{sleep, timeout};

use self::batch::{Batch, Receiver, Sender};
pub use self::progress::{HandOffProgress, TargetProgress};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::faults::{Fault, Faults};
use crate::peer::{Body, Class, PeerAnswer, PeerRequest, Pool, Target};
use crate::replica::{Delivered, Replica};
use crate::store::engine::{EngineError, Family};

/// How long after a round the next one comes where nobody has come back.
const PAUSE: Duration = Duration::from_secs(1);

/// How many rows are sent at a time.
const BATCH_ROWS: usize = 256;

/// How long a receiver has for them.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Delivers hints continuously.
pub struct HandOff {
    /// Who is alive, and who owns what.
    pub cluster: Arc<Cluster>,
    /// The way to them.
    pub pool: Arc<Pool>,
    /// The rows and their hints.
    pub replica: Arc<Replica>,
    /// Deadlines.
    pub clock: Arc<dyn Clock>,
    /// How many bytes of rows are sent to one node in a second.
    pub rate: u64,
    /// What was done.
    pub progress: Arc<HandOffProgress>,
    /// Injected faults.
    pub faults: Faults,
}

/// What became of one batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The receivers have it.
    Done,
    /// One of them does not answer, or refuses: it is tried again later.
    Stuck,
}

impl HandOff {
    /// Works until the task is dropped.
    pub async fn run(&self) {
        let mut liveness = self.cluster.watch_liveness();
        let mut recounts = true;
        loop {
            liveness.mark_unchanged();
            // What a store behind its fence holds may be older than what others have seen go.
            if !self.replica.is_fenced()
                && let Some(snapshot) = self.cluster.snapshot()
                && let Err(error) = self.round(&snapshot, recounts).await
            {
                tracing::warn!(%error, "could not deliver hints, will retry");
            }
            recounts = timeout(PAUSE, liveness.changed()).await.is_ok();
        }
    }

    /// Delivers what there is to all who are alive, side by side.
    async fn round(&self, snapshot: &Arc<Snapshot>, recounts: bool) -> Result<(), EngineError> {
        let targets = self.targets()?;
        self.progress.retain(&targets);
        if recounts || targets.is_empty() {
            self.replica.stand_in_quota().set(self.held_bytes(snapshot)?);
        }
        let alive = self.cluster.alive();
        // Those of one that is no member any more go to those who own its partitions now.
        let is_served = |host: &&HostId| {
            alive.contains(host) || snapshot.member(**host).is_none() || self.is_leaving(snapshot)
        };
        let deliveries = targets.iter().filter(is_served);
        let deliveries = deliveries.map(|host| self.deliver_to(*host));
        join_all(deliveries).await.into_iter().collect()
    }

    /// Whether this node is to go, and what it keeps for others has to go before it.
    fn is_leaving(&self, snapshot: &Snapshot) -> bool {
        snapshot.value.leaving.contains_key(&self.cluster.me())
    }

    /// The hosts of which there are hints.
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

    /// How many bytes of rows this node holds for others.
    fn held_bytes(&self, snapshot: &Snapshot) -> Result<u64, EngineError> {
        let (engine, me) = (self.replica.engine(), self.cluster.me());
        let (mut rest, mut bytes) = (KeyRange::all(), 0);
        loop {
            let hints = engine.rows(Family::Hints, &rest, Order::Forward, BATCH_ROWS)?;
            let Some((last, _)) = hints.last() else { return Ok(bytes) };
            rest = rest.after(last);
            bytes += batch::held_bytes(engine.as_ref(), snapshot, me, &hints)?;
        }
    }

    /// Delivers all hints of one host, batch by batch, until one is stuck.
    async fn deliver_to(&self, host: HostId) -> Result<(), EngineError> {
        let mut rest = KeyRange::prefix(Hint::prefix(host).to_vec());
        let engine = self.replica.engine();
        self.progress.begin(host, self.clock.now());
        loop {
            let hints = engine.rows(Family::Hints, &rest, Order::Forward, BATCH_ROWS)?;
            if hints.is_empty() {
                return Ok(());
            }
            let begun = self.clock.now();
            // A delivery may last for hours, in which tables come and go.
            let Some(snapshot) = self.cluster.snapshot() else { return Ok(()) };
            let alive = self.cluster.alive();
            let heirs = self.is_leaving(&snapshot).then_some(&*alive);
            let sender = Sender { me: self.cluster.me(), heirs };
            let batch = Batch::read(engine.as_ref(), &snapshot, sender, host, &hints)?;
            let (count, bytes) = (batch.hints(), batch.bytes());
            rest = rest.after(&hints[count - 1].0);
            let outcome = self.deliver(&snapshot, host, batch).await;
            self.progress.note(host, count, bytes, outcome == Outcome::Stuck);
            if outcome == Outcome::Stuck {
                return Ok(());
            }
            let wanted = Duration::from_micros(bytes as u64 * 1_000_000 / self.rate.max(1));
            sleep(wanted.saturating_sub(self.clock.now().saturating_duration_since(begun))).await;
        }
    }

    /// Sends the rows of a batch to all who are to have them, and forgets what all have.
    async fn deliver(&self, snapshot: &Snapshot, host: HostId, batch: Batch) -> Outcome {
        let made_us = self.clock.wall_us();
        let sends = batch.sends(self.pool.row_bytes_max()).into_iter();
        let sends = sends.map(async |(to, messages)| {
            for message in messages {
                if !self.send(snapshot, &to, message.into_body(), made_us).await {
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
        let delivered: Vec<Delivered> = batch.delivered_to(&reached);
        if !delivered.is_empty()
            && let Err(error) = self.replica.forget(delivered).await
        {
            tracing::warn!(%error, "could not delete delivered hints, will retry");
            return Outcome::Stuck;
        }
        // Another owner of a row that was held for this host may be dead: the rest continues.
        let host_is_stuck = batch.receivers().any(|to| to.host == host && !reached.contains(to));
        if host_is_stuck || (is_stuck && !self.cluster.alive().contains(&host)) {
            Outcome::Stuck
        } else {
            Outcome::Done
        }
    }

    async fn send(&self, snapshot: &Snapshot, to: &Receiver, body: Bytes, made_us: i64) -> bool {
        let Receiver { host: to, missed } = to.clone();
        let Some(member) = snapshot.member(to).filter(|_| self.cluster.alive().contains(&to))
        else {
            return false;
        };
        let target = Target { address: member.internode, host: Some(to) };
        let request = PeerRequest::Apply { made_us, missed, as_stand_in: false };
        let (body, deadline) = (Body::from_iter([body]), self.clock.now() + ANSWER_MAX);
        let epoch = snapshot.epoch();
        let reply = self.pool.call(target, Class::Rows, epoch, request, body, deadline).await;
        match reply {
            Ok(reply) if reply.answer == PeerAnswer::Applied => true,
            Ok(reply) => {
                tracing::debug!(
                    %to, answer = ?reply.answer,
                    "hinted rows were not accepted, will retry"
                );
                false
            }
            Err(error) => {
                tracing::debug!(%to, %error, "hinted rows were not accepted, will retry");
                false
            }
        }
    }
}

#[cfg(test)]
mod tests;
