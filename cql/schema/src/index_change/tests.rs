//! Tests of index definitions: their rules, their limits and their stored form.

use ring::register::ChangeId;

use super::*;
use crate::access::{Access, AccessError, Actor, Permission, Resource, RoleChange, RoleOptions};
use crate::testing::{
    after, alter_table, before_upgrade, create_rich_table, create_table, create_type, drop_table,
    golden, index_spec,
};
use crate::tests::cluster;
use crate::{
    Alteration, ChangeDeclined, ClusterMetadata, ColumnId, DecodeError, MetadataChange, SizeError,
    Snapshot, TableId, TypeAlteration,
};

fn create_index(spec: IndexSpec) -> MetadataChange {
    MetadataChange::CreateIndex { spec, if_not_exists: false }
}

fn named(name: &str) -> IndexSpec {
    IndexSpec { name: Some(name.to_owned()), ..index_spec() }
}

fn drop_index(table: &str, name: &str, if_exists: bool) -> MetadataChange {
    let (keyspace, table, name) = ("app".to_owned(), table.to_owned(), name.to_owned());
    MetadataChange::DropIndex { keyspace, table, name, if_exists }
}

fn add_column(name: &str, ty: CqlType) -> MetadataChange {
    let columns = vec![(name.to_owned(), ColumnKind::Regular, ty)];
    alter_table("t", Alteration::Add { columns, if_not_exists: false })
}

fn drop_column(name: &str) -> MetadataChange {
    alter_table("t", Alteration::Drop { columns: vec![name.to_owned()], if_exists: false })
}

/// Adds a column to `app.t`, and an unnamed index on it.
fn indexed_column(name: &str, ty: CqlType) -> [MetadataChange; 2] {
    let spec = IndexSpec { column: name.to_owned(), ty: ty.clone(), ..index_spec() };
    [add_column(name, ty), create_index(spec)]
}

fn table<'a>(value: &'a ClusterMetadata, name: &str) -> &'a Table {
    &value.schema.keyspaces["app"].tables[name]
}

fn indexes<'a>(value: &'a ClusterMetadata, of: &str) -> Vec<(&'a str, u32)> {
    table(value, of).indexes.iter().map(|index| (index.name.as_str(), index.id.0)).collect()
}

fn refusal(value: &ClusterMetadata, change: &MetadataChange) -> String {
    crate::tests::refusal(value, change).to_string()
}

fn has_no_effect(value: &ClusterMetadata, change: &MetadataChange) -> bool {
    change.apply(value, ChangeId(1)) == Err(ChangeDeclined::Nothing)
}

#[test]
fn an_index_id_is_never_reused() {
    let create = create_index(index_spec());
    let value = cluster(&[create.clone(), drop_index("t", "t_v_idx", false)]);
    let value = ClusterMetadata::decode(&value.encode()).unwrap();
    let value = after(value, &[create.clone(), drop_table(false), create_table(false), create]);
    assert_eq!(indexes(&value, "t"), [("t_v_idx", 2)]);
}

#[test]
fn default_names_are_unique_words_of_bounded_length() {
    let columns = ["v-", "é v", &"x".repeat(1_000)].map(|name| indexed_column(name, CqlType::Int));
    let value = after(cluster(&columns.concat()), &[create_index(index_spec())]);
    let long = format!("t_{}_idx", "x".repeat(STEM_BYTES_MAX - 2));
    let expected = [("t_v_idx", 0), ("t_v_idx_1", 1), ("t_v_idx_2", 3), (&long, 2)];
    assert_eq!(indexes(&value, "t"), expected);
}

