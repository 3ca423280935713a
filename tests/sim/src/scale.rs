//! Experiments on large clusters, which `make prove-scale` runs. `docs/scaling.md` sums them up.
//!
//! ```text
//! balance   the claim algorithm and the metadata encoding, without nodes
//! cluster   complete nodes on simulated time: formation, idle traffic and a join
//! network   their connections, which count bytes
//! ```
//!
//! The experiments inject no faults. They do not use turmoil, because each of its ticks visits
//! every pair of hosts.

mod balance;
mod cluster;
mod network;

use std::net::{IpAddr, Ipv4Addr};

use anyhow::Result;

/// An experiment and its number of nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Experiment {
    Balance(u16),
    Cluster(u16),
}

impl Experiment {
    /// Runs the experiment and prints its results.
    pub(crate) fn run(self) -> Result<()> {
        match self {
            Self::Balance(nodes) => balance::run(nodes),
            Self::Cluster(nodes) => cluster::run(nodes),
        }
    }
}

/// Returns the address of a node, counted from 0.
fn address(node: u16) -> IpAddr {
    Ipv4Addr::from_bits(Ipv4Addr::new(10, 0, 0, 1).to_bits() + u32::from(node)).into()
}
