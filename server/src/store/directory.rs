//! A node's data directory: its lock, and small files that are replaced atomically.
//!
//! The lock belongs to an open file, so it is released however the process ends. A file is replaced
//! by writing a temporary file, syncing it, renaming it and syncing the directory.
//!
//! Invariant: after a crash at any moment, a replaced file has either its old or its new content.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};

use super::engine::EngineError;
use super::peer_mark;

/// The disk space that a start needs for its manifest, its first WAL records and small files.
pub(super) const START_BYTES: u64 = 4 << 20;

/// Stores small files that must never be seen half written.
pub trait Directory: Send + 'static {
    /// Returns the content of the file, or `None` if it does not exist.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, EngineError>;

    /// Atomically and durably replaces the content of the file.
    ///
    /// # Errors
    /// [`EngineError::Io`]: the old content remains. [`EngineError::SyncFailed`]: either the old or
    /// the new content may be on disk.
    fn replace(&self, name: &str, content: &[u8]) -> Result<(), EngineError>;

    /// Durably deletes the file, if it exists.
    ///
    /// # Errors
    /// The file may still exist.
    fn remove(&self, name: &str) -> Result<(), EngineError>;
}

/// Why a data directory cannot be locked.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DirectoryError {
    /// Another process holds the lock.
    #[error("{} is in use by {}", path.display(), holder(*pid))]
    Held {
        path: PathBuf,
        /// The id of that process, if it has written it to the lock file yet.
        pid: Option<u32>,
    },
    #[error("cannot open the data directory {}: {reason}", path.display())]
    Io { path: PathBuf, kind: io::ErrorKind, reason: String },
}

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
}

/// A data directory that this process has locked until the value is dropped.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    /// Closing this file releases the lock.
    _lock: File,
}

impl DataDirectory {
    /// Locks the directory, and creates it for its owner only if it is missing.
    ///
    /// # Errors
    /// [`DirectoryError::Held`] with the process that holds the lock.
    pub fn lock(path: &Path) -> Result<Self, DirectoryError> {
        let refused = |error: io::Error| DirectoryError::Io {
            path: path.to_owned(),
            kind: error.kind(),
            reason: error.to_string(),
        };
        create_private(path).map_err(refused)?;
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join("lock"))
            .map_err(refused)?;
        match file.try_lock() {
            Ok(()) => sign(&mut file).map_err(refused)?,
            Err(TryLockError::WouldBlock) => {
                return Err(DirectoryError::Held { path: path.to_owned(), pid: signer(&mut file) });
            }
            Err(TryLockError::Error(error)) => return Err(refused(error)),
        }
        for rows in fs::read_dir(path).into_iter().flatten().flatten().filter(has_rows_name) {
            super::legacy::close_to_others(&rows.path());
        }
        Ok(Self { path: path.to_owned(), _lock: file })
    }

    /// The path of the data directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory in which the engine keeps the rows.
    pub fn rows_path(&self) -> PathBuf {
        self.path.join("rows")
    }

    /// Whether the directory has any part of a store.
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub fn has_store(&self) -> io::Result<bool> {
        let entries = fs::read_dir(&self.path)?.collect::<io::Result<Vec<_>>>()?;
        Ok(entries.iter().any(|entry| entry.file_name() == "identity" || has_rows_name(entry)))
    }

    /// Deletes the store of a node that has left its cluster, so that it next starts as a new node.
    /// Files that do not belong to the store are kept.
    ///
    /// # Errors
    /// A file cannot be deleted.
    pub fn empty(self) -> io::Result<()> {
        // Delete these files first, so that rows left by a crash are not taken for a valid store.
        for name in [peer_mark::NAME, "identity"] {
            self.remove(name).map_err(io::Error::other)?;
        }
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if has_rows_name(&entry) && entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            }
        }
        File::open(&self.path)?.sync_all()
    }
}

/// Sets disk space aside, in case another program takes all the rest. It is allocated beyond the
/// end of the lock file, which the next start truncates. Returns `false` if there is no room yet.
pub(crate) fn keep_space_for_next_start(home: &Path, free_bytes: u64) -> bool {
    if free_bytes <= 2 * START_BYTES {
        return false;
    }
    let lock = OpenOptions::new().write(true).open(home.join("lock"));
    let kept =
        lock.and_then(|lock| Ok(fallocate(lock, FallocateFlags::KEEP_SIZE, 0, START_BYTES)?));
    let Err(error) = kept else { return true };
    tracing::debug!(%error, "could not set disk space aside for the next start");
    error.kind() != io::ErrorKind::StorageFull
}

/// Creates a directory that only its owner can enter, unless it exists. The rows include password
/// hashes. Missing parents get the usual mode.
pub(super) fn create_private(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Whether an entry is named like the engine's directory, or like a copy that a salvage has made.
fn has_rows_name(entry: &fs::DirEntry) -> bool {
    entry.file_name().to_str().is_some_and(|name| name == "rows" || name.starts_with("rows."))
}

/// Writes this process's id into the lock file.
fn sign(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())
}

