//! The report from which the console's overview is built: a node's samples and its current state.

use async_trait::async_trait;
use schema::Member;
use serde::{Deserialize, Serialize};

use super::sampler::{PendingHints, Sample, Sampler};
use crate::admin::status::AdminState;
use crate::reports::{Report, Reporter, Reports};

/// One node's recent activity.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Activity {
    /// The samples with their ages in milliseconds. Unlike times, ages are immune to clock skew.
    pub(super) samples: Vec<(u32, Sample)>,
    pub(super) node: NodeState,
}

/// A node's current state. The counters start with the process.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct NodeState {
    version: String,
    admin_port: u16,
    unready_reason: Option<String>,
    clients: u64,
    disk_used_bytes: Option<u64>,
    disk_free_bytes: Option<u64>,
    /// `None` if the hints could not be counted.
    hints: Option<Vec<PendingHints>>,
    hints_delivered: u64,
    sloppy_writes: u64,
    repair_sessions: u64,
    repair_failures: u64,
    repair_differences: u64,
    repair_rows_received: u64,
}

impl Report for Activity {
    const NAME: &'static str = "console-activity/1";

    /// The age of the oldest wanted sample, in milliseconds.
    type Query = u32;
}

/// Asks a member for its release.
pub(in crate::admin) async fn version_of(reports: &Reports, member: &Member) -> Option<String> {
    Some(reports.request::<Activity>(member, &0).await.ok()?.node.version)
}

/// Produces this node's [`Activity`].
pub(super) struct ActivityReporter {
    pub(super) state: AdminState,
    pub(super) sampler: Sampler,
    pub(super) admin_port: u16,
}

#[async_trait]
impl Reporter<Activity> for ActivityReporter {
    async fn report(&self, age_max_ms: u32) -> Result<Activity, String> {
        let (state, samples) = (&self.state, self.sampler.samples(age_max_ms));
        let (space, repair) =
            (state.engine.maintenance().space().ok(), state.anti_entropy.counters());
        let node = NodeState {
            version: state.version.to_owned(),
            admin_port: self.admin_port,
            unready_reason: state.unready_reason(),
            clients: state.front.connected(),
            disk_used_bytes: space.map(|space| space.used_bytes),
            disk_free_bytes: space.map(|space| space.free_bytes),
            hints: Some(self.sampler.hints()),
            hints_delivered: state.handoff.delivered().0,
            sloppy_writes: state.coordination.sloppy_writes.get(),
            repair_sessions: repair.exchanges.get(),
            repair_failures: repair.failures.get(),
            repair_differences: repair.differences.get(),
            repair_rows_received: repair.rows_received.get(),
        };
        Ok(Activity { samples, node })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ring::HostId;
    use uuid::Uuid;

    use super::super::sampler::Counts;
    use super::*;
    use crate::durations::Durations;

    #[test]
    fn the_encoding_never_changes() {
        let latency = Durations::default();
        latency.note(Duration::from_millis(1));
        let sample = Sample {
            counts: Counts {
                reads: 1,
                writes: 2,
                timeouts: 3,
                unavailable: 4,
                other_errors: 5,
                cpu_us: 6,
            },
            read_latency: latency.counted().sparse(),
            hints: Some(7),
            members: 8,
            ..Sample::default()
        };
        let hints = PendingHints { target: HostId(Uuid::nil()), pending: 4, is_stuck: true };
        let node = NodeState {
            version: "v".to_owned(),
            admin_port: 1,
            unready_reason: None,
            clients: 2,
            disk_used_bytes: Some(3),
            disk_free_bytes: None,
            hints: Some(vec![hints]),
            hints_delivered: 5,
            sloppy_writes: 6,
            repair_sessions: 7,
            repair_failures: 8,
            repair_differences: 9,
            repair_rows_received: 10,
        };
        let golden: [&[u8]; 4] = [
            &[1, 9, 1, 2, 3, 4, 5, 6, 1, 19, 1, 0, 1, 7, 0, 8],
            &[1, b'v', 1, 0, 2, 1, 3, 0, 1, 1, 16],
            &[0; 16],
            &[4, 1, 5, 6, 7, 8, 9, 10],
        ];
        let activity = Activity { samples: vec![(9, sample)], node };
        assert_eq!(postcard::to_stdvec(&activity).unwrap(), golden.concat());
    }
}
