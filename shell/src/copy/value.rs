//! Converts between values and their text, in CSV fields and in JSON alike.
//!
//! Text is written as is, but quoted inside a collection. Everything else uses CQL syntax, except
//! for `True` and `False`. Numbers keep all their digits, so that values round-trip.
//!
//! The column's type says which spellings of other programs are read as well. A text with two
//! readings needs a [`Convention`], which an option or [the column](super::evidence) supplies.

mod blob;
mod nested;
mod number;
mod time;
mod time_format;

use std::borrow::Cow;

use types::{CqlType, LiteralError, Value};

pub(super) use time_format::TimeFormat;

use super::dialect::{Dialect, Style};
use super::spelling::{Clue, Convention, Spelling};

/// The words for true and false, in turn, that are read unless BOOLSTYLE sets others.
const BOOLEAN_WORDS: [&str; 10] = ["t", "f", "yes", "no", "y", "n", "on", "off", "1.0", "0.0"];

/// The maximum number of values in a field or JSON line. A default request frame cannot hold more.
pub(super) const VALUES_MAX: usize = 1 << 22;

/// Why a field is not a valid value for its column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum FieldError {
    /// The text is not a valid value of its type.
    #[error(transparent)]
    Literal(#[from] LiteralError),
    /// Like `Literal`, for a type with configurable formats. `options` names the relevant options.
    #[error("{error}; {options}")]
    Spelled { error: LiteralError, options: &'static str },
    #[error(
        "the number '{text}' is ambiguous as a date or time: write 2017-01-01, or set \
         DATETIMEFORMAT, for example to '%Y%m%d', to '%s' for seconds since 1970, or to \
         'milliseconds'"
    )]
    DoubtfulTime { text: String },
    /// A value has two readings, and its column has no convention.
    #[error("'{text}' is ambiguous: set {options}")]
    TwoReadings { text: String, options: &'static str },
    /// A collection or tuple has a syntax error.
    #[error("{kind}: expected {wanted} at character {at}")]
    Form { kind: CqlType, wanted: &'static str, at: usize },
    /// A string inside a collection has different values in CQL and in Python.
    #[error(
        "the backslashes in the string at character {at} are ambiguous: use COLLECTIONS = 'python' \
         if they are escapes, or COLLECTIONS = 'cql' if they are part of the text"
    )]
    DoubtfulString { at: usize },
    #[error("'{text}' was written as a float and may have lost digits: export it as an integer")]
    Rounded { text: String },
    /// A collection would take too much memory.
    #[error("more than {VALUES_MAX} elements and fields: split the collection")]
    TooManyValues,
    /// A number does not use the configured separators.
    #[error("'{text}' does not match the number format set by DECIMALSEP and THOUSANDSSEP")]
    Number { text: String },
    #[error("'{text}' does not match DATETIMEFORMAT '{format}'")]
    Time { text: String, format: String },
}

/// The parser of the values of one column.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) dialect: &'a Dialect,
    pub(super) spelling: &'a Spelling,
    pub(super) convention: Option<Convention>,
    pub(super) is_json: bool,
    /// Whether the text is part of a collection, a tuple or a user-defined value.
    pub(super) is_nested: bool,
}

/// Formats a value as a field, with the dialect's spellings of true and false.
pub(super) fn shown(value: &Value, dialect: &Dialect) -> String {
    match value {
        Value::Boolean(claim) => dialect.booleans[usize::from(!claim)].clone(),
        value => marked(value).plain().to_string(),
    }
}

/// Replaces each timestamp that has no date form with its [marked number](time::marked).
pub(super) fn marked(value: &Value) -> Cow<'_, Value> {
    if !has_remote_time(value) {
        return Cow::Borrowed(value);
    }
    let one = |value: &Value| marked(value).into_owned();
    Cow::Owned(match value {
        Value::Timestamp(millis) => Value::Text(time::marked(*millis)),
        Value::List(values) => Value::List(values.iter().map(one).collect()),
        Value::Set(values) => Value::Set(values.iter().map(one).collect()),
        Value::Map(pairs) => Value::Map(pairs.iter().map(|(a, b)| (one(a), one(b))).collect()),
        Value::Tuple(of) => Value::Tuple(of.iter().map(|it| it.as_ref().map(one)).collect()),
        Value::User(of) => {
            Value::User(of.iter().map(|(name, it)| (name.clone(), it.as_ref().map(one))).collect())
        }
        other => other.clone(),
    })
}

impl<'a> Reader<'a> {
    pub(super) fn new(dialect: &'a Dialect, spelling: &'a Spelling) -> Self {
        Self { dialect, spelling, convention: None, is_json: false, is_nested: false }
    }

    /// Returns the reader of the parts of a value.
    pub(super) fn nested(self) -> Self {
        Self { convention: None, is_nested: true, ..self }
    }

    /// Parses a field or a JSON string as a value of `kind`.
    pub(super) fn read(self, kind: &CqlType, text: &str) -> Result<Value, FieldError> {
        match kind.thawed() {
            kind @ (CqlType::Text | CqlType::Ascii) => Ok(Value::parse(kind, text)?),
            CqlType::Blob => self.scalar(&CqlType::Blob, text),
            kind if kind.native().is_some() => self.scalar(kind, text.trim()),
            kind => nested::read(kind, text, self.nested()),
        }
    }

