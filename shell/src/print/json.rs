//! JSON output, one object per row.

use std::fmt::Write as _;

use serde_json::{Map, Value as Json};
use types::Value;

use super::{Cell, Page};

/// Formats each row of a page as one line. If columns share a name, the last one wins.
pub(super) fn lines(page: &Page) -> String {
    let object = |cells: &[Cell]| {
        let names = page.columns.iter().map(|column| column.name.clone());
        Json::Object(names.zip(cells.iter().map(cell)).collect::<Map<_, _>>())
    };
    let mut text = String::new();
    for line in &page.lines {
        writeln!(text, "{}", object(&line.cells)).expect("writing to a String cannot fail");
    }
    text
}

fn cell(cell: &Cell) -> Json {
    match cell {
        Cell::Null => Json::Null,
        Cell::Value(value) | Cell::Sparse(value) => value.to_json(),
        Cell::Raw(bytes) => Value::Blob(bytes.clone()).to_json(),
    }
}
