//! The command-line tools: the CQL shell, the playground and the operator commands.
//!
//! Each command has an argument struct and a function that runs it and returns its exit status. The
//! binary only parses the command line. Data goes to standard output. If that is not a terminal,
//! all other messages go to standard error.
//!
//! ```text
//! repl (terminal, files, -e) -> execute -> causal (contexts) -> driver -> cluster
//!                                     \-> print (table, json, csv, vertical)
//! playground = processes of `starling serve` + repl          admin -> HTTP of one node
//! ```

mod access;
mod admin;
mod bench;
mod caret;
mod catalog;
mod causal;
mod changes;
mod clock;
mod command;
mod complete;
mod copy;
mod execute;
mod exit;
mod file_name;
mod help;
mod host;
mod import;
mod input;
mod json_file;
mod lock;
mod output_file;
mod playground;
mod print;
mod repair_pairs;
mod repl;
mod screen;
mod secret;

pub use admin::{
    BackupArgs, CancelArgs, FetchTable, HintsArgs, LeaveArgs, OpenBackup, RemoveArgs, RepairArgs,
    RestoreArgs, RingArgs, SecureArgs, SeedArgs, StatusArgs, StayArgs, StoredPiece, StoredRows,
    ViewArgs, backup, cancel, hints, leave, remove, remove_abandoned_restores, repair, restore,
    ring, secure, seed, status, stay, view,
};
pub use admin::{SessionsArgs, sessions};
pub use bench::{BenchArgs, bench};
pub use changes::{ChangesArgs, changes};
pub use exit::Exit;
pub use import::{ImportArgs, import};
pub use lock::{LockArgs, lock};
pub use playground::{PlaygroundArgs, playground};
pub use repl::{ShellArgs, shell};
pub use secret::{SecretArgs, secret};