#[test]
fn if_not_exists_tolerates_a_taken_name_and_a_duplicate_but_not_other_options() {
    let value = cluster(&[create_type(), create_rich_table(), create_index(named("i"))]);
    let (table, column) = ("rich".to_owned(), "c".to_owned());
    let of_other_table = IndexSpec { table, column, ty: CqlType::Int, ..named("i") };
    for (spec, message) in [
        (of_other_table, "Index 'i' already exists"),
        (named("j"), "Index j is a duplicate of existing index i"),
        (index_spec(), "Index t_v_idx is a duplicate of existing index i"),
    ] {
        assert_eq!(refusal(&value, &create_index(spec.clone())), message);
        assert!(has_no_effect(&value, &MetadataChange::CreateIndex { spec, if_not_exists: true }));
    }
    let sai = IndexSpec { class: IndexClass::Sai, ..index_spec() };
    let value = after(value, &[create_index(sai.clone())]);
    let spec = IndexSpec { analyzer: Analyzer { ignores_case: true, ..sai.analyzer }, ..sai };
    let refused = refusal(&value, &MetadataChange::CreateIndex { spec, if_not_exists: true });
    assert!(refused.contains("on column v: drop index t_v_idx first"), "{refused}");
}

#[test]
fn an_index_is_dropped_only_from_the_table_that_the_change_names() {
    let value = cluster(&[create_type(), create_rich_table(), create_index(named("i"))]);
    for (table, name) in [("rich", "i"), ("gone", "i"), ("t", "j")] {
        let refused = refusal(&value, &drop_index(table, name, false));
        assert_eq!(refused, format!("Index 'app.{name}' doesn't exist"));
        assert!(has_no_effect(&value, &drop_index(table, name, true)));
    }
    assert_eq!(indexes(&after(value, &[drop_index("t", "i", true)]), "t"), []);
}

#[test]
fn a_statement_that_was_planned_under_an_earlier_schema_is_checked_again() {
    let replaced = vec![drop_column("v"), add_column("v", CqlType::Int)];
    for (changes, message) in [
        (vec![drop_table(false)], "Table 'app.t' doesn't exist"),
        (vec![drop_column("v")], "Column v was not found in table 'app.t'"),
        (replaced, "column v of table app.t has changed: run the statement again"),
    ] {
        assert_eq!(refusal(&cluster(&changes), &create_index(index_spec())), message);
    }
}

#[test]
fn an_indexed_column_is_neither_dropped_nor_renamed() {
    let (table, column) = ("rich".to_owned(), "c".to_owned());
    let of_key = create_index(IndexSpec { table, column, ty: CqlType::Int, ..named("j") });
    let value = cluster(&[create_type(), create_rich_table(), create_index(named("i")), of_key]);
    let columns = vec![("c".to_owned(), "d".to_owned())];
    let rename = alter_table("rich", Alteration::Rename { columns, if_exists: false });
    assert_eq!(
        [refusal(&value, &drop_column("v")), refusal(&value, &rename)],
        [
            "Cannot drop column v because it has dependent secondary indexes (i)",
            "Cannot rename column c because it has dependent secondary indexes (j)"
        ]
    );
    let drops = [drop_index("t", "i", false), drop_index("rich", "j", false)];
    let value = after(after(value, &drops), &[drop_column("v"), rename]);
    assert!(self::table(&value, "rich").column("d").is_some());
}

#[test]
fn altering_a_type_keeps_the_index_and_the_metadata_readable() {
    let MetadataChange::CreateType { user, .. } = create_type() else { unreachable!() };
    let ty = CqlType::Frozen(Box::new(CqlType::User(Box::new(user))));
    let before = after(cluster(&[create_type()]), &indexed_column("home", ty));
    let (keyspace, name) = (|| "app".to_owned(), || "address".to_owned());
    let add = |field: &str| TypeAlteration::Add {
        name: field.to_owned(),
        kind: CqlType::Duration,
        if_not_exists: false,
    };
    let fields = vec![("street".to_owned(), "road".to_owned())];
    let alterations = [TypeAlteration::Rename { fields, if_exists: false }, add("street")];
    let changes = alterations.map(|alteration| MetadataChange::AlterType {
        keyspace: keyspace(),
        name: name(),
        alteration,
        if_exists: false,
    });
    let value = after(before.clone(), &changes);
    assert_eq!(table(&value, "t").indexes, table(&before, "t").indexes);
    assert_eq!(ClusterMetadata::decode(&value.encode()).as_ref(), Ok(&value));
    let drop = MetadataChange::DropType { keyspace: keyspace(), name: name(), if_exists: false };
    assert!(refusal(&value, &drop).contains("still used by tables t"));
}

