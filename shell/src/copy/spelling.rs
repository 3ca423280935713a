//! Locale-specific number and time formats: DECIMALSEP, THOUSANDSSEP and DATETIMEFORMAT.
//!
//! ```text
//! 1.234,50          DECIMALSEP = ',' AND THOUSANDSSEP = '.'
//! 31.12.2020 23:59  DATETIMEFORMAT = '%d.%m.%Y %H:%M'
//! ```
//!
//! Values inside collections always use CQL syntax.

use std::borrow::Cow;

use chrono::format::{Fixed, Item, Parsed, StrftimeItems, parse};
use chrono::{DateTime, Datelike as _, NaiveDateTime, NaiveTime};
use types::{CqlType, LiteralError, Value};

use super::dialect::Dialect;
use super::value::{self, FieldError};

/// The number and time formats of a file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Spelling {
    /// The format of timestamps, and of dates that are not written as in CQL.
    times: Option<String>,
    /// The decimal separator, if it is not `.`.
    pub(super) decimal: Option<char>,
    /// The thousands separator.
    pub(super) thousands: Option<char>,
}

impl Spelling {
    /// Sets a Python `strftime` format. Returns `false` if it is invalid or has a part that parsing
    /// would ignore.
    pub(super) fn set_times(&mut self, format: &str) -> bool {
        // In `chrono`, the fraction specifier includes the dot.
        let format = format.replace(".%f", "%.f");
        let is_read =
            |item: Item<'_>| !matches!(item, Item::Error | Item::Fixed(Fixed::TimezoneName));
        let is_format = format.contains('%') && StrftimeItems::new(&format).all(is_read);
        self.times = is_format.then_some(format);
        is_format
    }

    /// Parses a field as a value of `kind`.
    pub(super) fn read(
        &self,
        kind: &CqlType,
        text: &str,
        dialect: &Dialect,
    ) -> Result<Value, FieldError> {
        let plain = |text: &str| value::read(kind, text, dialect).map_err(|it| explained(it, text));
        match (kind.thawed(), &self.times) {
            (kind, None) if is_doubtful(kind, text.trim()) => {
                Err(FieldError::DoubtfulTime { text: text.trim().to_owned() })
            }
            (CqlType::Timestamp, Some(format)) => {
                let time = time(text.trim(), format).ok_or_else(|| wrong_time(text, format))?;
                Ok(Value::Timestamp(time.and_utc().timestamp_millis()))
            }
            (kind @ CqlType::Date, Some(format)) => match plain(text) {
                Ok(date) if !is_doubtful(kind, text.trim()) => Ok(date),
                _ => {
                    let time = time(text.trim(), format).ok_or_else(|| wrong_time(text, format))?;
                    let day = time.num_days_from_ce() - DateTime::UNIX_EPOCH.num_days_from_ce();
                    Ok(Value::Date(day))
                }
            },
            (kind, _) if kind.is_number() => match self.number(text.trim()) {
                Some(text) => plain(&text),
                None => Err(FieldError::Number { text: text.to_owned() }),
            },
            _ => plain(text),
        }
    }

