//! The CQL shell, with `COPY`, and the playground.
//!
//! Each command has an argument struct and a function that runs it and returns its exit status. The
//! binary only parses the command line. Data goes to standard output. If that is not a terminal,
//! all other messages go to standard error.
//!
//! ```text
//! repl (terminal, files, -e) -> execute -> causal (contexts) -> driver -> cluster
//!                                     \-> print (table, json, csv, vertical)
//! playground = processes of `starling serve` + repl
//! ```

mod caret;
mod catalog;
mod causal;
mod command;
pub mod common;
mod complete;
mod copy;
mod execute;
mod help;
mod input;
mod playground;
mod repl;

pub use common::exit::Exit;
pub use playground::{PlaygroundArgs, playground};
pub use repl::{ShellArgs, shell};
