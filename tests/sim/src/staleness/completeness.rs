//! Checks `complete_as_of` against the disks: a replica must have every row that the reporting node
//! had before that time.

use std::cell::Cell;
use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use bytes::Bytes;
use schema::RowKey;
use tokio::time::sleep;

use super::view::{self, ViewRow};
use super::{Experiment, POLL_INTERVAL, skew_between_nodes_us};
use crate::copies;
use crate::host::NODES;

/// Follows the rows on all disks, and the times that the nodes report.
pub(super) struct DiskWatcher<'a> {
    experiment: &'a Experiment,
    /// The rows of each node. No row is overwritten or deleted, so the keys suffice.
    disks: Vec<BTreeMap<Bytes, StoredRow>>,
    /// The last checked time of each reporting node and replica.
    checked_us: BTreeMap<(u8, u8), i64>,
    checked_rows: usize,
    wrong: Vec<String>,
}

struct StoredRow {
    /// When the row was first seen on the disk, by that node's wall clock.
    seen_us: i64,
    replicas: Vec<u8>,
}

impl<'a> DiskWatcher<'a> {
    pub(super) fn new(experiment: &'a Experiment) -> Self {
        let disks = (0..NODES).map(|_| BTreeMap::new()).collect();
        Self { experiment, disks, checked_us: BTreeMap::new(), checked_rows: 0, wrong: Vec::new() }
    }

    /// Keeps checking the view of every node. The last check comes after `is_done` was set.
    pub(super) async fn watch(&mut self, is_done: &Cell<bool>) -> Result<()> {
        let mut clients = self.experiment.connect_to_all().await?;
        while !is_done.get() {
            sleep(POLL_INTERVAL).await;
            let mut views = Vec::new();
            for client in &mut clients {
                views.push(view::read(client, "staleness").await?);
            }
            self.scan_disks()?;
            for (node, view) in (0..).zip(views) {
                for row in view {
                    let Some(time_us) = row.complete_as_of_us else { continue };
                    if self.checked_us.insert((node, row.replica), time_us) != Some(time_us) {
                        self.check(node, row.replica, time_us);
                    }
                }
            }
        }
        self.scan_disks()
    }

    /// Checks the cluster-wide view, whose times may come from the clock of any node.
    pub(super) fn check_cluster_view(&mut self, view: &[ViewRow]) {
        for row in view {
            let Some(time_us) = row.complete_as_of_us else { continue };
            for node in 0..NODES {
                self.check(node, row.replica, time_us - skew_between_nodes_us());
            }
        }
    }

    /// Returns the violations.
    pub(super) fn finish(self) -> Result<Vec<String>> {
        ensure!(self.checked_rows > 0, "complete_as_of has never covered a row");
        Ok(self.wrong)
    }

    fn scan_disks(&mut self) -> Result<()> {
        for (host, disk) in self.experiment.hosts.iter().zip(&mut self.disks) {
            let mut rows = copies::rows(host);
            rows.retain(|key, _| !disk.contains_key(key));
            for key in rows.into_keys() {
                let replicas = self.experiment.replicas(RowKey::read(key.clone())?.token());
                disk.insert(key, StoredRow { seen_us: host.wall_us(), replicas });
            }
        }
        Ok(())
    }

    fn check(&mut self, node: u8, replica: u8, time_us: i64) {
        if node == replica {
            return;
        }
        let rows = self.disks[usize::from(node)].iter();
        let covered = rows.filter(|(_, it)| it.seen_us < time_us && it.replicas.contains(&replica));
        self.checked_rows += covered.clone().count();
        let disk = &self.disks[usize::from(replica)];
        let lacking = covered.filter(|(key, _)| !disk.contains_key(*key)).count();
        if lacking > 0 {
            self.wrong.push(format!(
                "node {replica} lacks {lacking} rows that node {node} had before complete_as_of"
            ));
        }
    }
}
