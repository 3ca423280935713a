//! [`LoggedBatches`], the driver that stamps, logs, writes and replays logged batches.

mod batch_turns;
mod log_copies;
mod logged;
mod replay;
mod stamp_ahead;

use tokio::sync::OnceCell;

use self::batch_turns::BatchTurns;
use super::batch_dots::BatchDots;
use crate::coord::Coordinator;

/// Executes logged batches. It borrows a request's coordinator, so that the reads and writes of a
/// batch have that request's trace and memory.
#[derive(Debug)]
pub struct LoggedBatches<'a> {
    pub(in crate::coord) coordinator: &'a Coordinator,
    pub(in crate::coord) actors: &'a BatchActors,
}

/// What the logged batches of one node share to mint their dots.
#[derive(Debug, Default)]
pub(in crate::coord) struct BatchActors {
    pub(in crate::coord) dots: BatchDots,
    /// Set when `dots` has taken over the actors of the last run.
    is_open: OnceCell<()>,
    turns: BatchTurns,
}

impl BatchActors {
    /// Creates actors that remember `count` dots of finished batches.
    pub(in crate::coord) fn remembering(count: usize) -> Self {
        Self { dots: BatchDots::remembering(count), ..Self::default() }
    }
}
