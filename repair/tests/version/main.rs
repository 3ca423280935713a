//! Black-box tests of dotted version vectors: against causal histories, and in random networks with
//! data loss, delays and hinted handoff. `merge_model` does the same for merge tables and counters.

mod histories;
mod losses;
mod merge_model;
mod network;
mod random;
mod rules;

// `network` and `rules` import these types from here, so other crates can reuse both modules.
use starling_repair::version;
