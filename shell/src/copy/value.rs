//! Converts between values and CSV fields, in cqlsh's format.
//!
//! Text is written as is, but quoted inside a collection. Everything else uses CQL syntax, except
//! for `True` and `False`. Numbers keep all their digits, so that values round-trip. The forms that
//! Python, pandas and DSBulk write are read as well.

mod nested;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use types::{CqlType, LiteralError, Value};

use super::dialect::{Dialect, Style};
use super::escapes;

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
         DATETIMEFORMAT, for example to '%Y%m%d', or to '%s' for seconds since 1970"
    )]
    DoubtfulTime { text: String },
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

/// Formats a value as a field, with the dialect's spellings of true and false.
pub(super) fn shown(value: &Value, dialect: &Dialect) -> String {
    match value {
        Value::Boolean(claim) => dialect.booleans[usize::from(!claim)].clone(),
        value => value.plain().to_string(),
    }
}

/// Parses a field as a value of `kind`.
pub(super) fn read(kind: &CqlType, text: &str, dialect: &Dialect) -> Result<Value, FieldError> {
    match kind.thawed() {
        kind @ (CqlType::Text | CqlType::Ascii) => Ok(Value::parse(kind, text)?),
        kind if kind.native().is_some() => scalar(kind, text.trim(), dialect),
        kind => nested::read(kind, text, dialect),
    }
}

/// Parses a value of a native type: as a CQL constant, or else as other programs write it.
fn scalar(kind: &CqlType, text: &str, dialect: &Dialect) -> Result<Value, FieldError> {
    if *kind == CqlType::Boolean {
        let words = dialect.booleans.iter().map(String::as_str).chain(["1", "0"]);
        if let Some(place) = words.into_iter().position(|word| text.eq_ignore_ascii_case(word)) {
            return Ok(Value::Boolean(place % 2 == 0));
        }
    }
    let error = match Value::parse(kind, text) {
        Err(error @ LiteralError::Malformed { .. }) => error,
        parsed => return Ok(parsed?),
    };
    let value = match (kind, text) {
        (CqlType::Blob, _) => blob(text, dialect).map(|bytes| Value::Blob(bytes.into())),
        (CqlType::Float | CqlType::Double, "inf" | "-inf") => {
            Value::parse(kind, &text.replace("inf", "Infinity")).ok()
        }
        _ if kind.is_number() => match whole_part(text) {
            Some(whole) if is_exact(whole) => Some(Value::parse(kind, whole)?),
            Some(_) => return Err(FieldError::Rounded { text: text.chars().take(64).collect() }),
            None => None,
        },
        _ => None,
    };
    value.ok_or(FieldError::Literal(error))
}

/// Returns `5` for `5.0`, which pandas writes for the integers of a column that has nulls. `5.000`
/// is not accepted, because it may mean five thousand.
fn whole_part(text: &str) -> Option<&str> {
    let (whole, zeros) = text.split_once('.')?;
    let digits = whole.strip_prefix('-').unwrap_or(whole);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = !matches!(zeros.len(), 0 | 3) && zeros.bytes().all(|byte| byte == b'0');
    (is_number && is_whole).then_some(whole)
}

/// Whether no other integer rounds to the same 64-bit float as this one.
fn is_exact(integer: &str) -> bool {
    integer.parse::<i64>().is_ok_and(|number| number.unsigned_abs() < 1 << f64::MANTISSA_DIGITS)
}

/// Parses Python's `b'…'`, or DSBulk's base64.
fn blob(text: &str, dialect: &Dialect) -> Option<Vec<u8>> {
    let python = text.strip_prefix('b').and_then(|it| escapes::string(it, escapes::OF_PYTHON));
    match python {
        Some((bytes, len)) if len + 1 == text.len() && text.is_ascii() => {
            bytes.chars().map(|char| u8::try_from(char).ok()).collect()
        }
        _ if dialect.style == Style::Dsbulk => BASE64_STANDARD.decode(text).ok(),
        _ => None,
    }
}

#[cfg(test)]
pub(super) mod strategy;
#[cfg(test)]
mod tests;
