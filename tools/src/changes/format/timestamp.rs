//! Timestamps as text, including the years that `chrono` cannot represent.

use chrono::{DateTime, Datelike as _, NaiveDateTime};

/// The Gregorian calendar repeats after this many years, which have [`ERA_MS`] milliseconds.
const ERA_YEARS: i64 = 400;
const ERA_MS: i64 = 146_097 * 86_400_000;

/// Formats a timestamp by ISO 8601, in UTC.
pub(super) fn to_iso(ms: i64) -> String {
    let near =
        DateTime::from_timestamp_millis(ms % ERA_MS).expect("it is within 400 years of 1970");
    let rest = near.format("%m-%dT%H:%M:%S%.3fZ");
    match i64::from(near.year()) + ms / ERA_MS * ERA_YEARS {
        year @ 0..=9_999 => format!("{year:04}-{rest}"),
        year => format!("{year:+05}-{rest}"),
    }
}

/// Parses a timestamp of `to_json()` with a year from 0 on.
pub(super) fn from_json(text: &str) -> Option<i64> {
    let (year, rest) = text.split_once('-')?;
    let year: i64 = year.parse().ok()?;
    let near = format!("{:04}-{rest}", year % ERA_YEARS);
    let near = NaiveDateTime::parse_from_str(&near, "%Y-%m-%d %H:%M:%S%.3fZ").ok()?;
    let eras_ms = i128::from(year / ERA_YEARS) * i128::from(ERA_MS);
    (eras_ms + i128::from(near.and_utc().timestamp_millis())).try_into().ok()
}
