//! What the shell shares with the commands in `tools`. It imports no other module of the shell.

pub mod access;
pub mod clock;
pub mod exit;
pub mod file_name;
pub mod host;
pub mod http;
pub mod json_file;
pub mod node_names;
pub mod output_file;
pub mod print;
pub mod progress;
pub mod ranges;
pub mod repair_pairs;
pub mod retry;
pub mod screen;
pub mod state_file;
pub mod table;
pub mod text;
