//! Comma-separated values.

use std::borrow::Cow;

use types::Value;

use super::{Cell, Page};

/// Formats the rows of a page, preceded by the column names if `with_names` is set.
pub(super) fn lines(page: &Page, with_names: bool) -> String {
    let names = page.columns.iter().map(|column| quoted(&column.name).into_owned());
    let names = with_names.then(|| record(names));
    let rows = page.lines.iter().map(|line| record(line.cells.iter().map(field)));
    names.into_iter().chain(rows).collect()
}

fn record(fields: impl Iterator<Item = String>) -> String {
    fields.collect::<Vec<_>>().join(",") + "\n"
}

fn field(cell: &Cell) -> String {
    match cell {
        Cell::Null => String::new(),
        Cell::Value(value) => quoted(&value.plain().to_string()).into_owned(),
        Cell::Sparse(value) => quoted(&super::listed(value)).into_owned(),
        Cell::Raw(bytes) => Value::Blob(bytes.clone()).to_string(),
    }
}

/// Quotes a field if necessary. An empty string is quoted to distinguish it from null.
fn quoted(field: &str) -> Cow<'_, str> {
    if field.is_empty() || field.contains([',', '"', '\n', '\r']) {
        Cow::Owned(format!("\"{}\"", field.replace('"', "\"\"")))
    } else {
        Cow::Borrowed(field)
    }
}
