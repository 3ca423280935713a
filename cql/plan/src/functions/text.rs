//! Formats values as Cassandra's `CAST(… AS text)` does, which follows Java.
//!
//! ```text
//! double     12345678.0   1.2345678E7
//! timestamp               1969-12-31T12:00:00.000Z
//! inet       ::1          0:0:0:0:0:0:0:1
//! date       after 9999   +12000-01-01
//! ```

use std::net::IpAddr;

use types::{CqlType, Value};

/// The Gregorian calendar repeats after this many years, which have [`ERA_MS`] milliseconds.
const ERA_YEARS: i64 = 400;
const ERA_MS: i64 = 146_097 * 86_400_000;
/// The start of the year 10000.
const YEAR_10000_MS: i64 = 253_402_300_800_000;

/// Formats a value as text.
pub(super) fn text(value: &Value) -> String {
    let plain = value.plain().to_string();
    match value {
        Value::Float(number) => float(&plain, f64::from(*number), || format!("{number:e}")),
        Value::Double(number) => float(&plain, *number, || format!("{number:e}")),
        Value::Timestamp(ms) => timestamp(*ms).replace(' ', "T"),
        Value::Inet(IpAddr::V6(address)) => {
            address.segments().map(|part| format!("{part:x}")).join(":")
        }
        Value::Date(_) if plain.find('-').is_some_and(|year| year > 4) => format!("+{plain}"),
        _ => plain,
    }
}

/// Formats a timestamp as in JSON. A year after 9999 has a plus sign. A time before the year 0 is a
/// number of milliseconds.
pub(super) fn timestamp(ms: i64) -> String {
    let eras = if ms < YEAR_10000_MS { 0 } else { ms / ERA_MS };
    let text = Value::Timestamp(ms - eras * ERA_MS).plain().to_string().replace("+0000", "Z");
    match text.split_once('-').and_then(|(year, rest)| Some((year.parse::<i64>().ok()?, rest))) {
        Some((year, rest)) if eras > 0 => format!("+{}-{rest}", year + eras * ERA_YEARS),
        _ => text,
    }
}

/// Parses a timestamp whose year has a plus sign, which only [`timestamp`] produces.
pub(super) fn parse_far_timestamp(text: &str) -> Option<i64> {
    let (year, rest) = text.strip_prefix('+')?.split_once('-')?;
    let year: i64 = year.parse().ok()?;
    let near = format!("{:04}-{rest}", year % ERA_YEARS);
    let Ok(Value::Timestamp(ms)) = Value::parse(&CqlType::Timestamp, &near) else { return None };
    i64::try_from(i128::from(ms) + i128::from(year / ERA_YEARS) * i128::from(ERA_MS)).ok()
}

/// Java uses scientific notation for magnitudes below 10^-3 and from 10^7 up.
fn float(plain: &str, number: f64, scientific: impl Fn() -> String) -> String {
    if number == 0.0 || !number.is_finite() || (1e-3..1e7).contains(&number.abs()) {
        return plain.to_owned();
    }
    let text = scientific();
    match text.split_once('e') {
        Some((digits, power)) if digits.contains('.') => format!("{digits}E{power}"),
        Some((digits, power)) => format!("{digits}.0E{power}"),
        None => text,
    }
}
