//! Stamps conditional writes, which share one actor per table epoch.
//!
//! Paxos orders the conditional writes of a row, and each one builds on the previous one. A counter
//! of the shared actor therefore covers all earlier conditional writes, whichever node proposed
//! them. The proposer cannot use its own actor, because a plain write could take the same dot while
//! the proposal is pending.
//!
//! Invariants:
//! - The counter is at least the write time in microseconds, so it keeps rising after the row has
//!   been purged.
//! - Only writes that Paxos has ordered share an actor. A restore merges rows from other clusters,
//!   tables and table epochs, and their counters must not cover each other's versions.

use bytes::Bytes;
use ring::StoreId;
use uuid::Uuid;

use super::{
    Actor, ActorRule, CounterOverflow, DecodeError, Dot, EpochSource, MintContext, Minter,
    Siblings, StampError, Stamped, Version, Write, stamp,
};

impl Actor {
    /// The actor that earlier releases use for the conditional writes of all tables. Its store id
    /// belongs to no store, and is that of every [`Self::serial`].
    pub const LEGACY_SERIAL: Self = Self { store: StoreId(0), epoch: 0 };

    /// Returns the actor of the conditional writes in one epoch of a table.
    pub fn serial(cluster: Uuid, table: u32, table_epoch: u32) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(cluster.as_bytes());
        hasher.update(&table.to_be_bytes()).update(&table_epoch.to_be_bytes());
        let mut epoch = [0; 8];
        hasher.finalize_xof().fill(&mut epoch);
        Self { epoch: u64::from_be_bytes(epoch), ..Self::LEGACY_SERIAL }
    }
}

/// Executes a conditional write on `row`, which the proposer has read from a quorum. The write
/// supersedes everything in the row, whatever its own context is. `actor` is the table's
/// [`Actor::serial`].
///
/// # Errors
/// [`StampError`], but never for missing history.
pub fn stamp_serial(
    row: &Siblings,
    write: &mut Write,
    actor: Actor,
) -> Result<Stamped, StampError> {
    write.context = row.vector().clone();
    write.spared.clear();
    // A shared actor has only one epoch.
    let epochs = || actor.epoch;
    let rule = SerialRule { write_time_us: write.write_time };
    stamp(Some(row), write, &mut Minter { store: actor.store, epochs, rule })
}

/// Prepares a stored row for a restore into another table or table epoch, whose rows may have
/// [`Actor::LEGACY_SERIAL`] too. That actor is replaced by one that is derived from `source`, the
/// [`Actor::serial`] of the row's own table.
///
/// It is not `source` itself, because a row may have equal counters of both.
///
/// # Errors
/// [`DecodeError`] if `stored` is not a row of a siblings table or a merge table.
pub fn rename_legacy_serial(stored: Bytes, source: Actor) -> Result<Bytes, DecodeError> {
    if Siblings::decode_vector(&stored)?.counter(Actor::LEGACY_SERIAL) == 0 {
        return Ok(stored);
    }
    let row = Siblings::decode(&stored)?;
    let actor = Actor { epoch: !source.epoch, ..source };
    let rename =
        |dot: Dot| if dot.actor == Actor::LEGACY_SERIAL { Dot { actor, ..dot } } else { dot };
    let versions = row
        .versions()
        .iter()
        .map(|version| Version { dot: rename(version.dot), ..version.clone() });
    let mut versions: Vec<_> = versions.collect();
    versions.sort_unstable();
    // A version that has come back from another table is there under both actors.
    versions.dedup();
    let vector = row.vector().dots().map(rename).collect();
    Ok(Siblings::from_parts(vector, versions, row.removed_at())?.encode().into())
}

/// Mints the dots of a shared actor.
struct SerialRule {
    write_time_us: i64,
}

impl ActorRule for SerialRule {
    fn mint(
        &self,
        seen: MintContext<'_>,
        epochs: &mut dyn EpochSource,
    ) -> Result<Dot, CounterOverflow> {
        let actor = Actor { store: seen.store, epoch: epochs.next_epoch() };
        let below_time = u64::try_from(self.write_time_us).unwrap_or(0).saturating_sub(1);
        Ok(seen.next_dot(actor)?.max(Dot::after(actor, below_time)?))
    }

