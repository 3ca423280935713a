//! Whole-system tests: real `starling` processes on loopback, third-party clients, and checks of
//! the repository's conventions.
//!
//! ```text
//! tests/*.rs --> Cluster --> Node: a child process, a data directory and a log
//!            \-> Client: one connection to one node, so a test chooses its coordinator
//!            \-> Writers: clients that keep writing while a test injects faults
//!            \-> bank: clients that transfer money in transactions, and the checks of their tables
//!            \-> python, scylla: unmodified drivers
//!            \-> cassandra: a real Cassandra node, as the source of an import
//!            \-> terminal: an interactive shell
//!            \-> compose: five nodes in containers
//!            \-> machines: network namespaces with addresses that are not loopback
//!            \-> browser: the admin page in Chromium
//!            \-> proxy: the internode network, with injected faults
//!            \-> s3: an S3 server, with outages
//!            \-> power: a disk that loses unsynced data
//!            \-> remains: a search of all files for erased values
//!            \-> sickness: a full disk, a hanging fsync, a pause or a wrong clock
//! ```
//!
//! Invariants: every wait is bounded, and no process outlives its [`Cluster`]. A test fails if a
//! node logs a warning or an error that the test does not list.

pub mod address_map;
pub mod admin;
mod advice;
pub mod bank;
pub mod browser;
pub mod cassandra;
pub mod changes;
pub mod checkers;
pub mod cluster;
pub mod commands;
pub mod compose;
pub mod cql;
pub mod damage;
pub mod guarantees;
pub mod help;
pub mod ledger;
pub mod log;
pub mod machines;
pub mod manual;
pub mod pipelined;
pub mod place;
pub mod power;
mod process;
pub mod prompt;
pub mod proxy;
pub mod python;
pub mod random;
pub mod remains;
pub mod reorder;
pub mod s3;
pub mod secret;
pub mod sickness;
pub mod terminal;
pub mod threads;
pub mod trace;
mod transient;
pub mod trend;
pub mod tunnel;
pub mod wait;
mod writers;

pub use advice::Advice;
pub use cluster::{Cluster, Node};
pub use cql::{Client, Refusal, Reply, Rows};
pub use power::{PowerDisk, Tear};
pub use process::Process;
pub use random::TestRng;
pub use secret::TestSecret;
pub use terminal::Terminal;
pub use types::Consistency;
pub use writers::{Writer, Writers};
