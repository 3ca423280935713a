//! Parses and formats timestamps: `2011-02-03 04:05:06.789+0100`.
//!
//! There are no leap seconds. A timestamp without a zone is in UTC.

mod zone;

use std::fmt;

use crate::calendar::{civil, days_to};

const MS_PER_SECOND: i64 = 1_000;
const MS_PER_MINUTE: i64 = 60 * MS_PER_SECOND;
const MS_PER_HOUR: i64 = 60 * MS_PER_MINUTE;
const MS_PER_DAY: i64 = 24 * MS_PER_HOUR;

/// Parses `YYYY-MM-DD[( |T)HH:MM[:SS[.f…]]][[ ]zone]` as milliseconds since 1970-01-01T00:00:00Z.
///
/// Month, day and time fields may have one digit, and hour 24 means midnight at the end of the day.
/// A fraction has up to nine digits and is truncated to three. The zone is a [name](zone), or one
/// of the offsets `±HH`, `±HHMM`, `±HH:MM` and `±HH:MM:SS`, which may follow `UTC`, `GMT` or `UT`.
pub(crate) fn parse(text: &str) -> Option<i64> {
    let mut reader = Reader(text.as_bytes());
    let mut ms = reader.date()?.checked_mul(MS_PER_DAY)?;
    if reader.takes(b'T') || reader.begins_time() {
        ms += reader.time()?;
    }
    ms -= reader.zone(ms)?;
    reader.0.is_empty().then_some(ms)
}

/// A timestamp as `YYYY-MM-DD HH:MM:SS.fff+0000`, in UTC.
pub(crate) struct Shown(i64);

impl Shown {
    /// Returns `None` outside the four-digit years 0000 to 9999.
    pub(crate) fn new(ms: i64) -> Option<Self> {
        let (year, ..) = civil(ms.div_euclid(MS_PER_DAY));
        (0..=9_999).contains(&year).then_some(Self(ms))
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, month, day) = civil(self.0.div_euclid(MS_PER_DAY));
        let ms = self.0.rem_euclid(MS_PER_DAY);
        let (hour, minute) = (ms / MS_PER_HOUR, ms / MS_PER_MINUTE % 60);
        let (second, ms) = (ms / MS_PER_SECOND % 60, ms % MS_PER_SECOND);
        write!(f, "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{ms:03}+0000")
    }
}