    /// Parses a JSON number, whose syntax no option changes.
    pub(super) fn read_number(self, kind: &CqlType, text: &str) -> Result<Value, FieldError> {
        if kind.is_number() { number::plain(kind, text) } else { self.read(kind, text) }
    }

    /// Reads a blob that has no encoding, unless it looks like one in hexadecimal digits.
    pub(super) fn read_raw(self, bytes: Vec<u8>) -> Result<Value, FieldError> {
        let digits = bytes.strip_prefix(b"0x").filter(|_| self.convention.is_none());
        if digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            let text = excerpt(&String::from_utf8_lossy(&bytes));
            let options = "SPELLING = 'column: hex', or 'column: escaped' if this text is the blob";
            return Err(FieldError::TwoReadings { text, options });
        }
        Ok(Value::Blob(bytes.into()))
    }

    /// Returns what a text says about the convention of its column, unless an option has decided.
    pub(super) fn clue(self, kind: &CqlType, text: &str) -> Option<Clue> {
        match kind {
            CqlType::Date | CqlType::Timestamp if self.spelling.times.is_none() => {
                time::clue(text.trim())
            }
            CqlType::Blob => blob::clue(text),
            kind if kind.is_number() && !self.spelling.has_separators() => {
                number::clue(kind, text.trim(), self.is_point_decimal())
            }
            _ => None,
        }
    }

    /// Whether the kind of file implies that the point in `1.234` is a decimal point.
    pub(super) fn is_point_decimal(self) -> bool {
        let is_local =
            matches!(self.dialect.style, Style::Starling | Style::Rfc4180 | Style::Spreadsheet);
        self.is_json || self.dialect.delimiter == b',' || self.spelling.has_points || !is_local
    }

    /// Parses a value of a native type.
    fn scalar(self, kind: &CqlType, text: &str) -> Result<Value, FieldError> {
        let value = match kind {
            CqlType::Boolean => self.boolean(text),
            CqlType::Blob => blob::read(text, self),
            CqlType::Date | CqlType::Timestamp => time::read(kind, text, self),
            CqlType::Time => time::of_day(text),
            CqlType::Duration => time::duration(text),
            kind if kind.is_number() && self.is_nested => number::plain(kind, text),
            kind if kind.is_number() => number::read(kind, text, self),
            kind => Ok(Value::parse(kind, text)?),
        };
        value.map_err(|error| self.explained(error, text))
    }

    fn boolean(self, text: &str) -> Result<Value, FieldError> {
        let given = self.dialect.booleans.iter().map(String::as_str);
        let usual = BOOLEAN_WORDS.into_iter().filter(|_| self.dialect.booleans[0] == "True");
        let mut words = given.chain(["1", "0"]).chain(usual);
        match words.position(|word| text.eq_ignore_ascii_case(word)) {
            Some(place) => Ok(Value::Boolean(place % 2 == 0)),
            None => Ok(Value::parse(&CqlType::Boolean, text)?),
        }
    }

    /// Adds the relevant format options to a parse error, if there are any.
    fn explained(self, error: FieldError, text: &str) -> FieldError {
        let FieldError::Literal(literal @ LiteralError::Malformed { kind, .. }) = &error else {
            return error;
        };
        let has_digits = text.contains(|char: char| char.is_ascii_digit());
        let has_separators = has_digits && text.contains([',', '.', ' ', '\'', '\u{a0}']);
        let options = match kind {
            CqlType::Timestamp | CqlType::Date if has_digits => {
                "DATETIMEFORMAT sets the time format"
            }
            CqlType::Boolean => "BOOLSTYLE sets the words for true and false",
            CqlType::Blob if !text.starts_with("0x") => {
                "write 0x00ff, or use DIALECT = 'dsbulk' for base64, or SPELLING"
            }
            kind if kind.is_number() && has_separators && !self.is_nested => {
                "DECIMALSEP and THOUSANDSSEP set the number format"
            }
            _ => return error,
        };
        FieldError::Spelled { error: literal.clone(), options }
    }
}

/// Whether a value has a timestamp outside the years 0 to 9999.
fn has_remote_time(value: &Value) -> bool {
    match value {
        Value::Timestamp(millis) => time::is_remote(*millis),
        Value::List(values) | Value::Set(values) => values.iter().any(has_remote_time),
        Value::Map(pairs) => pairs.iter().any(|(a, b)| has_remote_time(a) || has_remote_time(b)),
        Value::Tuple(fields) => fields.iter().flatten().any(has_remote_time),
        Value::User(fields) => fields.iter().filter_map(|it| it.1.as_ref()).any(has_remote_time),
        _ => false,
    }
}

/// Shortens a text for an error message.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(64).collect()
}

fn malformed(kind: &CqlType, text: &str) -> FieldError {
    LiteralError::Malformed { kind: kind.clone(), text: excerpt(text) }.into()
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
pub(super) mod strategy;
#[cfg(test)]
mod tests;
