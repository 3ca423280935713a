//! Determines the columns of an input file, from the COPY command or else from the header line.

use super::CopyError;
use super::csv::Field;
use super::form::CopyCommand;
use super::input::Input;
use super::options::{FileFormat, Options};
use super::record::Layout;
use crate::common::print::harmless_lines;
use crate::common::screen::note;
use crate::common::table::Table;

/// Common field delimiters.
const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];

/// How many characters of an unknown name an error shows.
const SHOWN_CHARS_MAX: usize = 2_000;

/// Reads the header, if any. Returns the file's layout and how many of the next rows to skip.
///
/// SKIPROWS normally counts data rows, as in cqlsh. If the first line is not a valid header, it
/// counts the lines above the header instead.
pub(super) async fn layout(
    copy: &CopyCommand,
    table: &Table,
    input: &mut Input,
) -> Result<(Layout, u64), CopyError> {
    let mut options = copy.options.clone();
    let has_header = options.has_header && options.format == FileFormat::Csv;
    let skipped = options.skip_rows;
    if !has_header {
        let layout = named(&options, copy, table)?;
        if options.format == FileFormat::Csv && copy.columns.is_empty() {
            let names: Vec<_> = table.columns.iter().map(|column| &*column.name).collect();
            note(&harmless_lines(&format!(
                "assuming the columns ({}): for another order, list them after the table's name",
                names.join(", ")
            )));
        }
        // Only a regular file can be read ahead without waiting.
        let may_have = options.format == FileFormat::Csv && !options.is_given("HEADER");
        if may_have && skipped == 0 && input.len().is_some() {
            let first = input.peek(&layout).await?.unwrap_or_default().1;
            if is_permutation(&meant(&first, table, &options), &layout) {
                note(
                    "warning: the first line has the column names, but is read as a row: use \
                     WITH HEADER = true",
                );
            }
        }
        return Ok((layout, skipped));
    }
    let mut header = input.header(&Layout::new(&options, Vec::new())).await?;
    if let Some(delimiter) = declared(&header.text) {
        options.dialect.delimiter = delimiter;
        header = input.header(&Layout::new(&options, Vec::new())).await?;
    }
    if !copy.columns.is_empty() {
        let (layout, names) =
            (named(&options, copy, table)?, meant(&header.fields, table, &options));
        if is_permutation(&names, &layout) && !layout.names().eq(&names) {
            note(
                "warning: the header has the columns in another order than the command, whose \
                 order is used: omit the column list to use the header",
            );
        }
        return Ok((layout, skipped));
    }
    let mut first_error = None;
    for above in 0..=skipped {
        let names = meant(&header.fields, table, &options);
        match Layout::of_names(&options, table, &names) {
            Ok(layout) => return Ok((layout, if above == 0 { skipped } else { 0 })),
            Err(CopyError::NoColumn { column, .. }) => {
                first_error.get_or_insert_with(|| not_a_header(&names, &column, table));
            }
            Err(error) => return Err(error),
        }
        if above < skipped {
            match input.header(&Layout::new(&options, Vec::new())).await {
                Ok(next) => header = next,
                Err(CopyError::NoHeader { .. }) => break,
                Err(error) => return Err(error),
            }
        }
    }
    Err(first_error.expect("the first line was looked at"))
}

/// Returns the column names that the fields of a header mean.
fn meant(fields: &[Field], table: &Table, options: &Options) -> Vec<String> {
    let name = |field: &Field| {
        let text = String::from_utf8_lossy(&field.bytes);
        table.meant(options.dialect.unwrapped(&text).as_deref().unwrap_or(&text))
    };
    fields.iter().map(name).collect()
}

/// Whether these are the names of the layout's columns, in any order.
fn is_permutation(names: &[String], layout: &Layout) -> bool {
    names.len() == layout.width() && layout.names().all(|name| names.iter().any(|it| it == name))
}

/// Builds the error for a first line that contains the unknown name `column`.
fn not_a_header(names: &[String], column: &str, table: &Table) -> CopyError {
    let column: String = column.chars().take(SHOWN_CHARS_MAX).collect();
    // Spreadsheets choose the delimiter by locale and do not record it in the file.
    let found = column.chars().find(|char| DELIMITERS.contains(char)).filter(|_| names.len() == 1);
    if let Some(found) = found {
        return CopyError::Delimiter { header: column, found };
    }
    let columns = table.columns.iter().map(|it| &*it.name).collect::<Vec<_>>().join(", ");
    CopyError::Header { column, table: table.shown(), columns }
}

/// The layout of the columns that the statement names.
fn named(options: &Options, copy: &CopyCommand, table: &Table) -> Result<Layout, CopyError> {
    let columns = table.named(&copy.columns)?;
    if options.skip_columns.is_empty() {
        return Ok(Layout::new(options, columns));
    }
    let mut names: Vec<String> = columns.into_iter().map(|column| column.name).collect();
    names.extend(options.siblings.then(|| "context()".to_owned()));
    Layout::of_names(options, table, &names)
}

/// Parses a spreadsheet delimiter declaration such as `sep=;`.
fn declared(line: &[u8]) -> Option<u8> {
    match line.trim_ascii_end().strip_prefix(b"sep=") {
        Some([delimiter]) => Some(*delimiter),
        _ => None,
    }
}
