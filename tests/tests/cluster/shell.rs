//! The shell and the command-line tools as a user runs them, and the examples in the README.

mod editing;
mod failover;
mod layouts;
mod merge;
mod operators;
mod playground;
mod readme;
mod results;
mod tracing;
mod transcripts;
mod tutorial;

/// A keyspace with replication factor 1, and a table in it.
const SHOP: [&str; 2] = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>)",
];
