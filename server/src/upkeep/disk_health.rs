//! Finds out whether this node's disk is *sick*: nearly full, or a commit has waited for a second.
//!
//! Gossip announces the result, and coordinators then prefer the other replicas. A refusal could not
//! replace that. The requests that wait for a stalled disk fill their connections, so the node would
//! not read the write that it should refuse.
//!
//! The job samples the numbers of the commit queue, so a commit does not read the clock.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::faults::{Fault, Faults};
use crate::replica::Replica;

/// The time between two samples.
const PAUSE: Duration = Duration::from_millis(250);

/// A commit that has waited for this many pauses is stalled.
const STALL_PAUSES: usize = 4;

/// A sick disk has recovered after this many good samples in a row. Each change moves the proposers
/// of conditional statements.
const RECOVERY_SAMPLES: usize = 12;

/// Gossip reaches all nodes within this many samples.
const GOSSIP_SAMPLES: usize = 10;

/// Runs until the task is dropped.
pub async fn watch(replica: Arc<Replica>, cluster: Arc<Cluster>, faults: Faults) {
    // The end of the queue at each of the last samples, oldest first.
    let mut ends = [0; STALL_PAUSES];
    let mut history = History::default();
    loop {
        let unfinished = replica.commits().unfinished();
        let mut is_stalled = unfinished.start < ends[0];
        is_stalled &= !faults.on(Fault::IgnoreStall);
        ends[0] = unfinished.end;
        ends.rotate_left(1);
        let is_full = replica.engine().room().is_err();
        history.add(is_full || is_stalled);
        let is_sick = history.is_sick();
        match (cluster.has_sick_disk(cluster.me()), is_sick) {
            (false, true) => {
                tracing::info!(is_full, is_stalled, "the disk is sick: other replicas take over");
            }
            (true, false) => tracing::info!("the disk has recovered"),
            _ => {}
        }
        cluster.note_disk(cluster.me(), is_sick);
        cluster.note_lasting_disk_fault(history.is_lasting());
        tokio::time::sleep(PAUSE).await;
    }
}

/// Counts the samples since the disk fell sick, and the good ones at their end.
#[derive(Default)]
struct History {
    sick: usize,
    good: usize,
}

impl History {
    fn add(&mut self, is_bad: bool) {
        self.good = if is_bad { 0 } else { self.good + 1 };
        let is_sick = is_bad || (self.is_sick() && self.good < RECOVERY_SAMPLES);
        self.sick = if is_sick { self.sick + 1 } else { 0 };
    }

    fn is_sick(&self) -> bool {
        self.sick > 0
    }

    fn is_lasting(&self) -> bool {
        self.sick > GOSSIP_SAMPLES && self.good == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_falls_sick_at_once_and_recovers_slowly() {
        let mut history = History::default();
        let mut after = |samples, is_bad| {
            (0..samples).for_each(|_| history.add(is_bad));
            (history.is_sick(), history.is_lasting())
        };
        assert_eq!(after(1, false), (false, false));
        assert_eq!(after(1, true), (true, false));
        assert_eq!(after(GOSSIP_SAMPLES, true), (true, true));
        assert_eq!(after(RECOVERY_SAMPLES - 1, false), (true, false));
        assert_eq!(after(1, false), (false, false));
    }
}
