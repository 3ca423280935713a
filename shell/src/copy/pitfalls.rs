//! Warns of valid text fields that probably do not mean what COPY FROM stores.

use super::csv::Field;
use super::options::Options;
use super::records::Records;
use crate::common::screen::warn;

/// The pitfalls that may still get their one warning for a file.
#[derive(Debug)]
pub(super) struct Pitfalls(Vec<Pitfall>);

#[derive(Debug)]
struct Pitfall {
    /// The option that says what the user means. With it there is no warning.
    option: &'static str,
    test: fn(&Field) -> bool,
    /// The warning, before and after the name of the column.
    warning: [&'static str; 2],
}

const ALL: [Pitfall; 2] = [
    Pitfall {
        option: "TRIM",
        test: |it| !it.is_quoted && (it.bytes.starts_with(b" ") || it.bytes.ends_with(b" ")),
        warning: [
            "the spaces around the text of column",
            "are imported too: WITH TRIM = true strips them, and TRIM = false keeps them",
        ],
    },
    Pitfall {
        option: "NULL",
        test: |it| it.is_marker("\\N"),
        warning: [
            "the \\N in column",
            "is read as text: WITH NULL = '\\N' reads it as null, and NULL = '' keeps it",
        ],
    },
];

impl Pitfalls {
    pub(super) fn new(options: &Options) -> Self {
        Self(ALL.into_iter().filter(|it| !options.is_given(it.option)).collect())
    }

    /// Warns of the pitfalls that occur first in these fields. `line` gives their line number.
    pub(super) fn check(&mut self, records: &Records, fields: &[Field], line: impl Fn() -> u64) {
        self.0.retain(|Pitfall { test, warning: [before, after], .. }| {
            let Some(column) = records.layout.text_column(fields, *test) else { return true };
            let place = format!("{}, line {}", records.input.name(), line());
            warn(&format!("{place}: {before} {column} {after} without this warning"));
            false
        });
    }
}