/// The unparsed rest of the text.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    /// Parses a valid date as days since 1970-01-01.
    fn date(&mut self) -> Option<i64> {
        let year = self.digits(4)?;
        let month = self.after(b'-')?;
        let day = self.after(b'-')?;
        let days = days_to(year, month, day);
        // An invalid month or day does not survive the round trip.
        ((1..=12).contains(&month) && civil(days) == (year, month, day)).then_some(days)
    }

    /// If a space and a digit come next, consumes the space and returns `true`.
    fn begins_time(&mut self) -> bool {
        matches!(self.0, [b' ', b'0'..=b'9', ..]) && self.takes(b' ')
    }

    fn time(&mut self) -> Option<i64> {
        let hour = self.one_or_two()?;
        let minute = self.after(b':')?;
        let second = if self.takes(b':') { self.one_or_two()? } else { 0 };
        let ms = if self.takes(b'.') { self.fraction()? } else { 0 };
        let is_midnight = (hour, minute, second, ms) == (24, 0, 0, 0);
        let exists = (hour < 24 && minute < 60 && second < 60) || is_midnight;
        exists.then_some(hour * MS_PER_HOUR + minute * MS_PER_MINUTE + second * MS_PER_SECOND + ms)
    }

    /// The milliseconds of up to nine digits after a point.
    fn fraction(&mut self) -> Option<i64> {
        let len = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let nanos = (1..=9).contains(&len).then(|| self.digits(len))??;
        Some(nanos * 10_i64.pow(9 - u32::try_from(len).ok()?) / 1_000_000)
    }

    /// How far the zone is ahead of UTC at the local time `local_ms`, in milliseconds.
    fn zone(&mut self, local_ms: i64) -> Option<i64> {
        let has_space = self.takes(b' ');
        if self.0.is_empty() {
            return (!has_space).then_some(0);
        }
        let mut prefixes = [&b"UTC"[..], b"GMT", b"UT", b""].into_iter();
        let signed =
            |prefix| self.0.strip_prefix(prefix).filter(|it| matches!(it, [b'+' | b'-', ..]));
        if let Some(offset) = prefixes.find_map(signed) {
            self.0 = offset;
            return self.offset();
        }
        zone::offset_ms(str::from_utf8(std::mem::take(&mut self.0)).ok()?, local_ms)
    }

    /// Parses a signed offset as milliseconds.
    fn offset(&mut self) -> Option<i64> {
        let sign = if self.takes(b'-') { -1 } else { i64::from(self.takes(b'+')) };
        let hours = self.digits(2)?;
        let has_colons = self.takes(b':');
        let minutes = if has_colons || !self.0.is_empty() { self.digits(2)? } else { 0 };
        let seconds = if has_colons && self.takes(b':') { self.digits(2)? } else { 0 };
        let ms = hours * MS_PER_HOUR + minutes * MS_PER_MINUTE + seconds * MS_PER_SECOND;
        (hours < 24 && minutes < 60 && seconds < 60).then_some(sign * ms)
    }

    /// One digit or two after `sign`.
    fn after(&mut self, sign: u8) -> Option<i64> {
        if self.takes(sign) { self.one_or_two() } else { None }
    }

    fn one_or_two(&mut self) -> Option<i64> {
        let is_short = !self.0.get(1).is_some_and(u8::is_ascii_digit);
        self.digits(if is_short { 1 } else { 2 })
    }

    fn digits(&mut self, len: usize) -> Option<i64> {
        let (digits, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        digits.iter().try_fold(0, |number, byte| {
            byte.is_ascii_digit().then(|| number * 10 + i64::from(byte - b'0'))
        })
    }

    fn takes(&mut self, sign: u8) -> bool {
        let Some(rest) = self.0.strip_prefix(&[sign]) else { return false };
        self.0 = rest;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn every_form_of_cassandra_is_read() {
        let day = 1_296_691_200_000; // 2011-02-03T00:00:00Z
        let time = 4 * MS_PER_HOUR + 5 * MS_PER_MINUTE;
        for (text, ms) in [
            ("2011-02-03", day),
            ("2011-02-03Z", day),
            ("2011-02-03+0000", day),
            ("2011-02-03 04:05", day + time),
            ("2011-02-03T04:05", day + time),
            ("2011-02-03 04:05:06", day + time + 6_000),
            ("2011-02-03T04:05:06Z", day + time + 6_000),
            ("2011-02-03 04:05:06 UTC", day + time + 6_000),
            ("2011-02-03 04:05:06.7", day + time + 6_700),
            ("2011-02-03 04:05:06.789", day + time + 6_789),
            ("2011-02-03 04:05:06.789999999", day + time + 6_789),
            ("2011-02-03 04:05+01", day + time - MS_PER_HOUR),
            ("2011-02-03 04:05-0130", day + time + 90 * MS_PER_MINUTE),
            ("2011-02-03 04:05 +01:30", day + time - 90 * MS_PER_MINUTE),
            ("1969-12-31T23:59:59.999Z", -1),
            ("0000-01-01", -62_167_219_200_000),
            ("2011-2-3", day),
            ("2011-2-3 4:5", day + time),
            ("2011-02-02 24:00:00", day),
            ("9999-12-31T23:59:59.999Z", 253_402_300_799_999),
        ] {
            assert_eq!(parse(text), Some(ms), "{text}");
        }
    }

    #[test]
    fn zones_have_the_offsets_that_cassandra_gives_them() {
        let seconds = |local: &str, zone: &str| {
            let there = parse(&format!("{local} {zone}"))?;
            Some((parse(local)? - there) / MS_PER_SECOND)
        };
        for (zone, january_minutes, july_minutes) in [
            ("UT", 0, 0),
            ("Zulu", 0, 0),
            ("Etc/UTC", 0, 0),
            ("Coordinated Universal Time", 0, 0),
            ("UTC+01:00", 60, 60),
            ("GMT-01:30", -90, -90),
            ("UT+01:00", 60, 60),
            ("PST", -480, -420),
            ("PDT", -480, -420),
            ("EST", -300, -240),
            ("EST5EDT", -300, -240),
            ("CET", 60, 120),
            ("AEST", 660, 600),
            ("JST", 540, 540),
            ("Europe/Paris", 60, 120),
            ("US/Pacific", -480, -420),
            ("Asia/Kolkata", 330, 330),
            ("Central Time", -360, -300),
            ("Central European Summer Time", 60, 120),
        ] {
            assert_eq!(seconds("2020-01-15 12:00", zone), Some(january_minutes * 60), "{zone}");
            assert_eq!(seconds("2020-07-15", zone), Some(july_minutes * 60), "{zone}");
        }
        for (local, zone, offset) in [
            ("2020-01-15 12:00:00.123", "+01:00:30", 3_630),
            ("1800-01-01 00:00", "Europe/Paris", 561),
            ("2200-07-01 00:00", "Europe/Paris", 7_200),
            ("9999-12-31 24:00", "Europe/Paris", 3_600),
            ("2020-03-29 02:30", "Europe/Paris", 3_600), // This time was skipped.
            ("2020-10-25 02:30", "Europe/Paris", 7_200), // This time occurred twice.
            ("2020-10-25 02:30", "CEST", 7_200),
            ("2020-10-25 02:30", "CET", 3_600), // Cassandra reads this as CEST.
        ] {
            assert_eq!(seconds(local, zone), Some(offset), "{local} {zone}");
        }
    }

    #[test]
    fn invalid_timestamps_are_refused() {
        for text in [
            "",
            "2011",
            "2011-02-30",
            "2011-13-01",
            "2011-00-01",
            "2011-01-00",
            "2011-02-03 ",
            "2011-02-03T",
            "2011-02-03 24:01",
            "2011-02-03 04:60",
            "2011-02-03 04",
            "2011-02-03 04:05:60",
            "2011-02-03 04:05.",
            "2011-02-03 04:05:06.1234567890",
            "2011-02-03 04:05 01:00",
            "2011-02-03 04:05+1",
            "2011-02-03 04:05+01:",
            "now",
            "2011-02-03 04:05 BST",
            "2011-02-03 04:05 IST",
            "2011-02-03 04:05 Europe/Atlantis",
            "2011-02-03 04:05 Etc/Unknown",
            "2011-02-03 04:05 +0100 CET",
            "2011-02-03 04:05 GMT+1",
            "2011-02-03 04:05 +0100:30",
            "12011-02-03",
            "2011-02-03 04:05+01000",
            "1900-02-29",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn timestamps_outside_four_digit_years_are_not_shown_as_dates() {
        for ms in [i64::MIN, -62_167_219_200_001, 253_402_300_800_000, i64::MAX] {
            assert!(Shown::new(ms).is_none(), "{ms}");
        }
    }

    proptest! {
        #[test]
        fn formatted_timestamps_round_trip(ms in -62_167_219_200_000..253_402_300_800_000_i64) {
            prop_assert_eq!(parse(&Shown::new(ms).unwrap().to_string()), Some(ms));
        }

        #[test]
        fn parsing_never_panics(text in "[0-9TZ:. +-]{0,40}") {
            parse(&text);
        }
    }
}