    /// Normalizes a number to a decimal point and no thousands separators. Returns `None` if it
    /// does not match the configured format.
    fn number<'a>(&self, text: &'a str) -> Option<Cow<'a, str>> {
        if self.decimal.is_none() && self.thousands.is_none() {
            return Some(Cow::Borrowed(text));
        }
        let point = self.decimal.unwrap_or('.');
        let (whole, rest) = text.split_once(point).map_or((text, None), |(a, b)| (a, Some(b)));
        let whole = match self.thousands {
            Some(sign) => joined(whole, sign)?,
            None => whole.to_owned(),
        };
        // With another decimal separator, a dot is probably an undeclared thousands separator.
        let is_foreign = |part: &str| part.contains('.');
        if point != '.' && (is_foreign(&whole) || rest.is_some_and(is_foreign)) {
            return None;
        }
        Some(Cow::Owned(rest.map_or(whole.clone(), |rest| format!("{whole}.{rest}"))))
    }

    /// Formats a value as a field.
    pub(super) fn shown(&self, value: &Value, dialect: &Dialect) -> String {
        let text = value::shown(value, dialect);
        match (value, &self.times) {
            // Python always writes six fractional digits.
            (Value::Timestamp(millis), Some(format)) => DateTime::from_timestamp_millis(*millis)
                .map_or(text, |time| time.format(&format.replace("%.f", "%.6f")).to_string()),
            (value, _) if is_numeric(value) => self.separated(&text),
            _ => text,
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

/// Whether a number given for a timestamp or date probably does not mean what CQL would read.
fn is_doubtful(kind: &CqlType, text: &str) -> bool {
    let number = text.parse::<u64>();
    match kind {
        // CQL reads milliseconds since 1970, which would put these in early 1970. They are more
        // likely spreadsheet days since 1900, dates such as 20170101, or Unix seconds.
        CqlType::Timestamp => matches!(
            number,
            Ok(20_000..=60_000 | 19_000_101..=21_001_231 | 1_000_000_000..=4_294_967_295)
        ),
        // CQL reads days, with 1970 at 2³¹. Smaller numbers than this are before the year 1.
        CqlType::Date => matches!(number, Ok(..2_146_764_486)),
        _ => false,
    }
}

/// Adds the relevant format options to a parse error, if there are any.
fn explained(error: FieldError, text: &str) -> FieldError {
    let FieldError::Literal(LiteralError::Malformed { kind, .. }) = &error else { return error };
    let has_digits = text.contains(|char: char| char.is_ascii_digit());
    let options = match kind {
        CqlType::Timestamp | CqlType::Date if has_digits => "DATETIMEFORMAT sets the time format",
        CqlType::Boolean => "BOOLSTYLE sets the words for true and false",
        CqlType::Blob if !text.starts_with("0x") => {
            "write 0x00ff, or use DIALECT = 'dsbulk' for base64"
        }
        kind if kind.is_number()
            && has_digits
            && text.contains([',', '.', ' ', '\'', '\u{a0}']) =>
        {
            "DECIMALSEP and THOUSANDSSEP set the number format"
        }
        _ => return error,
    };
    match error {
        FieldError::Literal(error) => FieldError::Spelled { error, options },
        error => error,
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

/// Removes the thousands separators. Returns `None` if one is misplaced, since it might then be a
/// decimal separator.
fn joined(whole: &str, sign: char) -> Option<String> {
    let is_sign = |char: char| char == sign || (sign == ' ' && char.is_whitespace());
    let groups: Vec<&str> = whole.split(is_sign).collect();
    let digits =
        |group: &str| group.len() * usize::from(group.bytes().all(|it| it.is_ascii_digit()));
    let is_right = match &groups[..] {
        [_] => true,
        [first, between @ .., last] => {
            let first = first.strip_prefix(['-', '+']).unwrap_or(first);
            // Indian numbering has groups of two before the last three digits.
            (1..=3).contains(&digits(first))
                && between.iter().all(|group| (2..=3).contains(&digits(group)))
                && digits(last) == 3
        }
        [] => false,
    };
    is_right.then(|| groups.concat())
}

/// Parses a time and converts it to UTC. The zone defaults to UTC and the time of day to midnight.
fn time(text: &str, format: &str) -> Option<NaiveDateTime> {
    let mut parsed = Parsed::new();
    parse(&mut parsed, text, StrftimeItems::new(format)).ok()?;
    if let Some(seconds) = parsed.timestamp() {
        let time = DateTime::from_timestamp(seconds, parsed.nanosecond().unwrap_or(0))?;
        return Some(time.naive_utc());
    }
    if parsed.hour_mod_12().is_none() {
        return Some(parsed.to_naive_date().ok()?.and_time(NaiveTime::MIN));
    }
    let offset = parsed.offset().unwrap_or(0);
    let local = parsed.to_naive_datetime_with_offset(offset).ok()?;
    local.checked_sub_signed(chrono::TimeDelta::seconds(offset.into()))
}

fn wrong_time(text: &str, format: &str) -> FieldError {
    FieldError::Time { text: text.to_owned(), format: format.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spelling(times: &str, decimal: &str, thousands: &str) -> Spelling {
        let (decimal, thousands) = (decimal.chars().next(), thousands.chars().next());
        let mut spelling = Spelling { times: None, decimal, thousands };
        assert!(times.is_empty() || spelling.set_times(times), "{times}");
        spelling
    }

    fn read(spelling: &Spelling, kind: &str, text: &str) -> Result<String, String> {
        let value = spelling.read(&kind.parse().unwrap(), text, &Dialect::default());
        value.map(|it| it.to_string()).map_err(|error| error.to_string())
    }

    #[test]
    fn numbers_are_read_in_local_formats() {
        for (decimal, thousands, text, value) in [
            (",", ".", "1.234,50", "1234.50"),
            (",", ".", "-1.234.567", "-1234567"),
            (",", " ", "1\u{a0}234,5", "1234.5"),
            ("", ",", "12,34,567.8", "1234567.8"),
            ("", "'", "1'000", "1000"),
            (",", "", "0,5", "0.5"),
            (",", "", "7", "7"),
        ] {
            assert_eq!(
                read(&spelling("", decimal, thousands), "decimal", text).as_deref(),
                Ok(value)
            );
        }
        for (decimal, thousands, text) in
            [(",", ".", "1.5"), (",", "", "1.5"), ("", ",", "1,5"), (",", ".", "1234.567")]
        {
            let error = read(&spelling("", decimal, thousands), "decimal", text).unwrap_err();
            assert!(error.contains("DECIMALSEP"), "{text}: {error}");
        }
    }

    #[test]
    fn times_are_read_as_their_format_says() {
        for (format, text, value) in [
            ("%d.%m.%Y %H:%M", "31.12.2020 23:59", "'2020-12-31 23:59:00.000+0000'"),
            ("%m/%d/%Y", "1/2/2017", "'2017-01-02 00:00:00.000+0000'"),
            ("%m/%d/%y %I:%M %p", "1/2/17 3:04 PM", "'2017-01-02 15:04:00.000+0000'"),
            ("%Y%m%dT%H%M%S%z", "20200101T000000+0100", "'2019-12-31 23:00:00.000+0000'"),
            ("%Y-%m-%d %H:%M:%S.%f", "2020-01-01 00:00:00.123", "'2020-01-01 00:00:00.123+0000'"),
        ] {
            assert_eq!(read(&spelling(format, "", ""), "timestamp", text).as_deref(), Ok(value));
        }
        let german = spelling("%d.%m.%Y", "", "");
        assert_eq!(read(&german, "date", "31.12.2020").as_deref(), Ok("'2020-12-31'"));
        assert_eq!(read(&german, "date", "2020-12-31").as_deref(), Ok("'2020-12-31'"));
        for text in ["20170101", "31.12.2020 23:59", "32.12.2020"] {
            let error = read(&german, "timestamp", text).unwrap_err();
            assert!(error.contains("%d.%m.%Y"), "{text}: {error}");
        }
        for format in ["%", "%Q", "%H:%M %Z", "today"] {
            assert!(!Spelling::default().set_times(format), "{format}");
        }
    }

    #[test]
    fn numbers_that_may_mean_several_times_are_refused() {
        let plain = Spelling::default();
        for (kind, text) in [
            ("timestamp", "20170101"),
            ("timestamp", "1483228841"),
            ("timestamp", "44196"),
            ("date", "20170101"),
            ("date", "44196"),
        ] {
            let error = read(&plain, kind, text).unwrap_err();
            assert!(error.contains("DATETIMEFORMAT"), "{kind} {text}: {error}");
        }
        for (kind, text, value) in [
            ("timestamp", "0", "'1970-01-01 00:00:00.000+0000'"),
            ("timestamp", "1483228841000", "'2017-01-01 00:00:41.000+0000'"),
            ("date", "2147483648", "'1970-01-01'"),
        ] {
            assert_eq!(read(&plain, kind, text).as_deref(), Ok(value), "{kind} {text}");
        }
        for (format, text) in [("%Y%m%d", "20170101"), ("%s", "1483228800")] {
            let time = read(&spelling(format, "", ""), "timestamp", text);
            assert_eq!(time.as_deref(), Ok("'2017-01-01 00:00:00.000+0000'"), "{format}");
            let day = read(&spelling(format, "", ""), "date", text);
            assert_eq!(day.as_deref(), Ok("'2017-01-01'"), "{format}");
        }
    }

    #[test]
    fn another_format_is_refused_and_the_option_for_it_is_named() {
        for (kind, text, option) in [
            ("timestamp", "31.12.2020", "; DATETIMEFORMAT"),
            ("date", "12/31/2020", "; DATETIMEFORMAT"),
            ("decimal", "1.234,50", "; DECIMALSEP and THOUSANDSSEP"),
            ("boolean", "Ja", "; BOOLSTYLE"),
        ] {
            let error = read(&Spelling::default(), kind, text).unwrap_err();
            assert!(error.contains(option), "{kind} {text}: {error}");
        }
        let error = read(&Spelling::default(), "int", "one").unwrap_err();
        assert_eq!(error, "'one' is not an int");
    }

    #[test]
    fn formatted_values_round_trip() {
        let spelling = spelling("%d.%m.%Y %H:%M:%S.%f %z", ",", ".");
        let dialect = Dialect::default();
        for (kind, text, shown) in [
            ("int", "-1234567", "-1.234.567"),
            ("int", "-123", "-123"),
            ("double", "1234.5", "1.234,5"),
            ("double", "1e300", "1e300"),
            ("double", "-Infinity", "-Infinity"),
            ("decimal", "0.001", "0,001"),
            ("timestamp", "2020-01-02 03:04:05.678", "02.01.2020 03:04:05.678000 +0000"),
            ("text", "1.5", "1.5"),
            ("list<double>", "[1.5]", "[1.5]"),
        ] {
            let kind: CqlType = kind.parse().unwrap();
            let value = value::read(&kind, text, &dialect).unwrap();
            assert_eq!(spelling.shown(&value, &dialect), shown);
            assert_eq!(spelling.read(&kind, shown, &dialect).as_ref(), Ok(&value), "{shown}");
        }
    }
}
