//! Background maintenance tasks. Client requests never wait for them.

pub mod anti_entropy;
pub mod clock_bound;
pub mod compaction;
pub mod disk_room;
pub mod dropped_rows;
mod duty_cycle;
pub mod expiry;
pub mod gossip;
pub mod handoff;
pub mod index;
pub mod liveness;
pub mod membership;
pub mod moves;
pub mod purge;
pub mod receipts;
pub mod scrub;
mod steady_time;
