//! A repository: the incremental backups under one URL of an object store.
//!
//! ```text
//! nodes/HOST/ID-HASH   a file of a node, or the index that lists the files of one of its parts
//! ….damaged            marks the object of that name as damaged
//! backups/NAME         the record of a complete backup, which names the index of each part
//! locks/KIND-ID        a backup, a restore or a prune that is running
//! key                  the wrapped key, if the repository is encrypted
//! ```
//!
//! The name of an object under `nodes/` ends with the BLAKE3 hash of its content. That content
//! never changes, and all backups that contain the file share it.
//!
//! Invariants:
//!
//! - A record is written only after all its objects were found in the store. A backup without a
//!   record is never listed or restored.
//! - An object is deleted only if no record needs it and no backup is running.
//! - A record is not deleted while its backup is being restored.
//! - A backup succeeds in a store that refuses to replace or delete objects.
//! - No error contains a credential.
//!
//! Nodes upload, and the commands `starling backup` and `starling restore` do everything else. All
//! methods block, and must not be called on the threads of an async runtime.

mod catalog;
mod cipher;
mod damage;
mod deletion;
mod document;
mod download;
mod error;
mod http;
mod key;
mod location;
mod lock;
mod objects;
mod prune;
mod settings;
mod upload;

pub use catalog::{Backup, Index, Listing, Part, StoredFile};
pub use cipher::EncryptionKey;
pub use damage::Damage;
pub use error::RepositoryError;
pub use location::Location;
pub use lock::{BackupLock, Lock};
pub use objects::{Object, Repository};
pub use prune::{Keep, Pruned, Surplus};
pub use settings::Settings;
pub use upload::{Upload, UploadProgress, UploadState};

#[cfg(test)]
mod tests;
