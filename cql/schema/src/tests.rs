//! Tests of the invariants of metadata changes, and golden tests of the stored format.

use ring::register::{ChangeId, RegisterValue, Stores};
use ring::{StoreId, Strategy};
use types::CqlType;

use super::testing::{
    after, before_upgrade, create_table, drop_table, formed, founded, golden, host, keyspace,
    member,
};
use super::*;

fn create_keyspace(if_not_exists: bool) -> MetadataChange {
    let strategy = Strategy::Simple { replication_factor: 3 };
    MetadataChange::CreateKeyspace { keyspace: keyspace("app", strategy), if_not_exists }
}

/// A cluster with the table `app.t (k int PRIMARY KEY, v text)`, after `changes`.
pub(crate) fn cluster(changes: &[MetadataChange]) -> ClusterMetadata {
    after(after(formed(), &[create_keyspace(false), create_table(false)]), changes)
}

pub(crate) fn refusal(value: &ClusterMetadata, change: &MetadataChange) -> ChangeError {
    match change.apply(value, ChangeId(1)) {
        Err(ChangeDeclined::Refused(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_change_makes_the_next_epoch_and_is_remembered() {
    let before = founded(1);
    let next = MetadataChange::Join(member(2)).apply(&before, ChangeId(5)).unwrap();
    assert_eq!((before.epoch, next.epoch), (1, 2));
    assert!(next.remembers(ChangeId(5)) && !before.remembers(ChangeId(5)));
}

#[test]
fn partitions_are_shared_as_nodes_register_while_there_is_no_keyspace() {
    let value = formed();
    assert!(value.is_formed() && !founded(3).is_formed());
    for number in 1..=3 {
        let owned = value.owned_by(host(number));
        assert!((2..=3).contains(&owned), "{number}: {owned}");
    }
}

#[test]
fn a_member_that_registers_again_changes_its_record_and_nothing_else() {
    let value = formed();
    let same = MetadataChange::Join(member(2)).apply(&value, ChangeId(1));
    assert_eq!(same, Err(ChangeDeclined::Nothing));
    let moved = Member { store: StoreId(999), ..member(2) };
    let next = after(value.clone(), &[MetadataChange::Join(moved.clone())]);
    assert_eq!((next.member(host(2)), &next.layouts), (Some(&moved), &value.layouts));
}

#[test]
fn no_keyspace_is_made_before_enough_nodes_own_partitions() {
    let not_formed = ChangeError::NotFormed { joined: 1, needed: 3 };
    assert_eq!(refusal(&founded(3), &create_keyspace(false)), not_formed);
}

#[test]
fn creating_an_existing_object_fails_without_if_not_exists() {
    let value = cluster(&[]);
    let keyspace = ChangeError::KeyspaceExists { keyspace: "app".to_owned() };
    assert_eq!(refusal(&value, &create_keyspace(false)), keyspace);
    assert!(matches!(refusal(&value, &create_table(false)), ChangeError::TableExists { .. }));
    for change in [create_keyspace(true), create_table(true)] {
        assert_eq!(change.apply(&value, ChangeId(1)), Err(ChangeDeclined::Nothing));
    }
}

#[test]
fn a_missing_object_is_an_error_without_if_exists() {
    let value = after(formed(), &[create_keyspace(false)]);
    assert!(matches!(refusal(&value, &drop_table(false)), ChangeError::NoTable { .. }));
    assert_eq!(drop_table(true).apply(&value, ChangeId(1)), Err(ChangeDeclined::Nothing));
    let gone = |if_exists| MetadataChange::DropKeyspace { name: "gone".to_owned(), if_exists };
    assert!(matches!(refusal(&value, &gone(false)), ChangeError::NoKeyspace { .. }));
    assert_eq!(gone(true).apply(&value, ChangeId(1)), Err(ChangeDeclined::Nothing));
    assert!(matches!(refusal(&formed(), &create_table(false)), ChangeError::NoKeyspace { .. }));
}

fn altered(value: &ClusterMetadata, alteration: Alteration) -> Result<Table, ChangeDeclined> {
    let next = alter(alteration, false).apply(value, ChangeId(1))?;
    Ok(next.schema.keyspaces["app"].tables["t"].clone())
}

fn alter(alteration: Alteration, if_exists: bool) -> MetadataChange {
    MetadataChange::AlterTable {
        keyspace: "app".to_owned(),
        name: "t".to_owned(),
        alteration,
        if_exists,
    }
}

fn add(names: &[&str], if_not_exists: bool) -> Alteration {
    let columns =
        names.iter().map(|name| ((*name).to_owned(), ColumnKind::Regular, CqlType::Int)).collect();
    Alteration::Add { columns, if_not_exists }
}

fn dropping(names: &[&str], if_exists: bool) -> Alteration {
    Alteration::Drop { columns: names.iter().map(|name| (*name).to_owned()).collect(), if_exists }
}

fn rename(from: &str, to: &str, if_exists: bool) -> Alteration {
    Alteration::Rename { columns: vec![(from.to_owned(), to.to_owned())], if_exists }
}

fn columns(table: &Table) -> Vec<(&str, u32)> {
    table.columns.iter().map(|column| (column.name.as_str(), column.id.0)).collect()
}

#[test]
fn added_columns_are_sorted_by_name_and_get_their_own_ids() {
    let table = altered(&cluster(&[]), add(&["z", "a", "w"], false)).unwrap();
    assert_eq!(columns(&table), [("k", 1), ("a", 4), ("v", 2), ("w", 5), ("z", 3)]);
    assert_eq!((table.next_column, table.dropped().count()), (6, 0));
}

#[test]
fn a_name_that_is_dropped_and_added_again_has_another_number() {
    let value = cluster(&[
        alter(dropping(&["v"], false), false),
        alter(add(&["v"], false), false),
        alter(dropping(&["v"], false), false),
    ]);
    let table = altered(&value, add(&["v"], false)).unwrap();
    assert_eq!(columns(&table), [("k", 1), ("v", 4)]);
    assert_eq!(table.dropped().collect::<Vec<_>>(), [ColumnId(2), ColumnId(3)]);
    assert_eq!(table.column("v").unwrap().ty, CqlType::Int);
}

#[test]
fn an_alteration_is_made_whole_or_not_at_all() {
    let value = cluster(&[]);
    for alteration in [add(&["a", "v"], false), add(&["a", "a"], false)] {
        let refused = refusal(&value, &alter(alteration, false));
        assert!(matches!(refused, ChangeError::ColumnExists { .. }), "{refused}");
    }
    let refused = refusal(&value, &alter(dropping(&["v", "v"], false), false));
    assert!(matches!(refused, ChangeError::NoColumn { .. }), "{refused}");
}

#[test]
fn altering_a_missing_object_fails_without_if_exists() {
    let value = cluster(&[]);
    for alteration in [add(&["v"], true), dropping(&["x"], true), rename("x", "y", true)] {
        let same = alter(alteration, false).apply(&value, ChangeId(1));
        assert_eq!(same, Err(ChangeDeclined::Nothing));
    }
    let added = altered(&value, add(&["v", "w"], true)).unwrap();
    assert_eq!(columns(&added), [("k", 1), ("v", 2), ("w", 3)]);
    for alteration in [dropping(&["x"], false), rename("x", "y", false)] {
        let refused = refusal(&value, &alter(alteration, false));
        assert!(matches!(refused, ChangeError::NoColumn { .. }), "{refused}");
    }
    let gone = after(value, &[drop_table(false)]);
    let altered = |if_exists| alter(add(&["a"], false), if_exists);
    assert!(matches!(refusal(&gone, &altered(false)), ChangeError::NoTable { .. }));
    assert_eq!(altered(true).apply(&gone, ChangeId(1)), Err(ChangeDeclined::Nothing));
}

#[test]
fn an_option_is_altered_only_if_specified() {
    let options = TableOptions {
        comment: Some("new".to_owned()),
        sloppy_quorum: Some(false),
        speculative_retry: Some(SpeculativeRetry::Never),
        ..TableOptions::default()
    };
    let value = cluster(&[alter(Alteration::Options(options), false)]);
    let table = &value.schema.keyspaces["app"].tables["t"];
    assert_eq!((table.comment.as_str(), table.sloppy_quorum), ("new", false));
    assert_eq!(table.speculative_retry, SpeculativeRetry::Never);
    let none = alter(Alteration::Options(TableOptions::default()), false);
    assert_eq!(none.apply(&value, ChangeId(9)), Err(ChangeDeclined::Nothing));
}

#[test]
fn columns_are_bounded_at_one_time_and_over_all_time() {
    let mut value = cluster(&[]);
    let table = |value: &mut ClusterMetadata| {
        let keyspace = value.schema_mut().keyspaces.get_mut("app").unwrap();
        keyspace.tables.remove("t").unwrap()
    };
    let mut wide = table(&mut value);
    wide.next_column = COLUMN_IDS_MAX - 1;
    let put = |table: Table| {
        let mut value = cluster(&[]);
        value.schema_mut().keyspaces.get_mut("app").unwrap().tables.insert("t".to_owned(), table);
        value
    };
    let last = altered(&put(wide), add(&["a"], false)).unwrap();
    let refused = refusal(&put(last), &alter(add(&["b"], false), false));
    assert!(matches!(refused, ChangeError::ColumnsUsedUp { .. }), "{refused}");
    let names: Vec<String> = (0..COLUMNS_MAX).map(|number| format!("c{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let full = altered(&cluster(&[]), add(&names[2..], false)).unwrap();
    assert_eq!(full.columns.len(), COLUMNS_MAX);
    let refused = refusal(&put(full), &alter(add(&["b"], false), false));
    assert_eq!(refused, ChangeError::TooManyColumns { max: COLUMNS_MAX });
}

#[test]
fn truncate_discards_the_rows_and_keeps_the_definition() {
    let value = cluster(&[]);
    let truncate = MetadataChange::Truncate { keyspace: "app".to_owned(), name: "t".to_owned() };
    let next = after(value.clone(), &[truncate.clone(), truncate.clone()]);
    let table = |value: &ClusterMetadata| value.schema.keyspaces["app"].tables["t"].clone();
    assert_eq!(table(&next), Table { epoch: 2, ..table(&value) });
    let [before, now] = [&value, &next].map(|value| Snapshot::new(value.clone()).unwrap());
    assert_eq!(before.schema_version, now.schema_version, "drivers see no difference");
    let id = table(&value).id;
    let table_epochs: Vec<EpochState> = (0..4).map(|epoch| now.epoch_state(id, epoch)).collect();
    assert_eq!(
        table_epochs,
        [EpochState::Ended, EpochState::Ended, EpochState::Current, EpochState::Future]
    );
    let gone = after(next, &[drop_table(false)]);
    assert!(matches!(refusal(&gone, &truncate), ChangeError::NoTable { .. }));
    let gone = Snapshot::new(gone).unwrap();
    assert_eq!(gone.epoch_state(id, 2), EpochState::Ended);
    assert_eq!(gone.epoch_state(TableId(id.0 + 1), 0), EpochState::Future);
}

/// Both changes are planned against the same metadata. The second applies to the first one's
/// result.
#[test]
fn alterations_from_two_nodes_follow_one_another() {
    let value = cluster(&[]);
    let both =
        after(value.clone(), &[alter(add(&["a"], false), false), alter(add(&["b"], false), false)]);
    let table = &both.schema.keyspaces["app"].tables["t"];
    assert_eq!(columns(table), [("k", 1), ("a", 3), ("b", 4), ("v", 2)]);
    let first = after(value, &[alter(add(&["a"], false), false)]);
    let second = refusal(&first, &alter(add(&["a"], false), false));
    assert!(matches!(second, ChangeError::ColumnExists { .. }));
}

#[test]
fn settings_of_a_keyspace_are_altered_without_a_move() {
    let value = after(formed(), &[create_keyspace(false)]);
    let alter = MetadataChange::AlterKeyspace {
        name: "app".to_owned(),
        strategy: Some(Strategy::Simple { replication_factor: 3 }),
        durable_writes: Some(false),
        conflict: None,
        sloppy_quorum: None,
    };
    let next = after(value, &[alter]);
    assert!(!next.schema.keyspaces["app"].durable_writes && next.is_settled());
}

#[test]
fn a_strategy_may_name_only_data_centers_that_have_nodes() {
    let strategy = Strategy::NetworkTopology([("dc9".to_owned(), 3)].into());
    let change = MetadataChange::CreateKeyspace {
        keyspace: keyspace("app", strategy),
        if_not_exists: false,
    };
    assert!(matches!(refusal(&formed(), &change), ChangeError::NoDatacenter { .. }));
}

#[test]
fn only_the_store_of_a_member_can_become_an_acceptor() {
    let value = after(formed(), &[MetadataChange::Join(member(4))]);
    let replace =
        |old, new| MetadataChange::ReplaceAcceptor { old: StoreId(old), new: StoreId(new) };
    let next = after(value.clone(), &[replace(103, 104)]);
    assert_eq!(next.acceptors.now(), &Stores::new([101, 102, 104].map(StoreId)).unwrap());
    assert!(matches!(refusal(&value, &replace(103, 105)), ChangeError::NoMember { .. }));
    assert!(matches!(refusal(&value, &replace(104, 102)), ChangeError::Acceptors { .. }));
}

#[test]
fn equal_schemas_have_equal_versions_whatever_else_differs() {
    let value = cluster(&[]);
    let version = |value| Snapshot::new(value).unwrap().schema_version;
    let joined = after(value.clone(), &[MetadataChange::Join(member(4))]);
    assert_eq!(version(value.clone()), version(joined));
    assert_ne!(version(value.clone()), version(after(value, &[drop_table(false)])));
}

#[test]
fn a_snapshot_finds_tables_by_name_and_by_number() {
    let value = cluster(&[]);
    let snapshot = Snapshot::new(value).unwrap();
    let table = snapshot.table("app", "t").unwrap();
    assert_eq!(snapshot.table_by_id(table.id).unwrap(), table);
    assert_eq!(snapshot.table("app", "u"), None);
    assert_eq!(table.column("v").unwrap().ty, CqlType::Text);
}

#[test]
fn format_3_is_stable() {
    let value = cluster(&[alter(dropping(&["v"], false), false), alter(add(&["w"], false), false)]);
    let value = of_first_release(value);
    let golden = golden(include_str!("../golden/metadata-3.hex"));
    assert_eq!(value.encode(), golden, "a format change needs a new version byte");
    assert_eq!(ClusterMetadata::decode(&value.encode()), Ok(value));
}

#[test]
fn format_2_is_still_readable_and_disables_sloppy_quorums() {
    let value = cluster(&[alter(dropping(&["v"], false), false), alter(add(&["w"], false), false)]);
    let golden = golden(include_str!("../golden/metadata-2.hex"));
    assert_eq!(ClusterMetadata::decode(&golden), Ok(strict(value)));
}

/// Converts the metadata to what the first release created: column ids start at 0.
fn of_first_release(value: ClusterMetadata) -> ClusterMetadata {
    let mut value = before_upgrade(value);
    let keyspaces = value.schema_mut().keyspaces.values_mut();
    for table in keyspaces.flat_map(|keyspace| keyspace.tables.values_mut()) {
        table.columns.iter_mut().for_each(|column| column.id.0 -= 1);
        table.next_column -= 1;
        assert!(!table.has_typed_statements());
    }
    value
}

/// Converts the metadata to what releases without sloppy quorums created.
fn strict(value: ClusterMetadata) -> ClusterMetadata {
    let mut value = of_first_release(value);
    for keyspace in value.schema_mut().keyspaces.values_mut() {
        keyspace.tables.values_mut().for_each(|table| table.sloppy_quorum = false);
    }
    value
}

#[test]
fn sloppy_quorum_follows_the_table_keyspace_or_conflict_mode() {
    let tables = [
        (None, Conflict::Siblings, None, true),
        (None, Conflict::Lww, None, false),
        (Some(true), Conflict::Lww, None, true),
        (Some(false), Conflict::Siblings, None, false),
        (Some(false), Conflict::Siblings, Some(true), true),
    ];
    for (of_keyspace, conflict, of_table, expected) in tables {
        let MetadataChange::CreateTable { spec, .. } = create_table(false) else { unreachable!() };
        let spec = TableSpec { conflict: Some(conflict), sloppy_quorum: of_table, ..spec };
        let create =
            MetadataChange::CreateTable { spec, default_conflict: conflict, if_not_exists: false };
        let strategy = Strategy::Simple { replication_factor: 3 };
        let keyspace = Keyspace { sloppy_quorum: of_keyspace, ..keyspace("app", strategy) };
        let keyspace = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
        let value = after(formed(), &[keyspace, create]);
        assert_eq!(value.schema.keyspaces["app"].tables["t"].sloppy_quorum, expected);
    }
}

#[test]
fn format_1_is_still_readable() {
    let golden = golden(include_str!("../golden/metadata-1.hex"));
    let value = ClusterMetadata::decode(&golden).unwrap();
    assert_eq!(value, strict(cluster(&[])));
    assert_eq!(value.schema.keyspaces["app"].tables["t"].next_column, 2);
}

#[test]
fn embedded_metadata_keeps_its_format_version() {
    let value = cluster(&[]);
    let inside = postcard::to_stdvec(&(7_u8, &value)).unwrap();
    assert_eq!(postcard::from_bytes(&inside), Ok((7_u8, value)));
    let newer = postcard::to_stdvec(&(7_u8, [&[9][..], &inside[3..]].concat())).unwrap();
    assert!(postcard::from_bytes::<(u8, ClusterMetadata)>(&newer).is_err());
}

#[test]
fn invalid_metadata_bytes_are_refused() {
    let bytes = formed().encode();
    for len in 0..bytes.len() {
        assert!(ClusterMetadata::decode(&bytes[..len]).is_err(), "{len}");
    }
    let longer = [&bytes[..], &[0]].concat();
    assert!(ClusterMetadata::decode(&longer).is_err());
    let newer = [&[FORMAT + 1], &bytes[1..]].concat();
    assert_eq!(ClusterMetadata::decode(&newer), Err(DecodeError::Newer { found: FORMAT + 1 }));
}
