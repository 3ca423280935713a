//! Tests of how the waits follow `gc_grace_seconds`.

use ring::Strategy;
use ring::register::ChangeId;

use super::*;
use crate::testing::{after, alter_table, create_table, drop_table, formed, keyspace};
use crate::{Alteration, ChangeDeclined, ClusterMetadata, MetadataChange, TableOptions};

const TABLE: TableId = TableId(0);
const BOUNDS: Range<Duration> = Duration::from_secs(10)..Duration::from_secs(1_000);
const SECOND_US: i64 = 1_000_000;

fn created(conflict: Conflict) -> ClusterMetadata {
    let mut keyspace = keyspace("app", Strategy::Simple { replication_factor: 3 });
    keyspace.conflict = Some(conflict);
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    after(formed(), &[create, create_table(false)])
}

fn altered(value: ClusterMetadata, grace_s: u32) -> ClusterMetadata {
    let others = BTreeMap::from([("gc_grace_seconds".to_owned(), grace_s.to_string())]);
    let alteration = Alteration::Options(TableOptions { others, ..TableOptions::default() });
    after(value, &[alter_table("t", alteration)])
}

fn followed(value: ClusterMetadata, now_s: i64) -> ClusterMetadata {
    ClusterMetadata { waits: value.waits.next(&value.schema, &BOUNDS, now_s * SECOND_US), ..value }
}

fn wait_s(value: &ClusterMetadata) -> u64 {
    Snapshot::new(value.clone()).unwrap().wait_of(TABLE, BOUNDS.end).as_secs()
}

#[test]
fn only_an_lww_table_follows_its_option_within_the_bounds() {
    for (conflict, grace_s, expected_s) in [
        (Conflict::Lww, 0, 10),
        (Conflict::Lww, 40, 40),
        (Conflict::Lww, 5_000, 1_000),
        (Conflict::Siblings, 40, 1_000),
        (Conflict::Merge, 40, 1_000),
    ] {
        let value = altered(created(conflict), grace_s);
        assert_eq!(wait_s(&value), 1_000, "not recorded yet");
        let value = followed(value, 0);
        assert_eq!((wait_s(&value), value.waits.is_empty()), (expected_s, expected_s == 1_000));
        assert!(followed(after(value, &[drop_table(false)]), 0).waits.is_empty());
    }
}

#[test]
fn a_raised_wait_still_limits_the_states_from_before_all_members_knew() {
    let ages_s = |value: &ClusterMetadata| {
        let wait = value.waits.of(TABLE);
        [179, 180].map(|at_s| wait.age_max(at_s * SECOND_US, BOUNDS.end / 2).as_secs())
    };
    let value = altered(followed(altered(created(Conflict::Lww), 40), 0), 400);
    assert_eq!((wait_s(&value), ages_s(&value)), (400, [20, 20]));
    let value = followed(value, 100);
    assert_eq!(ages_s(&value), [20, 20]);
    let value = followed(followed(value, 200), 300);
    assert_eq!(ages_s(&value), [20, 200]);
    assert_eq!(ages_s(&followed(altered(value, 10), 400)), [5, 5]);
}

#[test]
fn rows_of_other_tables_keep_the_full_wait() {
    let waits = followed(altered(created(Conflict::Lww), 40), 0).waits;
    let key = |table: &u32| TableEpoch { table: *table, epoch: 0 }.range().start().clone();
    let is_stale = |tables: &[u32]| {
        waits.of_keys(tables.iter().map(key)).is_stale(0, 21 * SECOND_US, BOUNDS.end / 2)
    };
    assert!(is_stale(&[1, 0]) && !is_stale(&[1, 2]));
}

#[test]
fn waits_are_set_only_at_their_epoch_and_have_a_stable_format() {
    let value = altered(created(Conflict::Lww), 40);
    let waits = followed(value.clone(), 0).waits;
    assert_eq!(postcard::to_stdvec(&waits).unwrap(), [1, 0, 40, 255, 255, 255, 255, 15, 0]);
    let change = MetadataChange::SetWaits { epoch: value.epoch, waits };
    let late = change.apply(&altered(value.clone(), 50), ChangeId(1));
    assert_eq!(late, Err(ChangeDeclined::Nothing));
    let value = after(value, &[change]);
    for value in [value.clone(), crate::testing::before_upgrade(value)] {
        assert_eq!(wait_s(&ClusterMetadata::decode(&value.encode()).unwrap()), 40);
    }
}