#[test]
fn the_number_and_the_size_of_indexes_are_limited() {
    let columns = (0..INDEXES_MAX).flat_map(|it| indexed_column(&format!("c{it}"), CqlType::Int));
    let full = cluster(&columns.collect::<Vec<_>>());
    let refused = refusal(&full, &create_index(index_spec()));
    assert_eq!(refused, "table app.t has reached the limit of 10 indexes: drop one first");
    assert!(has_no_effect(
        &full,
        &MetadataChange::CreateIndex { spec: named("t_c0_idx"), if_not_exists: true }
    ));
    let options = BTreeMap::from([("source_model".to_owned(), "x".repeat(1 << 20))]);
    let large = create_index(IndexSpec { options, ..index_spec() });
    assert!(matches!(large.check_size(&cluster(&[])), Err(SizeError::Definition { .. })));
}

#[test]
fn the_register_requires_alter_on_the_table() {
    let value = cluster(&[create_index(named("i"))]);
    let options = RoleOptions { can_login: Some(true), ..RoleOptions::default() };
    let role = RoleChange::Create { name: "r".into(), options, if_not_exists: false };
    let secured = ClusterMetadata { access: Access::secured().into(), ..value };
    let secured = after(secured, &[MetadataChange::Role(role)]);
    let actor = Actor::Role { id: secured.access.roles["r"].id, name: "r".into() };
    let (permission, resource) = (Permission::Alter, Resource::table("app", "t"));
    let changes = [drop_index("t", "i", false), create_index(named("j"))]
        .map(|change| change.on_behalf_of(&actor, &secured.access));
    let denied =
        AccessError::NoPermission { user: "r".to_owned(), permission, resource: resource.clone() };
    for change in &changes {
        assert_eq!(refusal(&secured, change), denied.to_string());
    }
    let grant = RoleChange::Grant { permissions: permission.into(), resource, role: "r".into() };
    let value = after(after(secured, &[MetadataChange::Role(grant)]), &changes);
    assert_eq!(indexes(&value, "t"), [("j", 1)]);
    assert_eq!(ClusterMetadata::decode(&value.encode()), Ok(value));
}

#[test]
fn the_schema_version_follows_the_indexes() {
    let both = [create_index(named("i")), drop_index("t", "i", false)];
    let values = [cluster(&[]), cluster(&both[..1]), cluster(&both)];
    let [before, created, dropped] = values.map(|it| Snapshot::new(it).unwrap().schema_version);
    assert!(before != created && created != dropped);
}

#[test]
fn a_restored_table_gets_its_indexes_with_new_ids_and_free_names() {
    let backup = cluster(&[create_index(named("i"))]);
    let backup = ClusterMetadata::decode(&backup.without_secrets().encode()).unwrap();
    let stored = Table { name: "u".to_owned(), ..table(&backup, "t").clone() };
    let restore = [MetadataChange::RestoreTable { table: stored.clone() }];
    let other = cluster(&[create_index(named("j"))]);
    assert_eq!(indexes(&after(other, &restore), "u"), [("i", 1)]);
    let same = after(backup, &restore);
    assert_eq!(indexes(&same, "u"), [("u_v_idx", 1)]);
    assert!(has_no_effect(&same, &restore[0]));
    assert!(table(&same, "u").missing_indexes(&stored).is_empty());
    assert_eq!(table(&cluster(&[]), "t").missing_indexes(&stored), [&stored.indexes[0]]);
    let mut table = stored;
    table.indexes[0].column = ColumnId(9);
    let refused = refusal(&cluster(&[]), &MetadataChange::RestoreTable { table });
    assert_eq!(refused, "the backup has an invalid definition of table app.u");
}

