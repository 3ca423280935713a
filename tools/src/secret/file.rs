//! Writes secret files.
//!
//! Invariant: a node that reads the file at any moment sees all of the old or all of the new
//! contents, and so does one that starts after a crash.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use shell::common::file_name::directory_of;
use tempfile::NamedTempFile;

/// The extended attribute that holds a file's access control list.
const ACL: &str = "system.posix_acl_access";

/// Creates a file that only its owner can read.
pub(super) fn create(path: &Path, text: &str) -> io::Result<()> {
    // Checked first, because the directory may be read-only.
    if path.symlink_metadata().is_ok() {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    let folder = File::open(directory_of(path))?;
    let draft = draft(path, text)?;
    draft.as_file().sync_all()?;
    draft.persist_noclobber(path)?;
    folder.sync_all()
}

/// A file that no other command can change until this value is dropped.
pub(super) struct Locked {
    /// The file itself, and not a link to it.
    path: PathBuf,
    /// The lock is on the directory, because the file is replaced.
    folder: File,
}

impl Locked {
    pub(super) fn new(path: &Path) -> io::Result<Self> {
        let path = path.canonicalize()?;
        let folder = File::open(directory_of(&path))?;
        folder.try_lock().map_err(|error| match error {
            std::fs::TryLockError::WouldBlock => {
                io::Error::other("another command is changing a file in its directory")
            }
            std::fs::TryLockError::Error(error) => error,
        })?;
        Ok(Self { path, folder })
    }

    /// Replaces the contents, and keeps the owner, the group, the mode and the access control list.
    pub(super) fn replace(self, text: &str) -> io::Result<()> {
        let (old, draft) = (self.path.metadata()?, draft(&self.path, text)?);
        fchown(&draft, Some(old.uid()), Some(old.gid())).map_err(|error| {
            io::Error::other(format!("cannot keep its owner and group ({error}): run this as root"))
        })?;
        let mut acl = [0; 4096];
        if let Ok(len) = getxattr(&self.path, ACL, &mut acl[..]) {
            fsetxattr(&draft, ACL, &acl[..len], XattrFlags::empty())?;
        }
        draft.as_file().set_permissions(old.permissions())?;
        draft.as_file().sync_all()?;
        draft.persist(&self.path)?;
        self.folder.sync_all()
    }
}

/// Writes a private temporary file beside `path`.
fn draft(path: &Path, text: &str) -> io::Result<NamedTempFile> {
    let private = Permissions::from_mode(0o600);
    let mut draft =
        tempfile::Builder::new().permissions(private).tempfile_in(directory_of(path))?;
    draft.write_all(text.as_bytes())?;
    Ok(draft)
}
