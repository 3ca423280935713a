//! Background maintenance tasks. Client requests never wait for them.

pub mod anti_entropy;
pub mod clock_bound;
pub mod disk_health;
pub mod handoff;
pub mod index;
pub mod moves;
pub mod pass;
pub mod reclaim;
pub mod scrub;
pub mod shared_time;
mod steady_time;
pub mod waits;
