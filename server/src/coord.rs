//! What a coordinator does: pure operations, and the one loop that runs their steps.
//!
//! ```text
//! place -> stamp -> send -> gather -> answer -> mend     write.rs, sends.rs; without a stamp blind.rs
//! place -> ask   -> gather -> merge -> repair -> answer  read.rs; of ranges gather.rs, page.rs
//! cut   -> ask   -> join   -> answer                 scan.rs, over several partitions of the ring
//! ```
//!
//! [`WriteOp`], [`BlindOp`], [`ReadOp`] and [`ScanOp`] take events and return steps; they send nothing, wait for nothing and
//! read no clock. `drive` is the only place that does. A reader should begin with `write.rs`.

mod ack_count;
mod ack_tracker;
mod availability;
mod batch_dots;
mod blind;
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
pub use blind::{BlindOp, BlindStep, BlindSteps};
pub use drive::{
    BACKGROUND_MAX, BegunWrite, CoordCounters, Coordinator, CoordinatorParts, DigestRequest,
    LocalRead, OnSecond, ReplicaPlanCache, page_answer,
};
pub use error::{BatchError, ReadError, RowError, WriteError};
pub use gather::Hosts;
pub use latency::{Kind, Latencies};
pub use page::{MergedPage, merge_pages};
pub use read::{FoundRow, ReadOp, ReadStep, ReadSteps, ReadTargets};
pub use scan::{Piece, ScanOp, ScanStep, ScanSteps, cut};
pub use timeouts::Timeouts;
pub use write::{WriteOp, WriteResult, WriteStep, WriteSteps, WrittenRow};
