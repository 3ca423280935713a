//! Time zone names in timestamps: `Europe/Paris`, `PST`, `Pacific Standard Time`.
//!
//! As in Cassandra, an abbreviation names a region, and the date decides whether daylight saving
//! time applies: `PST` and `PDT` both mean the time in Los Angeles. The IANA database is compiled
//! in, so the result does not depend on the machine.

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZoneDatabase};

use super::{MS_PER_DAY, MS_PER_SECOND};

/// Names of UTC that need no lookup.
const UTC: [&str; 6] =
    ["Z", "UT", "UTC", "GMT", "Coordinated Universal Time", "Greenwich Mean Time"];

/// Each region with the abbreviation of its standard time, its other abbreviations, and the first
/// words of its long names.
///
/// `BST`, `IST`, `IDT`, `GST`, `ACST` and `MT` are left out. Cassandra reads each as an unexpected
/// region, such as Bougainville for `BST` and Iceland for `IST`.
const REGIONS: &[(&str, &str, &[&str], &str)] = &[
    ("America/New_York", "EST", &["EDT", "ET"], "Eastern"),
    ("America/Chicago", "CST", &["CDT", "CT"], "Central"),
    ("America/Denver", "MST", &["MDT"], "Mountain"),
    ("America/Los_Angeles", "PST", &["PDT", "PT"], "Pacific"),
    ("America/Anchorage", "AKST", &["AKDT"], "Alaska"),
    ("America/Halifax", "AST", &["ADT"], "Atlantic"),
    ("America/St_Johns", "NST", &["NDT"], "Newfoundland"),
    ("America/Sao_Paulo", "BRT", &[], ""),
    ("America/Argentina/Buenos_Aires", "ART", &[], ""),
    ("America/Bogota", "COT", &[], ""),
    ("America/Lima", "PET", &[], ""),
    ("America/Caracas", "VET", &[], ""),
    ("America/Montevideo", "UYT", &[], ""),
    ("Pacific/Honolulu", "HST", &[], ""),
    ("Atlantic/Canary", "WET", &["WEST"], "Western European"),
    ("Europe/Paris", "CET", &["CEST"], "Central European"),
    ("Europe/Paris", "MET", &["MEST"], ""),
    ("Europe/Bucharest", "EET", &["EEST"], "Eastern European"),
    ("Europe/Moscow", "MSK", &[], "Moscow"),
    ("Europe/Istanbul", "TRT", &[], ""),
    ("Africa/Lagos", "WAT", &[], ""),
    ("Africa/Maputo", "CAT", &[], ""),
    ("Africa/Nairobi", "EAT", &[], ""),
    ("Africa/Johannesburg", "SAST", &[], "South Africa"),
    ("Asia/Jerusalem", "", &[], "Israel"),
    ("Asia/Tehran", "IRST", &[], ""),
    ("Asia/Karachi", "PKT", &[], ""),
    ("Asia/Kolkata", "", &[], "India"),
    ("Asia/Kathmandu", "NPT", &[], ""),
    ("Asia/Bangkok", "ICT", &[], ""),
    ("Asia/Jakarta", "WIB", &[], ""),
    ("Asia/Makassar", "WITA", &[], ""),
    ("Asia/Jayapura", "WIT", &[], ""),
    ("Asia/Kuala_Lumpur", "MYT", &[], ""),
    ("Asia/Singapore", "SGT", &[], "Singapore"),
    ("Asia/Hong_Kong", "HKT", &[], "Hong Kong"),
    ("Asia/Shanghai", "", &[], "China"),
    ("Asia/Seoul", "KST", &[], "Korean"),
    ("Asia/Tokyo", "JST", &[], "Japan"),
    ("Australia/Perth", "AWST", &[], "Australian Western"),
    ("Australia/Adelaide", "", &["ACDT"], "Australian Central"),
    ("Australia/Sydney", "AEST", &["AEDT"], "Australian Eastern"),
    ("Pacific/Auckland", "NZST", &["NZDT"], "New Zealand"),
];

/// The last millisecond of the year 9999, where `jiff`'s calendar ends.
const LOCAL_MS_MAX: i64 = 2_932_897 * MS_PER_DAY - 1;

/// The endings of long names. The first one means standard time.
const ENDINGS: [&str; 4] = [" Standard Time", " Daylight Time", " Summer Time", " Time"];

/// Returns how far a zone is ahead of UTC at a local time. Both are in milliseconds.
///
/// A time that a clock change skips or repeats gets the offset from before the change. In a
/// repeated hour, a name of standard time selects the offset after the change.
pub(super) fn offset_ms(name: &str, local_ms: i64) -> Option<i64> {
    if UTC.iter().any(|utc| utc.eq_ignore_ascii_case(name)) {
        return Some(0);
    }
    let (region, is_standard) = region(name).unwrap_or((name, false));
    let zone = TimeZoneDatabase::bundled().get(region).ok().filter(|zone| !zone.is_unknown())?;
    let since_epoch = jiff::SignedDuration::from_millis(local_ms.min(LOCAL_MS_MAX));
    let local = DateTime::constant(1970, 1, 1, 0, 0, 0, 0).checked_add(since_epoch).ok()?;
    let offset = match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => offset,
        AmbiguousOffset::Fold { after, .. } if is_standard => after,
        AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
    };
    Some(i64::from(offset.seconds()) * MS_PER_SECOND)
}

/// Returns the region of an abbreviation or a long name, and whether it means standard time.
fn region(name: &str) -> Option<(&'static str, bool)> {
    REGIONS.iter().find_map(|(region, standard, others, long)| {
        let ending = name.strip_prefix(long).filter(|_| !long.is_empty());
        let is_name = |it: &&str| !it.is_empty() && it.eq_ignore_ascii_case(name);
        let is_standard = is_name(standard) || ending == Some(ENDINGS[0]);
        let is_other = others.iter().any(is_name) || ending.is_some_and(|it| ENDINGS.contains(&it));
        (is_standard || is_other).then_some((*region, is_standard))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_case_of_an_abbreviation_does_not_change_its_offset() {
        let july_1970 = 195 * MS_PER_DAY;
        assert_eq!(["EST", "est"].map(|it| offset_ms(it, july_1970)), [Some(-14_400_000); 2]);
    }

    #[test]
    fn every_region_is_in_the_database() {
        for (region, ..) in REGIONS {
            assert!(offset_ms(region, 0).is_some(), "{region}");
        }
    }
}
