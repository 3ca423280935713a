//! The shell and the command-line tools as a user runs them.

mod contexts;
mod failover;
mod layouts;
mod materialized_views;
mod merge;
mod newcomers;
mod operators;
mod playground;
mod results;
mod transcripts;
mod tunnels;
mod tutorial;
