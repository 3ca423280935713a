//! A line for each column of each row.

use std::fmt::Write as _;

use super::{Ink, Page, harmless};

/// Formats the rows of a page. `before` is the number of rows on earlier pages.
pub(super) fn lines(page: &Page, before: u64, has_colours: bool) -> String {
    let names: Vec<_> = page.columns.iter().map(|column| harmless(&column.name)).collect();
    let width = names.iter().map(|name| name.chars().count()).max().unwrap_or(0);
    let mut text = String::new();
    for (number, line) in (before + 1..).zip(&page.lines) {
        let mark = line.mark().map(|mark| format!(" ({mark})")).unwrap_or_default();
        let head = format!("@ row {number}{mark}");
        writeln!(text, "{}", Ink::Head.painted(&head, has_colours))
            .expect("writing to a String cannot fail");
        for (name, cell) in names.iter().zip(&line.cells) {
            let plain = cell.plain();
            let value = Ink::of(cell).painted(&plain, has_colours);
            writeln!(text, " {name:width$} | {value}").expect("writing to a String cannot fail");
        }
    }
    text
}
