//! Restores table definitions from a backup, or checks them against existing tables.
//!
//! Stored rows refer to columns by id. A recreated table therefore keeps its column ids, and only
//! the table id is new. It also keeps `next_column`, because rows can still contain values of
//! dropped columns.
//!
//! Invariant: an existing table accepts the rows of a backup only if they mean the same in both
//! tables.

use std::collections::BTreeSet;

use super::change::ChangeError;
use super::tables::{COLUMN_IDS_MAX, COLUMNS_MAX, Column, ColumnKind, Table, TableId};
use super::user_types;
use super::value::ClusterMetadata;

/// Why a table cannot accept the rows of a backed-up table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SchemaMismatch {
    /// The conflict modes differ.
    #[error("it has conflict = '{there}', but the table in the backup has '{stored}'")]
    Conflict {
        /// The conflict mode of the existing table.
        there: &'static str,
        /// The conflict mode of the table in the backup.
        stored: &'static str,
    },
    /// The primary keys differ.
    #[error("its primary key has different types or a different order")]
    Key,
    /// A column is missing or has an incompatible type.
    #[error("it has no column {column} of type {ty}")]
    Column {
        /// The column name.
        column: String,
        /// The column's type in the backup.
        ty: String,
    },
    /// The column ids differ, because columns were added in a different order or were dropped.
    #[error("its columns were added in a different order, or columns were dropped")]
    Numbers,
}

impl Table {
    /// Checks that rows written for the table `stored` mean the same in this table.
    ///
    /// # Errors
    /// [`SchemaMismatch`] with the first incompatibility.
    pub fn accepts_rows_of(&self, stored: &Self) -> Result<(), SchemaMismatch> {
        if self.conflict != stored.conflict {
            let (there, stored) = (self.conflict.name(), stored.conflict.name());
            return Err(SchemaMismatch::Conflict { there, stored });
        }
        let [key, stored_key]: [Vec<_>; 2] =
            [self, stored].map(|it| it.partition_key().chain(it.clustering_key()).collect());
        let takes =
            |own: &Column, it: &Column| own.kind == it.kind && own.ty.takes_values_of(&it.ty);
        if key.len() != stored_key.len()
            || !key.iter().zip(stored_key).all(|(own, it)| takes(own, it))
        {
            return Err(SchemaMismatch::Key);
        }
        for column in stored.statics().chain(stored.regular()) {
            match self.column(&column.name) {
                Some(own) if takes(own, column) => {
                    if own.id != column.id {
                        return Err(SchemaMismatch::Numbers);
                    }
                }
                _ => {
                    let (column, ty) = (column.name.clone(), column.ty.to_string());
                    return Err(SchemaMismatch::Column { column, ty });
                }
            }
        }
        // Leftover values of dropped columns must never appear as values of another column.
        let dropped: BTreeSet<_> = stored.dropped().collect();
        let is_clear =
            self.statics().chain(self.regular()).all(|column| !dropped.contains(&column.id));
        let is_behind = self.next_column >= stored.next_column;
        if is_clear && is_behind { Ok(()) } else { Err(SchemaMismatch::Numbers) }
    }

    /// Validates the table definition, which may have been read from a file.
    fn is_sound(&self) -> bool {
        let numbers: BTreeSet<_> = self.columns.iter().map(|column| column.id).collect();
        let names: BTreeSet<_> = self.columns.iter().map(|column| &column.name).collect();
        let has_number = |column: &Column| column.id.0 < self.next_column;
        let is_first = |column: &Column| column.kind == ColumnKind::Partition(0);
        self.columns.len() <= COLUMNS_MAX
            && self.next_column <= COLUMN_IDS_MAX
            && numbers.len() == self.columns.len()
            && names.len() == self.columns.len()
            && self.columns.iter().all(has_number)
            && self.columns.first().is_some_and(is_first)
    }
}

/// Recreates a table with a new table id, unless a compatible table already exists.
pub(super) fn restore(next: &mut ClusterMetadata, stored: &Table) -> Result<(), ChangeError> {
    let name = || (stored.keyspace.clone(), stored.name.clone());
    let id = TableId(next.schema.next_table);
    let Some(keyspace) = next.schema_mut().keyspaces.get_mut(&stored.keyspace) else {
        return Err(ChangeError::NoKeyspace { keyspace: stored.keyspace.clone() });
    };
    if let Some(there) = keyspace.tables.get(&stored.name) {
        let (keyspace, table) = name();
        let refused = |_| ChangeError::TableExists { keyspace, table };
        return there.accepts_rows_of(stored).map_err(refused);
    }
    if !stored.is_sound() {
        let (keyspace, table) = name();
        return Err(ChangeError::NoTable { keyspace, table });
    }
    keyspace.tables.insert(stored.name.clone(), Table { id, epoch: 0, ..stored.clone() });
    user_types::resolve_table(keyspace, &stored.name)?;
    next.schema_mut().next_table += 1;
    Ok(())
}

#[cfg(test)]
mod tests {
    use ring::Strategy;
    use ring::register::ChangeId;
    use types::CqlType;

    use super::super::{Alteration, MetadataChange};
    use super::*;
    use crate::testing::{create_table, founded, keyspace};

    /// A cluster with the table `app.t (k int PRIMARY KEY, v text)`, after `alterations`.
    fn cluster(alterations: &[Alteration]) -> ClusterMetadata {
        let strategy = Strategy::Simple { replication_factor: 1 };
        let keyspace = keyspace("app", strategy);
        let alter = |alteration: &Alteration| MetadataChange::AlterTable {
            keyspace: "app".to_owned(),
            name: "t".to_owned(),
            alteration: alteration.clone(),
            if_exists: false,
        };
        let made = [
            MetadataChange::CreateKeyspace { keyspace, if_not_exists: false },
            create_table(false),
        ];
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
    fn rows_are_accepted_only_by_a_compatible_table() {
        let plain = cluster(&[]);
        let wider = cluster(&[add("w", CqlType::Int)]);
        assert_eq!(table(&wider).accepts_rows_of(table(&plain)), Ok(()));
        let missing = SchemaMismatch::Column { column: "w".to_owned(), ty: "int".to_owned() };
        assert_eq!(table(&plain).accepts_rows_of(table(&wider)), Err(missing));
        let lww = Table { conflict: super::super::Conflict::Lww, ..table(&plain).clone() };
        assert!(matches!(lww.accepts_rows_of(table(&plain)), Err(SchemaMismatch::Conflict { .. })));
    }

    #[test]
    fn data_of_a_dropped_column_never_appears_in_another_column() {
        let dropped = cluster(&[add("w", CqlType::Int), drop("w")]);
        let (plain, other) = (cluster(&[]), cluster(&[add("x", CqlType::Int)]));
        for there in [&plain, &other] {
            assert_eq!(table(there).accepts_rows_of(table(&dropped)), Err(SchemaMismatch::Numbers));
        }
        assert_eq!(table(&dropped).accepts_rows_of(table(&plain)), Ok(()));
        let added_again = cluster(&[drop("v"), add("v", CqlType::Text)]);
        assert_eq!(
            table(&added_again).accepts_rows_of(table(&plain)),
            Err(SchemaMismatch::Numbers)
        );
    }
}
