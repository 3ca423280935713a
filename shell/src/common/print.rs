//! Formats results: as a table, as JSON or CSV for programs, or vertically for wide rows.
//!
//! A [`Printer`] is fed page by page and never holds more than one.
//!
//! Invariant: values cannot inject terminal escape sequences, and only the printer emits colors.
//! Table and vertical output always escape control characters. JSON and CSV output escape them on a
//! terminal, and are exact otherwise.

mod csv;
mod ink;
mod json;
mod table;
mod vertical;
mod wrap;

use std::borrow::Cow;
use std::fmt;
use std::num::NonZeroU32;

use bytes::Bytes;
use driver::{Answer, Column, Row};
use types::{CqlType, Value};

pub(crate) use ink::Ink;
pub use json::json_object;
pub use table::Table;
pub use wrap::wrapped;

/// `1 row`, `2 rows`.
pub fn count_of_rows(count: u64) -> String {
    format!("{count} row{}", if count == 1 { "" } else { "s" })
}

/// Formats `part` as a percentage of `whole`, such as `33.3%`.
pub fn percentage(part: usize, whole: usize) -> String {
    let tenths = (part * 1_000 + whole / 2).checked_div(whole).unwrap_or(0);
    format!("{}.{}%", tenths / 10, tenths % 10)
}

/// Returns a value as text, which is empty for null and for a column that the row lacks.
pub(crate) fn text_of(row: &Row, column: &str) -> String {
    row.find(column).ok().flatten().map(|value| value.plain().to_string()).unwrap_or_default()
}

/// How results are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Aligned columns.
    Table,
    /// One JSON object per row, one per line.
    Json,
    /// CSV with a header (RFC 4180). Null is an empty field, and an empty string is "".
    Csv,
    /// One line per column.
    Vertical,
}

/// When to print tables vertically (one line per column).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expand {
    /// When they are too wide for the screen.
    Auto,
    /// Always.
    On,
    /// Never.
    Off,
}

/// Display settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DisplayOptions {
    /// Whether the output goes to a terminal.
    pub(crate) is_terminal: bool,
    /// The screen width in characters, if there is a screen.
    pub(crate) width: Option<usize>,
    /// Whether values are colored by type.
    pub(crate) has_colours: bool,
    /// When to print tables vertically.
    pub(crate) expand: Expand,
}

#[cfg(test)]
impl DisplayOptions {
    /// The settings for non-terminal output.
    pub(crate) const PLAIN: Self =
        Self { is_terminal: false, width: None, has_colours: false, expand: Expand::Auto };
}

/// Rows that are to be printed.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Page {
    pub(crate) columns: Vec<Column>,
    pub(crate) lines: Vec<Line>,
}

/// One row.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Line {
    pub(crate) cells: Vec<Cell>,
    /// Which sibling this is, if the row has several versions.
    pub(crate) sibling: Option<Sibling>,
}

/// One version of several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sibling {
    /// Which one it is, counted from 1.
    pub(crate) number: NonZeroU32,
    /// How many there are.
    pub(crate) count: NonZeroU32,
    /// When it was written, in microseconds since 1970, if that is known.
    pub(crate) written_us: Option<i64>,
    /// The node that wrote it, if that is known.
    pub(crate) writer: Option<String>,
}

impl fmt::Display for Sibling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count.get() {
            1 => f.write_str("only version")?,
            count => write!(f, "sibling {} of {count}", self.number)?,
        }
        if let Some(us) = self.written_us {
            write!(f, ", written {}", Value::Timestamp(us / 1_000).plain())?;
        }
        match &self.writer {
            Some(node) => write!(f, " at {node}"),
            None => Ok(()),
        }
    }
}

/// One value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Cell {
    Null,
    Value(Value),
    /// A list with null elements, represented as a tuple. `ttl()` of a collection returns these.
    Sparse(Value),
    /// Bytes that have an unsupported type or are invalid for their type.
    Raw(Bytes),
}

