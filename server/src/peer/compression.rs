//! Decides which connections compress their large frames.
//!
//! A node that can read compressed frames announces its [`Site`] in the handshake. The metadata
//! would not do, because a joining node opens its connections before it is a member. Each node
//! decides for the frames that it sends, so the settings of two nodes may differ.

use serde::{Deserialize, Serialize};

use crate::config::{Config, InternodeCompression};

/// Where a node runs. Its encoding is part of the handshake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Site {
    datacenter: String,
    rack: String,
}

/// The peers to which this node sends compressed frames.
#[derive(Debug, Clone)]
pub struct CompressionPolicy {
    pub(super) site: Site,
    scope: InternodeCompression,
}

impl CompressionPolicy {
    /// Returns the policy of a node with this configuration.
    pub fn new(config: &Config) -> Self {
        let node = &config.node;
        let site = Site { datacenter: node.datacenter.clone(), rack: node.rack.clone() };
        Self { site, scope: config.internode.compression }
    }

    pub(super) fn covers(&self, peer: &Site) -> bool {
        match self.scope {
            InternodeCompression::None => false,
            InternodeCompression::Dc => self.site.datacenter != peer.datacenter,
            InternodeCompression::Rack => self.site != *peer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(datacenter: &str, rack: &str) -> Site {
        Site { datacenter: datacenter.to_owned(), rack: rack.to_owned() }
    }

    #[test]
    fn the_setting_selects_the_peers() {
        let peers = [site("east", "a"), site("east", "b"), site("west", "a")];
        for (scope, covered) in [
            (InternodeCompression::None, [false, false, false]),
            (InternodeCompression::Dc, [false, false, true]),
            (InternodeCompression::Rack, [false, true, true]),
        ] {
            let policy = CompressionPolicy { site: site("east", "a"), scope };
            assert_eq!(peers.each_ref().map(|peer| policy.covers(peer)), covered);
        }
    }

    #[test]
    fn a_site_keeps_its_bytes() {
        assert_eq!(postcard::to_stdvec(&site("west", "r")).unwrap(), b"\x04west\x01r");
    }
}
