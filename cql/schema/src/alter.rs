//! Changes to an existing table: ALTER TABLE and TRUNCATE.
//!
//! Invariant: column ids and table epochs are never reused, so dropped or truncated data cannot
//! reappear under an old name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::CqlType;

use super::change::ChangeError;
use super::index_change::refuse_indexed;
use super::speculative::SpeculativeRetry;
use super::tables::{
    COLUMN_IDS_MAX, COLUMNS_MAX, COMPACT_STORAGE, Column, ColumnId, ColumnKind, Table,
};
use super::view_change::ViewChangeError;

/// The change that an ALTER TABLE statement makes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Alteration {
    /// Adds regular or static columns.
    Add {
        /// The name, kind and type of each column.
        columns: Vec<(String, ColumnKind, CqlType)>,
        /// Whether to skip columns that already exist instead of failing.
        if_not_exists: bool,
    },
    /// Drops regular or static columns, and with them their values in all rows.
    Drop {
        /// The column names.
        columns: Vec<String>,
        /// Whether to skip missing columns instead of failing.
        if_exists: bool,
    },
    /// Renames primary key columns.
    Rename {
        /// Pairs of old and new name, applied in order.
        columns: Vec<(String, String)>,
        /// Whether to skip missing columns instead of failing.
        if_exists: bool,
    },
    /// Changes table options.
    Options(TableOptions),
    /// Makes a table with COMPACT STORAGE a regular table with the same columns.
    DropCompactStorage,
}

/// The options that an ALTER TABLE statement sets. Unset options keep their values.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableOptions {
    /// The table comment.
    pub comment: Option<String>,
    /// Whether stand-ins count towards the consistency level.
    pub sloppy_quorum: Option<bool>,
    /// The speculative retry policy for reads.
    pub speculative_retry: Option<SpeculativeRetry>,
    /// The TTL in seconds of values written without one; 0 means no expiry.
    pub default_ttl: Option<u32>,
    /// Cassandra's other table options, with each value as CQL text.
    pub others: BTreeMap<String, String>,
}

impl Alteration {
    /// Applies the alteration to `table`.
    ///
    /// # Errors
    /// [`ChangeError`]. The table may then be partly altered, so the caller must discard it.
    pub(super) fn alter(&self, table: &mut Table) -> Result<(), ChangeError> {
        match self {
            Self::Add { columns, if_not_exists } => {
                columns.iter().try_for_each(|column| add(table, column, *if_not_exists))
            }
            Self::Drop { columns, if_exists } => {
                columns.iter().try_for_each(|name| drop(table, name, *if_exists))
            }
            Self::Rename { columns, if_exists } => {
                columns.iter().try_for_each(|(from, to)| rename(table, from, to, *if_exists))
            }
            Self::DropCompactStorage => {
                table.options.remove(COMPACT_STORAGE);
                Ok(())
            }
            Self::Options(options) => {
                options.alter(table);
                Ok(())
            }
        }
    }
}

impl TableOptions {
    fn alter(&self, table: &mut Table) {
        if let Some(comment) = &self.comment {
            table.comment.clone_from(comment);
        }
        table.sloppy_quorum = self.sloppy_quorum.unwrap_or(table.sloppy_quorum);
        table.speculative_retry = self.speculative_retry.unwrap_or(table.speculative_retry);
        table.default_ttl = self.default_ttl.unwrap_or(table.default_ttl);
        table.options.extend(self.others.clone());
    }
}

fn add(
    table: &mut Table,
    (name, kind, ty): &(String, ColumnKind, CqlType),
    if_not_exists: bool,
) -> Result<(), ChangeError> {
    if table.column(name).is_some() {
        let exists =
            ChangeError::ColumnExists { column: name.to_owned(), table: table.full_name() };
        return if if_not_exists { Ok(()) } else { Err(exists) };
    }
    if ty.is_counter() && !table.conflict.has_counters() {
        return Err(ChangeError::NoCounters { table: table.full_name() });
    }
    if table.columns.len() >= COLUMNS_MAX {
        return Err(ChangeError::TooManyColumns { max: COLUMNS_MAX });
    }
    if table.next_column >= COLUMN_IDS_MAX {
        let table = table.full_name();
        let max = COLUMN_IDS_MAX;
        return Err(ChangeError::ColumnsUsedUp { table, max });
    }
    let column =
        Column { id: ColumnId(table.next_column), name: name.clone(), kind: *kind, ty: ty.clone() };
    table.next_column += 1;
    // Column order: the primary key, then static columns by name, then regular columns by name.
    let place = |kind: ColumnKind| match kind {
        ColumnKind::Partition(_) | ColumnKind::Clustering(..) => 0,
        ColumnKind::Static => 1,
        ColumnKind::Regular => 2,
    };
    let own = (place(*kind), name);
    let at = table.columns.partition_point(|other| (place(other.kind), &other.name) < own);
    table.columns.insert(at, column);
    Ok(())
}

fn drop(table: &mut Table, name: &str, if_exists: bool) -> Result<(), ChangeError> {
    let Some(at) = position(table, name, if_exists)? else { return Ok(()) };
    if table.columns[at].kind.is_key() {
        return Err(ChangeError::KeyColumnDropped { column: name.to_owned() });
    }
    refuse_indexed(table, &table.columns[at], "drop")?;
    if !table.views.is_empty() {
        let (column, table) = (name.to_owned(), table.name.clone());
        return Err(ViewChangeError::ColumnDropped { column, table }.into());
    }
    // Without row markers, that would delete every row.
    if table.is_compact() && table.regular().count() == 1 {
        return Err(ChangeError::LastValueDropped);
    }
    table.columns.remove(at);
    Ok(())
}

fn rename(table: &mut Table, from: &str, to: &str, if_exists: bool) -> Result<(), ChangeError> {
    let Some(at) = position(table, from, if_exists)? else { return Ok(()) };
    if !table.columns[at].kind.is_key() {
        return Err(ChangeError::RegularColumnRenamed { column: from.to_owned() });
    }
    if table.column(to).is_some() {
        let (from, to) = (from.to_owned(), to.to_owned());
        return Err(ChangeError::ColumnNameTaken { from, to, table: table.full_name() });
    }
    refuse_indexed(table, &table.columns[at], "rename")?;
    to.clone_into(&mut table.columns[at].name);
    Ok(())
}

/// Returns the index of a column, or `None` if it is missing and `if_exists` is set.
fn position(table: &Table, name: &str, if_exists: bool) -> Result<Option<usize>, ChangeError> {
    let found = table.columns.iter().position(|column| column.name == name);
    if found.is_none() && !if_exists {
        return Err(ChangeError::NoColumn { column: name.to_owned(), table: table.full_name() });
    }
    Ok(found)
}

/// Increments the table epoch, which makes all existing rows obsolete.
pub(super) fn truncate(table: &mut Table) -> Result<(), ChangeError> {
    let used_up = || ChangeError::TruncationsUsedUp { table: table.full_name() };
    table.epoch = table.epoch.checked_add(1).ok_or_else(used_up)?;
    Ok(())
}
