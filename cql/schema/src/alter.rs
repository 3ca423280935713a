//! Changes of a table that is there: ALTER TABLE and TRUNCATE.
//!
//! Law: a number that a column or an epoch of a table had is never given to another, so what was
//! dropped or truncated cannot come back under an old name. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::CqlType;

use super::change::ChangeError;
use super::speculative::SpeculativeRetry;
use super::tables::{COLUMN_IDS_MAX, COLUMNS_MAX, Column, ColumnId, ColumnKind, Table};

/// What ALTER TABLE makes different.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Alteration {
    /// New columns outside the primary key, static or not.
    Add {
        /// Name, kind and type of each.
        columns: Vec<(String, ColumnKind, CqlType)>,
        /// Whether one that exists is no error.
        if_not_exists: bool,
    },
    /// Columns outside the primary key go, with all that rows have in them.
    Drop {
        /// Their names.
        columns: Vec<String>,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
    /// Columns of the primary key are called otherwise.
    Rename {
        /// Old and new names, one after the other.
        columns: Vec<(String, String)>,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
    /// Other options.
    Options(TableOptions),
}

/// The options that ALTER TABLE names; the others stay.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableOptions {
    /// The comment.
    pub comment: Option<String>,
    /// Whether stand-ins count.
    pub sloppy_quorum: Option<bool>,
    /// When reads ask one replica more.
    pub speculative_retry: Option<SpeculativeRetry>,
    /// How many seconds values live that are written without a TTL; 0: for ever.
    pub default_ttl: Option<u32>,
    /// Cassandra's other options, each as CQL writes its value.
    pub others: BTreeMap<String, String>,
}

impl Alteration {
    /// Makes the table different.
    ///
    /// # Errors
    /// [`ChangeError`]; the table may be half altered then, for the caller to throw away.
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
        let exists = ChangeError::ColumnExists { column: name.to_owned(), table: full_name(table) };
        return if if_not_exists { Ok(()) } else { Err(exists) };
    }
    if table.columns.len() >= COLUMNS_MAX {
        return Err(ChangeError::TooManyColumns { max: COLUMNS_MAX });
    }
    if table.next_column >= COLUMN_IDS_MAX {
        let (table, max) = (full_name(table), COLUMN_IDS_MAX);
        return Err(ChangeError::ColumnsUsedUp { table, max });
    }
    let column =
        Column { id: ColumnId(table.next_column), name: name.clone(), kind: *kind, ty: ty.clone() };
    table.next_column += 1;
    // The key stays in front, then static columns, then the others, both in the order of their names.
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
        return Err(ChangeError::ColumnNameTaken { from, to, table: full_name(table) });
    }
    to.clone_into(&mut table.columns[at].name);
    Ok(())
}

/// Where a column stands; none where a missing one is no error.
fn position(table: &Table, name: &str, if_exists: bool) -> Result<Option<usize>, ChangeError> {
    let found = table.columns.iter().position(|column| column.name == name);
    if found.is_none() && !if_exists {
        return Err(ChangeError::NoColumn { column: name.to_owned(), table: full_name(table) });
    }
    Ok(found)
}

/// Ends the epoch of the table that all its rows belong to, and begins another.
pub(super) fn truncate(table: &mut Table) -> Result<(), ChangeError> {
    let used_up = || ChangeError::TruncationsUsedUp { table: full_name(table) };
    table.epoch = table.epoch.checked_add(1).ok_or_else(used_up)?;
    Ok(())
}

fn full_name(table: &Table) -> String {
    format!("{}.{}", table.keyspace, table.name)
}
