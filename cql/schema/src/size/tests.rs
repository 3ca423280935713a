//! Tests of the limits on the size of the schema.

use ring::register::ChangeId;

use super::*;
use crate::testing::{after, create_keyspace, create_table, drop_table, formed, member};
use crate::{
    Alteration, ChangeDeclined, ChangeError, ClusterMetadata, ColumnKind, MetadataChange,
    TableOptions, TableSpec, TypeAlteration,
};

const MIB: usize = 1 << 20;

fn empty() -> ClusterMetadata {
    after(formed(), &[create_keyspace("app", 3)])
}

fn table(name: &str, edit: impl FnOnce(&mut TableSpec)) -> MetadataChange {
    let mut change = create_table(false);
    let MetadataChange::CreateTable { spec, .. } = &mut change else { unreachable!() };
    name.clone_into(&mut spec.name);
    edit(spec);
    change
}

fn commented(name: &str, bytes: usize) -> MetadataChange {
    table(name, |spec| spec.comment = "x".repeat(bytes))
}

fn user_type(level: usize, fields: usize, of: &CqlType) -> UserType {
    UserType {
        keyspace: "app".to_owned(),
        name: format!("u{level}"),
        names: (0..fields).map(|field| format!("f{field}")).collect(),
        kinds: vec![of.clone(); fields],
    }
}

/// Creates types whose fields have the previous type. Returns the metadata and the first refusal.
fn nest(fields: usize, levels: usize) -> (ClusterMetadata, Option<SizeError>) {
    let (mut value, mut of) = (empty(), CqlType::Int);
    for level in 0..levels {
        let user = user_type(level, fields, &of);
        of = CqlType::Frozen(Box::new(CqlType::User(Box::new(user.clone()))));
        let change = MetadataChange::CreateType { user, if_not_exists: false };
        if let Some(error) = refusal(&value, &change) {
            return (value, Some(error));
        }
        value = after(value, &[change]);
    }
    (value, None)
}

fn refusal(value: &ClusterMetadata, change: &MetadataChange) -> Option<SizeError> {
    match change.apply(value, ChangeId(1)) {
        Ok(_) => None,
        Err(ChangeDeclined::Refused(ChangeError::TooLarge(error))) => Some(error),
        Err(other) => panic!("{other:?}"),
    }
}

#[test]
fn a_long_comment_is_refused_with_the_limit_and_the_way_out() {
    assert_eq!(refusal(&empty(), &commented("t", MIB - 102)), None);
    assert_eq!(
        refusal(&empty(), &commented("t", MIB - 101)).unwrap().to_string(),
        "table app.t would take 1048577 bytes with its user-defined types expanded, and the limit \
         is 1048576: shorten its comment, or use fewer columns, fields or nested types"
    );
}

#[test]
fn nested_types_count_with_their_expanded_size_and_depth() {
    let wide = nest(10, 10).1;
    assert!(matches!(&wide, Some(SizeError::Definition { name, .. }) if name == "type app.u4"));
    let deep = nest(1, 100).1;
    assert_eq!(deep, Some(SizeError::Depth { name: "type app.u65".to_owned(), max: 128 }));
}

#[test]
fn a_new_field_is_refused_before_it_is_copied_to_every_use_of_its_type() {
    let add = |fields| {
        let kind = CqlType::Tuple(vec![CqlType::Tuple(vec![CqlType::Int; 1_000]); fields]);
        let alteration = TypeAlteration::Add { name: "g".to_owned(), kind, if_not_exists: false };
        let (keyspace, name) = ("app".to_owned(), "u0".to_owned());
        MetadataChange::AlterType { keyspace, name, alteration, if_exists: false }
    };
    let (value, _) = nest(10, 4);
    // All 1 111 copies of this field would take 2 GB of memory.
    assert_eq!(refusal(&value, &add(60)), Some(SizeError::Schema { max: 8 * MIB }));
    let (value, _) = nest(10, 3);
    let error = refusal(&value, &add(1));
    assert!(matches!(&error, Some(SizeError::Definition { name, .. }) if name == "type app.u2"));
}

#[test]
fn many_permitted_definitions_reach_the_limit_of_the_schema() {
    let tables: Vec<_> = (0..8).map(|number| commented(&format!("t{number}"), 1_000_000)).collect();
    let error = refusal(&after(empty(), &tables), &commented("last", 1_000_000));
    assert_eq!(error, Some(SizeError::Schema { max: 8 * MIB }));
}

#[test]
fn ten_thousand_tables_of_ten_columns_take_less_than_half_of_the_limit() {
    let column = |number| (format!("column_{number}"), ColumnKind::Regular, CqlType::Text);
    let wide = table("table_10000", |spec| spec.columns.extend((2..10).map(column)));
    let bytes = after(empty(), &[wide]).schema.size() - empty().schema.size();
    assert!(10_000 * bytes < SchemaLimits::STATEMENT.schema_bytes / 2, "{bytes}");
}

#[test]
fn metadata_over_the_limits_can_do_everything_but_grow() {
    let restored = commented("t", 15 * MIB);
    let value = restored.apply_within(&empty(), ChangeId(1), SchemaLimits::RESTORE).unwrap();
    let (keyspace, name) = ("app".to_owned(), "t".to_owned());
    let comment = |bytes| {
        let options = TableOptions { comment: Some("y".repeat(bytes)), ..TableOptions::default() };
        let (keyspace, name) = (keyspace.clone(), name.clone());
        let alteration = Alteration::Options(options);
        MetadataChange::AlterTable { keyspace, name, alteration, if_exists: false }
    };
    assert!(refusal(&value, &comment(15 * MIB + 1)).is_some());
    assert_eq!(refusal(&value, &commented("small", 0)), Some(SizeError::Schema { max: 8 * MIB }));
    let shorter = comment(14 * MIB);
    let truncate = MetadataChange::Truncate { keyspace, name };
    for change in [shorter, truncate, MetadataChange::Join(member(4)), drop_table(false)] {
        assert_eq!(refusal(&value, &change), None);
    }
    assert_eq!(refusal(&after(value, &[drop_table(false)]), &commented("small", 0)), None);
}
