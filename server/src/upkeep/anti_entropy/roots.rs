//! This replica's Merkle roots and repair history, for a node that compares all replicas.
//!
//! The types are sent between nodes. A change of their fields needs a new name of the report.

use std::collections::BTreeMap;

use repair::merkle::Digest;
use ring::HostId;
use schema::{TableEpoch, TableId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::AntiEntropy;
use super::shared_ranges::{shares_of_table, tokens_of};

/// The anti-entropy state of one table on one replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TableRoots {
    /// The current Merkle roots, by ring partition.
    pub roots: BTreeMap<u16, Digest>,
    /// Whether `roots` has every ring partition that the node replicates.
    pub is_complete: bool,
    /// The repair history with each other replica.
    pub peers: BTreeMap<HostId, PeerHistory>,
}

/// The repair history of one table with one peer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PeerHistory {
    /// Seconds since all shared ring partitions were last compared, if they ever were.
    pub compared_s: Option<u64>,
    /// Rows sent and received in the sessions that this node started, since its startup.
    pub rows_repaired: u64,
    /// Why the last session failed. `None` if it succeeded.
    pub failure: Option<String>,
}

impl AntiEntropy {
    /// Returns the state of each current table epoch among `tables`, by table id.
    ///
    /// No scan starts after `deadline`, and only cached roots are used from then on. The scanned
    /// roots stay cached, so a repeated request gets further.
    pub async fn table_roots(
        &self,
        tables: &[TableEpoch],
        deadline: Instant,
    ) -> BTreeMap<u32, TableRoots> {
        let mut all = BTreeMap::new();
        let Some(snapshot) = self.node.cluster.snapshot() else { return all };
        let me = self.node.cluster.me();
        let store = self.node.replica.store_identity().store;
        for &table_epoch in tables {
            let table = snapshot.table_by_id(TableId(table_epoch.table));
            let Some(table) = table.filter(|it| it.epoch == table_epoch.epoch) else { continue };
            let mut roots = BTreeMap::new();
            let mut is_complete = true;
            for partition in snapshot.ring.partitions().iter() {
                let number = partition.number();
                let Some(tokens) = tokens_of(&snapshot, table_epoch, number, me) else { continue };
                let root = if self.node.clock.now() < deadline {
                    Some(self.digests.of(table_epoch, number, &tokens).await)
                } else {
                    self.digests.unchanged(table_epoch, number, &tokens)
                };
                is_complete &= root.is_some();
                roots.extend(root.map(|root| (number, root)));
            }
            let shares = shares_of_table(&snapshot, me, table);
            let statuses = self.show(store, &shares, false);
            let peers = shares.iter().zip(statuses).map(|(share, status)| {
                let compared_s = status.oldest_s;
                let rows_repaired = status.rows_repaired;
                (share.peer, PeerHistory { compared_s, rows_repaired, failure: status.failure })
            });
            all.insert(table.id.0, TableRoots { roots, is_complete, peers: peers.collect() });
            tokio::task::yield_now().await;
        }
        all
    }
}