/// Returns the process id in the lock file, if it can be read.
fn signer(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.take(20).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

impl Directory for DataDirectory {
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, EngineError> {
        self.path.read(name)
    }

    fn replace(&self, name: &str, content: &[u8]) -> Result<(), EngineError> {
        self.path.replace(name, content)
    }

    fn remove(&self, name: &str) -> Result<(), EngineError> {
        self.path.remove(name)
    }
}

/// The files of a directory, without a hold on its lock.
impl Directory for PathBuf {
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, EngineError> {
        read_small(&self.join(name))
    }

    fn replace(&self, name: &str, content: &[u8]) -> Result<(), EngineError> {
        replace(self, name, content)
    }

    fn remove(&self, name: &str) -> Result<(), EngineError> {
        let path = self.join(name);
        match fs::remove_file(&path) {
            Ok(()) => sync_directory(self),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(EngineError::io(&error, &format!("remove {}", path.display()))),
        }
    }
}

/// The maximum size of a small file. A longer file is read only this far and fails validation.
const SMALL_BYTES_MAX: u64 = 64 * 1024;

/// Returns the content of a small file, or `None` if it does not exist.
pub(crate) fn read_small(path: &Path) -> Result<Option<Vec<u8>>, EngineError> {
    let failed = |error: io::Error| EngineError::io(&error, &format!("read {}", path.display()));
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let mut content = Vec::new();
    file.take(SMALL_BYTES_MAX).read_to_end(&mut content).map_err(failed)?;
    Ok(Some(content))
}

/// Replaces the file `name` in `directory`, durably; see [`Directory::replace`].
pub(super) fn replace(directory: &Path, name: &str, content: &[u8]) -> Result<(), EngineError> {
    let aside = directory.join(format!("{name}.new"));
    let failed = |error: io::Error| EngineError::io(&error, &format!("write {}", aside.display()));
    let mut file = File::create(&aside).map_err(failed)?;
    file.write_all(content).map_err(failed)?;
    file.sync_all().map_err(|error| unsynced(&error, &aside))?;
    fs::rename(&aside, directory.join(name)).map_err(failed)?;
    sync_directory(directory)
}

/// Makes the entries of `directory` durable.
pub(super) fn sync_directory(directory: &Path) -> Result<(), EngineError> {
    File::open(directory)
        .and_then(|handle| handle.sync_all())
        .map_err(|error| unsynced(&error, directory))
}

fn unsynced(error: &io::Error, path: &Path) -> EngineError {
    EngineError::SyncFailed { reason: format!("{}: {error}", path.display()) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::fixture::file_names;

    #[test]
    fn other_users_cannot_reach_the_rows() {
        let home = tempfile::tempdir().unwrap();
        let data = home.path().join("a/data");
        let rows = home.path().join("a/data/rows");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        drop(DataDirectory::lock(&data).unwrap());
        assert_eq!(mode(&data), 0o700);
        fs::create_dir(&rows).unwrap();
        for path in [&data, &rows] {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        drop(DataDirectory::lock(&data).unwrap());
        assert_eq!((mode(&data), mode(&rows)), (0o755, 0o750));
    }

    #[test]
    fn second_lock_fails_with_the_pid_of_the_holder() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("made/when/missing");
        let held = DataDirectory::lock(&path).unwrap();
        let refused = DataDirectory::lock(&path).unwrap_err();
        let pid = std::process::id();
        assert_eq!(refused, DirectoryError::Held { path: path.clone(), pid: Some(pid) });
        assert!(refused.to_string().ends_with(&format!("is in use by process {pid}")));
        drop(held);
        DataDirectory::lock(&path).unwrap();
    }

    #[test]
    fn space_is_set_aside_once_there_is_room_and_the_lock_stays() {
        use std::os::unix::fs::MetadataExt as _;
        let home = tempfile::tempdir().unwrap();
        let _held = DataDirectory::lock(home.path()).unwrap();
        for (free_bytes, is_kept) in [(START_BYTES, false), (u64::MAX, true)] {
            assert_eq!(keep_space_for_next_start(home.path(), free_bytes), is_kept);
            let blocks = fs::metadata(home.path().join("lock")).unwrap().blocks();
            assert_eq!(blocks * 512 >= START_BYTES, is_kept);
        }
        assert!(DataDirectory::lock(home.path()).is_err());
    }

    #[test]
    fn emptying_deletes_the_store_and_keeps_other_files() {
        let home = tempfile::tempdir().unwrap();
        let directory = DataDirectory::lock(home.path()).unwrap();
        directory.replace("identity", b"somebody").unwrap();
        directory.replace(peer_mark::NAME, b"").unwrap();
        for rows in ["rows", "rows.damaged-1"] {
            fs::create_dir(home.path().join(rows)).unwrap();
            fs::write(home.path().join(rows).join("1.sst"), b"row").unwrap();
        }
        fs::write(home.path().join("notes"), b"mine").unwrap();
        directory.empty().unwrap();
        assert_eq!(file_names(home.path()), ["lock", "notes"]);
        DataDirectory::lock(home.path()).unwrap().empty().unwrap();
    }

    #[test]
    fn replacing_a_file_leaves_no_old_content_or_temporary_file() {
        let home = tempfile::tempdir().unwrap();
        let directory = DataDirectory::lock(home.path()).unwrap();
        assert_eq!(directory.read("identity").unwrap(), None);
        directory.replace("identity", b"the first, longer content").unwrap();
        directory.replace("identity", b"second").unwrap();
        assert_eq!(directory.read("identity").unwrap().unwrap(), b"second");
        assert_eq!(file_names(home.path()), ["identity", "lock"]);

        // A file that cannot be written is an error, and the old one stays.
        fs::create_dir(home.path().join("identity.new")).unwrap();
        let refused = directory.replace("identity", b"new").unwrap_err();
        assert!(matches!(refused, EngineError::Io { .. }), "{refused}");
        assert_eq!(directory.read("identity").unwrap().unwrap(), b"second");
    }
}
