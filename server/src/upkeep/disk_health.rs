//! Finds out whether this node's disk is *sick*: nearly full, or a commit has waited for a second.
//!
//! Gossip announces the result, and coordinators then prefer the other replicas. A refusal could not
//! replace that. The requests that wait for a stalled disk fill their connections, so the node would
//! not read the write that it should refuse.
//!
//! The job samples the numbers of the commit queue, so a commit does not read the clock.

use std::time::Duration;

use crate::faults::plant;
use crate::upkeep::JobContext;

/// The time between two samples.
const PAUSE: Duration = Duration::from_millis(250);

/// A commit that has waited for this many pauses is stalled.
const STALL_PAUSES: usize = 4;

/// A sick disk has recovered after this many good samples in a row. Each change moves the proposers
/// of conditional statements.
const RECOVERY_SAMPLES: usize = 12;

/// Runs until the task is dropped.
pub async fn watch(node: JobContext) {
    let JobContext { cluster, replica, faults, .. } = node;
    // The end of the queue at each of the last samples, oldest first.
    let mut ends = [0; STALL_PAUSES];
    let mut history = History::default();
    loop {
        let unfinished = replica.commits().unfinished();
        let mut is_stalled = unfinished.start < ends[0];
        plant!(faults, IgnoreStall, is_stalled = false);
        ends[0] = unfinished.end;
        ends.rotate_left(1);
        let is_full = replica.engine().room().is_err();
        history.add(is_full || is_stalled);
        let is_sick = history.is_sick;
        match (cluster.has_sick_disk(cluster.me()), is_sick) {
            (false, true) => {
                tracing::info!(is_full, is_stalled, "the disk is sick: other replicas take over");
            }
            (true, false) => tracing::info!("the disk has recovered"),
            _ => {}
        }
        cluster.note_disk(cluster.me(), is_sick);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Whether the disk is sick, and how many good samples it has had in a row.
#[derive(Default)]
struct History {
    is_sick: bool,
    good: usize,
}

impl History {
    fn add(&mut self, is_bad: bool) {
        self.good = if is_bad { 0 } else { self.good + 1 };
        self.is_sick = is_bad || (self.is_sick && self.good < RECOVERY_SAMPLES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_falls_sick_at_once_and_recovers_slowly() {
        let mut history = History::default();
        let mut is_sick_after = |samples, is_bad| {
            (0..samples).for_each(|_| history.add(is_bad));
            history.is_sick
        };
        assert!(!is_sick_after(1, false));
        assert!(is_sick_after(1, true));
        assert!(is_sick_after(RECOVERY_SAMPLES - 1, false));
        assert!(!is_sick_after(1, false));
    }
}
