//! The coordinator: sends a client's read or write to the replicas and waits until the consistency
//! level is met.
//!
//! ```text
//! write   replica plan -> [stamp] -> send -> count acks -> answer -> store hints
//! read    replica plan -> request -> gather -> merge -> read repair -> answer
//! scan    split by ring partition -> read the pieces -> concatenate -> answer
//! ```
//!
//! [`WriteOp`], [`ReadOp`] and [`ScanOp`] are pure state machines that take events and return
//! steps. They do not send, wait or read a clock; only `drive` does. Start reading at `write.rs`.
//!
//! | files | purpose |
//! | --- | --- |
//! | `write`, `ack_tracker` | a write to one CQL partition, and its hints |
//! | `read`, `gather` | a read of one row, and the choice of replicas |
//! | `page`, `scan` | range reads within a CQL partition and across the ring |
//! | `batch_dots`, `log_holders` | logged batches |
//! | `availability`, `ack_count`, `latency` | which nodes count, responded, and are fast |
//! | `staleness` | how long after the answer each replica acknowledges a write |
//! | `drive` | executes the steps |
//!
//! Terms:
//! - To *stamp* a write to a siblings table is to give it a dot (a unique id of the write) and to
//!   merge it into the stored row.
//! - A *stand-in* is a fallback node that takes writes for a replica that is down (sloppy quorum).
//! - A *hint* records that a replica has missed a row, for hinted handoff.
//! - A *tally* counts responses against a consistency level.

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
mod search;
mod staleness;
mod timeouts;
mod write;

pub use ack_count::{AckCount, StandInNames};
pub use ack_tracker::{KeepHint, SendTo, WriteTargets};
pub use availability::{ClusterView, Extent};
pub use batch_dots::BATCH_DOTS_MAX;
pub use drive::{
    BACKGROUND_MAX, CoordCounters, Coordinator, CoordinatorParts, DigestListener, DigestRequest,
    LocalRead, PageForm, ReplicaPlanCache, SearchRequest, page_answer, selected_ranges,
};
pub use error::{BatchError, ReadError, RowError, WriteError};
pub use gather::Hosts;
pub use latency::{Kind, Latencies};
pub use page::{MergedPage, merge_pages};
pub use read::{FoundRow, ReadOp, ReadStep, ReadSteps, ReadTargets};
pub use scan::{Piece, ScanOp, ScanStep, ScanSteps, cut};
pub use staleness::{DelayHistogram, DelayTotals, ReplicationDelays};
pub use timeouts::Timeouts;
pub use write::{WriteOp, WriteResult, WriteStep, WriteSteps, WrittenRow};

pub use crate::replica::{Candidates, SearchQuery};
