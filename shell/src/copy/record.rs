//! Converts between table rows and file records.
//!
//! Besides table columns, a file may have two extra columns: the causal context shared by all
//! versions of a row and, in an error file, the reason why the row failed.

mod cells;
mod document;
mod object;
mod shape;

use bytes::Bytes;
use types::{CqlType, Value, ValueError};

use super::CopyError;
use super::csv::{FIELDS_MAX, Field, FieldForm, Scan};
use super::dialect::{Dialect, Style, needs_apostrophe};
use super::jsonl::JsonError;
use super::options::{FileFormat, Options};
use super::spelling::{Spelling, is_numeric};
use super::value::{FieldError, VALUES_MAX};
use crate::common::table::{Column, Role, Scope, Table};

/// The name of the context column.
const CONTEXT: &str = "context()";
/// The name of the reason column in an error file.
pub(super) const REASON: &str = "error()";

/// How the reason of a row begins if its counters may have been added.
pub(super) const MAY_HAVE_COUNTED: &str = "the row may have counted";

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The role of a file column.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Slot {
    /// A table column, with its index in `Layout::columns`.
    Column(usize),
    Context,
    /// A column that is not imported.
    Skipped(String),
    /// An unnamed column that must be empty, as after a trailing delimiter.
    Unnamed,
}

/// The format and columns of one file.
#[derive(Debug, Clone)]
pub(super) struct Layout {
    format: FileFormat,
    dialect: Dialect,
    spelling: Spelling,
    /// Whether the input was not UTF-8. The error file always is.
    was_decoded: bool,
    slots: Vec<Slot>,
    /// The value of SKIPCOLS, for the keys of JSON objects.
    skipped_keys: Vec<String>,
    /// The columns of the table, in the order of the file.
    pub(super) columns: Vec<Column>,
    context_kind: CqlType,
    /// The text of the header, if its repeats are skipped.
    header: Option<Vec<u8>>,
}

/// Why a record is not a valid row.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum RecordError {
    #[error("{found} field{} instead of {wanted}", if *found == 1 { "" } else { "s" })]
    Count { wanted: usize, found: usize },
    #[error("more than {FIELDS_MAX} fields instead of {wanted}")]
    TooManyFields { wanted: usize },
    #[error("field {place} has a value, but its column has no name: SKIPCOLS = '' skips it")]
    Unnamed { place: usize },
    #[error("the file ends inside this record: a quote is not closed")]
    Open,
    #[error(
        "field {place} has text after its closing quote: escape the quotes inside it, or set \
         DIALECT or QUOTE"
    )]
    Trailing { place: usize },
    #[error("{column}: the field has a backslash that cqlsh would have escaped: check DIALECT")]
    Escape { column: String },
    #[error("{column}: the field is not UTF-8: set ENCODING, for example to 'cp1252'")]
    NotUtf8 { column: String },
    #[error("{column}: {source}")]
    Field { column: String, source: FieldError },
    #[error("{column}: {source}")]
    Json { column: String, source: JsonError },
    #[error("{column}: {source}")]
    Value { column: String, source: ValueError },
    #[error("{column} belongs to the primary key and must not be null")]
    NullKey { column: String },
    #[error("not a JSON object: {why}")]
    NoObject { why: String },
    #[error("the line has more than {VALUES_MAX} values; an array or object counts as 16")]
    TooManyValues,
    #[error("the table has no column {column}: SKIPCOLS = '{column}' skips it")]
    NoColumn { column: String },
    #[error("several keys of the object mean the column {column}: keep only one")]
    KeyTwice { column: String },
}

/// A decoded record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Decoded {
    /// A value for each column of the layout.
    pub(super) values: Vec<Option<Bytes>>,
    /// The indexes of the columns that a JSON object lacks.
    pub(super) unset: Vec<usize>,
    pub(super) context: Option<Bytes>,
    /// Whether it comes from an error file. If so, an earlier COPY may still have written it.
    pub(super) was_refused: bool,
    /// Whether the error file says that an earlier COPY may have added its counters.
    pub(super) may_have_counted: bool,
}

/// The result of scanning for one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Found {
    /// A blank line of `len` bytes.
    Blank { len: usize },
    /// A record. For JSON Lines, `fields` is empty because the line is parsed later.
    Record { len: usize, fields: Vec<Field> },
    /// More input is needed.
    Incomplete,
}

impl Layout {
    /// Creates the layout for these table columns, plus a context column if SIBLINGS is set.
    pub(super) fn new(options: &Options, columns: Vec<Column>) -> Self {
        let mut slots: Vec<Slot> = (0..columns.len()).map(Slot::Column).collect();
        if options.siblings {
            slots.push(Slot::Context);
        }
        Self {
            format: options.format,
            dialect: options.dialect.clone(),
            spelling: options.spelling.clone(),
            was_decoded: options.encoding.is_some(),
            slots,
            skipped_keys: options.skip_columns.clone(),
            columns,
            context_kind: CqlType::Blob,
            header: None,
        }
    }

