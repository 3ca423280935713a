//! Writes an output file so that its previous content stays until the new one is complete.
//!
//! The content goes to a partial file beside the target, which is renamed at the end. It has the
//! mode of the previous file, and its owner if that is permitted. A symbolic link keeps pointing to
//! the target. A pipe, a device or a descriptor such as `/dev/stdout` is written directly.

use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind, Seek as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use crate::common::file_name::{directory_of, with_suffix};

/// The ending of a partial file's name.
pub(crate) const PARTIAL_SUFFIX: &str = ".starling-partial";

/// The number of symbolic links that Linux follows.
const LINKS_MAX: usize = 40;

/// An output file that is being written.
#[derive(Debug)]
pub(crate) struct OutputFile {
    /// Where the content goes.
    pub(crate) file: File,
    way: Way,
}

/// How the content reaches its target.
#[derive(Debug)]
enum Way {
    /// The file is the target itself.
    Direct,
    /// The file is renamed to the target.
    Rename { partial: PathBuf, target: PathBuf },
    /// The file is temporary and is copied, because the target's directory cannot be written.
    Copy { target: PathBuf },
}

impl OutputFile {
    /// Begins new content for `path`.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let Some(target) = regular_target(path)? else {
            return Ok(Self { file: File::options().append(true).open(path)?, way: Way::Direct });
        };
        // A rename would also replace a file that the user may not write.
        let previous = match File::options().write(true).open(&target) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            opened => Some(opened?.metadata()?),
        };
        let partial = partial_of(&target);
        match create_partial(&partial, previous.as_ref()) {
            Err(error) if previous.is_some() && forbids_renaming(&error) => {
                Ok(Self { file: tempfile::tempfile()?, way: Way::Copy { target } })
            }
            file => Ok(Self { file: file?, way: Way::Rename { partial, target } }),
        }
    }

    /// Opens the partial file that an interrupted command has left for `path`.
    pub(crate) fn reopen(path: &Path) -> io::Result<Self> {
        let target = regular_target(path)?.ok_or(ErrorKind::NotFound)?;
        let partial = partial_of(&target);
        let file = locked(File::options().read(true).write(true).open(&partial)?)?;
        Ok(Self { file, way: Way::Rename { partial, target } })
    }

    /// Whether the content is in a partial file, which [`Self::reopen`] finds.
    pub(crate) fn is_partial(&self) -> bool {
        matches!(self.way, Way::Rename { .. })
    }

    /// Makes the content durable, and replaces the previous file with it.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        if self.file.metadata()?.is_file() {
            self.file.sync_all()?;
        }
        match &self.way {
            Way::Direct => Ok(()),
            Way::Copy { target } => overwrite(target, &mut self.file),
            Way::Rename { partial, target } => match fs::rename(partial, target) {
                Err(error) if forbids_renaming(&error) => {
                    overwrite(target, &mut self.file)?;
                    fs::remove_file(partial)
                }
                Err(error) => Err(error),
                // A directory that cannot be listed cannot be synced either.
                Ok(()) => File::open(directory_of(target)).map_or(Ok(()), |it| it.sync_all()),
            },
        }
    }

    /// Removes the partial file, if there is one.
    pub(crate) fn discard(self) -> io::Result<()> {
        match &self.way {
            Way::Rename { partial, .. } => fs::remove_file(partial),
            Way::Direct | Way::Copy { .. } => Ok(()),
        }
    }
}

/// Replaces the content of `path`. After an error, the previous file is unchanged.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut output = OutputFile::create(path)?;
    match output.file.write_all(content) {
        Ok(()) => output.finish(),
        Err(error) => output.discard().and(Err(error)),
    }
}

/// Follows symbolic links to the name of a regular file, which need not exist. Returns `None` for
/// anything else, and for the descriptor of a process.
pub(crate) fn regular_target(path: &Path) -> io::Result<Option<PathBuf>> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let directory = directory_of(&path).canonicalize()?;
        if directory.starts_with("/proc") || directory.starts_with("/dev/fd") {
            return Ok(None);
        }
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_symlink() => path = directory.join(fs::read_link(&path)?),
            Ok(found) => return Ok(found.is_file().then_some(path)),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Some(path)),
            Err(error) => return Err(error),
        }
    }
    Err(rustix::io::Errno::LOOP.into())
}

/// Whether the directory of `path`, or of the target of that link, forbids creating files.
pub(crate) fn has_read_only_directory(path: &Path) -> bool {
    let Ok(Some(target)) = regular_target(path) else { return false };
    tempfile::tempfile_in(directory_of(&target)).is_err_and(|error| forbids_renaming(&error))
}

/// Returns the name of the partial file for `target`.
pub(crate) fn partial_of(target: &Path) -> PathBuf {
    with_suffix(target, PARTIAL_SUFFIX)
}

/// Creates an empty partial file. It replaces one that no running command writes.
fn create_partial(partial: &Path, previous: Option<&Metadata>) -> io::Result<File> {
    if let Ok(found) = fs::symlink_metadata(partial) {
        if found.is_file() {
            locked(File::open(partial)?)?;
        }
        fs::remove_file(partial)?;
    }
    let mode = if previous.is_some() { 0o600 } else { 0o666 };
    let file = File::options().read(true).write(true).create_new(true).mode(mode).open(partial)?;
    if let Some(previous) = previous {
        // Only root may give a file away, and some file systems have no owners or modes. Without
        // the previous group, the file stays private.
        let _ = fchown(&file, Some(previous.uid()), None);
        if fchown(&file, None, Some(previous.gid())).is_ok() {
            let _ = file.set_permissions(previous.permissions());
        }
    }
    locked(file)
}

/// Locks a partial file until it is closed, if the file system has locks.
fn locked(file: File) -> io::Result<File> {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another command is writing it")),
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// Whether an error is about the target's directory, or says that the target is a mount point.
fn forbids_renaming(error: &io::Error) -> bool {
    use ErrorKind::{PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | ResourceBusy)
}

fn overwrite(target: &Path, content: &mut File) -> io::Result<()> {
    content.rewind()?;
    let mut target = File::options().write(true).truncate(true).open(target)?;
    io::copy(content, &mut target)?;
    target.sync_all()
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::io::Read as _;
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn a_file_keeps_its_content_until_the_end_and_then_its_mode_and_its_symbolic_links() {
        let directory = tempfile::tempdir().unwrap();
        let [file, link] = ["file", "link"].map(|name| directory.path().join(name));
        symlink("file", &link).unwrap();
        write(&link, b"old").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
        let mut output = OutputFile::create(&link).unwrap();
        output.file.write_all(b"new").unwrap();
        let second = OutputFile::create(&file).unwrap_err();
        assert_eq!(second.to_string(), "another command is writing it");
        assert_eq!(fs::read(&file).unwrap(), b"old");
        output.finish().unwrap();
        OutputFile::create(&link).unwrap().discard().unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o640);
        assert!(link.is_symlink());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_descriptor_is_written_directly_and_is_not_truncated() {
        let mut log = tempfile::NamedTempFile::new().unwrap();
        log.write_all(b"before ").unwrap();
        write(format!("/dev/fd/{}", log.as_raw_fd()).as_ref(), b"rows").unwrap();
        assert_eq!(fs::read(log.path()).unwrap(), b"before rows");
        let (mut reader, writer) = io::pipe().unwrap();
        write(format!("/dev/fd/{}", writer.as_raw_fd()).as_ref(), b"rows").unwrap();
        let mut read = [0; 4];
        reader.read_exact(&mut read).unwrap();
        assert_eq!(&read, b"rows");
    }
}
