//! The clients of the change stream: the Rust driver, WATCH and `starling changes`.

mod command;
mod lines;
mod streams;
