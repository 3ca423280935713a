//! Only two change logs have some writes, and these logs end before most consumers read them.
//!
//! ```text
//! 1. A B C are the replicas. C's disk is full, and messages between A and B are reordered.
//! 2. All producers write one row through A, so later writes overtake earlier ones at B.
//! 3. C gets the row by repair. A and then B lose their disks, leave or stop being replicas.
//!    A consumer must get every write, or an error if both logs were lost.
//! ```

use std::time::Duration;

use anyhow::{Result, bail};
use futures::future::join_all;
use schema::MetadataChange;
use server::store::simulated::{MemoryDisk, Room};
use tokio::time::sleep;

use super::{NotReached, STEP_MAX, Testbed, member_at, replicas};
use crate::changes::Producer;
use crate::copies;
use crate::host::{Removal, address};

/// How often each producer writes the row.
const ROUNDS: usize = 3;

/// The polling interval and the timeout for the convergence of the replicas.
const LOOK_EVERY: Duration = Duration::from_millis(250);
const CONVERGED_MAX: Duration = Duration::from_secs(30);

/// What happens to A and to B.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EndedLogs([Fate; 2]);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Stays,
    /// The node's weight becomes zero.
    Drained,
    Decommissioned,
    /// The node loses its disk, and is removed. This can happen once in a run.
    Wiped,
    /// The node's WAL is truncated to where it was before the writes.
    RolledBack,
}

impl EndedLogs {
    const ALL: [[Fate; 2]; 7] = [
        [Fate::Wiped, Fate::Stays],
        [Fate::RolledBack, Fate::Stays],
        [Fate::Drained, Fate::Drained],
        [Fate::RolledBack, Fate::Drained],
        [Fate::Decommissioned, Fate::Decommissioned],
        [Fate::Decommissioned, Fate::RolledBack],
        [Fate::Wiped, Fate::RolledBack],
    ];

    /// Returns the variant for a number. The sequence repeats.
    pub(crate) fn numbered(number: u64) -> Self {
        let count = Self::ALL.len() as u64;
        Self(Self::ALL[usize::try_from(number % count).expect("there are few variants")])
    }

    pub(crate) async fn run(self, testbed: &Testbed, producers: &mut [Producer]) {
        testbed.end_scenario(self.play(testbed, producers).await);
    }

    async fn play(self, testbed: &Testbed, producers: &mut [Producer]) -> Result<()> {
        let mut nodes = replicas(&testbed.hosts, &testbed.ledger);
        nodes.rotate_left(testbed.random.below(3));
        let [stamper, other, full] = nodes[..].try_into()?;
        let earlier = [stamper, other].map(|node| (node, testbed.host(node).disk().copy()));
        testbed.host(full).set_room(Room::ReserveOnly);
        testbed.fabric.meddle(address(stamper), address(other), true);
        let write = async |producer: &mut Producer| {
            for _ in 0..ROUNDS {
                producer.write_contended(stamper).await;
            }
            producer.act().await;
        };
        join_all(producers.iter_mut().map(write)).await;
        testbed.fabric.meddle(address(stamper), address(other), false);
        testbed.host(full).set_room(Room::Ample);
        for (fate, (node, earlier)) in self.0.into_iter().zip(earlier) {
            if fate != Fate::Stays {
                until_converged(testbed).await?;
                fate.begin(testbed, node, earlier).await?;
            }
        }
        join_all(producers.iter_mut().map(Producer::act)).await;
        Ok(())
    }
}

impl Fate {
    /// Inflicts the fate, and waits until the metadata shows it.
    async fn begin(self, testbed: &Testbed, node: u8, earlier: MemoryDisk) -> Result<()> {
        let before = testbed.metadata()?;
        let member = member_at(&before, node)?;
        let (host, store) = (member.host, member.store);
        match self {
            Self::Stays => return Ok(()),
            Self::Drained => {
                testbed.host(node).set_weight(0);
                return testbed.agree(node, MetadataChange::SetWeight { host, weight: 0 }).await;
            }
            Self::Decommissioned => testbed.host(node).request_removal(Removal::Decommission),
            Self::Wiped => testbed.host(node).request_removal(Removal::LostDisk),
            Self::RolledBack => testbed.host(node).request_rollback(earlier),
        }
        for _ in 0..CONVERGED_MAX.as_secs() / STEP_MAX.as_secs() {
            let has_ended =
                testbed.until(|now| now.member(host).is_none_or(|it| it.store != store));
            if has_ended.await.is_some() {
                return Ok(());
            }
        }
        bail!(NotReached("the end of the store"))
    }
}

/// Waits until every host is a member and all replicas are equal, so that a disk may be lost.
async fn until_converged(testbed: &Testbed) -> Result<()> {
    for _ in 0..CONVERGED_MAX.as_millis() / LOOK_EVERY.as_millis() {
        sleep(LOOK_EVERY).await;
        let is_complete = testbed.metadata()?.value.members.len() == testbed.hosts.len();
        if is_complete && copies::open_repairs(&testbed.hosts, false).is_empty() {
            return Ok(());
        }
    }
    bail!(NotReached("equal replicas"))
}
