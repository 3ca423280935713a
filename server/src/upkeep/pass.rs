//! The daily pass: the only background work that reads all data.
//!
//! ```text
//! rows      the first replica of each ring partition reads it once, compares each piece with the
//!           other replicas, and removes its garbage
//! files     the scrub reads every file from the device, because the rows may have come from a cache
//! indexes   every entry is checked
//! ```
//!
//! It finds what no write has announced: damage, and garbage that the forecasts have missed. It takes
//! a twentieth of a core, and continues where it was after a restart.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use schema::{Snapshot, Table};
use tokio::sync::watch;
use tokio::time::sleep;

use super::anti_entropy::AntiEntropy;
use super::reclaim::schedule::Reclaimer;
use super::scrub::Scrub;
use crate::pacer::Pacer;
use crate::replica::occupied_partitions;
use crate::store::engine::Family;
use crate::store::records::saved::{PassProgress, PassStage, pass_progress};
use crate::upkeep::JobContext;

/// The pass works for one part in this many of the time.
const PASSING_DIVISOR: u32 = 20;

/// How often the position is stored, and how often a waiting pass looks at the wall clock.
const SAVE_PAUSE: Duration = Duration::from_mins(1);

/// The pause before a ring partition is tried again while another visit of it is running.
const BUSY_PAUSE: Duration = Duration::from_millis(250);

/// The task that runs the pass.
pub struct Pass {
    /// The shared parts of this node.
    pub node: JobContext,
    /// Compares the rows.
    pub anti_entropy: Arc<AntiEntropy>,
    /// Reads the rows, and removes their garbage.
    pub reclaimer: Arc<Reclaimer>,
    /// Reads the files.
    pub scrub: Arc<Scrub>,
    /// The time between the starts of two passes.
    pub interval: Duration,
}

impl Pass {
    /// Runs until the task is dropped.
    pub async fn run(self) {
        let stored = pass_progress(self.node.replica.engine().as_ref());
        let first = PassProgress { started_us: self.node.clock.wall_us(), stage: PassStage::Done };
        let progress = watch::Sender::new(stored.unwrap_or(first));
        tokio::join!(self.keep_passing(&progress), self.keep_saving(progress.subscribe()));
    }

    async fn keep_saving(&self, mut progress: watch::Receiver<PassProgress>) {
        progress.mark_changed();
        while progress.changed().await.is_ok() {
            sleep(SAVE_PAUSE.min(self.interval)).await;
            let now = progress.borrow_and_update().clone();
            // A position that is not stored only repeats some work after a restart.
            _ = self.node.replica.commits().commit(now).await;
        }
    }

    async fn keep_passing(&self, progress: &watch::Sender<PassProgress>) {
        let pacer = Pacer::one_in(PASSING_DIVISOR);
        loop {
            let PassProgress { started_us, stage } = progress.borrow().clone();
            let snapshot = self.node.cluster.snapshot().filter(|_| !self.node.replica.is_fenced());
            let waited = Duration::from_micros(self.node.clock.wall_us().abs_diff(started_us));
            match (stage, snapshot) {
                (PassStage::Rows(table, partition), Some(snapshot)) => {
                    let next = self.visit_next(&snapshot, (table, partition), &pacer).await;
                    progress.send_modify(|progress| progress.stage = next);
                }
                (PassStage::Files(from), _) => {
                    self.scrub_files(from, progress).await;
                    self.node
                        .replica
                        .indexes()
                        .all()
                        .iter()
                        .for_each(|index| index.request_full_sweep());
                    progress.send_modify(|progress| progress.stage = PassStage::Done);
                    let took_s = self.node.clock.wall_us().abs_diff(started_us) / 1_000_000;
                    tracing::debug!(took_s, "the daily pass has read all data");
                }
                (PassStage::Done, _) if waited >= self.interval => {
                    let started_us = self.node.clock.wall_us();
                    progress
                        .send_replace(PassProgress { started_us, stage: PassStage::Rows(0, 0) });
                }
                (PassStage::Done, _) => {
                    sleep(SAVE_PAUSE.min(self.interval.saturating_sub(waited))).await;
                }
                (PassStage::Rows(..), None) => sleep(BUSY_PAUSE).await,
            }
        }
    }

    /// Visits the first ring partition from a table id and a number on, and returns the next stage.
    async fn visit_next(&self, snapshot: &Snapshot, from: (u32, u16), pacer: &Pacer) -> PassStage {
        let tables = snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
        let Some(table) = tables.filter(|it| it.id.0 >= from.0).min_by_key(|it| it.id) else {
            return PassStage::Files(Bytes::new());
        };
        let table_epoch = table.table_epoch();
        let rest = snapshot.ring.partitions().iter().filter(|it| (table.id.0, it.number()) >= from);
        let mut led =
            rest.filter(|it| self.reclaimer.replicas_of(snapshot, (table_epoch, *it)).is_some());
        let Some(partition) = led.next() else {
            self.forget_foreign_confirmations(snapshot, table).await;
            return PassStage::Rows(table.id.0 + 1, 0);
        };
        let place = (table_epoch, partition);
        if self.reclaimer.visit(place, pacer, Some(&self.anti_entropy)).await {
            return PassStage::Rows(table.id.0, partition.number() + 1);
        }
        sleep(BUSY_PAUSE).await;
        PassStage::Rows(table.id.0, partition.number())
    }

    /// Deletes the confirmations in the ring partitions that have another first replica now.
    async fn forget_foreign_confirmations(&self, snapshot: &Snapshot, table: &Table) {
        let ring = snapshot.ring.partitions();
        let me = self.node.cluster.me();
        let table_epoch = table.table_epoch();
        let placement = &snapshot.keyspaces[&table.keyspace].placement;
        let foreign: Vec<_> =
            ring.iter().filter(|it| placement.old(*it).first() != Some(&me)).collect();
        let engine = self.node.replica.engine().as_ref();
        for partition in occupied_partitions(engine, Family::Derived, table_epoch, ring, &foreign) {
            let range = table_epoch.range_of_tokens(&ring.tokens_of(partition));
            // The next pass tries again.
            _ = self.node.replica.forget_confirmations(range).await;
        }
        tokio::task::yield_now().await;
    }

    async fn scrub_files(&self, from: Bytes, progress: &watch::Sender<PassProgress>) {
        let progress = progress.clone();
        let note = move |position: &[u8]| {
            progress
                .send_modify(|it| it.stage = PassStage::Files(Bytes::copy_from_slice(position)));
        };
        // The scrub logs its failure, and damage restarts the node.
        _ = self.scrub.read(from, PASSING_DIVISOR, note).await;
    }
}
