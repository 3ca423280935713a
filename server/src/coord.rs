//! The coordinator: sends a client's read or write to the replicas and waits until the consistency
//! level is met.
//!
//! ```text
//! write   replica plan -> [stamp] -> send -> count acks -> answer -> store hints
//! read    replica plan -> request -> gather -> merge -> read repair -> answer
//! scan    split by ring partition -> read the segments -> concatenate -> answer
//! ```
//!
//! Each operation has a folder. [`WriteOp`], [`ReadOp`] and [`ScanOp`] are pure state machines that
//! take events and return steps. Only the modules named `drive` send, wait or read a clock. Start
//! reading at `write.rs`.
//!
//! | folder | purpose |
//! | --- | --- |
//! | `placement` | the replicas of a row, which of them are live, and which are fast |
//! | `write` | a write to one CQL partition, its hints, and the delays of its replicas |
//! | `read` | a read of one row, the choice of replicas, and speculative retry |
//! | `range` | range reads within a CQL partition and across the ring |
//! | `search` | searches of secondary indexes |
//! | `batch` | logged batches |
//! | `changes` | pages of the change stream |
//! | `drive` | the [`Coordinator`], and what all drivers share |
//!
//! Terms:
//! - To *stamp* a write to a siblings table is to give it a dot (a unique id of the write) and to
//!   merge it into the stored row.
//! - A *stand-in* is a fallback node that takes writes for a replica that is down (sloppy quorum).
//! - A *hint* records that a replica has missed a row, for hinted handoff.
//! - A *tally* counts responses against a consistency level.

mod ack_count;
mod batch;
mod changes;
mod drive;
mod error;
mod placement;
mod range;
mod read;
mod search;
mod timeouts;
mod write;

pub use ack_count::{AckCount, StandInNames};
pub use batch::batch_dots::BATCH_DOTS_MAX;
pub use batch::drive::LoggedBatches;
pub use changes::drive::{ChangeReader, StreamHistory};
pub use changes::{ChangesError, ChangesPage};
pub use drive::{ClientShare, CoordCounters, Coordinator, CoordinatorParts, RequestCoordinator};
pub use error::{BatchError, ReadError, RowError, WriteError};
pub use placement::availability::{ClusterView, Extent};
pub use placement::drive::plan_cache::ReplicaPlanCache;
pub use placement::latency::{Kind, Latencies};
pub use range::drive::page_codec::{PageForm, evaluated_answer, page_answer, selected_ranges};
pub use range::drive::slices::SlicesRead;
pub use range::drive::slices_codec::{Slices, SlicesQuery};
pub use range::page::{MergedPage, RangePage, merge_pages};
pub use range::scan::{ScanOp, ScanSegment, ScanStep, ScanSteps, cut};
pub use read::drive::local_read::{DigestListener, DigestRequest, LocalRead};
pub use read::gather::Hosts;
pub use read::{FoundRow, ReadOp, ReadStep, ReadSteps, ReadTargets};
pub use search::drive::search_codec::SearchRequest;
pub use timeouts::{ROWS_AT_ONCE, Timeouts};
pub use write::ack_tracker::{KeepHint, SendTo, WriteTargets};
pub use write::drive::hints::BACKGROUND_MAX;
pub use write::drive::range_delete::RangeDeleter;
pub use write::staleness::{DelayHistogram, DelayTotals, ReplicationDelays};
pub use write::{RowState, StampNeeds, WriteOp, WriteResult, WriteStep, WriteSteps, WrittenRow};

pub use crate::replica::{Candidates, SearchQuery};
