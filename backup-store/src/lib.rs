//! A repository: the incremental backups under one URL of an object store.
//!
//! ```text
//! nodes/HOST/ID-HASH   a file of a node, or the index that lists the files of one of its parts
//! backups/NAME         the record of a complete backup, which names the index of each part
//! locks/KIND-ID        a backup or a prune that is running
//! ```
//!
//! The name of an object under `nodes/` ends with the BLAKE3 hash of its content. Such an object
//! never changes, and all backups that contain the file share it.
//!
//! Invariants:
//!
//! - A record is written only after all its objects were found in the store. A backup without a
//!   record is never listed or restored.
//! - An object is deleted only if no record needs it and no backup is running.
//! - No error contains a credential.
//!
//! Nodes upload, and the commands `starling backup` and `starling restore` do everything else. All
//! methods block, and must not be called on the threads of an async runtime.

mod catalog;
mod download;
mod error;
mod location;
mod lock;
mod objects;
mod prune;
mod settings;
mod upload;

pub use catalog::{Backup, Index, Listing, Part, StoredFile};
pub use download::Damage;
pub use error::RepositoryError;
pub use location::Location;
pub use lock::BackupLock;
pub use objects::{Object, Repository};
pub use prune::{Keep, Pruned};
pub use settings::Settings;
pub use upload::{Upload, UploadProgress, UploadState};

#[cfg(test)]
mod tests;
