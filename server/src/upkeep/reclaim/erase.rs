//! Erasure: removes from all stores the values that were deleted, overwritten, expired or dropped.
//!
//! ```text
//! begin ──> every member:  step ──> wait until all members have finished it ──> next step
//! ```
//!
//! No node coordinates an erasure. Each stores its own progress and asks the others for theirs, so
//! the erasure outlasts its command and any restart. Those requests also spread the
//! [order](EraseOrder), and the highest order wins. `steps` has the work.
//!
//! Invariant: an erasure is done only if the same stores, with the same ring partitions, have
//! finished each step before any began the next. Any other change starts it over, because rows
//! from a store that has missed a step could have reached the others.

mod record;
mod rows;
mod steps;

use std::sync::Arc;
use std::time::Duration;

use api::{EraseStarted, EraseStatus, NodeErasure};
use async_trait::async_trait;
use parking_lot::Mutex;
use schema::{Member, Snapshot};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;

pub use self::record::{EraseOrder, EraseRecord, Step};
use super::schedule::{GRACE_US, Reclaimer};
use crate::register::MetadataCache;
use crate::reports::{Gathered, Report, Reporter, Reports};
use crate::upkeep::JobContext;
use crate::upkeep::anti_entropy::AntiEntropy;
use crate::upkeep::rewrite::Rewriter;

/// The first and the longest pause before a condition is checked again.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The parts of a node that an erasure uses.
pub struct EraserParts {
    /// The shared parts of this node.
    pub node: JobContext,
    /// Asks the other members for their progress.
    pub reports: Arc<Reports>,
    /// Repairs the replicas, and owns the journal.
    pub anti_entropy: Arc<AntiEntropy>,
    /// Knows the time by which expired values may be dropped.
    pub reclaimer: Arc<Reclaimer>,
    /// Rewrites the files of the store.
    pub rewriter: Arc<Rewriter>,
    /// Knows the tables that only an operator may delete.
    pub metadata_cache: Arc<MetadataCache>,
    /// Clears the traces and the slow query log, whose statements may have values.
    pub forget_statements: Box<dyn Fn() + Send + Sync>,
}

/// Runs this node's part of each erasure.
pub struct Eraser {
    parts: EraserParts,
    /// The latest erasure that this node knows. A finished step appears here after its fsync.
    record: watch::Sender<Option<EraseRecord>>,
    activity: Mutex<Activity>,
}

/// Why an erasure cannot begin.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum EraseRefusal {
    #[error("nothing was erased: this node has not joined a cluster yet")]
    NotReady,
    #[error("nothing was erased: the upgrade is unfinished, and all nodes must run this release")]
    NotUpgraded,
    #[error("nothing was erased: any member may have a value, and there is no answer from {0}")]
    Missing(String),
    #[error(
        "nothing was erased: there is no table {0}.{1}; if it was dropped, leave out `--table`"
    )]
    NoTable(String, String),
}

/// A member's progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct EraseReport {
    record: Option<EraseRecord>,
    activity: Activity,
    /// The member's metadata epoch.
    epoch: u64,
    /// Its wall time, without a recent jump ahead.
    time_us: i64,
}

/// What a member is doing within its step.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Activity {
    percent: u8,
    obstacle: Option<String>,
}

impl Report for EraseReport {
    const NAME: &'static str = "erase/1";

    /// The order that the member follows from now on, unless it has a higher one.
    type Query = Option<EraseOrder>;
}

#[async_trait]
impl Reporter<EraseReport> for Eraser {
    async fn report(&self, order: Option<EraseOrder>) -> Result<EraseReport, String> {
        if let Some(order) = order {
            self.follow(order);
        }
        let record = self.record.borrow().clone();
        let activity = self.activity.lock().clone();
        let time_us = self.parts.reclaimer.times().1 + GRACE_US;
        Ok(EraseReport { record, activity, epoch: self.parts.node.cluster.epoch(), time_us })
    }
}

impl Eraser {
    /// Loads the stored progress, and serves it to the other members. [`Self::run`] does the work.
    pub fn new(parts: EraserParts) -> Arc<Self> {
        // Without its record, this node repeats its steps when another one asks for them.
        let record = watch::Sender::new(EraseRecord::load(parts.node.replica.engine().as_ref()));
        let eraser = Arc::new(Self { parts, record, activity: Mutex::default() });
        eraser.parts.reports.register::<EraseReport>(&eraser);
        eraser
    }

