//! The coordinator: pure state machines for reads and writes, and the code that runs them.
//!
//! ```text
//! plan -> [stamp] -> send -> count -> answer -> store hints     write.rs, ack_tracker.rs
//! plan -> request -> gather -> merge -> read repair -> answer   read.rs, gather.rs; ranges: page.rs
//! split by ring partition -> read pieces -> join -> answer      scan.rs
//! ```
//!
//! [`WriteOp`], [`ReadOp`] and [`ScanOp`] take events and return steps. They do not send, wait or
//! read a clock; only `drive` does. Start reading at `write.rs`.

mod ack_count;
mod ack_tracker;
mod availability;
mod batch_dots;
mod drive;
mod error;
mod gather;
mod latency;
mod log_holders;
mod page;
mod read;
mod scan;
mod timeouts;
mod write;

pub use ack_count::AckCount;
pub use ack_tracker::{KeepHint, SendTo, WriteTargets};
pub use availability::{ClusterView, Extent};
pub use drive::{
    BACKGROUND_MAX, CoordCounters, Coordinator, CoordinatorParts, DigestListener, DigestRequest,
    LocalRead, ReplicaPlanCache, page_answer,
};
pub use error::{BatchError, ReadError, RowError, WriteError};
pub use gather::Hosts;
pub use latency::{Kind, Latencies};
pub use page::{MergedPage, merge_pages};
pub use read::{FoundRow, ReadOp, ReadStep, ReadSteps, ReadTargets};
pub use scan::{Piece, ScanOp, ScanStep, ScanSteps, cut};
pub use timeouts::Timeouts;
pub use write::{WriteOp, WriteResult, WriteStep, WriteSteps, WrittenRow};
