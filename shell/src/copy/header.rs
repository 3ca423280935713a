//! Determines the layout of an input file: its delimiter, its header and the order of its columns.
//!
//! The table's columns decide. A header is a line of column names that includes the key, and the
//! delimiter is the one that splits it so. Without a header, the delimiter is the one that gives
//! the rows the right number of fields.
//!
//! Invariant: a line that may be a row is skipped only if `HEADER` or `SKIPROWS` says so.

mod order;
mod sample;
mod spaces;

use super::CopyError;
use super::form::CopyCommand;
use super::input::{Input, Record, line_ends};
use super::options::{FileFormat, Options};
use super::record::Layout;
use crate::common::print::harmless_lines;
use crate::common::table::Table;
use sample::{Line, Reading};

/// The delimiters that need no option, in order of preference.
const DELIMITERS: [u8; 4] = *b",;\t|";
/// In how many lines a header is sought, besides those of SKIPROWS.
const LINES_SOUGHT: usize = 20;
/// How many of the lines of SKIPROWS are examined.
const SKIPPED_SOUGHT_MAX: u64 = 1_000;
/// How many characters of an unknown name an error shows.
const SHOWN_CHARS_MAX: usize = 2_000;

/// Why the columns of a file are not known.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("the file is empty, so it has no header")]
    Missing,
    #[error(
        "the header has '{column}', which is not a column of {table}: expected names from \
         {columns}; SKIPCOLS = '{}' skips it",
        column.replace('\'', "''")
    )]
    UnknownName { column: String, table: String, columns: String },
    #[error(
        "no header with the key of {table} was found, and this line has '{column}', which is not \
         a column: expected names from {columns}; list the file's columns after the table's name, \
         or set DELIMITER or SKIPROWS"
    )]
    NotFound { column: String, table: String, columns: String },
    #[error(
        "this line may be a header or a row: use WITH HEADER = true to import only the lines \
         below it, or HEADER = false to import every line"
    )]
    Ambiguous,
    #[error(
        "this line may be a row, but a later one looks like a header: use WITH HEADER = true AND \
         SKIPROWS = {lines} to import only the lines below that one, or HEADER = false AND \
         SKIPROWS = 1 to skip only the first line"
    )]
    RowAbove { lines: u64 },
    #[error(
        "the header has column {column} in another place than the command: omit the column list \
         to follow the header, or use WITH HEADER = false AND SKIPROWS = {lines} to follow the list"
    )]
    Reordered { column: String, lines: usize },
    #[error(
        "a delimiter has no space after it, unlike those above, whose spaces were dropped: use \
         WITH TRIM = true to drop such spaces, or TRIM = false to keep them"
    )]
    Spaces,
    #[error(
        "this line is a second header that differs from the first: import each part as a file of \
         its own, or quote a value if the line is a row"
    )]
    Second,
    #[error(
        "the commas may be delimiters or part of numbers: use WITH DELIMITER = ',' or \
         DELIMITER = '{}'",
        other.escape_ascii()
    )]
    Commas { other: u8 },
}

/// Reads the header, if any. Returns the file's layout and how many of the next rows to skip.
pub(super) async fn layout(
    copy: &CopyCommand,
    table: &Table,
    input: &mut Input,
) -> Result<(Layout, u64), CopyError> {
    let listed = listed(&copy.options, copy, table)?;
    if copy.options.format != FileFormat::Csv {
        return Ok((listed, copy.options.skip_rows));
    }
    let mut search = Search { copy, table, readings: Vec::new() };
    search.read(input, &listed).await?;
    let (reading, place) = search.choose(input)?;
    let mut layout = reading.layout.clone();
    let mut skipped = copy.options.skip_rows;
    let mut lines = &reading.lines[reading.lines.len().min(search.skipped())..];
    let mut header = None;
    if let Some(place) = place {
        let line = &reading.lines[place];
        layout = search.layout_of(reading, place, input)?;
        if copy.options.has_header {
            search.check_titles(line, &layout, input)?;
        }
        (header, lines) = (Some(line), &reading.lines[place + 1..]);
        // A user who counts the titles also counts the blank lines among them.
        let counted = number(line, input) - u64::from(copy.options.has_header);
        let skips_only_titles = place > 0 && skipped <= counted;
        // Without HEADER, a header among the lines of SKIPROWS is skipped as one of them.
        if copy.options.has_header || place >= search.skipped() || skips_only_titles {
            skipped = if skips_only_titles { 0 } else { search.skipped_below(place) };
            if line.names > 1 {
                layout.skip_repeats_of(line.text(input));
            }
            input.skip(line.end);
        }
    }
    layout.fit_trailing_delimiters(lines.iter().map(|line| &*line.fields));
    let examined = header.into_iter().chain(lines).map(|line| &*line.fields);
    spaces::decide(&mut layout, examined, input).await?;
    if header.is_none() && copy.columns.is_empty() {
        order::confirm(copy, &layout, lines.first().map(|line| &*line.fields)).await?;
    }
    Ok((layout, skipped))
}