    /// Begins an erasure of one table or of all, unless an earlier one is unfinished.
    ///
    /// # Errors
    /// [`EraseRefusal`].
    pub async fn begin(
        &self,
        table: Option<(String, String)>,
    ) -> Result<EraseStarted, EraseRefusal> {
        let JobContext { cluster, random, .. } = &self.parts.node;
        let snapshot = cluster.snapshot().ok_or(EraseRefusal::NotReady)?;
        if !cluster.is_upgraded() {
            return Err(EraseRefusal::NotUpgraded);
        }
        if let Some((keyspace, name)) = &table
            && snapshot.table(keyspace, name).is_none()
        {
            return Err(EraseRefusal::NoTable(keyspace.clone(), name.clone()));
        }
        let gathered = self.parts.reports.gather::<EraseReport>(&None).await;
        if !gathered.missing.is_empty() {
            let names: Vec<_> = gathered.missing.iter().map(ToString::to_string).collect();
            return Err(EraseRefusal::Missing(names.join(", ")));
        }
        let latest = latest_of(&gathered);
        if let Some((order, false)) = latest {
            // The members that have not got the order yet may otherwise wait long for it.
            self.parts.reports.gather::<EraseReport>(&Some(order.clone())).await;
            return Ok(EraseStarted { erasure: order.describe(), is_new: false });
        }
        let reports = || gathered.reports.iter().map(|(_, report)| report);
        let order = EraseOrder {
            number: latest.map_or(0, |(order, _)| order.number) + 1,
            id: random.next_u64(),
            attempt: 0,
            epoch: reports().map(|report| report.epoch).fold(snapshot.epoch(), u64::max),
            placement: record::placement_of(&snapshot),
            table,
            begun_us: witnessed(reports().map(|report| report.time_us).collect()),
        };
        let erasure = order.describe();
        self.parts.reports.gather::<EraseReport>(&Some(order)).await;
        Ok(EraseStarted { erasure, is_new: true })
    }

    /// Asks all members how far they are with the latest erasure.
    pub async fn status(&self) -> EraseStatus {
        let mut gathered = self.parts.reports.gather::<EraseReport>(&None).await;
        gathered.reports.sort_by_key(|(member, _)| member.internode);
        let latest = latest_of(&gathered);
        let describe = |(member, report): &(Member, EraseReport)| {
            let (order, is_done) = latest?;
            let record = report.record.as_ref().filter(|record| record.order.is_same(order))?;
            let finished = Activity { percent: 100, obstacle: None };
            let Activity { percent, obstacle } =
                if is_done { finished } else { report.activity.clone() };
            let step = if is_done { Step::Done } else { record.step };
            Some(NodeErasure {
                address: member.internode.to_string(),
                step: step.name().to_owned(),
                percent,
                obstacle,
                leftovers: record.leftovers.iter().cloned().collect(),
            })
        };
        EraseStatus {
            erasure: latest.map(|(order, _)| order.describe()),
            is_done: latest.is_some_and(|(_, is_done)| is_done),
            nodes: gathered.reports.iter().filter_map(describe).collect(),
            missing: gathered.missing.iter().map(Into::into).collect(),
        }
    }

    /// Runs until the task is dropped.
    pub async fn run(&self) {
        let mut records = self.record.subscribe();
        loop {
            let current = records.borrow_and_update().clone();
            let Some(record) = current.filter(|record| record.step != Step::Done) else {
                // This cannot fail, because `self` owns the sender.
                _ = records.changed().await;
                continue;
            };
            let order = record.order.clone();
            let is_replaced =
                |now: &Option<EraseRecord>| now.as_ref().is_some_and(|now| now.order != order);
            let is_outdated = tokio::select! {
                biased;
                _ = records.wait_for(is_replaced) => false,
                () = self.until_outdated(&order) => true,
                () = self.take_steps(record) => false,
            };
            if is_outdated {
                self.start_over(order).await;
            }
        }
    }

    /// Adopts an order that is higher than the current one. An erasure that is done stays done.
    fn follow(&self, order: EraseOrder) {
        self.record.send_if_modified(|record| {
            let is_news = record.as_ref().is_none_or(|own| {
                own.order < order && !(own.step == Step::Done && own.order.is_same(&order))
            });
            if is_news {
                // A peer may yet report that the earlier attempt is done, so its leftovers stay.
                let earlier = record.take().filter(|own| own.order.is_same(&order));
                let leftovers = earlier.map(|own| own.leftovers).unwrap_or_default();
                *record = Some(EraseRecord { leftovers, ..EraseRecord::new(order) });
                *self.activity.lock() = Activity::default();
            }
            is_news
        });
    }

    /// Waits until a store has changed or ring partitions move.
    async fn until_outdated(&self, order: &EraseOrder) {
        let cluster = &self.parts.node.cluster;
        let mut epochs = cluster.watch_epoch();
        let is_outdated = |snapshot: Arc<Snapshot>| {
            snapshot.epoch() >= order.epoch
                && !(snapshot.value.is_settled()
                    && record::placement_of(&snapshot) == order.placement)
        };
        while !cluster.snapshot().is_some_and(is_outdated) {
            epochs.changed().await.expect("the cluster outlives its jobs");
        }
    }

    async fn start_over(&self, order: EraseOrder) {
        let settled = || {
            let snapshot = self.parts.node.cluster.snapshot();
            let snapshot = snapshot.filter(|snapshot| snapshot.value.is_settled());
            snapshot.ok_or_else(|| "ring partitions are moving".to_owned())
        };
        let snapshot = self.until(settled).await;
        tracing::info!("the members or their ring partitions have changed: erasing from the start");
        let placement = record::placement_of(&snapshot);
        let attempt = order.attempt + 1;
        self.follow(EraseOrder { attempt, epoch: snapshot.epoch(), placement, ..order });
    }

