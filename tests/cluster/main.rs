//! The short tests on real processes, with one module per subject. Each needs only a few seconds,
//! the program and the Python driver; the others are in the program `long`. `make test` runs those
//! that `tests/levels.mk` lists, and CI runs all.
//!
//! They form one program, because each takes a minute to build. The runner starts a separate process
//! for each test.

mod advice;
mod backups;
mod bad_input;
mod batches;
mod build_memory;
mod change_clients;
mod changes;
mod clients;
mod clones;
mod conditional;
mod consistency;
mod copies;
mod erase;
mod estimates;
mod events;
mod expiry;
mod formation;
mod handoff;
mod indexes;
mod losses;
mod lost_datacenter;
mod lww;
mod many_keys;
mod merge;
mod page_rounds;
mod pauses;
mod prepared;
mod protocol;
mod pushdown;
mod python_package;
mod reference;
mod relays;
mod released;
mod restarts;
mod restores;
mod retries;
mod rollbacks;
mod running;
mod schema_size;
mod security;
mod shell;
mod siblings;
mod sql;
mod tables;
mod transactions;
mod typed_rows;
mod types;
mod undo;
mod views;
mod waits;