/// Refuses a record that contradicts the layout of the lines above it.
pub(super) fn check(layout: &Layout, record: &Record, input: &Input) -> Result<(), CopyError> {
    let why = if layout.is_other_header(&record.text) {
        HeaderError::Second
    } else if spaces::is_contradicted(layout, &record.fields) && input.len().is_none() {
        HeaderError::Spaces
    } else {
        return Ok(());
    };
    Err(refusal(input, record.end.lines + 1 - line_ends(&record.text), why))
}

/// Returns the option that an error file needs if its input declared an unusual delimiter.
pub(super) fn delimiter_option(layout: &Layout, options: &Options) -> String {
    let delimiter = layout.dialect().delimiter;
    if options.is_given("DELIMITER") || DELIMITERS.contains(&delimiter) {
        return String::new();
    }
    format!(" AND DELIMITER = '{}'", char::from(delimiter).to_string().replace('\'', "''"))
}

/// Builds the error for a line of the input, counted from 1.
fn refusal(input: &Input, line: u64, why: HeaderError) -> CopyError {
    CopyError::Header { file: input.name(), line, why }
}

/// The search for a header in the first lines of a file.
struct Search<'a> {
    copy: &'a CopyCommand,
    table: &'a Table,
    /// The lines as each possible delimiter splits them. There is at least one reading.
    readings: Vec<Reading>,
}