    async fn take_steps(&self, mut record: EraseRecord) {
        self.save(&record).await;
        while record.step != Step::Done {
            if !record.is_finished {
                tracing::info!(step = record.step.name(), "erasing old values");
                self.show_progress(0, 1);
                while let Err(error) = self.take_step(&mut record).await {
                    tracing::debug!(%error, "a step of the erasure failed, will retry");
                    self.activity.lock().obstacle = Some(format!("{error:#}"));
                    sleep(PAUSE_MAX).await;
                }
                record.is_finished = true;
                self.save(&record).await;
            }
            self.show_progress(1, 1);
            record.step = self.wait_for_members(&record).await;
            record.is_finished = false;
            self.save(&record).await;
        }
        tracing::info!(leftovers = ?record.leftovers, "the erasure is done");
    }

    /// Waits until all members have finished the step of `own`, and returns the next step. They are
    /// asked one after the other, so that a waiting node sends about one request per second.
    async fn wait_for_members(&self, own: &EraseRecord) -> Step {
        let query = Some(own.order.clone());
        let members = self.snapshot(&own.order).await.value.members.clone();
        for member in &members {
            let mut pause = PAUSE_MIN;
            loop {
                // The member may have got another address.
                let snapshot = self.snapshot(&own.order).await;
                let member = snapshot.member(member.host).unwrap_or(member);
                let report = self.parts.reports.request::<EraseReport>(member, &query).await;
                if let Some(theirs) = report.ok().and_then(|report| report.record) {
                    if theirs.step == Step::Done && theirs.order.is_same(&own.order) {
                        return Step::Done;
                    }
                    if theirs.order == own.order && theirs.has_finished(own.step) {
                        break;
                    }
                    self.follow(theirs.order);
                }
                sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
        own.step.next()
    }

    /// Stores the progress, and then shows it to the other members.
    async fn save(&self, record: &EraseRecord) {
        while let Err(error) = self.parts.node.replica.commits().commit(record.clone()).await {
            self.activity.lock().obstacle = Some(error.to_string());
            sleep(PAUSE_MAX).await;
        }
        self.record.send_modify(|current| {
            if let Some(current) = current.as_mut().filter(|now| now.order == record.order) {
                current.clone_from(record);
            }
        });
    }

    /// Returns metadata that has every schema change from before the order.
    async fn snapshot(&self, order: &EraseOrder) -> Arc<Snapshot> {
        let current = || {
            let snapshot = self.parts.node.cluster.snapshot();
            let snapshot = snapshot.filter(|snapshot| snapshot.epoch() >= order.epoch);
            snapshot.ok_or_else(|| "its metadata is behind".to_owned())
        };
        self.until(current).await
    }

    /// Repeats a check until it succeeds. Its error is shown as the obstacle meanwhile.
    async fn until<T>(&self, mut check: impl FnMut() -> Result<T, String>) -> T {
        let mut pause = PAUSE_MIN;
        loop {
            match check() {
                Ok(value) => {
                    self.activity.lock().obstacle.take_if(|_| pause > PAUSE_MIN);
                    return value;
                }
                Err(obstacle) => self.activity.lock().obstacle = Some(obstacle),
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn show_progress(&self, done: usize, total: usize) {
        let percent = (done.saturating_mul(100) / total.max(1)).try_into().unwrap_or(100);
        *self.activity.lock() = Activity { percent, obstacle: None };
    }
}

/// Returns the highest order of any member, and whether that erasure is done. One member's word
/// is enough for that, because it has seen all others finish.
fn latest_of(gathered: &Gathered<EraseReport>) -> Option<(&EraseOrder, bool)> {
    let records = || gathered.reports.iter().filter_map(|(_, report)| report.record.as_ref());
    let order = records().map(|record| &record.order).max()?;
    Some((order, records().any(|record| record.step == Step::Done && record.order.is_same(order))))
}

/// Returns the latest time that two clocks have reached, or that of the only one. One clock that is
/// ahead therefore expires no live value, and one of three that is behind keeps no expired one.
fn witnessed(mut times_us: Vec<i64>) -> i64 {
    times_us.sort_unstable();
    times_us.get(times_us.len().saturating_sub(2)).copied().unwrap_or(i64::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::encode;

    #[test]
    fn one_wrong_clock_does_not_decide_what_has_expired() {
        assert_eq!(witnessed(vec![7]), 7);
        assert_eq!(witnessed(vec![900, 7]), 7);
        assert_eq!(witnessed(vec![7, 900, 8]), 8);
        assert_eq!(witnessed(vec![7, -900, 8]), 7);
    }

    #[test]
    fn a_report_keeps_its_encoding() {
        let activity = Activity { percent: 9, obstacle: Some("o".to_owned()) };
        let report = EraseReport { record: None, activity, epoch: 3, time_us: 2 };
        assert_eq!(encode(&report), b"\0\x09\x01\x01o\x03\x04"[..]);
    }
}
