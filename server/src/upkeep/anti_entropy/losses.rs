//! Announces that acknowledged writes may be lost, until the operator deletes the report on disk.
//!
//! Gossip takes the announcement to the status of every node. A report also names the stores that
//! were fenced together with this one. To their recovery, this node still counts as fenced.
//! Otherwise the last of them would take the others for proof that it has all rows.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use parking_lot::Mutex;
use ring::StoreId;
use tokio::sync::Notify;

use crate::store::engine::EngineError;
use crate::store::loss::LossReport;
use crate::upkeep::JobContext;

/// How often the node checks whether the operator has deleted a report.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of keyspaces, and of directories, that an announcement names.
const NAMED_MAX: usize = 5;

/// This node's reports of possible losses.
pub(super) struct Losses {
    node: JobContext,
    /// The stores that any report of this process has named. The lock also orders announcements.
    stores: Mutex<BTreeSet<StoreId>>,
    reported: Notify,
}

impl Losses {
    /// Announces the reports that are on disk.
    pub(super) fn load(node: JobContext) -> Self {
        let losses = Self { node, stores: Mutex::default(), reported: Notify::new() };
        if let Err(error) = losses.announce() {
            tracing::warn!(%error, "the reports of lost writes cannot be read");
        }
        losses
    }

    /// Stores a report durably, and announces it.
    pub(super) fn report(&self, report: &LossReport) -> Result<(), EngineError> {
        self.node.replica.engine().maintenance().report_loss(report)?;
        self.announce()?;
        self.reported.notify_one();
        Ok(())
    }

    /// Notes that `stores` may lack the same writes as this one.
    pub(super) fn share_with(&self, stores: &BTreeSet<StoreId>) {
        self.stores.lock().extend(stores);
    }

    /// Whether `store` may lack the same writes as this one.
    pub(super) fn is_shared_with(&self, store: StoreId) -> bool {
        self.stores.lock().contains(&store)
    }

    /// Withdraws the reports that the operator has deleted. Returns whether any is left.
    pub(super) fn check(&self) -> bool {
        let cluster = &self.node.cluster;
        let is_announced = || cluster.loss_of(cluster.me()).is_some();
        if is_announced()
            && let Err(error) = self.announce()
        {
            tracing::debug!(%error, "could not read the reports of lost writes, will retry");
        }
        is_announced()
    }

    /// Runs [`Self::check`] periodically while there are reports.
    pub(super) async fn keep_checking(&self) {
        loop {
            if self.check() {
                tokio::time::sleep(CHECK_INTERVAL).await;
            } else {
                self.reported.notified().await;
            }
        }
    }

    fn announce(&self) -> Result<(), EngineError> {
        let mut stores = self.stores.lock();
        let reports = self.node.replica.engine().maintenance().loss_reports()?;
        stores.extend(reports.values().flat_map(|report| &report.stores));
        self.node.cluster.note_loss(self.node.cluster.me(), &describe(&reports));
        Ok(())
    }
}

/// Returns a sentence that lacks its subject, the node. It is empty if there is no report.
fn describe(reports: &BTreeMap<PathBuf, LossReport>) -> String {
    if reports.is_empty() {
        return String::new();
    }
    let keyspaces: BTreeSet<_> = reports.values().flat_map(|report| &report.keyspaces).collect();
    let scope = match keyspaces.len() {
        0 => String::new(),
        1 => format!(" in keyspace {}", list(keyspaces.into_iter().cloned())),
        _ => format!(" in keyspaces {}", list(keyspaces.into_iter().cloned())),
    };
    let directories = list(reports.keys().map(|path| path.display().to_string()));
    format!(
        "reports that acknowledged writes may be lost{scope}: check the rows or restore a backup, \
         and then delete {directories} on that node"
    )
}

fn list(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let named = names.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} more") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_has_a_bounded_length() {
        let keyspaces = (100..999).map(|number| format!("k{number}")).collect();
        let report = LossReport { keyspaces, ..LossReport::default() };
        let reports = [("/a".into(), report), ("/b".into(), LossReport::default())];
        assert_eq!(
            describe(&reports.into()),
            "reports that acknowledged writes may be lost in keyspaces k100, k101, k102, k103, \
             k104 and 894 more: check the rows or restore a backup, and then delete /a, /b on \
             that node"
        );
    }
}
