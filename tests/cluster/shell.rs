//! The shell and the command-line tools as a user runs them.

mod contexts;
mod datacenters;
mod failover;
mod layouts;
mod materialized_views;
mod merge;
mod newcomers;
mod one_person;
mod operators;
mod playground;
mod results;
mod scripts;
mod transactions;
mod transcripts;
mod tunnels;
mod tutorial;
