//! Data placement: tokens, ring partitions, preference lists, and the CASPaxos register that holds
//! the cluster metadata.
//!
//! ```text
//! key -> token -> partition -> owner, and clockwise from it the replicas
//!        Token    Partitions   Ring                       Placement
//! ```
//!
//! The crate is pure: no async, no clock, no randomness, no I/O. Results depend only on the
//! arguments, so all nodes at the same metadata epoch place every key identically.

mod claim;
mod node;
mod partition;
mod preference;
pub mod register;
mod ring;
pub mod serial;
mod strategy;
mod tally;
mod token;

pub use claim::{ClaimError, RingChange, claim_replicas};
pub use node::{HostId, Node, PlaceReport, RunId, RunPosition, StoreId, StoreIdError};
pub use partition::{PartitionId, Partitions};
pub use preference::{ActiveLists, Placement, ReplicaLists, StandIn};
pub use ring::{Ring, RingError};
pub use strategy::Strategy;
pub use tally::{HOSTS_INLINE, Tally, Unavailable};
pub use token::{KEY_BYTES_MAX, KeyError, Token, partition_key, partition_key_components};
