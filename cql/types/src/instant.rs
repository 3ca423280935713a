//! Timestamp arithmetic: adding and subtracting durations, and `floor()`.
//!
//! Months are calendar months in UTC, so January 31 plus one month is the last day of February.
//! Days have 24 hours. Fractions of a millisecond are dropped.

use crate::Duration;
use crate::calendar::{civil, days_to};

const MS_PER_DAY: i64 = 86_400_000;
const NANOS_PER_MS: i64 = 1_000_000;
const MONTHS_PER_YEAR: i64 = 12;
/// The length of the shortest month.
const DAYS_PER_MONTH_MIN: i64 = 28;

impl Duration {
    /// Adds this duration to a timestamp in milliseconds since 1970. Returns `None` on overflow.
    pub fn after(&self, ms: i64) -> Option<i64> {
        self.times_after(1, ms)
    }

    /// Like [`Self::after`], but subtracts the duration.
    pub fn before(&self, ms: i64) -> Option<i64> {
        self.times_after(-1, ms)
    }

    /// Rounds a timestamp down to `start` plus a whole (possibly negative) multiple of this
    /// duration. A zero duration returns the timestamp unchanged.
    pub fn floor(&self, ms: i64, start: i64) -> Option<i64> {
        let distance = i128::from(ms) - i128::from(start);
        if self.months() == 0 {
            let span = i128::from(self.ms()?);
            let past = if span == 0 { 0 } else { distance.rem_euclid(span) };
            return i64::try_from(i128::from(ms) - past).ok();
        }
        let reach = distance.abs() / i128::from(DAYS_PER_MONTH_MIN * MS_PER_DAY) + 2;
        let reach = i64::try_from(reach).ok()?;
        // Binary search: interval `low` starts at or before the timestamp, and `high` after it.
        let (mut low, mut high) = if distance < 0 { (-reach, 0) } else { (0, reach) };
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            let is_behind = match self.times_after(middle, start) {
                Some(begin) => begin > ms,
                None => middle > 0,
            };
            if is_behind { high = middle } else { low = middle }
        }
        self.times_after(low, start)
    }

    /// Days and nanoseconds as milliseconds.
    fn ms(&self) -> Option<i64> {
        (i64::from(self.days()) * MS_PER_DAY).checked_add(self.nanos() / NANOS_PER_MS)
    }

    fn times_after(&self, times: i64, ms: i64) -> Option<i64> {
        let months = times.checked_mul(self.months().into())?;
        let moved = if months == 0 { ms.into() } else { months_after(months, ms)? };
        i64::try_from(moved + i128::from(times) * i128::from(self.ms()?)).ok()
    }
}

fn months_after(months: i64, ms: i64) -> Option<i128> {
    let (year, month, day) = civil(ms.div_euclid(MS_PER_DAY));
    let month = (year * MONTHS_PER_YEAR + month - 1).checked_add(months)?;
    let first = |month: i64| {
        days_to(month.div_euclid(MONTHS_PER_YEAR), month.rem_euclid(MONTHS_PER_YEAR) + 1, 1)
    };
    // No timestamp is this many months away, and the calendar arithmetic could overflow.
    if month.unsigned_abs() > 1 << 40 {
        return None;
    }
    let day = first(month) + day.min(first(month + 1) - first(month)) - 1;
    Some(i128::from(day) * i128::from(MS_PER_DAY) + i128::from(ms.rem_euclid(MS_PER_DAY)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{CqlType, Value};

    fn duration(text: &str) -> Duration {
        Duration::parse(text).unwrap()
    }

    fn ms(text: &str) -> i64 {
        match Value::parse(&CqlType::Timestamp, text) {
            Ok(Value::Timestamp(ms)) => ms,
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn months_are_those_of_the_calendar() {
        for (at, by, wanted) in [
            ("2020-01-31", "1mo", "2020-02-29"),
            ("2020-01-31", "1y2mo", "2021-03-31"),
            ("2020-01-31", "90m", "2020-01-31 01:30:00"),
            ("2020-01-31", "-1d", "2020-01-30"),
            ("2020-03-31", "-1mo", "2020-02-29"),
            ("1969-12-31 23:00:00", "1mo2d1h", "1970-02-03"),
        ] {
            assert_eq!(duration(by).after(ms(at)), Some(ms(wanted)), "{at} + {by}");
        }
        assert_eq!(duration("1mo").before(ms("2020-03-31")), Some(ms("2020-02-29")));
        assert_eq!(duration("1ns").after(i64::MAX), Some(i64::MAX));
        assert_eq!(duration("1ms").after(i64::MAX), None);
        assert_eq!(duration("2147483647mo").after(i64::MAX), None);
        assert_eq!(duration("-2147483647mo").after(i64::MIN), None);
    }

    #[test]
    fn floor_aligns_to_the_given_start() {
        for (at, by, from, wanted) in [
            ("2020-02-29 13:14:15", "1h", "1970-01-01", "2020-02-29 13:00:00"),
            ("2020-02-29 13:14:15", "1d", "1970-01-01", "2020-02-29"),
            ("2020-02-29 13:14:15", "1mo", "1970-01-01", "2020-02-01"),
            ("2020-02-29 13:14:15", "2h", "2020-01-01 01:00:00", "2020-02-29 13:00:00"),
            ("1969-12-31 23:59:59", "1h", "1970-01-01", "1969-12-31 23:00:00"),
            ("1969-12-31 23:59:59", "1y", "1970-01-01", "1969-01-01"),
            ("2020-02-15", "1mo", "2020-01-31", "2020-01-31"),
        ] {
            let floor = duration(by).floor(ms(at), ms(from));
            assert_eq!(floor, Some(ms(wanted)), "{at} by {by} from {from}");
        }
        assert_eq!(duration("0s").floor(7, 0), Some(7));
    }

    proptest! {
        #[test]
        fn an_instant_lies_in_its_span(
            ms in -1_i64 << 50..1 << 50, start in -1_i64 << 50..1 << 50,
            months in 0..50_i32, days in 0..2_000_i32, nanos in 0..i64::MAX / 2,
        ) {
            let span = Duration::new(months, days, nanos).unwrap();
            let floor = span.floor(ms, start).unwrap();
            prop_assert!(floor <= ms);
            if span.months() == 0 && span.ms() > Some(0) {
                prop_assert!(span.after(floor).unwrap() > ms);
            }
        }

        #[test]
        fn instant_arithmetic_never_panics(ms: i64, start: i64, months: i32, nanos: i64) {
            if let Some(span) = Duration::new(months, 0, nanos) {
                let _ = (span.after(ms), span.before(ms));
                if months >= 0 && nanos >= 0 {
                    let _ = span.floor(ms, start);
                }
            }
        }
    }
}
