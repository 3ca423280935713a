//! What makes replicas equal again: hints, comparisons, bulk loads, and the recovery of a store.

pub(super) mod digests;
pub(super) mod fence;
pub(super) mod hints;
pub(super) mod load;
pub(super) mod missed_unhinted;
pub(super) mod piece;
pub(super) mod repair_rows;
pub(super) mod suspect_ranges;
