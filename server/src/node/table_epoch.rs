//! Checks that the table epoch of a request is still current.
//!
//! TRUNCATE and DROP end a table epoch, and every row key contains its table epoch.
//!
//! Invariant: a request for an ended table epoch is never acknowledged. A replica therefore checks
//! both before it executes a write and before it responds, because newer metadata may arrive in
//! between. After a refusal, the sender fetches the newer metadata and retries.

use std::sync::Arc;

use schema::{EpochState, Snapshot, Table, TableEpoch, TableId};

use crate::peer::Refusal;

/// Returns the table if `table_epoch` is its current epoch.
///
/// # Errors
/// [`Refusal::TableEnded`] if that table epoch has ended, or [`Refusal::UnknownTable`] if it begins
/// in metadata that this node does not have yet.
pub(super) fn current_table(
    snapshot: &Snapshot,
    table_epoch: TableEpoch,
) -> Result<&Arc<Table>, Refusal> {
    let id = TableId(table_epoch.table);
    match (snapshot.epoch_state(id, table_epoch.epoch), snapshot.table_by_id(id)) {
        (EpochState::Current, Some(table)) => Ok(table),
        (EpochState::Ended, _) => Err(Refusal::TableEnded { epoch: snapshot.epoch() }),
        _ => Err(Refusal::UnknownTable { table: table_epoch.table }),
    }
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;
    use schema::testing::drop_table;
    use schema::{ClusterMetadata, MetadataChange};

    use super::*;
    use crate::fixture::{truncate_table, with_table};

    fn table_epoch_of(snapshot: &Snapshot) -> TableEpoch {
        snapshot.table("app", "t").unwrap().table_epoch()
    }

    fn changed(value: &ClusterMetadata, change: &MetadataChange) -> Snapshot {
        Snapshot::new(change.apply(value, ChangeId(1)).unwrap()).unwrap()
    }

    #[test]
    fn a_table_epoch_ends_when_the_table_is_truncated_or_dropped() {
        let value = with_table(3);
        let before = Snapshot::new(value.clone()).unwrap();
        let table_epoch = table_epoch_of(&before);
        assert_eq!(current_table(&before, table_epoch).unwrap().name, "t");
        for change in [truncate_table(), drop_table(false)] {
            let after = changed(&value, &change);
            let ended = Refusal::TableEnded { epoch: after.epoch() };
            assert_eq!(current_table(&after, table_epoch).unwrap_err(), ended);
        }
    }

    #[test]
    fn a_table_epoch_from_newer_metadata_is_unknown_and_not_ended() {
        let value = with_table(3);
        let before = Snapshot::new(value.clone()).unwrap();
        let truncated = table_epoch_of(&changed(&value, &truncate_table()));
        let next = TableEpoch { table: truncated.table + 1, epoch: 0 };
        for unknown in [truncated, next] {
            let refusal = Refusal::UnknownTable { table: unknown.table };
            assert_eq!(current_table(&before, unknown).unwrap_err(), refusal);
        }
    }
}