    /// Creates the layout from a file's column names, some of which may be skipped.
    pub(super) fn of_names(
        options: &Options,
        table: &Table,
        names: &[String],
    ) -> Result<Self, CopyError> {
        let mut layout = Self::new(&Options { siblings: false, ..options.clone() }, Vec::new());
        let mut taken = Vec::new();
        // SKIPCOLS matches table columns exactly, and other names case-insensitively.
        let is_skipped = |name: &String| {
            let is_same = |it: &String| it.eq_ignore_ascii_case(name.trim());
            let is_column = table.columns.iter().any(|column| column.name == *name);
            options.skip_columns.contains(name)
                || (!is_column && options.skip_columns.iter().any(is_same))
        };
        for name in names {
            let is_own = [CONTEXT, REASON].contains(&&**name);
            // pandas and R write their index as an unnamed first column.
            let is_index = name.is_empty() && layout.slots.is_empty();
            layout.slots.push(if name.is_empty() && !is_index && !is_skipped(name) {
                Slot::Unnamed
            } else if is_index || is_skipped(name) || name == REASON {
                Slot::Skipped(name.clone())
            } else if is_own && options.siblings {
                Slot::Context
            } else if is_own {
                Slot::Skipped(name.clone())
            } else {
                taken.push(name.clone());
                Slot::Column(taken.len() - 1)
            });
        }
        // The lines of an error file can be added as siblings without contexts.
        let is_error_file = names.iter().any(|name| name == REASON);
        if options.siblings && !layout.slots.contains(&Slot::Context) && !is_error_file {
            return Err(CopyError::NoContexts);
        }
        layout.columns = if taken.is_empty() { Vec::new() } else { table.named(&taken)? };
        Ok(layout)
    }

    /// Returns this layout with another style of CSV.
    pub(super) fn styled(&self, style: Style) -> Self {
        Self { dialect: self.dialect.styled(style), ..self.clone() }
    }

    /// Returns this layout with another dialect.
    pub(super) fn with_dialect(&self, dialect: Dialect) -> Self {
        Self { dialect, ..self.clone() }
    }

    pub(super) fn dialect(&self) -> &Dialect {
        &self.dialect
    }

    /// The number of columns of the file.
    pub(super) fn width(&self) -> usize {
        self.slots.len()
    }

    /// Returns the indexes in a row of the key columns of `scope`.
    pub(super) fn key(&self, table: &Table, scope: Scope) -> Result<Vec<usize>, CopyError> {
        let place = |column: &Column| {
            let place = self.columns.iter().position(|it| it.name == column.name);
            place.ok_or_else(|| CopyError::NoKey { column: column.name.clone() })
        };
        table.key(scope.key()).iter().map(place).collect()
    }

