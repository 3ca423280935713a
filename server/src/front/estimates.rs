//! Collects the rows of `system.size_estimates` from the local replica.

use std::sync::Arc;

use plan::SizeEstimate;
use schema::{Snapshot, Table, TableEpoch};
use wire::{ErrorKind, ErrorReply};

use super::Front;
use super::views::ViewFailure;

/// The maximum number of estimates for one query.
const ESTIMATES_MAX: usize = 300_000;

impl Front {
    /// Returns the estimates for each ring partition of `tables` that this node owns and stores.
    pub(super) async fn size_estimates(
        &self,
        snapshot: &Snapshot,
        tables: Vec<Arc<Table>>,
    ) -> Result<Vec<SizeEstimate>, ErrorReply> {
        let (ring, me) = (&snapshot.ring, self.parts.cluster.me());
        let replica = &self.parts.coordinator.replica;
        let owned: Vec<_> = ring.tokens().filter(|(_, _, owner)| *owner == me).collect();
        if tables.len() * owned.len() > ESTIMATES_MAX {
            let text = "too many size estimates: restrict keyspace_name and table_name";
            return Err(ErrorReply::new(ErrorKind::Invalid, text));
        }
        let mut estimates = Vec::new();
        for table in tables {
            let placement = &snapshot.keyspaces[&table.keyspace].placement;
            let table_epoch = TableEpoch { table: table.id.0, epoch: table.epoch };
            for &(partition, token, _) in &owned {
                if !placement.old(partition).contains(&me) {
                    continue;
                }
                let tokens = ring.partitions().tokens_of(partition);
                let sampled = tokens.clone();
                let read = replica.read_in_pool(move |it| it.estimate_size(table_epoch, &sampled));
                let (partitions, mean_bytes) = read.await.map_err(|_| ViewFailure)?;
                estimates.push(SizeEstimate {
                    keyspace: table.keyspace.clone(),
                    table: table.name.clone(),
                    is_primary: token == *tokens.end(),
                    tokens,
                    partitions,
                    mean_bytes,
                });
            }
        }
        Ok(estimates)
    }
}
