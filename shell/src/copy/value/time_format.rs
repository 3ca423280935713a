//! DATETIMEFORMAT: a format with the meanings of Python's `strptime`, or a unit of time since 1970.

use std::{fmt, iter};

use chrono::format::{Fixed, Item, Numeric, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Timelike as _};
use types::Value;

use super::is_digits;
use super::time::is_remote;

const NANOS_PER_MS: i128 = 1_000_000;

/// The formats that are a number, each with its unit in nanoseconds.
const UNITS: [(&str, i128); 4] = [
    ("%s", 1_000_000_000),
    ("milliseconds", 1_000_000),
    ("microseconds", 1_000),
    ("nanoseconds", 1),
];

/// A value of DATETIMEFORMAT.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::copy) struct TimeFormat {
    text: String,
    unit_ns: Option<i128>,
    reading: Vec<Item<'static>>,
    writing: Vec<Item<'static>>,
}

impl TimeFormat {
    /// Returns `None` if the format is invalid, or has a part that parsing would ignore.
    pub(in crate::copy) fn new(text: &str) -> Option<Self> {
        let unit_ns = UNITS.iter().find(|(name, _)| *name == text).map(|(_, nanos)| *nanos);
        let items = |format: &str| StrftimeItems::new(format).parse_to_owned().ok();
        // A fraction after a point is optional, because Python's `str` omits it from whole seconds.
        let reading = items(&text.replace(".%f", "%.f"))?;
        let microseconds = items("%6f")?.pop()?;
        let written = |item| match item {
            Item::Numeric(Numeric::Nanosecond, _) => microseconds.clone(),
            item => item,
        };
        let writing = items(text)?.into_iter().map(written).collect();
        let is_read = text.contains('%') && !reading.contains(&Item::Fixed(Fixed::TimezoneName));
        (is_read || unit_ns.is_some()).then(|| Self {
            text: text.to_owned(),
            unit_ns,
            reading,
            writing,
        })
    }

    /// Parses a time as milliseconds since 1970. The zone defaults to UTC.
    pub(super) fn read(&self, text: &str) -> Option<i64> {
        if let Some(unit_ns) = self.unit_ns {
            return count(text, unit_ns);
        }
        let mut parsed = Parsed::new();
        let mut rest = text;
        for item in &self.reading {
            rest = take(&mut parsed, rest, item)?;
        }
        rest.is_empty().then(|| millis(parsed))?
    }

    /// Formats a value, unless it keeps CQL's form.
    pub(in crate::copy) fn shown(&self, value: &Value) -> Option<String> {
        let millis = match value {
            Value::Timestamp(millis) => *millis,
            // Such a format would misread CQL's form of a date.
            Value::Date(days) if self.text.starts_with("%Y-%d") => i64::from(*days) * 86_400_000,
            _ => return None,
        };
        if let Some(unit_ns) = self.unit_ns {
            return Some((i128::from(millis) * NANOS_PER_MS).div_euclid(unit_ns).to_string());
        }
        let time = DateTime::from_timestamp_millis(millis).filter(|_| !is_remote(millis))?;
        Some(time.format_with_items(self.writing.iter()).to_string())
    }
}

impl fmt::Display for TimeFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// State files have this text, so it must not depend on `chrono`.
impl fmt::Debug for TimeFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.text)
    }
}

/// Parses one item, and returns the text after it. Only the items that `chrono` reads differently
/// from Python are handled here.
fn take<'a>(parsed: &mut Parsed, text: &'a str, item: &Item<'_>) -> Option<&'a str> {
    let digits = |max: usize| {
        let (digits, rest) =
            text.split_at(text.bytes().take(max).take_while(u8::is_ascii_digit).count());
        Some((digits.parse::<i64>().ok()?, digits.len(), rest))
    };
    match item {
        Item::Numeric(Numeric::Year, _) => {
            let (year, 4, rest) = digits(4)? else { return None };
            parsed.set_year(year).ok().map(|()| rest)
        }
        Item::Numeric(Numeric::YearMod100, _) => {
            let (year, 2, rest) = digits(2)? else { return None };
            parsed.set_year(year + if year < 69 { 2_000 } else { 1_900 }).ok().map(|()| rest)
        }
        Item::Numeric(Numeric::Nanosecond, _) => {
            let (fraction, len, rest) = digits(9)?;
            let nanos = fraction * 10_i64.pow(9 - u32::try_from(len).ok()?);
            parsed.set_nanosecond(nanos).ok().map(|()| rest)
        }
        Item::Fixed(Fixed::TimezoneOffset) if text.starts_with('Z') => {
            parsed.set_offset(0).ok().map(|()| &text[1..])
        }
        item => parse_and_remainder(parsed, text, iter::once(item)).ok(),
    }
}

/// Converts the parts of a time. As in Python, a missing part is the first of its range.
fn millis(mut parsed: Parsed) -> Option<i64> {
    if let Some(seconds) = parsed.timestamp() {
        let time = DateTime::from_timestamp(seconds, parsed.nanosecond().unwrap_or(0))?;
        return Some(time.timestamp_millis());
    }
    if parsed.ordinal().is_none() && parsed.weekday().is_none() {
        parsed.set_month(parsed.month().unwrap_or(1).into()).ok()?;
        parsed.set_day(parsed.day().unwrap_or(1).into()).ok()?;
    }
    let hour = 12 * parsed.hour_div_12().unwrap_or(0) + parsed.hour_mod_12().unwrap_or(0);
    let minute = parsed.minute().unwrap_or(0);
    let second = parsed.second().unwrap_or(0);
    let local = parsed.to_naive_date().ok()?.and_hms_opt(hour, minute, second)?;
    let local = local.with_nanosecond(parsed.nanosecond().unwrap_or(0))?;
    Some(local.and_utc().timestamp_millis() - 1_000 * i64::from(parsed.offset().unwrap_or(0)))
}

/// Parses a number of units, which may have a fraction, as milliseconds.
fn count(text: &str, unit_ns: i128) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let fraction = is_digits(fraction).then(|| &fraction[..fraction.len().min(9)])?;
    let scaled: i128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    let millis = scaled.checked_mul(unit_ns)?.div_euclid(scale * NANOS_PER_MS);
    millis.try_into().ok().filter(|_| !whole.is_empty())
}