    /// The names of the columns of the file.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.slots.iter().map(|slot| match slot {
            Slot::Column(place) => &*self.columns[*place].name,
            Slot::Context => CONTEXT,
            Slot::Skipped(name) => name,
            Slot::Unnamed => "",
        })
    }

    /// Writes what precedes the first row of an export.
    pub(super) fn put_start(&self, has_header: bool, out: &mut Vec<u8>) {
        if self.dialect.style == Style::Spreadsheet {
            out.extend_from_slice(BYTE_ORDER_MARK); // Without it, Excel assumes a code page.
        }
        if has_header {
            self.put_names(self.names(), out);
        }
    }

    fn put_names<'a>(&self, names: impl Iterator<Item = &'a str>, out: &mut Vec<u8>) {
        if self.format == FileFormat::Csv {
            for (place, name) in names.enumerate() {
                self.put_text(name, place == 0, out);
            }
            self.put_end(out);
        }
    }

    /// Writes a field that a spreadsheet must not evaluate.
    fn put_text(&self, text: &str, is_first: bool, out: &mut Vec<u8>) {
        if self.dialect.style == Style::Spreadsheet && needs_apostrophe(text) {
            self.dialect.put(Some(&format!("'{text}")), is_first, out);
        } else {
            self.dialect.put(Some(text), is_first, out);
        }
    }

    fn put_end(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.dialect.style == Style::Spreadsheet {
            b"\r\n"
        } else {
            b"\n"
        });
    }

    /// Writes a row that has a cell for each slot.
    pub(super) fn put_row(
        &self,
        row: &[Option<&Bytes>],
        out: &mut Vec<u8>,
    ) -> Result<(), RecordError> {
        match self.format {
            FileFormat::Csv => self.put_fields(row, out),
            FileFormat::Jsonl => self.put_object(row, out),
        }
    }

    /// Returns for each field whether it belongs to a text column.
    pub(super) fn texts(&self) -> Vec<bool> {
        let is_text = |slot| matches!(self.kind(slot), CqlType::Text | CqlType::Ascii);
        self.slots.iter().map(is_text).collect()
    }

    fn put_fields(&self, row: &[Option<&Bytes>], out: &mut Vec<u8>) -> Result<(), RecordError> {
        let mut key = self.key_name();
        for place in 0..self.slots.len() {
            let start = out.len() + usize::from(place > 0);
            let Some(value) = self.value(row, place)? else {
                self.dialect.put(None, place == 0, out);
                continue;
            };
            let text = self.spelling.shown(&value, &self.dialect);
            // A negative number stays a number, but `-Infinity` would be a formula.
            if is_numeric(&value) && text.ends_with(|last: char| last.is_ascii_digit()) {
                self.dialect.put(Some(&text), place == 0, out);
            } else {
                self.put_text(&text, place == 0, out);
            }
            key.take_if(|key| self.mark_as_row(key, &text, start, out));
        }
        self.put_end(out);
        Ok(())
    }

    fn value(&self, row: &[Option<&Bytes>], place: usize) -> Result<Option<Value>, RecordError> {
        let kind = self.kind(&self.slots[place]);
        let wrong = |source| RecordError::Value { column: self.name(place), source };
        row[place].map(|bytes| Value::decode(kind, bytes)).transpose().map_err(wrong)
    }

    fn kind(&self, slot: &Slot) -> &CqlType {
        match slot {
            Slot::Column(place) => &self.columns[*place].kind,
            Slot::Context | Slot::Skipped(_) | Slot::Unnamed => &self.context_kind,
        }
    }

    fn name(&self, place: usize) -> String {
        self.names().nth(place).unwrap_or_default().to_owned()
    }

    /// Scans the first record.
    pub(super) fn scan(&self, bytes: &[u8], is_end: bool) -> Found {
        match self.format {
            FileFormat::Csv => match self.dialect.scan(bytes, is_end) {
                Scan::Record { fields, len } if self.is_blank(&fields) => Found::Blank { len },
                Scan::Record { len, .. } if self.repeats_header(&bytes[..len]) => {
                    Found::Blank { len }
                }
                Scan::Record { fields, len } => Found::Record { len, fields },
                Scan::Incomplete => Found::Incomplete,
            },
            FileFormat::Jsonl => document::scan(bytes, is_end),
        }
    }

    /// Whether a line is blank: empty, only spaces (if rows have several fields), or only
    /// delimiters, which is how spreadsheets write empty rows.
    fn is_blank(&self, fields: &[Field]) -> bool {
        let is_nothing = |field: &Field| field == &Field::default();
        let is_space = |field: &Field| !field.is_quoted && field.bytes.trim_ascii().is_empty();
        fields.is_empty()
            || (fields.len() == 1 && self.slots.len() != 1 && is_space(&fields[0]))
            || (fields.len() > 1 && self.dialect.null.is_empty() && fields.iter().all(is_nothing))
    }

    /// Decodes a record. `text` is its original text in the file.
    pub(super) fn decode(&self, text: &[u8], fields: Vec<Field>) -> Result<Decoded, RecordError> {
        let values = vec![None; self.columns.len()];
        let mut decoded = Decoded { values, ..Decoded::default() };
        match self.format {
            FileFormat::Csv => self.decode_fields(fields, &mut decoded)?,
            FileFormat::Jsonl => self.decode_object(text, &mut decoded)?,
        }
        self.check_key(&decoded.values)?;
        Ok(decoded)
    }

    /// Checks that a row has its whole key. A row with only static values needs no clustering key.
    pub(super) fn check_key(&self, values: &[Option<Bytes>]) -> Result<(), RecordError> {
        let cells = || self.columns.iter().zip(values);
        let has = |role| cells().any(|(column, value)| column.role == role && value.is_some());
        let is_needed = |role| match role {
            Role::Partition => true,
            Role::Clustering => !has(Role::Static) || has(Role::Clustering) || has(Role::Regular),
            Role::Static | Role::Regular => false,
        };
        match cells().find(|(column, value)| value.is_none() && is_needed(column.role)) {
            Some((column, _)) => Err(RecordError::NullKey { column: column.name.clone() }),
            None => Ok(()),
        }
    }

    fn decode_fields(&self, fields: Vec<Field>, to: &mut Decoded) -> Result<(), RecordError> {
        if fields.last().is_some_and(|field| field.form == FieldForm::Open) {
            return Err(RecordError::Open);
        }
        if let Some(place) = fields.iter().position(|field| field.form == FieldForm::Trailing) {
            return Err(RecordError::Trailing { place: place + 1 });
        }
        if fields.len() > FIELDS_MAX {
            return Err(RecordError::TooManyFields { wanted: self.slots.len() });
        }
        if fields.len() != self.slots.len() {
            return Err(RecordError::Count { wanted: self.slots.len(), found: fields.len() });
        }
        for (place, field) in fields.into_iter().enumerate() {
            let slot = &self.slots[place];
            if let Slot::Skipped(name) = slot {
                to.was_refused |= name == REASON;
                to.may_have_counted |=
                    name == REASON && field.bytes.starts_with(MAY_HAVE_COUNTED.as_bytes());
                continue;
            }
            if *slot == Slot::Unnamed {
                if field.bytes.is_empty() {
                    continue;
                }
                return Err(RecordError::Unnamed { place: place + 1 });
            }
            let kind = self.kind(slot);
            let is_marker = field.is_marker(&self.dialect.null);
            if !is_marker && self.has_raw_bytes(slot) {
                let wrong = |source| RecordError::Field { column: self.name(place), source };
                self.take(slot, &self.slot_reader(slot).read_raw(field.bytes).map_err(wrong)?, to)?;
                continue;
            }
            let not_utf8 = |_| RecordError::NotUtf8 { column: self.name(place) };
            let text = String::from_utf8(field.bytes).map_err(not_utf8)?;
            // Programs that quote every field write null as "". Read that as null for non-text
            // types. Base64 of an empty blob is also "".
            let is_text = matches!(kind.thawed(), CqlType::Text | CqlType::Ascii)
                || (*kind == CqlType::Blob && self.dialect.style == Style::Dsbulk);
            if is_marker || (field.is_quoted && text.is_empty() && !is_text) {
                // COPY TO writes a key of zero bytes like this. Null would drop the row silently.
                let is_empty_key = field.is_quoted
                    && self.dialect.style == Style::Starling
                    && matches!(slot, Slot::Column(at) if self.columns[*at].role == Role::Clustering);
                if is_empty_key {
                    return Err(RecordError::NullKey { column: self.name(place) });
                }
                continue;
            }
            let wrong = |source| RecordError::Field { column: self.name(place), source };
            let text = self.dialect.unwrapped(&text);
            let text = text.ok_or_else(|| RecordError::Escape { column: self.name(place) })?;
            let value = self.slot_reader(slot).read(kind, &text).map_err(wrong)?;
            self.take(slot, &value, to)?;
        }
        Ok(())
    }

    fn take(&self, slot: &Slot, value: &Value, to: &mut Decoded) -> Result<(), RecordError> {
        let kind = self.kind(slot);
        match slot {
            Slot::Column(place) => {
                let column = &self.columns[*place];
                let wrong = |source| RecordError::Value { column: column.name.clone(), source };
                // The server stores an empty non-frozen collection as null.
                if !(kind.is_unfrozen_collection() && is_empty(value)) {
                    to.values[*place] = Some(value.encode(kind).map_err(wrong)?.into());
                }
            }
            Slot::Context => {
                if let Value::Blob(bytes) = value {
                    to.context = Some(bytes.clone());
                }
            }
            Slot::Skipped(_) | Slot::Unnamed => {}
        }
        Ok(())
    }

    /// Writes the header of an error file. The file needs column names so that it can be imported.
    pub(super) fn put_error_header(&self, out: &mut Vec<u8>) {
        if self.was_decoded {
            out.extend_from_slice(BYTE_ORDER_MARK); // Overrides the next COPY's ENCODING.
        }
        self.put_names(self.names().chain([REASON]), out);
    }

    /// Writes a record's original text and the reason why it failed.
    pub(super) fn put_refused(&self, text: &[u8], reason: &str, out: &mut Vec<u8>) {
        let text = text.strip_suffix(b"\n").unwrap_or(text);
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        match self.format {
            FileFormat::Csv => {
                if self.dialect.is_open(text) {
                    // Write it as one field, so that it cannot swallow the following rows. The
                    // extra field makes it fail again until the user fixes it.
                    self.dialect.put(Some(&String::from_utf8_lossy(text)), true, out);
                    for _ in &self.slots {
                        self.dialect.put(None, false, out);
                    }
                } else {
                    out.extend_from_slice(text);
                }
                self.dialect.put(Some(reason), false, out);
                out.push(b'\n');
            }
            FileFormat::Jsonl => object::put_refused(text, reason, out),
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::List(values) | Value::Set(values) => values.is_empty(),
        Value::Map(pairs) => pairs.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
