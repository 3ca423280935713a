//! A mount that never outlives its test.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use crate::wait;

/// How long to wait for the users of a mount to release it.
const RELEASE_LIMIT: Duration = Duration::from_secs(1);

/// A mounted directory. It is unmounted on drop, or when this process exits for any reason.
#[derive(Debug)]
pub struct Mounted {
    place: PathBuf,
    /// A process that unmounts the directory when its stdin closes. It has its own process group,
    /// so it survives a kill of the whole test.
    guard: Child,
}

impl Mounted {
    /// Takes ownership of the mount at `place`.
    pub fn guard(place: &Path) -> Result<Self> {
        let script = r#"cat > /dev/null; umount -l "$0" 2> /dev/null"#;
        let guard = Command::new("sh")
            .args(["-c", script])
            .arg(place)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .context("cannot start the guard of a mount")?;
        Ok(Self { place: place.to_owned(), guard })
    }

    /// Mounts a tmpfs of `bytes` bytes at `place`.
    ///
    /// # Errors
    /// If mounting is not permitted. It requires root.
    pub fn tmpfs(place: &Path, bytes: u64) -> Result<Self> {
        std::fs::create_dir_all(place)?;
        let options = std::ffi::CString::new(format!("size={bytes}"))?;
        mount("starling-test", place, "tmpfs", MountFlags::empty(), Some(options.as_c_str()))
            .with_context(|| {
                format!("cannot mount a tmpfs at {}: requires root", place.display())
            })?;
        Self::guard(place)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // The kernel releases a process's files slightly after the process exits.
        let unmounted = wait::until_ok("the end of a mount", RELEASE_LIMIT, || {
            Ok(unmount(&self.place, UnmountFlags::empty())?)
        });
        if unmounted.is_err() {
            // The mount is still busy: fail its pending requests and detach it.
            let _ = unmount(&self.place, UnmountFlags::FORCE);
            let _ = unmount(&self.place, UnmountFlags::DETACH);
        }
        drop(self.guard.stdin.take());
        if let Err(error) = self.guard.wait() {
            eprintln!("the guard of {}: {error}", self.place.display());
        }
    }
}