impl Page {
    /// Takes the first `width` columns of all rows of a result.
    pub(crate) fn of(answer: &Answer, width: usize) -> Self {
        let lines = answer.rows.iter().map(|row| Line::of(row, width, None)).collect();
        Self { columns: answer.columns.iter().take(width).cloned().collect(), lines }
    }

    /// Makes a page of values that the shell has computed.
    pub(crate) fn computed<const N: usize>(
        columns: [(&str, CqlType); N],
        rows: impl IntoIterator<Item = [Option<Value>; N]>,
    ) -> Self {
        let columns =
            columns.map(|(name, kind)| Column { name: name.to_owned(), kind: Some(kind) });
        let line = |values: [Option<Value>; N]| Line {
            cells: values.map(|value| value.map_or(Cell::Null, Cell::Value)).into(),
            sibling: None,
        };
        Self { columns: columns.into(), lines: rows.into_iter().map(line).collect() }
    }

    pub(crate) fn has_siblings(&self) -> bool {
        self.lines.iter().any(|line| line.sibling.is_some())
    }
}

impl Line {
    /// The first `width` values of a row.
    pub(crate) fn of(row: &Row, width: usize, sibling: Option<Sibling>) -> Self {
        Self { cells: (0..width).map(|place| Cell::of(row, place)).collect(), sibling }
    }

    /// Whether any value contains the text. The match is case-sensitive only if the text has upper
    /// case.
    pub(crate) fn contains(&self, text: &str) -> bool {
        let is_exact = text.contains(char::is_uppercase);
        self.cells.iter().map(Cell::plain).any(|value| {
            if is_exact { value.contains(text) } else { value.to_lowercase().contains(text) }
        })
    }

    /// Returns a label such as `sibling 1 of 2`, if the row has several versions.
    fn mark(&self) -> Option<String> {
        self.sibling.as_ref().map(Sibling::to_string)
    }
}

impl Cell {
    fn of(row: &Row, place: usize) -> Self {
        match (row.value(place), row.raw(place)) {
            (Ok(Some(value)), _) => Self::Value(value),
            (Err(_), Some(bytes)) => {
                let kind = row.columns()[place].kind.as_ref();
                let list = kind.and_then(|kind| sparse(kind, bytes));
                list.map_or_else(|| Self::Raw(bytes.clone()), Self::Sparse)
            }
            _ => Self::Null,
        }
    }

    /// Formats the value for display, with control characters escaped.
    fn plain(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Value(value) => harmless(&value.plain().to_string()).into_owned(),
            Self::Sparse(value) => harmless(&listed(value)).into_owned(),
            Self::Raw(bytes) => Value::Blob(bytes.clone()).to_string(),
        }
    }
}

/// Decodes a list with nulls. After its length prefix, it has the encoding of a tuple.
fn sparse(kind: &CqlType, bytes: &[u8]) -> Option<Value> {
    let CqlType::List(of) = kind.thawed() else { return None };
    let (count, elements) = bytes.split_first_chunk::<4>()?;
    let count = usize::try_from(i32::from_be_bytes(*count)).ok()?;
    let is_possible = count <= elements.len() / size_of::<i32>();
    let kind = is_possible.then(|| CqlType::Tuple(vec![CqlType::clone(of); count]))?;
    Value::decode(&kind, elements).ok()
}

/// Formats a sparse list in CQL list syntax.
fn listed(tuple: &Value) -> String {
    let text = tuple.to_string();
    let elements = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    format!("[{}]", elements.unwrap_or(&text))
}

/// Escapes control characters, such as a line feed as `\n` and ESC as `\u{1b}`.
fn harmless(text: &str) -> Cow<'_, str> {
    spelt(text, char::is_control, escaped)
}

/// Escapes control characters other than line feeds and tabs.
pub fn harmless_lines(text: &str) -> Cow<'_, str> {
    spelt(text, |char| char.is_control() && !matches!(char, '\n' | '\t'), escaped)
}

