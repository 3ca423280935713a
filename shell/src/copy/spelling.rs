//! What the options say about how values are written: DATETIMEFORMAT, DECIMALSEP, THOUSANDSSEP and
//! SPELLING.
//!
//! ```text
//! 1.234,50          DECIMALSEP = ',' AND THOUSANDSSEP = '.'
//! 31.12.2020 23:59  DATETIMEFORMAT = '%d.%m.%Y %H:%M'
//! 03/04/1990        SPELLING = 'born: dmy'
//! ```
//!
//! Values inside collections are always written in CQL syntax.

use serde_json::Value as Json;
use types::{CqlType, Value};

use super::dialect::Dialect;
use super::value::{self, TimeFormat};

/// The number and time formats of a file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Spelling {
    pub(super) times: Option<TimeFormat>,
    pub(super) decimal: Option<char>,
    pub(super) thousands: Option<char>,
    /// The convention of each column that has one, from SPELLING or from the column's values.
    pub(super) conventions: Vec<(String, Convention)>,
    /// Whether DIALECT says that COPY TO wrote the file, which has decimal points by default.
    pub(super) has_points: bool,
}

/// One of the two ways to read a value such as `03/04/1990`, `1,234` or `\x0012`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Convention {
    DayFirst,
    MonthFirst,
    DecimalPoint,
    DecimalComma,
    /// Two hexadecimal digits for each byte, as from PostgreSQL.
    Hex,
    /// Text in which `\xFF` is one byte, as from DuckDB.
    Escaped,
}

/// What one value says about the convention of its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clue {
    /// Only this convention reads the value.
    Proves(Convention),
    /// Both read it. This one applies, unless another value of the column contradicts it.
    Suggests(Convention),
    /// Both read it, and other values must decide.
    Open,
}

impl Convention {
    const ALL: [Self; 6] = [
        Self::DayFirst,
        Self::MonthFirst,
        Self::DecimalPoint,
        Self::DecimalComma,
        Self::Hex,
        Self::Escaped,
    ];

    /// Returns the two conventions of a type, if it has any.
    pub(super) fn of(kind: &CqlType) -> Option<[Self; 2]> {
        match kind {
            CqlType::Date | CqlType::Timestamp => Some([Self::DayFirst, Self::MonthFirst]),
            CqlType::Blob => Some([Self::Hex, Self::Escaped]),
            kind => kind.is_number().then_some([Self::DecimalPoint, Self::DecimalComma]),
        }
    }

    /// Its name in the option SPELLING.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::DayFirst => "dmy",
            Self::MonthFirst => "mdy",
            Self::DecimalPoint => "point",
            Self::DecimalComma => "comma",
            Self::Hex => "hex",
            Self::Escaped => "escaped",
        }
    }

    pub(super) fn meaning(self) -> &'static str {
        match self {
            Self::DayFirst => "the day comes first",
            Self::MonthFirst => "the month comes first",
            Self::DecimalPoint => "the decimal separator is a point",
            Self::DecimalComma => "the decimal separator is a comma",
            Self::Hex => "all digits are hexadecimal, as from PostgreSQL",
            Self::Escaped => "each \\x is followed by one byte, as from DuckDB",
        }
    }
}

impl Spelling {
    /// Sets the conventions from a list such as `born: dmy, price: comma`. Returns `None` if it is
    /// invalid.
    pub(super) fn set_conventions(&mut self, list: &str) -> Option<()> {
        let mut start = 0;
        // A comma that does not follow a convention is part of a column's name.
        for end in list.match_indices(',').map(|(place, _)| place).chain([list.len()]) {
            let Some((name, word)) = list[start..end].rsplit_once(':') else { continue };
            let is_named = |it: &Convention| it.word().eq_ignore_ascii_case(word.trim());
            if let Some(convention) = Convention::ALL.into_iter().find(is_named) {
                self.conventions.push((name.trim().to_owned(), convention));
                start = end + 1;
            }
        }
        (start > list.len()).then_some(())
    }

    /// Returns ` AND SPELLING = '…'`, if an import of the error file needs it.
    pub(super) fn again(&self) -> String {
        let items = self.conventions.iter().map(|(name, it)| format!("{name}: {}", it.word()));
        let list = items.collect::<Vec<_>>().join(", ").replace('\'', "''");
        if list.is_empty() { list } else { format!(" AND SPELLING = '{list}'") }
    }

    pub(super) fn convention(&self, column: &str) -> Option<Convention> {
        self.conventions.iter().find(|(name, _)| name == column).map(|(_, found)| *found)
    }

    /// Whether an option sets the format of numbers.
    pub(super) fn has_separators(&self) -> bool {
        self.decimal.is_some() || self.thousands.is_some()
    }

    /// Formats a value as a field.
    pub(super) fn shown(&self, value: &Value, dialect: &Dialect) -> String {
        let formatted = self.times.as_ref().and_then(|format| format.shown(value));
        let text = formatted.unwrap_or_else(|| value::shown(value, dialect));
        if self.has_separators() && is_numeric(value) { self.separated(&text) } else { text }
    }

    /// Converts a value to JSON. A string has the same text as a field.
    pub(super) fn json(&self, value: &Value, dialect: &Dialect) -> Json {
        match value::marked(value).to_json() {
            Json::String(_) if self.times.is_some() || self.has_separators() => {
                Json::String(self.shown(value, dialect))
            }
            json => json,
        }
    }

    fn separated(&self, text: &str) -> String {
        let is_end = |char: char| !char.is_ascii_digit() && char != '-';
        let (whole, rest) = text.split_at(text.find(is_end).unwrap_or(text.len()));
        let mut out = String::with_capacity(text.len());
        for (place, char) in whole.char_indices() {
            let is_third = (whole.len() - place).is_multiple_of(3);
            let is_inside = place > 0 && !whole[..place].ends_with('-');
            out.extend(self.thousands.filter(|_| is_third && is_inside));
            out.push(char);
        }
        match (rest.strip_prefix('.'), self.decimal) {
            (Some(digits), Some(point)) => format!("{out}{point}{digits}"),
            _ => out + rest,
        }
    }
}

pub(super) fn is_numeric(value: &Value) -> bool {
    use Value::{Bigint, Decimal, Double, Float, Int, Smallint, Tinyint, Varint};
    matches!(
        value,
        Bigint(_)
            | Decimal(_)
            | Double(_)
            | Float(_)
            | Int(_)
            | Smallint(_)
            | Tinyint(_)
            | Varint(_)
    )
}

#[cfg(test)]
mod tests;
