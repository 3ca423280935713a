//! Tests of view definitions: races with other changes, their limit and their stored form.

use ring::register::ChangeId;

use super::*;
use crate::testing::{
    after, alter_table, before_upgrade, create_table, create_view, drop_table, golden, index_spec,
};
use crate::tests::cluster;
use crate::{Alteration, ChangeDeclined, ClusterMetadata, MetadataChange, Snapshot};

fn edited(edit: impl FnOnce(&mut MaterializedView)) -> MetadataChange {
    let mut create = create_view();
    if let MetadataChange::View { change: ViewChange::Create { view, .. }, .. } = &mut create {
        edit(view);
    }
    create
}

fn on(table: &str, change: ViewChange) -> MetadataChange {
    MetadataChange::View { keyspace: "app".to_owned(), table: table.to_owned(), change }
}

fn drop_view(table: &str) -> MetadataChange {
    on(table, ViewChange::Drop { name: "t_by_v".to_owned(), if_exists: false })
}

fn refusal(value: &ClusterMetadata, change: &MetadataChange) -> ViewChangeError {
    match change.apply(value, ChangeId(1)) {
        Err(ChangeDeclined::Refused(ChangeError::View(error))) => error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_view_that_was_planned_for_another_state_of_its_table_is_refused() {
    let alteration = Alteration::Drop { columns: vec!["v".to_owned()], if_exists: false };
    let drop_column = alter_table("t", alteration);
    for value in [cluster(&[drop_column]), cluster(&[drop_table(false), create_table(false)])] {
        assert!(matches!(refusal(&value, &create_view()), ViewChangeError::BaseChanged { .. }));
    }
    let of_other = refusal(&cluster(&[create_view()]), &drop_view("other"));
    assert!(matches!(of_other, ViewChangeError::Missing { .. }));
}

#[test]
fn a_table_has_a_limited_number_of_views() {
    let views: Vec<_> = (0..VIEWS_MAX).map(|n| edited(|it| it.name = format!("v{n}"))).collect();
    assert!(matches!(refusal(&cluster(&views), &create_view()), ViewChangeError::TooMany { .. }));
}

#[test]
fn ids_are_shared_with_indexes_and_never_reused() {
    let index = MetadataChange::CreateIndex { spec: index_spec(), if_not_exists: false };
    let value = before_upgrade(cluster(&[create_view(), drop_view("t"), index]));
    assert_eq!(value.encode()[0], 7, "format 11 is written only while there is a view");
    let value = after(value, &[create_view()]);
    assert_eq!(value.schema.keyspaces["app"].tables["t"].views[0].id, IndexId(2));
}

#[test]
fn altering_a_view_changes_the_schema_version() {
    let options = TableOptions { comment: Some("new".to_owned()), ..TableOptions::default() };
    let alter = on("t", ViewChange::Alter { name: "t_by_v".to_owned(), options, if_exists: false });
    let version = |value| Snapshot::new(value).unwrap().schema_version;
    assert_ne!(version(cluster(&[create_view()])), version(cluster(&[create_view(), alter])));
}

#[test]
fn format_11_is_stable() {
    let other = edited(|view| {
        (view.name, view.comment) = ("other".to_owned(), "a remark".to_owned());
        view.selected = Some([ColumnId(1), ColumnId(2)].into());
        view.options.insert("cdc".to_owned(), "false".to_owned());
    });
    let value = before_upgrade(cluster(&[create_view(), other]));
    let golden = golden(include_str!("../../golden/metadata-11.hex"));
    assert_eq!(hex::encode(value.encode()), hex::encode(&golden), "a new format needs a version");
    assert_eq!(ClusterMetadata::decode(&golden), Ok(value));
}

#[test]
fn inconsistent_views_are_refused_when_they_are_decoded() {
    let damages: [fn(&mut MaterializedView); 7] = [
        |view| view.id = IndexId(9),
        |view| view.name.truncate(1),
        |view| view.key.truncate(1),
        |view| view.key.reverse(),
        |view| view.key[0].0 = ColumnId(9),
        |view| view.selected = Some([ColumnId(9)].into()),
        |view| view.relations[0].columns.push(ColumnId(9)),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        let mut value = cluster(&[create_view()]);
        let app = value.schema_mut().keyspaces.get_mut("app").unwrap();
        damage(&mut app.tables.get_mut("t").unwrap().views[0]);
        assert!(ClusterMetadata::decode(&value.encode()).is_err(), "damage {number}");
    }
}
