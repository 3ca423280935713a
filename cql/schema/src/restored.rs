//! Restores table definitions from a backup, or checks them against existing tables.
//!
//! Stored rows refer to columns by id. A recreated table therefore keeps its column ids, and only
//! the table id is new. It also keeps `next_column`, because rows can still contain values of
//! dropped columns. An existing table may have other ids. Its columns are matched by name and type,
//! and the rows are renumbered.
//!
//! Invariant: an existing table accepts the rows of a backup only if they mean the same in both
//! tables.

use std::collections::{BTreeMap, BTreeSet};

use super::change::ChangeError;
use super::tables::{COLUMN_IDS_MAX, COLUMNS_MAX, Column, ColumnKind, Table, TableId};
use super::value::ClusterMetadata;
use super::view_change::{ViewChange, refuse_view_name};
use super::{index_change, user_types};

/// Why a table cannot accept the rows of a backed-up table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum SchemaMismatch {
    #[error("it has conflict = '{there}', but the table in the backup has '{stored}'")]
    Conflict { there: &'static str, stored: &'static str },
    #[error("only one of it and the table in the backup was created with a counter")]
    Counters,
    #[error("its primary key has different types or a different order")]
    Key,
    #[error("it has no {}column {column} of type {ty}", if *is_static { "static " } else { "" })]
    Column { column: String, ty: String, is_static: bool },
}

/// The id in an existing table for each column id in the rows of a backup. Values with other ids
/// belong to dropped columns, and are left out.
pub type ColumnIds = BTreeMap<u32, u32>;

impl Table {
    /// Matches the columns of the table `stored` with those of this table. Returns `None` if its
    /// rows mean the same here without renumbering.
    ///
    /// Key columns are matched by position and type. They may have been renamed, but a name must
    /// not have moved to another position. All other columns are matched by name and type.
    ///
    /// # Errors
    /// [`SchemaMismatch`] with the first incompatibility.
    pub fn match_columns(&self, stored: &Self) -> Result<Option<ColumnIds>, SchemaMismatch> {
        if self.conflict.name() != stored.conflict.name() {
            let (there, stored) = (self.conflict.name(), stored.conflict.name());
            return Err(SchemaMismatch::Conflict { there, stored });
        }
        if self.conflict != stored.conflict {
            return Err(SchemaMismatch::Counters);
        }
        let [key, stored_key]: [Vec<_>; 2] =
            [self, stored].map(|it| it.partition_key().chain(it.clustering_key()).collect());
        let takes =
            |own: &Column, it: &Column| own.kind == it.kind && own.ty.takes_values_of(&it.ty);
        let stays = |it: &Column| key.iter().all(|own| own.name != it.name || own.kind == it.kind);
        if key.len() != stored_key.len()
            || !key.iter().zip(stored_key).all(|(own, it)| takes(own, it) && stays(it))
        {
            return Err(SchemaMismatch::Key);
        }
        let mut ids = ColumnIds::new();
        for column in stored.statics().chain(stored.regular()) {
            let Some(own) = self.column(&column.name).filter(|own| takes(own, column)) else {
                let is_static = column.kind == ColumnKind::Static;
                let (column, ty) = (column.name.clone(), column.ty.to_string());
                return Err(SchemaMismatch::Column { column, ty, is_static });
            };
            ids.insert(column.id.0, own.id.0);
        }
        // Leftover values of dropped columns must never appear as values of another column, not
        // even of one that is added later.
        let dropped: BTreeSet<_> = stored.dropped().collect();
        let is_same = ids.iter().all(|(stored, own)| stored == own)
            && self.statics().chain(self.regular()).all(|column| !dropped.contains(&column.id))
            && self.next_column >= stored.next_column;
        // An earlier restore without renumbering has kept the leftovers. They must stay where they
        // are invisible, or an unchanged row would get a second version with the same dot.
        ids.extend(self.dropped().filter(|id| dropped.contains(id)).map(|id| (id.0, id.0)));
        Ok((!is_same).then_some(ids))
    }

