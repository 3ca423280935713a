//! The commands other than the server and the shell: operator commands, `bench`, `changes`,
//! `import`, `lock` and `secret`.
//!
//! Each command has an argument struct and a function that runs it and returns its exit status.

mod admin;
mod bench;
mod changes;
mod import;
mod lock;
mod secret;

pub use admin::{
    BackupArgs, CancelArgs, FetchTable, HintsArgs, LeaveArgs, OpenBackup, RemoveArgs, RepairArgs,
    ReplayOrder, RestoreArgs, RingArgs, SecureArgs, SeedArgs, StatusArgs, StayArgs, StoredPiece,
    StoredRows, UnreadableBackup, ViewArgs, backup, cancel, hints, leave, remove,
    remove_abandoned_restores, repair, restore, ring, secure, seed, status, stay, view,
};
pub use admin::{EraseArgs, SessionsArgs, erase, sessions};
pub use bench::{BenchArgs, bench};
pub use changes::{ChangesArgs, changes};
pub use import::{ImportArgs, import};
pub use lock::{LockArgs, lock};
pub use secret::{SecretArgs, secret};
