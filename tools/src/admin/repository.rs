//! Opens the backups at a URL, for `starling backup` and `starling restore`.

use std::path::{Path, PathBuf};

use backup_store::{EncryptionKey, Location, Lock, Repository, RepositoryError, Settings};
use shell::common::screen::note;

use super::warn;

/// The key of encrypted backups.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct KeyArgs {
    /// The backups at the URL are encrypted with the 32 random bytes in this file. The first backup
    /// to a URL decides whether all of them are.
    #[arg(long, value_name = "FILE")]
    pub(super) key_file: Option<PathBuf>,
}

impl KeyArgs {
    /// Connects to the store with the settings in the environment, and checks the key.
    pub(super) fn connect(&self, location: Location) -> Result<Repository, RepositoryError> {
        let key = self.key_file.as_deref().map(read_key).transpose()?;
        connect(location)?.unlock(key.as_ref())
    }

    /// Like [`Self::connect`], and prepares a new URL for its first backup.
    pub(super) fn create(&self, location: Location) -> Result<Repository, RepositoryError> {
        let key = self.key_file.as_deref().map(read_key).transpose()?;
        location.create_directory()?;
        let repository = connect(location)?;
        if let Some(key) = &key {
            repository.create_key(key, note_waiting)?;
        }
        repository.unlock(key.as_ref())
    }
}

/// Keeps a backup from being deleted while the result exists. A user who may only read the store
/// gets a warning instead.
pub(super) fn protect(
    repository: &Repository,
    backup: &str,
) -> Result<Option<Lock>, RepositoryError> {
    match repository.lock_for_restore(backup, note_waiting) {
        Err(error) if error.is_failed_request() => {
            warn(&[format!("--keep or --delete can delete {backup} during the restore: {error}")]);
            Ok(None)
        }
        lock => lock.map(Some),
    }
}

pub(super) fn note_waiting() {
    note("waiting for the deletion of other backups, or for another first backup");
}

pub(super) fn read_key(path: &Path) -> Result<EncryptionKey, RepositoryError> {
    warn(security::exposure("the key file", path).as_slice());
    EncryptionKey::read(path)
}

fn connect(location: Location) -> Result<Repository, RepositoryError> {
    let settings = Settings::from_environment(&location);
    warn(&settings.warnings());
    Repository::connect(location, settings)
}
