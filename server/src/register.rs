//! Storage and networking for the CASPaxos metadata register. The protocol is in
//! [`ring::register`].
//!
//! ```text
//! acceptor         a vote is a commit loop mutation: the response is sent after its fsync
//! adoption         a value from a copy of a data directory is refused
//! delta            messages are compressed against a value that both nodes have
//! kept_tables      tables that a reform or damage has removed from the metadata keep their rows
//! metadata_cache   chosen values are written to disk, then installed; missed ones are fetched
//! propose          one proposal at a time; most are forwarded to the lowest live acceptor
//! spare_copy       a cluster's only member stores the chosen value twice
//! ```
//!
//! Invariant: the acceptor's state is on disk before it responds, and a chosen value is on disk
//! before this node uses it. Row reads and writes never wait for this module.

mod acceptor;
mod adoption;
mod delta;
mod kept_tables;
mod metadata_cache;
mod propose;
mod reset;
mod spare_copy;

pub use acceptor::{Vote, VoteError};
pub use delta::{DeltaBase, Deltas};
pub(crate) use metadata_cache::CHOSEN;
pub use metadata_cache::{EpochRecord, LoadError, MetadataCache};
pub use propose::{ProposalQueue, Proposals, ProposeFailure, Proposed};
pub(crate) use reset::reset;
pub(crate) use spare_copy::newest_stored;
