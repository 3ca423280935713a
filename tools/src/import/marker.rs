//! Decides the row marker, which keeps a row alive without any value.
//!
//! The marker gets the stamp of the oldest cell, so a delete that covers any cell covers it too. It
//! lives longer if `expiry()` shows that the row outlives its values.
//!
//! Other sources lack that function. There, a row whose values expire may have been inserted with
//! the TTL, or inserted permanently and then updated. Both look alike until the values are gone.
//!
//! Invariant: such a row is written only with a [`TtlChoice`] of the user.

use super::layout::Layout;
use super::row::{Expiry, Row, Stamp};

/// Later than any expiry, in seconds since 1970.
const END_OF_TIME_S: i64 = 1 << 36;
/// By how much `expiry()` and `ttl()` can differ for the same instant, since a TTL is rounded.
const ROUNDING_US: i64 = 2_000_000;

/// What happens to data whose TTL the source does not report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TtlChoice {
    /// `--guess-ttl`: it expires with the other values of its row.
    Expire,
    /// `--keep-rows`: it never expires.
    Keep,
}

/// Whether the source does not show how long a row lives, and the two choices differ for it.
pub(super) fn is_in_doubt(layout: &Layout, row: &Row) -> bool {
    let mut cells = row.versions.iter().flat_map(|version| layout.fields.iter().zip(version));
    let has_counter = cells.any(|(field, cell)| field.is_counter && cell.is_some());
    if layout.planned.reports_expiry || has_counter {
        return false;
    }
    match row.cells().filter(|cell| !cell.is_guessed).map(|cell| cell.stamp.expiry).max() {
        Some(Expiry::Never) => false,
        Some(_) => layout.has_markers() || row.cells().any(|cell| cell.is_guessed),
        None => layout.planned.has_default_ttl,
    }
}

/// Returns when a row of the source must disappear from the target.
pub(super) fn lifetime(layout: &Layout, row: &Row) -> Expiry {
    if layout.keeps_rows() {
        return Expiry::Never;
    }
    let bare = if layout.guesses_ttls() { Expiry::TableDefault } else { Expiry::Never };
    row.expiry().or_else(|| last_value(row)).unwrap_or(bare)
}

/// Returns the stamp of the marker to write.
pub(super) fn choose(layout: &Layout, row: &Row) -> Stamp {
    let expiry = lifetime(layout, row);
    let stamp = match of_cells(layout, row) {
        None => Stamp { time_us: bare_time_us(expiry), expiry },
        // It must win over the marker of an earlier import.
        Some(stamp) if stamp.expiry < expiry && (layout.keeps_rows() || outlives(row, expiry)) => {
            Stamp { time_us: stamp.time_us.saturating_add(1), expiry }
        }
        Some(stamp) => stamp,
    };
    let time_us = if layout.is_lww() { row.forced_us.unwrap_or(stamp.time_us) } else { 0 };
    Stamp { time_us, ..stamp }
}

/// Returns the stamp that the cells of a row suggest for its marker, if it has any.
pub(super) fn of_cells(layout: &Layout, row: &Row) -> Option<Stamp> {
    if layout.target.keeps_siblings() {
        return row.cells().map(|it| it.stamp).max_by_key(|it| it.expiry);
    }
    let cells = layout.fields.iter().zip(&row.versions[0]).filter(|(field, _)| !field.is_counter);
    Stamp::oldest(cells.filter_map(|(_, cell)| Some(cell.as_ref()?.stamp)))
}

fn last_value(row: &Row) -> Option<Expiry> {
    row.cells().map(|cell| cell.stamp.expiry).max()
}

/// Whether a row that disappears at `expiry` outlives its values.
fn outlives(row: &Row, expiry: Expiry) -> bool {
    match (expiry, last_value(row)) {
        (Expiry::AtUs(row_us), Some(Expiry::AtUs(value_us))) => row_us > value_us + ROUNDING_US,
        (_, value) => Some(expiry) > value,
    }
}

/// Returns the write time of a row that has only its key. It loses to every write and delete of the
/// application. Of two imports, that with the later expiry wins.
fn bare_time_us(expiry: Expiry) -> i64 {
    match expiry {
        Expiry::AtUs(at_us) => at_us / 1_000_000 - END_OF_TIME_S,
        Expiry::TableDefault => -1,
        Expiry::Never => 0,
    }
}
