//! Parses dates, timestamps and times of day without a format: `1990/02/23`, `23.02.1990 9:00`,
//! `Feb 23, 1990 9:00 PM`. Each is rewritten in CQL's syntax, whose parser then checks it.

use std::ops::RangeInclusive;

use types::{CqlType, Value};

use super::{FieldError, Reader, excerpt, is_digits, malformed};
use crate::copy::spelling::{Clue, Convention};

const MS_PER_DAY: i64 = 86_400_000;
/// The timestamps of the years 0 to 9999, which CQL writes as dates.
const DATED_MS: RangeInclusive<i64> = -62_167_219_200_000..=253_402_300_799_999;
/// The years 1800 to 2199. A number beyond them is more likely in a smaller unit.
const PLAUSIBLE_MS: RangeInclusive<i64> = -5_364_662_400_000..=7_258_118_399_999;
/// About four months around 1970. A number within them is more likely a count of seconds, a date
/// such as 20170101, or a spreadsheet's count of days.
const NEAR_EPOCH_MS: RangeInclusive<i64> = -9_999_999_999..=9_999_999_999;
/// The years 1800 to 2199 as CQL's day numbers, in which 1970 begins at 2³¹.
const PLAUSIBLE_DAYS: RangeInclusive<i64> = 2_147_421_557..=2_147_567_653;

/// Parses a date or a timestamp.
pub(super) fn read(kind: &CqlType, text: &str, reader: Reader<'_>) -> Result<Value, FieldError> {
    let number = text.parse::<i64>().ok();
    if let (CqlType::Timestamp, Some(millis)) = (kind, number)
        && is_remote(millis)
        && text == marked(millis)
    {
        return Ok(Value::Timestamp(millis));
    }
    let of_cql = || number.is_none().then(|| Value::parse(kind, text).ok()).flatten();
    if let Some(format) = &reader.spelling.times {
        let formatted = || format.read(text).and_then(|millis| of_millis(kind, millis));
        // An export uses the format only outside collections.
        let value = if reader.is_nested {
            of_cql().or_else(formatted)
        } else {
            formatted().or_else(of_cql)
        };
        return value
            .ok_or_else(|| FieldError::Time { text: excerpt(text), format: format.to_string() });
    }
    if let Some(number) = number {
        let doubtful = || FieldError::DoubtfulTime { text: text.to_owned() };
        return of_number(kind, number).ok_or_else(doubtful);
    }
    if let Some(value) = of_cql() {
        return Ok(value);
    }
    let convention = match (reader.convention, clue(text)) {
        (Some(it), _) | (None, Some(Clue::Proves(it) | Clue::Suggests(it))) => it,
        (None, Some(Clue::Open)) => {
            return Err(FieldError::TwoReadings { text: excerpt(text), options: "DATETIMEFORMAT" });
        }
        (None, None) => Convention::DayFirst,
    };
    spelled(kind, text, convention).ok_or_else(|| malformed(kind, text))
}

/// Parses a time of day.
pub(super) fn of_day(text: &str) -> Result<Value, FieldError> {
    Value::parse(&CqlType::Time, text).or_else(|error| {
        let time = clock(text).filter(|(_, zone)| zone.is_empty());
        time.and_then(|(time, _)| Value::parse(&CqlType::Time, &time).ok()).ok_or(error.into())
    })
}

/// Parses a duration, which may be an interval of SQL or pandas: `1 year 2 mons 3 days 04:05:06`.
pub(super) fn duration(text: &str) -> Result<Value, FieldError> {
    Value::parse(&CqlType::Duration, text).or_else(|error| interval(text).ok_or(error.into()))
}

/// Returns what a date says about the order of day and month in its column.
pub(super) fn clue(text: &str) -> Option<Clue> {
    let ([first, second, year], _) = date_parts(text)?;
    let small = |part: &str| part.parse::<u8>().ok().filter(|_| part.len() <= 2);
    match (small(first)?, small(second)?) {
        _ if !is_year(year) => None,
        (first @ 1..=12, second @ 1..=12) => (first != second).then_some(Clue::Open),
        (13..=31, 1..=12) => Some(Clue::Proves(Convention::DayFirst)),
        (1..=12, 13..=31) => Some(Clue::Proves(Convention::MonthFirst)),
        _ => None,
    }
}

/// Whether CQL writes a timestamp as a number.
pub(super) fn is_remote(millis: i64) -> bool {
    !DATED_MS.contains(&millis)
}

/// Writes milliseconds with a leading zero. CQL and cqlsh ignore the zero, and an import tells by
/// it that the number is not a count of microseconds.
pub(super) fn marked(millis: i64) -> String {
    format!("{}0{}", if millis < 0 { "-" } else { "" }, millis.unsigned_abs())
}

fn of_millis(kind: &CqlType, millis: i64) -> Option<Value> {
    match kind {
        CqlType::Date => millis.div_euclid(MS_PER_DAY).try_into().ok().map(Value::Date),
        _ => Some(Value::Timestamp(millis)),
    }
}

