//! JSON output, one object per row.

use std::fmt::Write as _;

use driver::Row;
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

/// Formats all columns of a row as an object. It builds no map, which would take most of the time.
pub fn json_object(row: &Row) -> String {
    let mut text = vec![b'{'];
    for (place, column) in row.columns().iter().enumerate() {
        text.extend((place > 0).then_some(b','));
        serde_json::to_writer(&mut text, &column.name).expect("writing to a Vec cannot fail");
        text.push(b':');
        let value = cell(&Cell::of(row, place));
        serde_json::to_writer(&mut text, &value).expect("writing to a Vec cannot fail");
    }
    text.push(b'}');
    String::from_utf8(text).expect("JSON is UTF-8")
}

fn cell(cell: &Cell) -> Json {
    match cell {
        Cell::Null => Json::Null,
        Cell::Value(value) | Cell::Sparse(value) => value.to_json(),
        Cell::Raw(bytes) => Value::Blob(bytes.clone()).to_json(),
    }
}
