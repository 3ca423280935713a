//! The first lines of a file, split at one delimiter and compared with the table's columns.

use crate::common::table::Table;
use crate::copy::columns::is_same_name;
use crate::copy::csv::Field;
use crate::copy::input::Input;
use crate::copy::options::Options;
use crate::copy::record::{Found, Layout};

/// No line that begins after this many bytes is examined.
const BYTES_MAX: usize = 1 << 20;
/// The share of the lines that means all of them.
const ALL: usize = 1 << 20;
/// How a spreadsheet's declaration of the delimiter begins.
const DECLARATION: &[u8] = b"sep=";

/// The first lines under one delimiter. Blank lines are omitted.
pub(super) struct Reading {
    /// The columns of the command, with this delimiter.
    pub(super) layout: Layout,
    pub(super) lines: Vec<Line>,
    /// Whether more input would add no line.
    pub(super) is_whole: bool,
}

/// One record.
pub(super) struct Line {
    /// The offset of its first byte in the unconsumed input.
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) fields: Vec<Field>,
    /// Whether it is a valid row of the command's columns.
    pub(super) is_row: bool,
    /// Whether it names the whole key, and is not a row that COPY TO has marked.
    pub(super) has_key: bool,
    /// How many fields name a column or are in SKIPCOLS. Only some lines without the key count.
    pub(super) names: usize,
    /// Whether it is quoted like a marked row, but some programs quote a header so too.
    pub(super) may_be_exported: bool,
}

impl Reading {
    /// Examines up to `count` of the buffered lines.
    pub(super) fn new(
        input: &Input,
        layout: Layout,
        count: usize,
        table: &Table,
        options: &Options,
    ) -> Self {
        let bytes = input.ahead(usize::MAX);
        let mut start = 0;
        let mut reading = Self { layout, lines: Vec::new(), is_whole: true };
        while reading.lines.len() < count && (start < BYTES_MAX || reading.lines.is_empty()) {
            match reading.layout.scan(&bytes[start..], input.is_end()) {
                Found::Blank { len } => start += len,
                Found::Record { len, .. } if input.ends_data(&bytes[start..start + len]) => break,
                Found::Record { len, fields } => {
                    let end = start + len;
                    let is_row = reading.layout.is_row(&fields);
                    let has_key = false;
                    let names = 0;
                    let may_be_exported = false;
                    let mut line =
                        Line { start, end, fields, is_row, has_key, names, may_be_exported };
                    line.find_names(&reading.layout, table, options, reading.lines.is_empty());
                    reading.lines.push(line);
                    start = end;
                }
                Found::Incomplete => {
                    let has_enough = bytes.len() > BYTES_MAX && !reading.lines.is_empty();
                    reading.is_whole = input.is_end() || has_enough;
                    break;
                }
            }
        }
        reading
    }

    /// Whether a line names the key, and a second column if there is one.
    pub(super) fn is_header(&self, line: &Line) -> bool {
        line.has_key && line.names >= self.layout.width().min(2)
    }

    /// Returns the shares of the lines that have the right number of fields, and that are valid
    /// rows. A wrong delimiter may find more lines, because it does not see the quotes of a text.
    pub(super) fn fit(&self) -> (usize, usize) {
        let has_width = |line: &&Line| self.layout.fitted(&line.fields).is_some();
        let rows = self.lines.iter().filter(|line| line.is_row).count();
        let share = |count: usize| count * ALL / self.lines.len().max(1);
        (share(self.lines.iter().filter(has_width).count()), share(rows))
    }

    /// Whether all lines are valid rows of several columns.
    pub(super) fn is_flawless(&self) -> bool {
        self.layout.width() > 1 && self.fit() == (ALL, ALL)
    }
}

impl Line {
    /// Returns the line's text, while it is not consumed.
    pub(super) fn text<'a>(&self, input: &'a Input) -> &'a [u8] {
        &input.ahead(self.end)[self.start..]
    }

    /// Whether the line has several names, or nothing but a name.
    pub(super) fn is_like_header(&self) -> bool {
        self.names > 1 || self.fields.iter().filter(|it| !it.bytes.is_empty()).count() == 1
    }

    fn find_names(&mut self, layout: &Layout, table: &Table, options: &Options, is_first: bool) {
        let key = &table.columns[0].name;
        let is_key = |field: &Field| is_same_name(&String::from_utf8_lossy(&field.bytes), key);
        let place = self.fields.iter().position(is_key);
        // Comparing every field with every column is slow for a wide table.
        if place.is_none() && !(is_first && options.has_header) {
            return;
        }
        let names = names(&self.fields, layout, table);
        let is_known = |name: &String| !name.is_empty() && Layout::knows(options, table, name);
        let mut keys = table.columns.iter().filter(|it| it.role.is_key());
        self.names = names.iter().filter(|name| is_known(name)).count();
        self.has_key = keys.all(|column| names.contains(&column.name));
        let Some(place) = place.filter(|_| self.is_row && self.fields.len() > 1) else { return };
        // See `Layout::mark_as_row`. A name with spaces around it has quotes in any export.
        let has_idle_quotes =
            |at: &usize| is_known(&names[*at]) && layout.has_idle_quotes(&self.fields[*at]);
        let is_marked = self.fields[place].is_quoted
            && (0..names.len()).filter(has_idle_quotes).all(|at| at == place);
        if is_marked && !options.has_header {
            // SQLite quotes the names that are not words, and Excel needs quotes around `ID`.
            let name = self.fields[place].bytes.trim_ascii();
            let is_word = name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
            self.may_be_exported = true;
            self.has_key &= !is_word || name == b"ID";
        }
    }
}

/// Returns the column names that the fields of a header mean.
pub(super) fn names(fields: &[Field], layout: &Layout, table: &Table) -> Vec<String> {
    let name = |field: &Field| {
        let text = String::from_utf8_lossy(&field.bytes);
        table.meant(layout.dialect().unwrapped(&text).as_deref().unwrap_or(&text))
    };
    fields.iter().map(name).collect()
}

/// Whether more input may complete a declaration such as `sep=;`.
pub(super) fn may_declare(input: &Input) -> bool {
    let start = input.ahead(DECLARATION.len() + 2);
    let is_alike = start.iter().zip(DECLARATION).all(|(byte, wanted)| byte == wanted);
    is_alike && start.len() < DECLARATION.len() + 2 && !input.is_end()
}

/// Consumes a first line such as `sep=;`, and returns the delimiter that it declares.
pub(super) fn take_declaration(input: &mut Input) -> Option<u8> {
    let (delimiter, len) = match input.ahead(usize::MAX).strip_prefix(DECLARATION)? {
        [delimiter, b'\r', b'\n', ..] => (*delimiter, 3),
        [delimiter, b'\r' | b'\n', ..] => (*delimiter, 2),
        _ => return None,
    };
    input.skip(DECLARATION.len() + len);
    Some(delimiter)
}
