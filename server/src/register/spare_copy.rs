//! A second copy of the chosen metadata, on a cluster's only member.
//!
//! Such a node has no peer from which to fetch the metadata after damage. It would lose its schema
//! and roles, or find an older value beneath the damage. An older value brings back revoked
//! permissions, and gives the ids of newer columns to others.
//!
//! ```text
//! local: "chosen-copy" -> the bytes of "chosen"; deleted when the cluster grows
//! ```
//!
//! Invariant: both copies change in one batch. They are in different column families, so no
//! `SSTable` has both. One WAL record has both, so a value with new column ids is flushed at once.

use bytes::Bytes;
use ring::register::RegisterValue as _;
use schema::{ClusterMetadata, Schema};

use super::{CHOSEN, LoadError, acceptor};
use crate::store::engine::{Batch, Durability, Engine, Family};

pub(super) const SPARE: &[u8] = b"chosen-copy";

/// A chosen value as it is on disk.
pub(crate) struct StoredValue {
    bytes: Bytes,
    pub(crate) value: ClusterMetadata,
}

/// Whether a cluster has one member and one acceptor.
pub(super) fn is_alone(value: &ClusterMetadata) -> bool {
    value.members.len() == 1 && value.acceptors.now().as_slice().len() == 1
}

/// Takes the stored value `next` out of the WAL, if it adds a column or a field to `known`. Rows
/// could outlive a damaged WAL record, and the next new column would then show their values.
pub(super) fn protect_new_columns(engine: &dyn Engine, known: &Schema, next: &Schema) {
    if adds_columns(known, next)
        && let Err(error) = engine.maintenance().start_flush(Family::Register)
    {
        tracing::debug!(%error, "the new cluster metadata stays in the WAL");
    }
}

fn adds_columns(known: &Schema, next: &Schema) -> bool {
    known.keyspaces.iter().any(|(name, old)| {
        let Some(new) = next.keyspaces.get(name) else { return false };
        let has_new_column = old.tables.iter().any(|(name, old)| {
            new.tables.get(name).is_some_and(|new| new.next_column > old.next_column)
        });
        let has_changed_type =
            old.types.iter().any(|(name, old)| new.types.get(name).is_some_and(|new| new != old));
        has_new_column || has_changed_type
    })
}

/// Returns the newest chosen value that the store has.
pub(crate) fn newest_stored(engine: &dyn Engine) -> Result<Option<StoredValue>, LoadError> {
    let chosen = StoredValue::decode(engine.get(Family::Register, CHOSEN)?)?;
    let spare = StoredValue::decode(engine.get(Family::Local, SPARE)?)?;
    Ok(match (chosen, spare) {
        (Some(chosen), Some(spare)) if spare.supersedes(&chosen) => Some(spare),
        (Some(stored), _) | (None, Some(stored)) => Some(stored),
        // The vote of an only acceptor chooses a value. The first value is left to the formation.
        (None, None) => StoredValue::decode(acceptor::accepted_value(engine)?)?
            .filter(|accepted| is_alone(&accepted.value) && accepted.value.epoch > 1),
    })
}

/// Rewrites a copy that is missing or outdated, and returns the newest value.
pub(super) fn reconcile(engine: &dyn Engine) -> Result<Option<ClusterMetadata>, LoadError> {
    let Some(StoredValue { bytes, value }) = newest_stored(engine)? else { return Ok(None) };
    let mut batch = Batch::default();
    if engine.get(Family::Register, CHOSEN)?.as_ref() != Some(&bytes) {
        tracing::warn!(epoch = value.epoch, "restored damaged cluster metadata from its copy");
        batch.put(Family::Register, CHOSEN, bytes.clone());
    }
    let wanted = is_alone(&value).then_some(bytes);
    if engine.get(Family::Local, SPARE)? != wanted {
        match wanted {
            // A start on a full disk has room only for the records that it needs.
            Some(_) if engine.room().is_err() => {}
            Some(bytes) => batch.put(Family::Local, SPARE, bytes),
            None => batch.delete(Family::Local, SPARE),
        }
    }
    if !batch.is_empty() {
        engine.commit(&batch, Durability::Synced)?;
    }
    Ok(Some(value))
}

impl StoredValue {
    fn decode(bytes: Option<Bytes>) -> Result<Option<Self>, LoadError> {
        let Some(bytes) = bytes else { return Ok(None) };
        Ok(Some(Self { value: ClusterMetadata::decode(&bytes)?, bytes }))
    }

    /// A clone has the copy of its source until its first start.
    fn supersedes(&self, other: &Self) -> bool {
        self.value.cluster_id == other.value.cluster_id
            && self.value.version() > other.value.version()
    }
}

#[cfg(test)]
mod tests {
    use ring::StoreId;
    use ring::register::{Acceptors, Stores};
    use schema::testing::{after, create_keyspace, founded};
    use uuid::Uuid;

    use super::*;
    use crate::fixture::{commit_synced, with_table};
    use crate::register::reset;
    use crate::store::simulated::MemoryDisk;

    fn first_value() -> ClusterMetadata {
        let acceptors = Acceptors::formed(Stores::new([StoreId(101)]).unwrap());
        ClusterMetadata { acceptors, ..founded(1) }
    }

    #[test]
    fn the_newer_copy_replaces_the_other_until_the_cluster_grows() {
        let old = first_value();
        let new = after(old.clone(), &[create_keyspace("app", 1)]);
        let clone = ClusterMetadata { cluster_id: Uuid::max(), ..old.clone() };
        let grown = with_table(3);
        for (chosen, spare, expected) in [
            (None, Some(&new), &new),
            (Some(&old), Some(&new), &new),
            (Some(&new), None, &new),
            (Some(&new), Some(&old), &new),
            (Some(&clone), Some(&new), &clone),
            (Some(&grown), Some(&new), &grown),
        ] {
            let engine = MemoryDisk::new().open();
            for (family, key, value) in
                [(Family::Register, CHOSEN, chosen), (Family::Local, SPARE, spare)]
            {
                if let Some(value) = value {
                    commit_synced(&engine, |batch| batch.put(family, key, value.encode()));
                }
            }
            assert_eq!(reconcile(&engine).unwrap().as_ref(), Some(expected));
            assert_eq!(engine.get(Family::Register, CHOSEN), Ok(Some(expected.encode())));
            let spare = (*expected != grown).then(|| expected.encode());
            assert_eq!(engine.get(Family::Local, b"chosen-copy"), Ok(spare));
        }
    }

    #[test]
    fn only_the_vote_of_a_lone_node_replaces_both_copies() {
        let alone = after(first_value(), &[create_keyspace("app", 1)]);
        let votes = [(alone, true), (with_table(3), false), (first_value(), false)];
        for (accepted, is_chosen) in votes {
            let engine = MemoryDisk::new().open();
            engine.commit(&reset(&engine, &accepted).unwrap(), Durability::Synced).unwrap();
            commit_synced(&engine, |batch| batch.delete(Family::Register, CHOSEN));
            assert_eq!(reconcile(&engine).unwrap(), is_chosen.then_some(accepted));
        }
    }
}
