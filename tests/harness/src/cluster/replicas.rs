//! Finds the nodes of a cluster that replicate a key.

use anyhow::{Context as _, Result};
use ring::{HostId, Placement, Strategy, Token};

use super::Cluster;
use crate::admin;

impl Cluster {
    /// Returns the three replicas of a serialized partition key, in preference order. All nodes must
    /// be running.
    pub fn replicas_of(&self, key: &[u8]) -> Result<Vec<usize>> {
        let ring = admin::ring(self.nodes()[0].address())?;
        let placement = Placement::new(&ring, Strategy::Simple { replication_factor: 3 });
        let statuses = self.nodes().iter().map(|node| admin::status(node.address()).ok());
        let hosts: Vec<_> = statuses.map(|status| Some(HostId(status?.host))).collect();
        let index = |host: &HostId| {
            hosts.iter().position(|known| *known == Some(*host)).context("a replica is unreachable")
        };
        placement.replicas(ring.partition_of(Token::of_key(key))).iter().map(index).collect()
    }
}
