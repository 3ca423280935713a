//! Places the elements that a statement adds to a list of a merge table.
//!
//! Elements sort by a stamp in their path. The stamp is the client's timestamp if there is one, so
//! two replicas that have not seen each other's statements still keep one client's order.
//!
//! Invariant: new elements lie beyond all that the replica has, apart from those of statements that
//! overtake theirs. No client's clock changes that.

use super::order::Records;
use super::{Actor, CellContent, Origin, Siblings, Write};
use crate::cells::{WriteStamp, list_path_parts};

/// A client's timestamp counts up to this far ahead of the write time, which is a day. Later
/// statements need room beyond it.
const AHEAD_US_MAX: i64 = 86_400_000_000;

/// The bits of a stamp's operation that distinguish actors. The others order the statements of a
/// client whose clock is behind the list's last stamp.
const ACTOR_BITS: u32 = 20;

/// Returns the stamp for the elements that `actor` adds to `column` at `write_time_us`.
pub(super) fn list_stamp(
    row: &Siblings,
    records: &Records<'_>,
    column: u32,
    origin: Option<&Origin>,
    actor: Actor,
    write_time_us: i64,
) -> WriteStamp {
    let latest_us = write_time_us.saturating_add(AHEAD_US_MAX);
    let mut timestamp = origin.map_or(write_time_us, |origin| origin.timestamp_us.min(latest_us));
    for (version, cell) in row.cells().filter(|(_, cell)| cell.column == column) {
        let CellContent::Element { path, .. } = cell.content else { continue };
        let Some(taken) = list_time(path) else { continue };
        match origin.zip(records.origin_of(version)) {
            Some((own, other)) if other.overtakes(own) => {}
            Some((own, other)) if own.overtakes(other) => timestamp = timestamp.max(taken),
            _ => timestamp = timestamp.max(taken.saturating_add(1)),
        }
    }
    let store = actor.store.0.to_be_bytes();
    let halves = store.as_chunks().0.iter().map(|half| u64::from_be_bytes(*half));
    let of_actor = halves.fold(actor.epoch, |all, half| all ^ half);
    let operation = origin.map_or(of_actor, |origin| {
        origin.timestamp_us.cast_unsigned() << ACTOR_BITS | of_actor & ((1 << ACTOR_BITS) - 1)
    });
    WriteStamp { timestamp, operation }
}

/// Whether the list element at `path` may decide where `write` places its elements.
pub(super) fn may_place(path: &[u8], write: &Write) -> bool {
    let origin = write.change.as_cells().and_then(|cells| cells.origin);
    let earliest =
        origin.map_or(write.write_time, |origin| origin.timestamp_us.min(write.write_time));
    list_time(path).is_some_and(|taken| taken >= earliest)
}

fn list_time(path: &[u8]) -> Option<i64> {
    list_path_parts(path).map(|(stamp, ..)| stamp.timestamp)
}
