//! Reads when a row expires, and all of its values for a renewal.
//!
//! The static columns count as a row of their own, which has no marker.

use bytes::Bytes;
use scylla::cluster::metadata::{self, ColumnKind};
use types::{Consistency, CqlType};

use super::RowEditor;
use super::layout::{Layout, StoredRow, number};
use super::write::Expiry;
use crate::kind::{is_counter, known};
use crate::table::cells::Cells;
use crate::table::statements::quote;
use crate::{Context, TableError};

/// The node's clock decides about expiries, never the client's.
const CLOCK_SELECTORS: [&str; 2] = ["current_timestamp()", "expiry()"];
/// How many selectors a snapshot has for each column.
const COLUMN_WIDTH: usize = 3;

/// The regular or the static columns of a row, including those that the Rust type omits.
pub(super) struct Snapshot {
    pub(super) row: StoredRow,
    pub(super) columns: Vec<StoredColumn>,
    /// `None` if the row is missing.
    pub(super) expiry: Option<Expiry>,
}

/// One column of a [`Snapshot`].
pub(super) struct StoredColumn {
    pub(super) name: String,
    pub(super) kind: CqlType,
    /// One for each sibling, newest first.
    pub(super) values: Cells,
    /// The result of `writetime()`.
    pub(super) write_times: Option<Bytes>,
    /// `None` if the column is null.
    pub(super) expiry: Option<Expiry>,
}

/// Returns the selectors that [`now_ms`], [`row_expiry`] and [`column_expiry`] need.
pub(super) fn expiry_selectors(layout: &Layout) -> Vec<String> {
    let mut selectors = CLOCK_SELECTORS.map(str::to_owned).to_vec();
    selectors.extend(layout.statics.iter().flat_map(|name| column_selectors(name)));
    selectors
}

/// Returns the time of the read.
pub(super) fn now_ms(row: &StoredRow) -> Option<i64> {
    number(row.extras.first()?[0].as_ref())
}

/// Returns the latest expiry among the versions, or `None` if the row is missing.
pub(super) fn row_expiry(row: &StoredRow) -> Option<Expiry> {
    row.extras.iter().filter(|_| row.is_live).map(|cells| expiry(cells[1].as_ref())).max()
}

/// Returns the latest expiry of the static values, or `None` if there is none.
pub(super) fn static_expiry(row: &StoredRow, layout: &Layout) -> Option<Expiry> {
    (0..layout.statics.len()).filter_map(|place| column_expiry(row, place)).max()
}

impl RowEditor<'_> {
    /// Reads a state that includes `since`, with the columns that the table has now.
    pub(super) async fn snapshot(
        &mut self,
        is_static: bool,
        since: Option<&Context>,
        level: Option<Consistency>,
    ) -> Result<Snapshot, TableError> {
        let columns = self.current_columns(is_static).await?;
        self.snapshot_of(columns, is_static, since, level).await
    }

    /// Like [`Self::snapshot`], with these columns.
    pub(super) async fn snapshot_of(
        &mut self,
        columns: Vec<(String, CqlType)>,
        is_static: bool,
        since: Option<&Context>,
        level: Option<Consistency>,
    ) -> Result<Snapshot, TableError> {
        let mut selectors = CLOCK_SELECTORS.map(str::to_owned).to_vec();
        selectors.extend(columns.iter().flat_map(|(name, _)| column_selectors(name)));
        let row = self.fetch(since, level, &selectors).await?;
        if row.is_incomplete {
            return Err(self.unavailable("ttl() needs the whole row"));
        }
        let column = |(place, (name, kind))| StoredColumn {
            name,
            kind,
            values: row.extras.iter().map(|extra| column_cells(extra, place)[0].clone()).collect(),
            write_times: column_cells(&row.extras[0], place)[2].clone(),
            expiry: column_expiry(&row, place),
        };
        let columns: Vec<_> = columns.into_iter().enumerate().map(column).collect();
        let expiry = if is_static {
            columns.iter().filter_map(|column| column.expiry).max()
        } else {
            row_expiry(&row)
        };
        Ok(Snapshot { row, columns, expiry })
    }

    /// Returns the regular or the static columns by name. A renewal would lose one that it misses.
    pub(super) async fn current_columns(
        &self,
        is_static: bool,
    ) -> Result<Vec<(String, CqlType)>, TableError> {
        let session = self.row.session;
        let refreshed = Box::pin(session.remembered().refresh_if_outdated(session)).await;
        refreshed.map_err(|error| self.row.read_failed(error))?;
        self.known_columns(is_static)
    }

    /// Like [`Self::current_columns`], from the session's metadata.
    pub(super) fn known_columns(
        &self,
        is_static: bool,
    ) -> Result<Vec<(String, CqlType)>, TableError> {
        let session = self.row.session;
        let wanted = if is_static { ColumnKind::Static } else { ColumnKind::Regular };
        let columns = |table: &metadata::Table| -> Option<Vec<_>> {
            if table.columns.values().any(|column| is_counter(&column.typ)) {
                return None;
            }
            let columns = table.columns.iter().filter(|(_, column)| column.kind == wanted);
            columns.map(|(name, column)| Some((name.clone(), known(&column.typ)?))).collect()
        };
        let name = self.row.statements.shape.key[0].table_spec();
        let columns = session.with_table(name.ks_name(), name.table_name(), columns);
        let no_table = || TableError::NoTable { table: self.row.statements.table.clone() };
        let mut columns = columns.ok_or_else(no_table)?.ok_or_else(|| {
            self.row.refused("ttl() cannot renew a row of a table with counters: omit ttl()")
        })?;
        columns.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(columns)
    }
}

fn column_selectors(name: &str) -> [String; COLUMN_WIDTH] {
    let name = quote(name);
    [name.clone(), format!("expiry({name})"), format!("writetime({name})")]
}

fn column_cells(extras: &Cells, place: usize) -> &[Option<Bytes>] {
    &extras[CLOCK_SELECTORS.len() + place * COLUMN_WIDTH..][..COLUMN_WIDTH]
}

fn column_expiry(row: &StoredRow, place: usize) -> Option<Expiry> {
    let versions = row.extras.iter().map(|extras| column_cells(extras, place));
    versions.filter(|cells| cells[0].is_some()).map(|cells| expiry(cells[1].as_ref())).max()
}

fn expiry(cell: Option<&Bytes>) -> Expiry {
    number(cell).map_or(Expiry::Never, Expiry::At)
}
