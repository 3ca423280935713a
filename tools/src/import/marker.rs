//! Guesses the row marker, which keeps a row alive without any value. CQL does not report it.
//!
//! The marker gets the stamp of the oldest cell, so a delete that covers any cell covers it too. If
//! that cell expires, the row may have been inserted with the TTL, or inserted permanently and then
//! updated. Both look alike until the cell has expired.
//!
//! Invariant: only [`TtlGuess::Expire`] shortens the life of a marker that the target has.

use super::layout::Layout;
use super::row::{Expiry, Row, Stamp};

/// Later than any expiry, in seconds since 1970.
const END_OF_TIME_S: i64 = 1 << 36;

/// What happens to data whose TTL the source does not report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TtlGuess {
    /// A new row expires with its values. Nothing else does.
    NewRows,
    /// `--guess-ttl`: it expires with the other values of its row.
    Expire,
    /// `--keep-rows`: it never expires.
    Keep,
}

/// Returns the stamp that the cells of a row suggest for its marker.
pub(super) fn guess(layout: &Layout, row: &Row) -> Stamp {
    if layout.target.keeps_siblings() {
        return row.cells().map(|it| it.stamp).max_by_key(|it| it.expiry).unwrap_or(row.marker);
    }
    let cells = layout.fields.iter().zip(&row.versions[0]).filter(|(field, _)| !field.is_counter);
    Stamp::oldest(cells.filter_map(|(_, cell)| Some(cell.as_ref()?.stamp))).unwrap_or(row.marker)
}

/// Whether it is unknown if the row outlives its values in the source.
pub(super) fn is_in_doubt(layout: &Layout, row: &Row) -> bool {
    layout.has_markers() && matches!(guess(layout, row).expiry, Expiry::AtUs(_))
}

/// Returns the stamp of the marker to write, or `None` to keep that of the target's row.
pub(super) fn choose(layout: &Layout, row: &Row, is_present: bool) -> Option<Stamp> {
    let guess = guess(layout, row);
    let Expiry::AtUs(at_us) = guess.expiry else { return Some(guess) };
    match layout.ttl_guess {
        _ if !layout.has_markers() => Some(guess),
        // It must win over the guess of an earlier import.
        TtlGuess::Keep => {
            let time_us = guess.time_us.saturating_add(layout.is_lww().into());
            Some(Stamp { time_us, expiry: Expiry::Never })
        }
        // Most LWW rows are written without a lookup. A time before 1970 loses to every other
        // marker, except to such a guess that expires earlier.
        TtlGuess::NewRows if layout.is_lww() && layout.planned.exists => {
            Some(Stamp { time_us: at_us / 1_000_000 - END_OF_TIME_S, ..guess })
        }
        TtlGuess::NewRows if is_present => None,
        TtlGuess::NewRows | TtlGuess::Expire => Some(guess),
    }
}
