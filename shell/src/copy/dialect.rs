//! The CSV dialects of the programs that write files for COPY.
//!
//! They agree on delimiters and quotes, but not on backslashes. The same three values:
//!
//! ```text
//!            C:\a      say "hi"         a line feed
//! starling   "C:\\a"   "say \"hi\""     as is, in quotes
//! rfc4180    C:\a      "say ""hi"""     as is, in quotes    Python's csv, pandas, spreadsheets
//! cqlsh      C:\\\\a   say \"hi\"       \\n
//! dsbulk     C:\a      say "hi"         as is, in quotes    inside quotes it escapes like starling
//! postgresql C:\\a     say "hi"         \n
//! mysql      C:\\a     say "hi"         after a backslash   with ENCLOSED BY, quotes like starling
//! ```

use std::borrow::Cow;

use super::escapes;

/// The first characters that make a spreadsheet evaluate a cell as a formula.
pub(super) const FORMULA_SIGNS: [char; 4] = ['=', '+', '-', '@'];

/// How PostgreSQL and MySQL write null.
pub(super) const SQL_NULL: &str = "\\N";

/// The special characters and markers of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Dialect {
    pub(super) style: Style,
    pub(super) delimiter: u8,
    pub(super) quote: u8,
    /// The escape character. If it equals `quote`, quotes are escaped by doubling.
    pub(super) escape: u8,
    /// The unquoted marker for null.
    pub(super) null: String,
    /// The spellings of true and false.
    pub(super) booleans: [String; 2],
    /// The value of the COLLECTIONS option.
    pub(super) literals: Option<Literals>,
    /// Whether spaces and tabs around a field are dropped. Those inside quotes always remain.
    pub(super) trims: bool,
    /// Whether a MySQL export had `ENCLOSED BY`, if the QUOTE option or the file shows it.
    pub(super) has_quotes: Option<bool>,
    /// Whether a CR before a line feed is part of the line end. MySQL does not escape it in text.
    pub(super) ends_at_crlf: bool,
    /// Whether each delimiter is followed by a space that is not data. No option sets this.
    pub(super) is_spaced: bool,
}

/// A value of the DIALECT option.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Style {
    Starling,
    Rfc4180,
    /// RFC 4180, with an apostrophe before each cell that would be a formula.
    Spreadsheet,
    Cqlsh,
    Dsbulk,
    /// The text format of PostgreSQL's COPY.
    Postgresql,
    /// The format of MySQL's `SELECT … INTO OUTFILE`.
    Mysql,
}

/// The language of single-quoted strings inside collections. Only Python has backslash escapes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Literals {
    Cql,
    Python,
}

impl Style {
    pub(super) const ALL: [Self; 7] = [
        Self::Starling,
        Self::Rfc4180,
        Self::Spreadsheet,
        Self::Cqlsh,
        Self::Dsbulk,
        Self::Postgresql,
        Self::Mysql,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Starling => "starling",
            Self::Rfc4180 => "rfc4180",
            Self::Spreadsheet => "spreadsheet",
            Self::Cqlsh => "cqlsh",
            Self::Dsbulk => "dsbulk",
            Self::Postgresql => "postgresql",
            Self::Mysql => "mysql",
        }
    }

    /// The option that selects this dialect, and the programs that write it.
    pub(super) fn advice(self) -> String {
        let writers = match self {
            Self::Starling | Self::Spreadsheet => "Starling's COPY TO",
            Self::Rfc4180 => "pandas, a spreadsheet or most other programs",
            Self::Cqlsh => "cqlsh",
            Self::Dsbulk => "DSBulk",
            Self::Postgresql => "PostgreSQL's text format",
            Self::Mysql => "MySQL's INTO OUTFILE",
        };
        format!("DIALECT = '{}' for a file from {writers}", self.name())
    }

    /// Whether this is the text format of an SQL database, which has tabs and `\N` by default.
    pub(super) fn is_sql(self) -> bool {
        matches!(self, Self::Postgresql | Self::Mysql)
    }

    /// Whether the dialect doubles quotes and has no escape character.
    pub(super) fn doubles_quotes(self) -> bool {
        matches!(self, Self::Rfc4180 | Self::Spreadsheet)
    }
}

impl Default for Dialect {
    /// The default characters and markers are those of cqlsh.
    fn default() -> Self {
        Self {
            style: Style::Starling,
            delimiter: b',',
            quote: b'"',
            escape: b'\\',
            null: String::new(),
            booleans: ["True".to_owned(), "False".to_owned()],
            literals: None,
            trims: false,
            has_quotes: None,
            ends_at_crlf: true,
            is_spaced: false,
        }
    }
}

impl Dialect {
    /// Returns this dialect in another style.
    pub(super) fn styled(&self, style: Style) -> Self {
        let escape = if style.doubles_quotes() { self.quote } else { self.escape };
        Self { style, escape, ..self.clone() }
    }

    /// Returns the language of strings inside collections, or `None` if it may be either.
    pub(super) fn literals(&self) -> Option<Literals> {
        self.literals.or((self.style != Style::Rfc4180).then_some(Literals::Cql))
    }

    /// Undoes what the dialect does to a value before it becomes a CSV field. Returns `None` if the
    /// field has an escape that the dialect does not write.
    pub(super) fn unwrapped<'a>(&self, field: &'a str) -> Option<Cow<'a, str>> {
        match self.style {
            Style::Cqlsh => escapes::resolve(field, escapes::OF_CQLSH),
            Style::Spreadsheet if needs_apostrophe(field) => {
                Some(field.strip_prefix('\'').unwrap_or(field).into())
            }
            _ => Some(field.into()),
        }
    }

    /// Describes the dialect for a state file. If this text changes, a COPY that the last release
    /// began cannot be resumed.
    pub(super) fn identity(&self) -> String {
        let Self { style, delimiter, quote, escape, null, booleans, literals, trims, .. } = self;
        let trimmed = if *trims { " trimmed" } else { "" };
        let is_default = *style == Style::Starling && literals.is_none();
        let more = if is_default { String::new() } else { format!(" {style:?} {literals:?}") };
        format!(
            "Dialect {{ delimiter: {delimiter}, quote: {quote}, escape: {escape}, null: {null:?}, \
             booleans: {booleans:?} }}{more}{trimmed}"
        )
    }
}

/// Whether a spreadsheet would run this text. After `+`, `-` or `@`, that takes a function call or
/// a reference to another program, so `-5` and `+1 (555) 0100` are not formulas.
pub(super) fn is_formula(text: &[u8]) -> bool {
    let ends_with_name = |before: &[u8]| {
        let last = before.iter().rfind(|byte| !matches!(byte, b'0'..=b'9' | b' '));
        last.is_some_and(|byte| byte.is_ascii_alphabetic() || !byte.is_ascii())
    };
    match text {
        [b'=', ..] => true,
        [b'+' | b'-' | b'@', rest @ ..] => {
            let has_call = rest.rsplit(|byte| *byte == b'(').skip(1).any(ends_with_name);
            has_call || rest.contains(&b'|') || rest.contains(&b'!')
        }
        _ => false,
    }
}

/// Whether the spreadsheet dialect writes an apostrophe before this text. A spreadsheet may skip a
/// leading tab or CR. Text that already has such apostrophes gets one more, so that an import can
/// always remove one.
pub(super) fn needs_apostrophe(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    text.starts_with(FORMULA_SIGNS) || text.starts_with(['\t', '\r'])
}
