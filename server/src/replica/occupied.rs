//! Finds the ring partitions that have keys, so that background work skips the others.

use std::ops::ControlFlow;

use ring::{PartitionId, Partitions, Token};
use schema::{Order, RowKey, TableEpoch};

use crate::store::engine::{Engine, Family};

/// Returns those of the ascending ring partitions `wanted` in which `family` has a key of the table
/// epoch. If keys cannot be read, all remaining ring partitions are included, so that the caller's
/// own read reports the error.
///
/// Cost: one seek, and one more for each ring partition that has keys, up to one per `wanted`.
pub(crate) fn occupied_partitions(
    engine: &dyn Engine,
    family: Family,
    table_epoch: TableEpoch,
    ring: Partitions,
    mut wanted: &[PartitionId],
) -> Vec<PartitionId> {
    let mut occupied = Vec::new();
    while let (Some(first), Some(last)) = (wanted.first(), wanted.last()) {
        let tokens = *ring.tokens_of(*first).start()..=*ring.tokens_of(*last).end();
        let range = table_epoch.range_of_tokens(&tokens);
        let mut found: Option<Option<Token>> = None;
        let scanned = engine.scan_once(family, &range, Order::Forward, &mut |key, _| {
            found = Some(RowKey::token_of(key));
            ControlFlow::Break(())
        });
        let partition = match (scanned, found) {
            (Ok(()), None) => break,
            (Ok(()), Some(Some(token))) => ring.partition_of(token),
            _ => {
                occupied.extend(wanted);
                break;
            }
        };
        let (passed, rest) =
            wanted.split_at(wanted.partition_point(|candidate| *candidate <= partition));
        occupied.extend(passed.last().filter(|last| **last == partition));
        wanted = rest;
    }
    occupied
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::store::engine::{Batch, Durability};
    use crate::store::simulated::MemoryDisk;

    proptest! {
        #[test]
        fn exactly_the_wanted_partitions_with_keys_are_found(
            rows in vec((0..3_u32, 0..16_u16, any::<bool>()), 0..20),
            wanted in btree_set(0..16_u16, 0..16),
        ) {
            let ring = Partitions::new(16).unwrap();
            let engine = MemoryDisk::new().open();
            let mut batch = Batch::default();
            for (table, number, is_last) in &rows {
                let tokens = ring.tokens_of(ring.numbered(*number).unwrap());
                let token = if *is_last { *tokens.end() } else { *tokens.start() };
                let table_epoch = TableEpoch { table: *table, epoch: 0 };
                batch.put(Family::Rows, RowKey::new(table_epoch, token, b"k", b""), "row");
            }
            engine.commit(&batch, Durability::Unsynced).unwrap();
            let mut wanted: Vec<_> = ring.iter().filter(|p| wanted.contains(&p.number())).collect();
            let table_epoch = TableEpoch { table: 1, epoch: 0 };
            let found = occupied_partitions(&engine, Family::Rows, table_epoch, ring, &wanted);
            wanted.retain(|partition| {
                rows.iter().any(|row| (row.0, row.1) == (1, partition.number()))
            });
            prop_assert_eq!(found, wanted);
        }
    }
}
