//! Parses blobs. The same three bytes:
//!
//! ```text
//! 0x00ff61        CQL          \x00ff61     PostgreSQL     X'00FF61'   SQLite, MariaDB
//! b'\x00\xffa'    Python       \x00\xFFa    DuckDB         AP9h        DSBulk
//! ```

use base64::prelude::{BASE64_STANDARD, Engine as _};
use types::{CqlType, Value};

use super::{FieldError, Reader, excerpt};
use crate::copy::dialect::Style;
use crate::copy::escapes;
use crate::copy::spelling::{Clue, Convention};

pub(super) fn read(text: &str, reader: Reader<'_>) -> Result<Value, FieldError> {
    let trimmed = text.trim();
    let convention = match (reader.convention, clue(text)) {
        (Some(it), _) | (None, Some(Clue::Proves(it) | Clue::Suggests(it))) => Some(it),
        (None, Some(Clue::Open)) => {
            return Err(FieldError::TwoReadings { text: excerpt(text), options: "SPELLING" });
        }
        (None, None) => None,
    };
    if convention == Some(Convention::Escaped) {
        return escaped(text).ok_or_else(|| super::malformed(&CqlType::Blob, text));
    }
    Value::parse(&CqlType::Blob, trimmed).or_else(|error| {
        let of_sql = trimmed.strip_prefix(['X', 'x']).and_then(|it| it.strip_prefix('\''));
        let digits = of_sql.and_then(|it| it.strip_suffix('\'')).or(trimmed.strip_prefix("\\x"));
        let value = digits.or(convention.map(|_| trimmed)).and_then(hex);
        value.or_else(|| encoded(trimmed, reader.dialect.style)).ok_or(error.into())
    })
}

/// Returns what a blob says about the convention of its column.
pub(super) fn clue(text: &str) -> Option<Clue> {
    if text.starts_with("0x") {
        return Some(Clue::Suggests(Convention::Hex));
    }
    if !text.contains("\\x") || text.starts_with("b'") || text.starts_with("b\"") {
        return None;
    }
    let digits = text.strip_prefix("\\x").filter(|digits| hex(digits).is_some());
    // PostgreSQL writes its digits in lower case, and DuckDB in upper case.
    let is_upper = |digits: &str| digits.contains(|char: char| char.is_ascii_uppercase());
    match (digits, escaped(text)) {
        (Some(digits), _) if digits.len() == 2 => None,
        (Some(digits), Some(_)) if is_upper(digits) => Some(Clue::Open),
        (Some(_), Some(_)) => Some(Clue::Suggests(Convention::Hex)),
        (Some(_), None) => Some(Clue::Proves(Convention::Hex)),
        // This may be a damaged blob of PostgreSQL, which has one `\x` at its start.
        (None, Some(_)) if text.rfind("\\x") == Some(0) && !is_upper(&text[2..4]) => None,
        (None, Some(_)) => Some(Clue::Proves(Convention::Escaped)),
        (None, None) => None,
    }
}

fn hex(digits: &str) -> Option<Value> {
    Value::parse(&CqlType::Blob, &format!("0x{digits}")).ok()
}

/// Parses ASCII text in which `\x` and two digits in upper case are one byte.
fn escaped(text: &str) -> Option<Value> {
    let mut parts = text.split('\\');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.strip_prefix('x')?.split_at_checked(2)?;
        let is_digits = digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'A'..=b'F'));
        bytes.push(u8::from_str_radix(digits, 16).ok().filter(|_| is_digits)?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    text.is_ascii().then(|| Value::Blob(bytes.into()))
}

/// Parses Python's `b'…'`, or DSBulk's base64.
fn encoded(text: &str, style: Style) -> Option<Value> {
    let python = text.strip_prefix('b').and_then(|it| escapes::string(it, escapes::OF_PYTHON));
    let bytes: Vec<u8> = match python {
        Some((bytes, len)) if len + 1 == text.len() && text.is_ascii() => {
            bytes.chars().map(|char| u8::try_from(char).ok()).collect::<Option<_>>()?
        }
        _ if style == Style::Dsbulk => BASE64_STANDARD.decode(text).ok()?,
        _ => return None,
    };
    Some(Value::Blob(bytes.into()))
}