/// Escapes the control characters that JSON allows inside strings: DEL and the C1 controls.
pub fn harmless_json(lines: &str) -> Cow<'_, str> {
    spelt(
        lines,
        |char| char.is_control() && char != '\n',
        |char| format!("\\u{:04x}", u32::from(char)),
    )
}

fn escaped(char: char) -> String {
    char.escape_default().to_string()
}

fn spelt(text: &str, is_spelt: impl Fn(char) -> bool, escape: fn(char) -> String) -> Cow<'_, str> {
    if !text.contains(&is_spelt) {
        return Cow::Borrowed(text);
    }
    let spell = |char: char| {
        if is_spelt(char) { escape(char) } else { char.to_string() }
    };
    Cow::Owned(text.chars().map(spell).collect())
}

/// Whether the column is numeric, and so is right-aligned.
fn is_number(column: &Column) -> bool {
    column.kind.as_ref().is_some_and(CqlType::is_number)
}

/// Prints the pages of one result.
#[derive(Debug)]
pub(crate) struct Printer {
    format: Format,
    look: DisplayOptions,
    /// Whether the rows turned out to be too wide for the screen.
    is_wide: bool,
    /// How many pages have been printed.
    pages: u64,
    /// How many rows have been printed or skipped.
    rows: u64,
    /// The widths of the columns so far, if all pages continue one table.
    widths: Option<Vec<usize>>,
}

impl Printer {
    /// A printer that has printed nothing.
    pub(crate) fn new(format: Format, look: DisplayOptions) -> Self {
        Self { format, look, is_wide: false, pages: 0, rows: 0, widths: None }
    }

    /// A printer whose pages continue one table, under one header.
    pub(crate) fn continuous(format: Format, look: DisplayOptions) -> Self {
        Self { widths: Some(Vec::new()), ..Self::new(format, look) }
    }

    /// Formats the next page as complete lines.
    pub(crate) fn page(&mut self, page: &Page) -> String {
        let text = match self.format {
            Format::Table => self.table(page),
            Format::Json if self.look.is_terminal => harmless_json(&json::lines(page)).into_owned(),
            Format::Json => json::lines(page),
            Format::Csv if self.look.is_terminal => {
                harmless_lines(&csv::lines(page, self.pages == 0)).into_owned()
            }
            Format::Csv => csv::lines(page, self.pages == 0),
            Format::Vertical => vertical::lines(page, self.rows, self.look.has_colours),
        };
        self.pages += 1;
        self.rows += page.lines.len() as u64;
        text
    }

    /// Formats a page as a table, or vertically if it does not fit or EXPAND is on.
    fn table(&mut self, page: &Page) -> String {
        // Print nothing for an empty page after the first.
        if self.pages > 0 && page.lines.is_empty() {
            return String::new();
        }
        let is_vertical = self.is_wide || self.look.expand == Expand::On;
        // An empty result is always a table, so that it shows the column names.
        if !is_vertical || page.lines.is_empty() {
            let text = match &mut self.widths {
                Some(widths) => table::continued(page, self.look, widths),
                None => table::rows(page, self.look),
            };
            match text {
                Some(text) => return text,
                None => self.is_wide = true,
            }
        }
        vertical::lines(page, self.rows, self.look.has_colours)
    }

    /// Whether there was a result to print.
    pub(crate) fn is_begun(&self) -> bool {
        self.pages > 0
    }

    /// Counts rows that are skipped.
    pub(crate) fn pass(&mut self, rows: u64) {
        self.rows += rows;
    }

    /// Returns the number of rows so far.
    pub(crate) fn rows(&self) -> u64 {
        self.rows
    }
}

/// Makes a row from the name, the type and the value of each column.
#[cfg(test)]
pub(crate) fn row_of(cells: &[(&str, CqlType, Value)]) -> Row {
    let columns = cells.iter().map(|it| Column { name: it.0.to_owned(), kind: Some(it.1.clone()) });
    let values = cells.iter().map(|(_, kind, value)| Some(value.encode(kind).unwrap().into()));
    Row::new(columns.collect(), values.collect())
}

#[cfg(test)]
mod tests;
