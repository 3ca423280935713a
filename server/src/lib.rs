//! One node of a Starling cluster. This crate has the storage, networking and background tasks, and
//! takes its rules from the pure crates.
//!
//! A module imports only from the lines below its own:
//!
//! ```text
//! node                              wires everything together
//! admin                             reads every layer below
//! front   backup   upkeep
//! serial   membership
//! coord
//! register   reports   replica
//! peer   store
//! ```
//!
//! The other modules are base modules, which import none of these. Start reading at
//! `coord/write.rs`.

pub mod admin;
pub mod auth;
pub mod backup;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod coord;
pub mod counter;
pub mod durations;
pub mod faults;
pub mod front;
pub mod heavy;
pub mod membership;
pub mod memory;
pub mod network;
pub mod node;
pub mod outbox;
mod pacer;
pub mod peer;
pub mod register;
pub mod replica;
pub mod reports;
mod row_list;
pub mod serial;
pub mod store;
pub mod trace;
pub mod upkeep;

#[cfg(test)]
mod fixture;
