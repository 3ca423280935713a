//! Assembles and runs one node. This is the only module that knows all components.
//!
//! ```text
//! store <- replica <- coord <- front <- drivers
//!            ^          |
//!            +-- handler <- peer <- other nodes
//! upkeep: gossip (on its own thread), membership, proposals     admin: reads all components
//! ```

mod auth_parts;
mod client_port;
pub mod clone;
mod departure;
mod environment;
mod files;
mod handler;
mod introduction;
mod jobs;
mod machine;
mod parts;
mod serve;
mod table_epoch;

pub use client_port::{InitPort, Initializer};
pub use environment::{AdminCall, AdminServices, Environment, Order, Orders, Pace, Threads};
pub use machine::memory_limit;
pub use serve::{Ended, run, run_on};
