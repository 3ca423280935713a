//! Logged batches of several CQL partitions. Start reading at `drive/logged.rs`.

pub(super) mod batch_dots;
pub(super) mod drive;
pub(super) mod log_holders;