    fn needs_fresh_epoch(&self, _: MintContext<'_>) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{dot, minter, row, version};
    use super::super::{Change, Columns, Expiry};
    use super::*;

    fn insert(write_time: i64) -> Write {
        let insert = Change::Insert { columns: Columns::default(), marker: Expiry::Never };
        Write::blind(insert, write_time)
    }

    fn actor(cluster: u128, table: u32, table_epoch: u32) -> Actor {
        Actor::serial(Uuid::from_u128(cluster), table, table_epoch)
    }

    fn inserted_by(actor: Actor, row: &Siblings, write_time: i64) -> Siblings {
        stamp_serial(row, &mut insert(write_time), actor).unwrap().row
    }

    fn inserted(row: &Siblings, write_time: i64) -> Siblings {
        inserted_by(actor(1, 1, 1), row, write_time)
    }

    fn renamed(row: &Siblings, source: Actor) -> Siblings {
        Siblings::decode(&rename_legacy_serial(row.encode().into(), source).unwrap()).unwrap()
    }

    /// The write times of the versions that a merge keeps.
    fn merged(one: &Siblings, other: &Siblings) -> Vec<i64> {
        let mut row = one.clone();
        row.merge(other);
        row.living(0).map(|version| version.write_time).collect()
    }

    #[test]
    fn the_counter_follows_the_write_time_and_always_rises() {
        let mut row = Siblings::default();
        for (write_time, counter) in [(-5, 1), (1 << 51, 1 << 51), (7, (1 << 51) + 1)] {
            row = inserted(&row, write_time);
            assert_eq!((row.vector().len(), row.vector().counter(actor(1, 1, 1))), (1, counter));
            assert_eq!(Siblings::decode(&row.encode().into()).unwrap(), row);
        }
    }

    #[test]
    fn a_conditional_write_replaces_all_versions_that_were_read() {
        let a = dot(1, 1, 1);
        let b = dot(2, 1, 1);
        let before = row([a, b], [version(a, "a"), version(b, "b")]);
        let after = inserted(&before, 100);
        let mut merged = before;
        merged.merge(&after);
        assert_eq!((after.versions().len(), &merged), (1, &after));
    }

    #[test]
    fn a_write_after_a_purge_supersedes_a_copy_from_before_it() {
        let mut old = inserted(&inserted(&Siblings::default(), 100), 200);
        let new = inserted(&Siblings::default(), 300);
        old.merge(&new);
        assert_eq!(old, new);
    }

    #[test]
    fn rows_of_other_clusters_tables_and_epochs_do_not_hide_each_other() {
        let unwritten = Siblings::default();
        for other in [actor(2, 1, 1), actor(1, 2, 1), actor(1, 1, 2), Actor::LEGACY_SERIAL] {
            for (here, there) in [(100, 200), (200, 100)] {
                let restored = inserted_by(other, &unwritten, there);
                assert_eq!(merged(&inserted(&unwritten, here), &restored), [200, 100]);
            }
        }
    }

    #[test]
    fn a_row_and_its_restored_copy_continue_independently() {
        let original = inserted(&Siblings::default(), 100);
        let copy = inserted_by(actor(1, 2, 1), &original, 200);
        assert_eq!(merged(&copy, &original), [200]);
        assert_eq!(merged(&copy, &inserted(&original, 300)), [300, 200]);
    }

    #[test]
    fn proposers_of_both_releases_can_take_turns() {
        let first = inserted_by(Actor::LEGACY_SERIAL, &Siblings::default(), 100);
        let second = inserted(&first, 200);
        let third = inserted_by(Actor::LEGACY_SERIAL, &second, 300);
        assert_eq!([merged(&first, &second), merged(&second, &third)], [[200], [300]]);
    }

    #[test]
    fn renamed_rows_of_earlier_releases_supersede_only_those_of_their_own_table() {
        let legacy = |row: &Siblings, time| inserted_by(Actor::LEGACY_SERIAL, row, time);
        let source = actor(1, 1, 1);
        let first = legacy(&Siblings::default(), 200);
        let restored = renamed(&first, source);
        for (time, both) in [(100, [200, 100]), (300, [300, 200])] {
            let other = legacy(&Siblings::default(), time);
            assert_eq!(merged(&restored, &other), both);
            assert_eq!(merged(&restored, &renamed(&other, actor(1, 2, 1))), both);
        }
        for later in [legacy(&first, 300), inserted(&first, 300)] {
            assert_eq!(merged(&restored, &renamed(&later, source)), [300]);
        }
        let mut returned = first;
        returned.merge(&restored);
        assert_eq!(renamed(&returned, source), restored);
        assert_eq!(renamed(&restored, actor(1, 2, 1)), restored);
    }

    #[test]
    fn the_actor_of_a_table_is_stable() {
        assert_eq!(actor(1, 2, 3), Actor { store: StoreId(0), epoch: 3_530_902_577_645_647_014 });
    }

    #[test]
    fn a_blind_write_beside_a_conditional_version_is_warned() {
        let locked = inserted(&Siblings::default(), 100);
        let stamped = stamp(Some(&locked), &insert(200), &mut minter(1)).unwrap();
        assert_eq!((stamped.row.versions().len(), stamped.is_crowded), (2, true));
    }
}
