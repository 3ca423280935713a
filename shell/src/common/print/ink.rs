//! Terminal colors for values and for syntax highlighting.

use std::borrow::Cow;

use comfy_table::{Attribute, Cell as Styled, Color};
use types::Value;

use super::Cell;

/// A text style.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ink {
    /// The default style.
    Plain,
    /// Names of columns and headings.
    Head,
    /// Nulls, hints and comments.
    Faint,
    Number,
    Text,
    /// Dates, times, durations and UUIDs.
    Time,
    Bytes,
    Truth,
    /// CQL keywords.
    Keyword,
    /// Something that the user should not overlook.
    Alarm,
}

impl Ink {
    /// Returns the style for a value's type.
    pub(crate) fn of(cell: &Cell) -> Self {
        match cell {
            Cell::Null => Self::Faint,
            Cell::Raw(_) => Self::Bytes,
            Cell::Value(value) | Cell::Sparse(value) => Self::of_value(value),
        }
    }

    fn of_value(value: &Value) -> Self {
        match value {
            Value::Bigint(_)
            | Value::Double(_)
            | Value::Float(_)
            | Value::Int(_)
            | Value::Tinyint(_)
            | Value::Smallint(_)
            | Value::Varint(_)
            | Value::Decimal(_) => Self::Number,
            Value::Text(_) => Self::Text,
            Value::Timestamp(_)
            | Value::Uuid(_)
            | Value::Date(_)
            | Value::Time(_)
            | Value::Duration(_) => Self::Time,
            Value::Blob(_) | Value::Inet(_) => Self::Bytes,
            Value::Boolean(_) => Self::Truth,
            Value::List(_) | Value::Set(_) | Value::Map(_) | Value::Tuple(_) | Value::User(_) => {
                Self::Plain
            }
        }
    }

    /// Wraps the text in the ANSI escape sequences of this style.
    pub(crate) fn painted(self, text: &str, has_colours: bool) -> Cow<'_, str> {
        match self.code() {
            Some(code) if has_colours && !text.is_empty() => {
                Cow::Owned(format!("\u{1b}[{code}m{text}\u{1b}[0m"))
            }
            _ => Cow::Borrowed(text),
        }
    }

    /// Like [`Self::painted`], for a table cell.
    pub(super) fn styled(self, text: String) -> Styled {
        let cell = Styled::new(text);
        match self {
            Self::Plain => cell,
            Self::Head => cell.add_attribute(Attribute::Bold),
            Self::Faint => cell.fg(Color::DarkGrey),
            Self::Number => cell.fg(Color::DarkGreen),
            Self::Text => cell.fg(Color::DarkYellow),
            Self::Time => cell.fg(Color::DarkCyan),
            Self::Bytes => cell.fg(Color::DarkMagenta),
            Self::Truth | Self::Keyword => cell.fg(Color::DarkBlue),
            Self::Alarm => cell.fg(Color::DarkRed),
        }
    }

    /// Returns the ANSI SGR code.
    fn code(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Head => Some("1"),
            Self::Faint => Some("90"),
            Self::Number => Some("32"),
            Self::Text => Some("33"),
            Self::Time => Some("36"),
            Self::Bytes => Some("35"),
            Self::Truth | Self::Keyword => Some("34"),
            Self::Alarm => Some("31"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_is_reset_after_the_text() {
        assert_eq!(Ink::Number.painted("12", true), "\u{1b}[32m12\u{1b}[0m");
        assert_eq!(Ink::Number.painted("12", false), "12");
        assert_eq!(Ink::Plain.painted("x", true), "x");
        assert_eq!(Ink::Head.painted("", true), "");
    }

    #[test]
    fn values_have_the_colour_of_their_type() {
        let ink = |value| Ink::of(&Cell::Value(value));
        assert_eq!(ink(Value::Int(1)), Ink::Number);
        assert_eq!(ink(Value::Text(String::new())), Ink::Text);
        assert_eq!(ink(Value::Boolean(true)), Ink::Truth);
        assert_eq!(Ink::of(&Cell::Null), Ink::Faint);
    }
}
