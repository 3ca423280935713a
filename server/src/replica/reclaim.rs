//! Removes tombstones, expired values and the rows that other nodes own now.

pub(super) mod cleanup;
pub(super) mod dead_cells;
pub(super) mod expiry;
pub(super) mod garbage;
pub(super) mod purge;
pub(super) mod rewrite;
pub(super) mod survey;
