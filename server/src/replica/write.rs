//! Writes: stamps the writes of clients, and merges the rows of other replicas.

pub(super) mod apply;
pub(super) mod batch_actors;
pub(super) mod failure;
pub(super) mod large_tables;
mod newer_rows;
pub(super) mod range_deletes;
pub(super) mod receipts;
mod row_slots;
pub(super) mod stamp;
pub(super) mod stand_in_quota;
pub(super) mod throttle;
pub(super) mod write_gate;
