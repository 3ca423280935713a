//! Background maintenance tasks. Client requests never wait for them.

pub mod anti_entropy;
pub mod clock_bound;
pub mod disk_health;
pub mod handoff;
pub mod index;
pub mod moves;
pub mod packing;
pub mod pass;
pub mod reclaim;
pub mod rewrite;
pub mod scrub;
pub mod shared_time;
mod steady_time;
pub mod waits;

use std::sync::Arc;

use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::peer::Peers;
use crate::replica::Replica;

/// The parts of a node that most jobs need.
#[derive(Clone)]
pub struct JobContext {
    /// The metadata and the set of live nodes.
    pub cluster: Arc<Cluster>,
    /// Connections to other nodes.
    pub peers: Peers,
    /// The local replica.
    pub replica: Arc<Replica>,
    /// The clock for deadlines, ages and expiry.
    pub clock: Arc<dyn Clock>,
    /// The source of jitter.
    pub random: Random,
    /// Injected faults.
    pub faults: Faults,
}
