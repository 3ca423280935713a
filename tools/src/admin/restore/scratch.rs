//! The temporary directory into which a restore unpacks its archives.
//!
//! The restore removes the directory when it ends, also on SIGINT and SIGTERM. It holds a lock on
//! the directory, which the kernel releases however the process ends. [`remove_abandoned_restores`] can
//! therefore tell the directory of a killed restore from that of a running one.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use shell::common::screen::note;
use tokio::signal::unix::{SignalKind, signal};

/// A temporary directory is named by a random text between these two.
const PREFIX: &str = "starling-restore-";
const SUFFIX: &str = ".tmp";

/// How often removal is tried. After a signal, the restore may still be creating files.
const REMOVE_TRIES: usize = 10;

/// A locked directory that is removed on drop.
struct Scratch {
    path: PathBuf,
    _lock: File,
}

/// Runs `work` with a new temporary directory in `parent`. Returns `None` if a signal has
/// interrupted it. The caller must then exit, because `work` is still running.
pub(super) fn with_scratch<T: Send + 'static>(
    parent: &Path,
    work: impl FnOnce(&Path) -> T + Send + 'static,
) -> io::Result<Option<T>> {
    remove_abandoned_restores(parent);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let outcome = runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let scratch = Scratch::create(parent)?;
        let path = scratch.path.clone();
        tokio::select! {
            outcome = tokio::task::spawn_blocking(move || work(&path)) => Ok(Some(outcome?)),
            _ = interrupt.recv() => Ok(None),
            _ = terminate.recv() => Ok(None),
        }
    });
    runtime.shutdown_background();
    outcome
}

/// Removes the temporary directories that killed restores have left in `parent`.
pub fn remove_abandoned_restores(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let is_scratch =
            name.to_str().is_some_and(|it| it.starts_with(PREFIX) && it.ends_with(SUFFIX));
        if is_scratch && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            drop(Scratch::lock(entry.path()));
        }
    }
}

impl Scratch {
    fn create(parent: &Path) -> io::Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix(PREFIX).suffix(SUFFIX).permissions(Permissions::from_mode(0o700));
        let folder = builder.tempdir_in(parent)?;
        let scratch = Self::lock(folder.path().to_owned())?;
        drop(folder.keep());
        Ok(scratch)
    }

    fn lock(path: PathBuf) -> io::Result<Self> {
        let lock = File::open(&path)?;
        lock.try_lock()?;
        Ok(Self { path, _lock: lock })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let mut removed = fs::remove_dir_all(&self.path);
        for _ in 1..REMOVE_TRIES {
            removed = removed.or_else(|_| fs::remove_dir_all(&self.path));
        }
        if let Some(error) = removed.err().filter(|error| error.kind() != ErrorKind::NotFound) {
            note(&format!("cannot remove {}: {error}", self.path.display()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directories_of_dead_restores_are_removed() {
        let home = tempfile::tempdir().unwrap();
        let running = Scratch::create(home.path()).unwrap();
        let [dead, other] = ["starling-restore-a.tmp", "starling-restore-notes"].map(|name| {
            fs::create_dir_all(home.path().join(name).join("files")).unwrap();
            home.path().join(name)
        });
        remove_abandoned_restores(home.path());
        assert_eq!([&running.path, &dead, &other].map(|it| it.exists()), [true, false, true]);
        drop(running);
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }
}
