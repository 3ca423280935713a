//! What makes replicas equal again: hints, Merkle trees, and the recovery of a damaged store.

pub(super) mod digests;
pub(super) mod fence;
pub(super) mod hints;
pub(super) mod missed_unhinted;
pub(super) mod repair_rows;
pub(super) mod suspect_ranges;
