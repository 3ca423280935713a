//! Tests the rules of `repair::version` together with the commit loop, on an in-memory store that
//! models its WAL.

mod cells;
mod copies;
mod losses;
mod power;
mod removals;
mod repair_rows;
mod restarts;
mod store;

// The simulated networks from the tests of `repair`, run here over real stores.
#[path = "../../../repair/tests/version/network.rs"]
mod network;
#[path = "../../../repair/tests/version/random.rs"]
mod random;
#[path = "../../../repair/tests/version/rules.rs"]
mod rules;

use repair::version;
