//! Runs anti-entropy between two model replicas and compares the result with the join of their
//! rows.

mod laws;
mod model;