impl Search<'_> {
    /// Reads the first lines without consuming them. A pipe is awaited only while they are unclear.
    async fn read(&mut self, input: &mut Input, listed: &Layout) -> Result<(), CopyError> {
        let options = &self.copy.options;
        while sample::may_declare(input) {
            input.extend().await?;
        }
        let may_declare = options.has_header || (listed.width() > 1 && !options.is_given("HEADER"));
        let declared = may_declare.then(|| sample::take_declaration(input)).flatten();
        let mut delimiters = vec![options.dialect.delimiter];
        match declared {
            _ if options.is_given("DELIMITER") => {}
            Some(declared) => delimiters = vec![declared],
            None => delimiters.extend(DELIMITERS.into_iter().filter(|it| {
                let dialect = &options.dialect;
                ![dialect.delimiter, dialect.quote, dialect.escape].contains(it)
                    && !dialect.null.as_bytes().contains(it)
            })),
        }
        let count = LINES_SOUGHT + self.skipped();
        loop {
            let read = |delimiter: &u8| {
                let layout = listed.delimited(*delimiter, spaces::is_open(options, *delimiter));
                Reading::new(input, layout, count, self.table, options)
            };
            self.readings = delimiters.iter().map(read).collect();
            // Another delimiter may find many lines in the text of a long first row.
            let has_begun = self.readings[0].is_whole || !self.readings[0].lines.is_empty();
            if has_begun && (self.readings.iter().any(|it| it.is_whole) || self.is_clear(input)) {
                return self.prefer_default(input);
            }
            input.extend().await?;
        }
    }

    /// Drops the other delimiters if the default one gives valid rows, because what they find is
    /// part of texts. `a;1,5` is in doubt, and COPY TO would quote its text.
    fn prefer_default(&mut self, input: &Input) -> Result<(), CopyError> {
        let [default, others @ ..] = &self.readings[..] else { return Ok(()) };
        if self.copy.options.has_header || !default.is_flawless() {
            return Ok(());
        }
        let is_in_number = |it: &[u8]| it[0].is_ascii_digit() && it[2].is_ascii_digit();
        let text = input.ahead(default.lines.last().map_or(0, |line| line.end));
        let mut commas = text.windows(3).filter(|it| it[1] == b',').peekable();
        if let Some(other) = others.iter().find(|it| it.is_flawless())
            && commas.peek().is_some()
            && commas.all(is_in_number)
        {
            let other = other.layout.dialect().delimiter;
            let line = number(&default.lines[0], input);
            return Err(refusal(input, line, HeaderError::Commas { other }));
        }
        self.readings.truncate(1);
        Ok(())
    }

    /// Whether the lines so far of a pipe include its first row.
    fn is_clear(&self, input: &Input) -> bool {
        let has_row = match self.first_header(usize::MAX) {
            Some((reading, place)) => place + 1 < reading.lines.len(),
            None if self.copy.options.has_header => false,
            None => self.fitting().lines.iter().skip(self.skipped()).any(|line| line.is_row),
        };
        has_row && input.len().is_none()
    }

    /// Returns the right reading, and the index of its header.
    fn choose(&self, input: &Input) -> Result<(&Reading, Option<usize>), CopyError> {
        let options = &self.copy.options;
        if options.has_header {
            let (reading, place) = self.first_header(usize::MAX).unwrap_or_else(|| self.fallback());
            if reading.lines.is_empty() {
                return Err(refusal(input, 1, HeaderError::Missing));
            }
            return Ok((reading, Some(place)));
        }
        let fitting = self.fitting();
        if options.is_given("HEADER") {
            return Ok((fitting, None));
        }
        // A wrong delimiter does not see the quotes around a text of several lines.
        let is_plausible = |it: &&Reading| fitting.fit().0 == 0 || std::ptr::eq(*it, fitting);
        let first = self.skipped();
        let is_row = fitting.lines.get(first).is_some_and(|line| line.is_row);
        let mut doubtful = None;
        if let Some((reading, place)) = self.first_header(first).or_else(|| self.keyed(first)) {
            let line = &reading.lines[place];
            if place < first || !is_row || (line.names > 1 && !line.may_be_exported) {
                return Ok((reading, Some(place)));
            }
            // A header may have other names for the columns outside the key.
            let names = sample::names(&line.fields, &reading.layout, self.table);
            let is_in_place = names.iter().zip(reading.layout.names()).any(|(it, own)| it == own);
            doubtful =
                Some(line).filter(|it| it.is_like_header() || (is_in_place && !it.may_be_exported));
        }
        let later = self.readings.iter().filter(is_plausible).find_map(|reading| {
            let mut lines = reading.lines.iter().skip(first + 1);
            lines.find(|line| reading.is_header(line) && line.is_like_header())
        });
        match doubtful.or(later) {
            Some(line) => Err(refusal(input, number(line, input), HeaderError::Ambiguous)),
            None => Ok((fitting, None)),
        }
    }

    /// Returns the first header whose index is at most `last`.
    fn first_header(&self, last: usize) -> Option<(&Reading, usize)> {
        let headers = self.readings.iter().filter_map(|reading| {
            let place = reading.lines.iter().position(|line| reading.is_header(line))?;
            (place <= last).then_some((reading, place))
        });
        headers.min_by_key(|(reading, place)| reading.lines[*place].start)
    }

    /// Returns the reading in which the line at `place` names the key.
    fn keyed(&self, place: usize) -> Option<(&Reading, usize)> {
        let has_key = |it: &&Reading| it.lines.get(place).is_some_and(|line| line.has_key);
        Some((self.readings.iter().find(has_key)?, place))
    }

    /// Returns the line that HEADER = true skips if no line names the key and another column.
    fn fallback(&self) -> (&Reading, usize) {
        let sought = if self.copy.columns.is_empty() { LINES_SOUGHT + self.skipped() } else { 1 };
        (0..sought).find_map(|place| self.keyed(place)).unwrap_or_else(|| {
            let names = |it: &Reading| it.lines.first().map_or(0, |line| line.names);
            let best = self.readings.iter().rev().max_by_key(|it| (names(it), it.fit()));
            (best.expect("there is a reading"), 0)
        })
    }

    /// Returns the reading that best fits the columns of the command. Any line would fit a single
    /// column under some delimiter.
    fn fitting(&self) -> &Reading {
        let preferred = &self.readings[0];
        let best = self.readings.iter().rev().max_by_key(|it| it.fit());
        best.filter(|_| preferred.layout.width() > 1).unwrap_or(preferred)
    }

    /// Returns the layout of the rows below a header.
    fn layout_of(
        &self,
        reading: &Reading,
        place: usize,
        input: &Input,
    ) -> Result<Layout, CopyError> {
        let line = &reading.lines[place];
        let listed = &reading.layout;
        let refused = |why| refusal(input, number(line, input), why);
        let names = sample::names(&line.fields, listed, self.table);
        let options = Options { dialect: listed.dialect().clone(), ..self.copy.options.clone() };
        let named = Layout::of_names(&options, self.table, &names).map_err(|error| match error {
            CopyError::NoColumn { column, .. } => refused(self.unknown(line, &column)),
            error => error,
        });
        if self.copy.columns.is_empty()
            || named.as_ref().is_ok_and(|it| it.columns == listed.columns)
        {
            return named;
        }
        // As in cqlsh, the list names the columns, whatever the header calls them.
        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let has_index = width == listed.width() + 1 && names[0].is_empty();
        let layout = if has_index { listed.with_index() } else { listed.clone() };
        let is_listed = |name: &String| self.copy.columns.contains(name);
        if width > layout.width() && line.has_key && named.is_err() {
            return named;
        }
        let is_moved = |(name, wanted): &(&String, &str)| name != wanted && is_listed(name);
        let moved = names.iter().zip(layout.names()).find(is_moved).map(|(name, _)| name.clone());
        match moved {
            Some(column) => Err(refused(HeaderError::Reordered { column, lines: place + 1 })),
            None => Ok(layout),
        }
    }

    /// Refuses a line above the header that may be a row, unless SKIPROWS covers it. A first line
    /// with a single value is a title.
    fn check_titles(&self, header: &Line, layout: &Layout, input: &Input) -> Result<(), CopyError> {
        let covered = usize::try_from(self.copy.options.skip_rows).unwrap_or(usize::MAX);
        let may_be_row = |(place, line): &(usize, &Line)| {
            let values = line.fields.iter().filter(|field| !field.bytes.is_empty()).count();
            let is_title = *place == 0 && values == 1;
            line.start < header.start && !is_title && (line.is_row || layout.is_row(&line.fields))
        };
        // Under another delimiter, the header may be part of a row's text.
        let mut lines =
            self.readings.iter().flat_map(|reading| reading.lines.iter().enumerate().skip(covered));
        let Some((_, row)) = lines.find(may_be_row) else { return Ok(()) };
        let why = HeaderError::RowAbove { lines: number(header, input) - 1 };
        Err(refusal(input, number(row, input), why))
    }

    /// Describes a name in a header that the table lacks.
    fn unknown(&self, line: &Line, column: &str) -> HeaderError {
        let column =
            harmless_lines(&column.chars().take(SHOWN_CHARS_MAX).collect::<String>()).into();
        let columns: Vec<_> = self.table.columns.iter().map(|it| &*it.name).collect();
        let table = self.table.shown();
        let columns = columns.join(", ");
        if line.has_key {
            HeaderError::UnknownName { column, table, columns }
        } else {
            HeaderError::NotFound { column, table, columns }
        }
    }

    /// How many of the first lines SKIPROWS covers, as far as they are examined.
    fn skipped(&self) -> usize {
        usize::try_from(self.copy.options.skip_rows.min(SKIPPED_SOUGHT_MAX)).unwrap_or_default()
    }

    /// Returns how many rows SKIPROWS skips below the header at `place`. It counts rows, as in
    /// cqlsh, but the lines above the header if there are any.
    fn skipped_below(&self, place: usize) -> u64 {
        let rest = self.copy.options.skip_rows.saturating_sub(place as u64);
        if place == 0 || !self.copy.columns.is_empty() { rest } else { 0 }
    }
}

/// Returns the number of a line that is not yet consumed.
fn number(line: &Line, input: &Input) -> u64 {
    input.spot().lines + line_ends(input.ahead(line.start)) + 1
}

/// The layout of the columns that the statement names, or else of all columns.
fn listed(options: &Options, copy: &CopyCommand, table: &Table) -> Result<Layout, CopyError> {
    let columns = table.named(&copy.columns)?;
    if options.skip_columns.is_empty() {
        return Ok(Layout::new(options, columns));
    }
    let mut names: Vec<String> = columns.into_iter().map(|column| column.name).collect();
    names.extend(options.siblings.then(|| "context()".to_owned()));
    Layout::of_names(options, table, &names)
}

#[cfg(test)]
mod tests;
