//! The jobs that remove obsolete data and return its disk space.

pub mod change_logs;
pub mod compaction;
mod counts;
pub mod disk_room;
pub mod dropped_rows;
mod emptied;
pub mod erase;
pub mod purge;
pub mod receipts;
pub mod schedule;
pub mod small_tables;
pub(super) mod visit;
