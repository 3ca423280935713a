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
        let hosts = self.nodes().iter().map(|node| Ok(HostId(admin::status(node.address())?.host)));
        let hosts: Vec<_> = hosts.collect::<Result<_>>()?;
        let index = |host| hosts.iter().position(|known| known == host).context("unknown");
        placement.replicas(ring.partition_of(Token::of_key(key))).iter().map(index).collect()
    }
}
