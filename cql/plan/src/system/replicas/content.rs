//! Describes one stored copy of a row as text of bounded size.

use repair::cells::Row;
use repair::version::{CellContent, MergeCell, Siblings, Version};
use schema::{Column, RowCopy, Table};
use sql::Name;
use types::{CqlType, Value};

use crate::answer::assembled;
use crate::project::is_collection;
use crate::writers::Writers;

/// The most versions, cells and version vector entries that a copy shows of each.
const ENTRIES_MAX: usize = 100;
/// A larger value is shown by its size.
const VALUE_BYTES_MAX: usize = 4 << 10;
/// The text of a version or a cell is cut after this many characters.
const TEXT_CHARS_MAX: usize = 300;

/// What one node stores of a row.
#[derive(Debug, Clone, Default)]
pub struct CopyContent {
    /// The entries of the version vector, in a siblings table or a merge table.
    pub version_vector: Vec<String>,
    /// The versions, newest first. In a merge table, each is one cell.
    pub versions: Vec<CopyEntry>,
    /// The columns that have cells, in a last-write-wins table.
    pub cells: Vec<CopyEntry>,
    /// The time of the row's last deletion, in microseconds since the Unix epoch.
    pub deleted_us: Option<i64>,
    /// The number of entries that the lists leave out.
    pub omitted: usize,
}

/// A version of a row, or the cells of one column.
#[derive(Debug, Clone)]
pub struct CopyEntry {
    /// The version's dot, or the column's name.
    pub name: String,
    /// The write time, in microseconds since the Unix epoch. For a collection it is the newest.
    pub written_us: i64,
    /// The version's columns, or the column's value, in CQL syntax.
    pub value: String,
}

impl CopyContent {
    pub(super) fn of(table: &Table, row: &RowCopy, writers: &Writers, now_us: i64) -> Self {
        match row {
            RowCopy::Siblings(row) => Self::of_siblings(table, row, writers, now_us),
            RowCopy::Folded(row) => Self::of_siblings(table, &row.stored, writers, now_us),
            RowCopy::Cells(row) => Self::of_cells(table, row, now_us),
        }
    }

    fn of_siblings(table: &Table, row: &Siblings, writers: &Writers, now_us: i64) -> Self {
        let mut versions: Vec<&Version> =
            row.versions().iter().filter(|it| !it.is_order_record()).collect();
        versions.sort_by_key(|version| std::cmp::Reverse(version.write_time));
        let mut version_vector = writers.dots(row.vector());
        let omitted = beyond_limit(versions.len()) + beyond_limit(version_vector.len());
        version_vector.truncate(ENTRIES_MAX);
        let entry = |version: &Version| CopyEntry {
            name: writers.dot(version.dot),
            written_us: version.write_time,
            value: match version.cell() {
                Some(cell) => cut(cell_text(table, &cell, writers, now_us)),
                None if table.conflict.is_merge() && version.is_living(now_us) => {
                    "(row marker)".to_owned()
                }
                None => columns_text(table, version, now_us),
            },
        };
        Self {
            version_vector,
            versions: versions.into_iter().take(ENTRIES_MAX).map(entry).collect(),
            cells: Vec::new(),
            deleted_us: Some(row.removed_at()).filter(|at| *at > 0),
            omitted,
        }
    }

    fn of_cells(table: &Table, row: &Row, now_us: i64) -> Self {
        let columns: Vec<(&Column, i64)> = stored_columns(table)
            .filter_map(|column| Some((column, row.written_at(column.id.0)?)))
            .collect();
        let entry = |&(column, written_us): &(&Column, i64)| {
            let value = if is_collection(&column.ty) {
                assembled(&column.ty, row, column.id.0, now_us)
            } else {
                row.cell(column.id.0, now_us).and_then(|cell| cell.value.as_deref()).map(Vec::from)
            };
            let value = value.map_or_else(|| "null".to_owned(), |it| value_text(&column.ty, &it));
            CopyEntry { name: Name::new(&column.name).to_string(), written_us, value: cut(value) }
        };
        Self {
            cells: columns.iter().take(ENTRIES_MAX).map(entry).collect(),
            deleted_us: row.deletion(),
            omitted: beyond_limit(columns.len()),
            ..Self::default()
        }
    }
}

fn stored_columns(table: &Table) -> impl Iterator<Item = &Column> {
    table.columns.iter().filter(|column| !column.kind.is_key())
}

fn beyond_limit(entries: usize) -> usize {
    entries.saturating_sub(ENTRIES_MAX)
}

/// Formats the live columns of a version as assignments.
fn columns_text(table: &Table, version: &Version, now_us: i64) -> String {
    if !version.is_living(now_us) {
        return "(expired)".to_owned();
    }
    let assignments = version.columns.living(now_us).filter_map(|stored| {
        let column = stored_columns(table).find(|column| column.id.0 == stored.id)?;
        Some(format!("{} = {}", Name::new(&column.name), value_text(&column.ty, stored.value)))
    });
    // An assignment has more than four characters, so further ones would be cut anyway.
    cut(assignments.take(TEXT_CHARS_MAX / 4).collect::<Vec<_>>().join(", "))
}

/// Formats a cell of a merge table as the assignment that writes it.
fn cell_text(table: &Table, cell: &MergeCell<'_>, writers: &Writers, now_us: i64) -> String {
    let Some(column) = stored_columns(table).find(|column| column.id.0 == cell.column) else {
        return "(dropped column)".to_owned();
    };
    let name = Name::new(&column.name);
    match cell.content {
        CellContent::Null => format!("{name} = null"),
        CellContent::Shard { total } => format!("{name} += {total}"),
        CellContent::Reset { shard, total } => {
            format!("{name} -= {total} (deleted up to {})", writers.dot(shard))
        }
        _ if cell.expiry.is_over(now_us) => format!("{name} (expired)"),
        CellContent::Value(value) => format!("{name} = {}", value_text(&column.ty, value)),
        CellContent::Element { path, value } => match &column.ty {
            CqlType::Set(of) => format!("{name} += {{{}}}", value_text(of, path)),
            CqlType::List(of) => format!("{name} += [{}]", value_text(of, value)),
            CqlType::Map(key, of) => {
                format!("{name}[{}] = {}", value_text(key, path), value_text(of, value))
            }
            kind => format!("{name}.{}", field_text(kind, path, value).unwrap_or_default()),
        },
    }
}

fn field_text(kind: &CqlType, path: &[u8], value: &[u8]) -> Option<String> {
    let CqlType::User(user) = kind else { return None };
    let (name, kind) = user.fields().nth(u16::from_be_bytes(path.try_into().ok()?).into())?;
    Some(format!("{} = {}", Name::new(name), value_text(kind, value)))
}

fn value_text(kind: &CqlType, bytes: &[u8]) -> String {
    let value = (bytes.len() <= VALUE_BYTES_MAX).then(|| Value::decode(kind, bytes).ok());
    value.flatten().map_or_else(|| format!("({} bytes)", bytes.len()), |value| value.to_string())
}

fn cut(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
        text.replace_range(end.., "…");
    }
    text
}
