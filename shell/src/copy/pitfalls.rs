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
    /// Whether the options leave open what the user means.
    is_open: fn(&Options) -> bool,
    test: fn(&Field) -> bool,
    /// The warning, before and after the name of the column.
    warning: [&'static str; 2],
}

const ALL: [Pitfall; 3] = [
    Pitfall {
        is_open: |options| !options.is_given("TRIM"),
        test: |it| !it.is_quoted && (it.bytes.starts_with(b" ") || it.bytes.ends_with(b" ")),
        warning: [
            "the spaces around the text of column",
            "are imported too: WITH TRIM = true strips them, and TRIM = false keeps them",
        ],
    },
    Pitfall {
        is_open: |options| !options.is_given("NULL"),
        test: |it| it.is_marker("\\N"),
        warning: [
            "the \\N in column",
            "is read as text: WITH NULL = '\\N' reads it as null, and NULL = '' keeps it",
        ],
    },
    // PostgreSQL and MySQL write this null beside escapes that no dialect of COPY has.
    Pitfall {
        is_open: |options| options.dialect.null == "\\N" && !options.is_given("DIALECT"),
        test: Field::has_sql_escape,
        warning: [
            "the escapes such as \\n in column",
            "are imported as they are: export the table as CSV, or set DIALECT to keep them",
        ],
    },
];

impl Pitfalls {
    pub(super) fn new(options: &Options) -> Self {
        Self(ALL.into_iter().filter(|it| (it.is_open)(options)).collect())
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