    /// Validates the table definition, which may have been read from a file.
    fn is_sound(&self) -> bool {
        let numbers: BTreeSet<_> = self.columns.iter().map(|column| column.id).collect();
        let names: BTreeSet<_> = self.columns.iter().map(|column| &column.name).collect();
        let has_number = |column: &Column| column.id.0 < self.next_column;
        let is_first = |column: &Column| column.kind == ColumnKind::Partition(0);
        let may_count = |column: &Column| self.conflict.has_counters() && !column.kind.is_key();
        self.columns.len() <= COLUMNS_MAX
            && self.columns.iter().filter(|column| column.ty.is_counter()).all(may_count)
            && self.next_column <= COLUMN_IDS_MAX
            && numbers.len() == self.columns.len()
            && names.len() == self.columns.len()
            && self.columns.iter().all(has_number)
            && self.columns.first().is_some_and(is_first)
    }
}

/// Recreates a table, its indexes and its views with new ids, unless a compatible table exists.
pub(super) fn restore(next: &mut ClusterMetadata, stored: &Table) -> Result<(), ChangeError> {
    let name = || (stored.keyspace.clone(), stored.name.clone());
    let id = TableId(next.schema.next_table);
    let Some(keyspace) = next.schema_mut().keyspaces.get_mut(&stored.keyspace) else {
        return Err(ChangeError::NoKeyspace { keyspace: stored.keyspace.clone() });
    };
    if let Some(there) = keyspace.tables.get(&stored.name) {
        let (keyspace, table) = name();
        let refused = |_| ChangeError::TableExists { keyspace, table };
        return there.match_columns(stored).map(drop).map_err(refused);
    }
    if !stored.is_sound() {
        let (keyspace, table) = name();
        return Err(ChangeError::InvalidTable { keyspace, table });
    }
    refuse_view_name(keyspace, &stored.name)?;
    let table = Table { id, epoch: 0, indexes: Vec::new(), views: Vec::new(), ..stored.clone() };
    keyspace.tables.insert(stored.name.clone(), table);
    user_types::resolve_table(keyspace, &stored.name)?;
    next.schema_mut().next_table += 1;
    for view in &stored.views {
        let create = ViewChange::Create { base: id, view: view.clone(), if_not_exists: false };
        create.apply(next.schema_mut(), &stored.keyspace, &stored.name)?;
    }
    index_change::restore(next.schema_mut(), stored)
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;
    use types::{CqlType, Order};

    use super::super::{Alteration, ChangeDeclined, MetadataChange};
    use super::*;
    use crate::testing::{
        after, alter_table, create_keyspace, create_rich_table, create_table, create_type, founded,
    };

    /// A cluster with the table `app.t (k int PRIMARY KEY, v text)`, after `alterations`.
    fn cluster(alterations: &[Alteration]) -> ClusterMetadata {
        let alter = |alteration: &Alteration| alter_table("t", alteration.clone());
        let made = [create_keyspace("app", 1), create_table(false)];
        let changes = made.into_iter().chain(alterations.iter().map(alter));
        changes.fold(founded(1), |value, change| change.apply(&value, ChangeId(1)).unwrap())
    }

    fn table(value: &ClusterMetadata) -> &Table {
        &value.schema.keyspaces["app"].tables["t"]
    }

    fn add(name: &str, ty: CqlType) -> Alteration {
        Alteration::Add {
            columns: vec![(name.to_owned(), ColumnKind::Regular, ty)],
            if_not_exists: false,
        }
    }

    fn drop(name: &str) -> Alteration {
        Alteration::Drop { columns: vec![name.to_owned()], if_exists: false }
    }

    #[test]
    fn a_recreated_table_keeps_its_column_ids() {
        let stored = cluster(&[add("w", CqlType::Int), drop("v")]);
        let restored = Table { name: "u".to_owned(), ..table(&stored).clone() };
        let target = cluster(&[]);
        let change = MetadataChange::RestoreTable { table: restored.clone() };
        let value = change.apply(&target, ChangeId(2)).unwrap();
        let made = &value.schema.keyspaces["app"].tables["u"];
        assert_eq!(*made, Table { id: TableId(1), epoch: 0, ..restored });
        assert_ne!(made.id, table(&value).id);
        assert!(change.apply(&value, ChangeId(3)).is_err(), "the table exists, so nothing changes");
    }

    #[test]
    fn an_invalid_definition_is_refused_as_invalid() {
        let target = cluster(&[]);
        let invalid = Table { name: "u".to_owned(), next_column: 0, ..table(&target).clone() };
        let refused = MetadataChange::RestoreTable { table: invalid }.apply(&target, ChangeId(2));
        let error = ChangeError::InvalidTable { keyspace: "app".to_owned(), table: "u".to_owned() };
        assert_eq!(refused, Err(ChangeDeclined::Refused(error)));
    }

    #[test]
    fn rows_are_accepted_only_by_a_compatible_table() {
        let (plain, wider) = (cluster(&[]), cluster(&[add("w", CqlType::Int)]));
        assert_eq!(table(&wider).match_columns(table(&plain)), Ok(None));
        for there in [&plain, &cluster(&[add("w", CqlType::Text)])] {
            let refused = table(there).match_columns(table(&wider)).unwrap_err();
            assert_eq!(refused.to_string(), "it has no column w of type int");
        }
        let lww = Table { conflict: super::super::Conflict::Lww, ..table(&plain).clone() };
        assert!(matches!(lww.match_columns(table(&plain)), Err(SchemaMismatch::Conflict { .. })));
    }

    #[test]
    fn key_columns_may_be_renamed_but_not_swapped() {
        let value = after(cluster(&[]), &[create_type(), create_rich_table()]);
        let stored = &value.schema.keyspaces["app"].tables["rich"];
        assert_eq!(stored.columns[1].kind, ColumnKind::Clustering(0, Order::Ascending));
        for (names, outcome) in [(["a", "b"], Ok(None)), (["c", "k"], Err(SchemaMismatch::Key))] {
            let mut there = stored.clone();
            there.columns.iter_mut().zip(names).for_each(|(it, name)| it.name = name.to_owned());
            assert_eq!(there.match_columns(stored), outcome);
        }
    }

    #[test]
    fn columns_are_matched_by_name_and_dropped_ones_are_left_out() {
        let (a, b) = (add("a", CqlType::Int), add("b", CqlType::Int));
        let matched = |there: &[Alteration], stored: &[Alteration]| {
            let ids = table(&cluster(there)).match_columns(table(&cluster(stored))).unwrap();
            ids.map(Vec::from_iter)
        };
        let swapped = matched(&[b.clone(), a.clone()], &[a.clone(), b.clone()]);
        assert_eq!(swapped, Some(vec![(2, 2), (3, 4), (4, 3)]));
        let dropped = [a, drop("a")];
        assert_eq!(matched(&[], &dropped), Some(vec![(2, 2)]));
        assert_eq!(matched(&[b], &dropped), Some(vec![(2, 2)]));
        assert_eq!(matched(&dropped, &[]), None);
        assert_eq!(matched(&[drop("v"), add("v", CqlType::Text)], &[]), Some(vec![(2, 3)]));
    }

    #[test]
    fn renumbering_keeps_the_leftovers_that_a_first_restore_has_kept() {
        let first = [add("a", CqlType::Int), drop("a")];
        let stored = cluster(&first);
        assert_eq!(table(&stored).match_columns(table(&stored)), Ok(None));
        let later = cluster(&[&first[..], &[add("b", CqlType::Int), drop("b")]].concat());
        let ids = table(&stored).match_columns(table(&later));
        assert_eq!(ids, Ok(Some(ColumnIds::from([(2, 2), (3, 3)]))));
    }
}
