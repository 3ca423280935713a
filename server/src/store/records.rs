//! The small records that a store keeps about itself, beside its rows.

pub mod clock_bound;
pub mod exchanged;
pub mod joined;
pub(super) mod lane_records;
pub mod peer_epochs;
pub mod recovered;
pub mod saved;
pub mod suspect_ranges;
