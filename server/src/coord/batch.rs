//! Logged batches of several CQL partitions. Start reading at `drive/logged.rs`.

pub(super) mod batch_dots;
pub(super) mod log_holders;

pub(super) mod drive {
    pub(in crate::coord) mod batch_turns;
    mod log_copies;
    mod logged;
    mod replay;
    mod stamp_ahead;
}
