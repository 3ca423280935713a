//! The table option `speculative_retry`: when a read queries one more replica than its consistency
//! level requires.
//!
//! ```text
//! 99p  99PERCENTILE  99.9p     when a response is slower than this latency percentile
//! 50ms                         after a fixed delay
//! ALWAYS  NONE  NEVER          immediately, or never
//! ```
//!
//! The syntax is Cassandra's.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A percentile from 0 to 100, stored in thousandths of a percent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Percentile(u32);

impl Percentile {
    /// How many thousandths make a percent.
    const THOUSANDTHS: u32 = 1_000;

    /// 100 percent.
    const ALL: u32 = 100 * Self::THOUSANDTHS;

    /// Creates a percentile from a whole number of percent.
    ///
    /// # Panics
    /// If `percent` is above 100.
    pub const fn of(percent: u32) -> Self {
        assert!(percent <= 100, "a percentile is at most 100");
        Self(percent * Self::THOUSANDTHS)
    }

    /// Returns how many of `total` samples lie below this percentile.
    pub fn below(self, total: u64) -> u64 {
        total.saturating_mul(self.0.min(Self::ALL).into()) / u64::from(Self::ALL)
    }
}

impl fmt::Display for Percentile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, part) = (self.0 / Self::THOUSANDTHS, self.0 % Self::THOUSANDTHS);
        if part == 0 {
            return write!(f, "{whole}");
        }
        write!(f, "{}", format!("{whole}.{part:03}").trim_end_matches('0'))
    }
}

/// When a read sends a speculative request to an additional replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SpeculativeRetry {
    /// When a response takes longer than this percentile of response times.
    Percentile(Percentile),
    /// When a response takes longer than a fixed delay.
    After {
        /// The delay in milliseconds.
        ms: u32,
    },
    /// Immediately.
    Always,
    /// Never. Another replica is queried only after one has failed.
    Never,
}

impl SpeculativeRetry {
    /// The policy of tables that do not set the option.
    pub const DEFAULT: Self = Self::Percentile(Percentile::of(99));
}

impl Default for SpeculativeRetry {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl fmt::Display for SpeculativeRetry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Percentile(percentile) => write!(f, "{percentile}p"),
            Self::After { ms } => write!(f, "{ms}ms"),
            Self::Always => f.write_str("ALWAYS"),
            Self::Never => f.write_str("NEVER"),
        }
    }
}

/// The text is not a valid `speculative_retry` value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid speculative_retry value")]
pub struct InvalidSpeculativeRetry;

impl FromStr for SpeculativeRetry {
    type Err = InvalidSpeculativeRetry;

    fn from_str(text: &str) -> Result<Self, InvalidSpeculativeRetry> {
        let text = text.trim().to_ascii_uppercase();
        match text.as_str() {
            "ALWAYS" => return Ok(Self::Always),
            "NONE" | "NEVER" => return Ok(Self::Never),
            _ => {}
        }
        if let Some(ms) = text.strip_suffix("MS") {
            return milliseconds(ms).map(|ms| Self::After { ms }).ok_or(InvalidSpeculativeRetry);
        }
        let percent = text.strip_suffix("PERCENTILE").or_else(|| text.strip_suffix('P'));
        percent.and_then(percentile).map(Self::Percentile).ok_or(InvalidSpeculativeRetry)
    }
}

/// Parses whole milliseconds. A fraction is truncated, as in Cassandra.
fn milliseconds(text: &str) -> Option<u32> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    digits(fraction)?;
    digits(whole)?.parse().ok()
}

fn percentile(text: &str) -> Option<Percentile> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let fraction = digits(fraction)?.trim_end_matches('0');
    if fraction.len() > 3 {
        return None;
    }
    let fraction: u32 = format!("{fraction:0<3}").parse().ok()?;
    let whole: u32 = digits(whole)?.parse().ok()?;
    let thousandths = whole.checked_mul(Percentile::THOUSANDTHS)?.checked_add(fraction)?;
    (thousandths <= Percentile::ALL).then_some(Percentile(thousandths))
}

/// Returns `text` if it consists of one or more ASCII digits.
fn digits(text: &str) -> Option<&str> {
    (!text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_cassandra_is_read_and_shown_as_cassandra_shows_it() {
        for (text, shown) in [
            ("99p", "99p"),
            ("99PERCENTILE", "99p"),
            ("99.0PERCENTILE", "99p"),
            ("95.50percentile", "95.5p"),
            ("99.999P", "99.999p"),
            ("0p", "0p"),
            ("100p", "100p"),
            ("50ms", "50ms"),
            ("50.0MS", "50ms"),
            ("10.5ms", "10ms"),
            ("always", "ALWAYS"),
            ("NONE", "NEVER"),
            ("Never", "NEVER"),
        ] {
            let retry: SpeculativeRetry = text.parse().unwrap();
            assert_eq!(retry.to_string(), shown, "{text}");
            assert_eq!(shown.parse(), Ok(retry), "{shown}");
        }
    }

    #[test]
    fn spellings_unknown_to_cassandra_are_refused() {
        for text in [
            "",
            "p",
            "ms",
            "99",
            "101p",
            "100.001p",
            "99.9999p",
            "-1p",
            "1e2p",
            ".5p",
            "99.p",
            "1.ms",
            "-5ms",
            "5000000000ms",
            "MIN(99p,50ms)",
            "sometimes",
            "9 9p",
        ] {
            assert_eq!(text.parse::<SpeculativeRetry>(), Err(InvalidSpeculativeRetry), "{text}");
        }
    }

    #[test]
    fn a_percentile_scales_with_the_sample_count() {
        assert_eq!(Percentile::of(99).below(1_000), 990);
        assert_eq!(Percentile::of(0).below(1_000), 0);
        assert_eq!(Percentile::of(100).below(u64::MAX / 100_000), u64::MAX / 100_000);
    }
}