#[test]
fn format_7_is_written_from_the_first_index_on() {
    let plain = before_upgrade(cluster(&[]));
    assert_eq!(plain.encode()[0], 3);
    let dropped = after(plain, &[create_index(named("i")), drop_index("t", "i", false)]);
    assert_eq!(dropped.encode()[0], 7);
}

/// Metadata with every target, class and similarity function.
fn varied() -> ClusterMetadata {
    let map = CqlType::Map(Box::new(CqlType::Text), Box::new(CqlType::Int));
    let vector = CqlType::Vector(Box::new(CqlType::Float), 3);
    let sai = |column: &str, ty: &CqlType| IndexSpec {
        column: column.to_owned(),
        ty: ty.clone(),
        class: IndexClass::Sai,
        options: BTreeMap::from([("class_name".to_owned(), "sai".to_owned())]),
        ..index_spec()
    };
    let mut changes = vec![create_index(named("i")), add_column("m", map.clone())];
    for target in [IndexTarget::Values, IndexTarget::Keys, IndexTarget::Entries] {
        changes.push(create_index(IndexSpec { target, ..sai("m", &map) }));
    }
    let similarities = [Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean];
    for (name, similarity) in ["x", "y", "z"].into_iter().zip(similarities.map(Some)) {
        changes.push(add_column(name, vector.clone()));
        changes.push(create_index(IndexSpec { similarity, ..sai(name, &vector) }));
    }
    let analyzer = Analyzer { ignores_case: true, delimiter: Some('░'), ..Analyzer::default() };
    changes.push(create_index(IndexSpec { class: IndexClass::Sasi, analyzer, ..index_spec() }));
    let analyzer = Analyzer { normalizes: true, ..Analyzer::default() };
    changes.push(create_index(IndexSpec { analyzer, ..sai("v", &CqlType::Text) }));
    cluster(&changes)
}

#[test]
fn format_7_is_stable() {
    let value = before_upgrade(varied());
    let golden = golden(include_str!("../../golden/metadata-7.hex"));
    assert_eq!(value.encode(), golden, "a format change needs a new version byte");
    assert_eq!(ClusterMetadata::decode(&golden), Ok(value));
}

#[test]
fn inconsistent_indexes_are_refused_when_they_are_decoded() {
    let damages: [fn(&mut Vec<Index>); 8] = [
        |indexes| indexes[0].id = IndexId(99),
        |indexes| indexes[0].id = indexes[1].id,
        |indexes| indexes[0].name = indexes[1].name.clone(),
        |indexes| indexes.swap(0, 1),
        |indexes| indexes[0].column = ColumnId(99),
        |indexes| indexes[0].ty = CqlType::Int,
        |indexes| indexes[0].target = IndexTarget::Keys,
        |indexes| indexes[0].similarity = Some(Similarity::Cosine),
    ];
    let is_malformed =
        |bytes: &[u8]| matches!(ClusterMetadata::decode(bytes), Err(DecodeError::Malformed { .. }));
    for (number, damage) in damages.into_iter().enumerate() {
        let mut value = varied();
        let app = value.schema_mut().keyspaces.get_mut("app").unwrap();
        damage(&mut app.tables.get_mut("t").unwrap().indexes);
        assert!(is_malformed(&value.encode()), "{number}");
        assert!(is_malformed(&before_upgrade(value).encode()), "{number}");
    }
    // Without indexes, format 7 ends with the counter and an empty map.
    let dropped = cluster(&[create_index(named("i")), drop_index("t", "i", false)]);
    let bytes = before_upgrade(dropped).encode();
    let ending = |next_index: u32, tables: &[(TableId, Vec<Index>)]| {
        [&bytes[..bytes.len() - 2], &postcard::to_stdvec(&(next_index, tables)).unwrap()].concat()
    };
    assert_eq!(ending(1, &[]), bytes);
    assert!(is_malformed(&ending(0, &[])));
    assert!(is_malformed(&ending(99, &[(TableId(5), table(&varied(), "t").indexes.clone())])));
    let bytes = varied().encode();
    assert!((0..bytes.len()).all(|len| is_malformed(&bytes[..len])));
}
