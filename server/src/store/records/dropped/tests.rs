use schema::MetadataChange;
use schema::testing::{after, drop_table, member};

use super::*;
use crate::fixture::{
    commit_synced, create_table_with, mutation, open_committer, truncate_table, with_table,
};
use crate::store::commit::Committer;
use crate::store::simulated::MemoryDisk;

/// Lets the store learn the result of `changes`, and returns that value.
fn learn(
    committer: &mut Committer,
    old: &ClusterMetadata,
    changes: &[MetadataChange],
) -> ClusterMetadata {
    let old = old.clone();
    let new = after(old.clone(), changes);
    let learned = new.clone();
    committer.run(mutation(move |txn| DroppedRecords::add(txn, &old, &learned, 7))).unwrap();
    new
}

fn stored(disk: &MemoryDisk) -> Option<DroppedRecords> {
    let bytes = disk.content(Family::Local).remove(KEY.as_bytes())?;
    Some(postcard::from_bytes(&bytes).unwrap())
}

fn count_keys(disk: &MemoryDisk) -> usize {
    disk.content(Family::Local).keys().filter(|key| key.starts_with(b"dropped")).count()
}

fn create(name: &str, allows_snapshot: bool) -> MetadataChange {
    create_table_with(|spec| {
        name.clone_into(&mut spec.name);
        spec.options.insert(ALLOW_AUTO_SNAPSHOT.to_owned(), allows_snapshot.to_string());
    })
}

#[test]
fn the_format_is_stable() {
    let keyspace = "app".to_owned();
    let table = EndedTable { id: 6, epoch: 7, keyspace, name: "t".to_owned(), is_truncated: true };
    let record = DroppedRecord { number: 3, learned_epoch: 4, dropped_us: 5, tables: vec![table] };
    let all = DroppedRecords { store: StoreId(1), start_counter: 2, records: vec![record] };
    let expected = b"\x01\x02\x01\x03\x04\x0a\x01\x06\x07\x03app\x01t\x01";
    assert_eq!(crate::store::records::encode(&all), expected);
}

#[test]
fn a_record_has_the_ended_tables_and_all_members_but_no_secret() {
    let disk = MemoryDisk::new();
    let mut committer = open_committer(&disk, 1);
    let old = learn(&mut committer, &with_table(3), &[create("other", true)]);
    assert_eq!(stored(&disk), None);
    learn(&mut committer, &old, &[MetadataChange::Join(member(4)), truncate_table()]);
    let [record] = &stored(&disk).unwrap().records[..] else { panic!("expected one record") };
    assert_eq!((record.number, record.learned_epoch), (old.epoch + 1, old.epoch + 2));
    assert!(record.tables[0].is_truncated);
    let metadata = &disk.content(Family::Local)[&metadata_key(record.number)[..]];
    let metadata = ClusterMetadata::decode(metadata).unwrap();
    assert_eq!(metadata.schema.keyspaces["app"].tables.keys().collect::<Vec<_>>(), ["t"]);
    assert_eq!(metadata.members.len(), 4);
    assert_eq!(metadata.secrets.current.key, [0; 32]);
}

#[test]
fn a_table_without_snapshots_and_a_recovering_store_get_no_record() {
    let disk = MemoryDisk::new();
    let mut committer = open_committer(&disk, 1);
    let old = after(with_table(3), &[drop_table(false), create("t", false)]);
    learn(&mut committer, &old, &[truncate_table()]);
    drop(committer);
    disk.remove_file("identity");
    learn(&mut open_committer(&disk, 2), &with_table(3), &[truncate_table()]);
    assert_eq!(count_keys(&disk), 0);
}

#[test]
fn records_survive_restarts_but_not_a_start_that_has_ignored_them() {
    let disk = MemoryDisk::new();
    learn(&mut open_committer(&disk, 1), &with_table(3), &[drop_table(false)]);
    drop(open_committer(&disk, 1));
    let before = disk.content(Family::Local).remove(KEY.as_bytes()).unwrap();
    drop(open_committer(&disk, 1));
    assert_eq!(count_keys(&disk), 2);
    commit_synced(&disk.open(), |batch| batch.put(Family::Local, KEY, before));
    drop(open_committer(&disk, 1));
    assert_eq!(count_keys(&disk), 0);
}

#[test]
fn forgetting_a_table_leaves_the_others_and_at_last_no_key() {
    let disk = MemoryDisk::new();
    let mut committer = open_committer(&disk, 1);
    let first = after(with_table(3), &[create("other", true)]);
    let second = learn(&mut committer, &first, &[truncate_table()]);
    let drop_keyspace = MetadataChange::DropKeyspace { name: "app".to_owned(), if_exists: false };
    learn(&mut committer, &second, &[drop_keyspace]);
    let mut forget = |table| committer.run(ForgetDropped::of_table(table)).unwrap().unwrap();
    assert_eq!(forget(Some(("app".to_owned(), "t".to_owned()))), ["app.t"]);
    assert_eq!(count_keys(&disk), 2);
    assert_eq!(forget(None), ["app.other"]);
    assert_eq!(count_keys(&disk), 0);
}

#[test]
fn a_store_needs_a_tenth_of_its_disk_unless_it_is_far_smaller() {
    let limits_gib = |used_gib: u64, reserved_gib: u64| {
        let space = Space {
            used_bytes: used_gib << 30,
            reserved_bytes: reserved_gib << 30,
            disk_bytes: 1_000 << 30,
            free_bytes: 0,
        };
        [free_bytes_min(space) >> 30, free_bytes_to_serve(space) >> 30]
    };
    assert_eq!(limits_gib(500, 1), [100, 120]);
    assert_eq!(limits_gib(500, 200), [200, 220]);
    assert_eq!(limits_gib(5, 1), [5, 6]);
    assert_eq!(limits_gib(0, 0), [1, 1]);
}
