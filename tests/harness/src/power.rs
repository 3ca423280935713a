//! A disk whose power can be cut: an in-process FUSE file system that loses unsynced data.
//!
//! SIGKILL cannot test durability, because the page cache outlives the process. Here, data that was
//! not synced to the [`disk`] is lost or torn by [`PowerDisk::cut`], as on a real disk.
//!
//! ```text
//! node ── write, fsync ──> kernel ── /dev/fuse ──> serve ──> disk (in memory): cached | durable
//! cut:  requests block, unsynced data is lost │ SIGKILL │ requests fail, remount
//! ```
//!
//! Invariant: the cut is instantaneous. A write that completed before it is either synced or may be
//! lost, and no later write reaches the disk. Nothing stays mounted, even after a panic or a kill
//! of this process, because a guard process unmounts the disk.
//!
//! Mounting requires `/dev/fuse` and root, and the error says so.

mod content;
mod disk;
mod mount;
mod serve;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use fuser::{BackgroundSession, Config, MountOption};

pub use disk::Tear;
pub use mount::Mounted;

use crate::TestRng;
use serve::{PoweredDisk, Server};

/// The name of the file system in the mount table.
const NAME: &str = "starling-power";

/// A directory on a dedicated disk whose power can be cut.
#[derive(Debug)]
pub struct PowerDisk {
    place: PathBuf,
    powered: Arc<PoweredDisk>,
    chance: TestRng,
    session: Option<Session>,
}

/// An active mount of the disk.
#[derive(Debug)]
struct Session {
    mounted: Mounted,
    serving: BackgroundSession,
}

impl PowerDisk {
    /// Mounts an empty disk at `place`, creating the directory if needed.
    ///
    /// # Errors
    /// If `/dev/fuse` is missing or mounting is not permitted.
    pub fn mount(place: &Path, chance: TestRng) -> Result<Self> {
        std::fs::create_dir_all(place)?;
        let powered = Arc::<PoweredDisk>::default();
        let mut disk = Self { place: place.to_owned(), powered, chance, session: None };
        disk.attach()?;
        Ok(disk)
    }

    /// Cuts the power. Processes that use the disk block, and `kill` must kill them; it need not
    /// wait for them to exit. The disk is unusable until [`PowerDisk::restore`].
    pub fn cut(&mut self, tear: Tear, kill: impl FnOnce() -> Result<()>) -> Result<()> {
        self.powered.cut(tear, &mut self.chance);
        let killed = kill();
        self.powered.refuse();
        killed
    }

    /// Restores the power. All previous users of the disk must have exited.
    pub fn restore(&mut self) -> Result<()> {
        self.detach()?;
        self.powered.restore();
        self.attach()
    }

    /// Lets `syncs` more syncs succeed, and fails all later ones until [`PowerDisk::restore`]. The
    /// unsynced data stays readable until the power is cut, as from the page cache.
    pub fn fail_syncs_after(&self, syncs: u64) {
        self.powered.fail_syncs_after(syncs);
    }

    fn attach(&mut self) -> Result<()> {
        ensure!(Path::new("/dev/fuse").exists(), "/dev/fuse is missing: this kernel has no FUSE");
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName(NAME.to_owned())];
        let server = Server(Arc::clone(&self.powered));
        let place = &self.place;
        let serving = fuser::spawn_mount(server, place, &config).with_context(|| {
            format!("cannot mount at {}: requires root and /dev/fuse", place.display())
        })?;
        let mounted = Mounted::guard(place)?;
        self.session = Some(Session { mounted, serving });
        Ok(())
    }

    fn detach(&mut self) -> Result<()> {
        let Some(Session { mounted, serving }) = self.session.take() else { return Ok(()) };
        drop(mounted);
        match serving.join() {
            // The mount was still in use and was forcibly unmounted.
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => Ok(()),
            ended => ended.context("the power disk ended with an error"),
        }
    }
}

impl Drop for PowerDisk {
    fn drop(&mut self) {
        // Release any blocked requests.
        self.powered.refuse();
        if let Err(error) = self.detach() {
            eprintln!("{}: {error:#}", self.place.display());
        }
    }
}