/// Reads a number as CQL does, if that gives a plausible year.
fn of_number(kind: &CqlType, number: i64) -> Option<Value> {
    let is_millis = PLAUSIBLE_MS.contains(&number) && !NEAR_EPOCH_MS.contains(&number);
    match kind {
        CqlType::Timestamp => (is_millis || number == 0).then_some(Value::Timestamp(number)),
        _ if PLAUSIBLE_DAYS.contains(&number) => Value::parse(kind, &number.to_string()).ok(),
        // pandas writes a date in JSON as the timestamp of its midnight.
        _ => of_millis(kind, number).filter(|_| is_millis && number % MS_PER_DAY == 0),
    }
}

/// Parses a date and an optional time. A value of type `date` can only have the time midnight.
fn spelled(kind: &CqlType, text: &str, convention: Convention) -> Option<Value> {
    let ([first, second, third], rest) = date_parts(text)?;
    let (year, month, day) = match (is_digits(first), is_digits(second)) {
        _ if is_year(first) => (first, second, third),
        (false, _) => (third, first, second),
        (true, true) if convention == Convention::MonthFirst => (third, first, second),
        (true, _) => (third, second, first),
    };
    let named = || month.parse::<chrono::Month>().ok().map(|it| it.number_from_month());
    let month: u32 = month.parse().ok().or_else(named)?;
    let day: u32 = day.parse().ok()?;
    let date = is_year(year).then(|| format!("{year}-{month:02}-{day:02}"))?;
    if rest.is_empty() {
        return Value::parse(kind, &date).ok();
    }
    let (time, zone) = clock(rest.strip_prefix([',', ' ', 'T'])?.trim_start())?;
    let timestamp = Value::parse(&CqlType::Timestamp, &format!("{date} {time}{zone}")).ok()?;
    if *kind == CqlType::Timestamp {
        return Some(timestamp);
    }
    let is_midnight = time.bytes().all(|byte| matches!(byte, b'0' | b':' | b'.'));
    Value::parse(kind, &date).ok().filter(|_| is_midnight)
}

fn interval(text: &str) -> Option<Value> {
    let sign = if text.starts_with('-') { "-" } else { "" };
    let mut cql = sign.to_owned();
    let mut words = text.split(' ');
    while let Some(word) = words.next() {
        // All parts of a duration have one sign.
        let amount = word.strip_prefix(sign)?;
        let part = if let Some((hours, rest)) = amount.split_once(':') {
            let Ok(Value::Time(nanos)) = Value::parse(&CqlType::Time, &format!("0:{rest}")) else {
                return None;
            };
            is_digits(hours).then(|| format!("{hours}h{nanos}ns"))?
        } else {
            let unit = match words.next()?.trim_end_matches('s') {
                "year" => "y",
                "mon" | "month" => "mo",
                "day" => "d",
                _ => return None,
            };
            is_digits(amount).then(|| format!("{amount}{unit}"))?
        };
        cql.push_str(&part);
    }
    Value::parse(&CqlType::Duration, &cql).ok()
}

/// Splits off the three numbers or words of a date, after the name of a weekday.
fn date_parts(text: &str) -> Option<([&str; 3], &str)> {
    let is_weekday = |(word, _): &(&str, &str)| word.parse::<chrono::Weekday>().is_ok();
    let mut rest = text.split_once([',', ' ']).filter(is_weekday).map_or(text, |it| it.1.trim());
    let mut parts = [""; 3];
    for (place, part) in parts.iter_mut().enumerate() {
        if place > 0 {
            rest = rest.strip_prefix(['/', '.', '-', ',', ' ']).unwrap_or(rest).trim_start();
        }
        let is_word = rest.starts_with(|char: char| char.is_ascii_alphabetic());
        let is_inside = if is_word { u8::is_ascii_alphabetic } else { u8::is_ascii_digit };
        let len = rest.bytes().take_while(is_inside).count();
        (*part, rest) = (len > 0).then(|| rest.split_at(len))?;
    }
    Some((parts, rest))
}

/// Rewrites a time such as `9:00 PM` as `21:00:00`. Also returns the text after it.
fn clock(text: &str) -> Option<(String, &str)> {
    let len = text.bytes().take_while(|it| matches!(it, b'0'..=b'9' | b':' | b'.' | b',')).count();
    let (time, mut rest) = text.split_at(len);
    let (hour, minutes) = time.split_once(':')?;
    let mut hour: u8 = hour.parse().ok()?;
    if let Some((half, after)) = rest.trim_start().split_at_checked(2)
        && let Some(place) = ["AM", "PM"].iter().position(|it| it.eq_ignore_ascii_case(half))
        && !after.starts_with(char::is_alphabetic)
    {
        hour = (1..=12).contains(&hour).then_some(hour % 12 + [0, 12][place])?;
        rest = after;
    }
    let seconds = if minutes.contains(':') { "" } else { ":00" };
    Some((format!("{hour:02}:{}{seconds}", minutes.replace(',', ".")), rest))
}

fn is_year(part: &str) -> bool {
    part.len() == 4 && is_digits(part)
}
