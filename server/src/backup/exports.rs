//! The parts that this node offers to a running `starling backup`, which writes them as a tar
//! stream, or has them [uploaded](super::uploads).
//!
//! An *export* offers either the part of an existing backup, or a temporary part that was made for
//! it in `DATA/export-ID.tmp`. The command holds a lease on the export and renews it.
//!
//! Invariant: a temporary part without a lease is removed. The command releases the lease when it
//! ends. If the command or its coordinator dies, the lease expires. Leases are kept in memory, so a
//! node removes the temporary parts of its previous run when it starts.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::ExportedPart;
use backup_store::UploadState;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use super::error::BackupError;
use super::manifest::{Manifest, PartError, failed, places};
use super::steps::SESSION_MAX;
use super::uploads::{RunningUpload, UploadOrder};
use crate::clock::Clock;

/// How long an export lives after it was opened or renewed.
const LEASE: Duration = Duration::from_mins(1);

/// How often the parts of expired leases are removed.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// The maximum number of exports at a time.
pub(super) const EXPORTS_MAX: usize = 8;

/// The size of one read. It is below the smallest limit on an internode frame.
const CHUNK_BYTES: u64 = 2 << 20;

/// The directory of a temporary part is named by the export's id between these two.
const PREFIX: &str = "export-";
const SUFFIX: &str = ".tmp";

/// This node's exports. All methods except [`Self::run`] may block on the disk.
pub(super) struct Exports {
    data_dir: PathBuf,
    clock: Arc<dyn Clock>,
    leases: Mutex<BTreeMap<u128, Lease>>,
    /// Notified when a lease is granted.
    granted: Notify,
}

struct Lease {
    expires: Instant,
    /// The path and size of each file. It is empty until the export is opened.
    files: Vec<(PathBuf, u64)>,
    upload: Option<RunningUpload>,
}

/// Ends all leases on drop, so that a node that stops does not wait for its uploads.
struct EndsLeases<'a>(&'a Exports);

impl Drop for EndsLeases<'_> {
    fn drop(&mut self) {
        self.0.leases.lock().clear();
    }
}

impl Exports {
    pub(super) fn new(data_dir: PathBuf, clock: Arc<dyn Clock>) -> Self {
        Self { data_dir, clock, leases: Mutex::default(), granted: Notify::new() }
    }

    /// Grants a lease that outlasts the steps of a backup, and returns the directory for its
    /// temporary part.
    pub(super) fn reserve(&self, export: u128) -> Result<PathBuf, BackupError> {
        self.grant(export, SESSION_MAX + LEASE, Vec::new())?;
        Ok(self.temporary(export))
    }

    /// Verifies the part of `host` and offers its files. `folder` is an existing backup, or `None`
    /// for the temporary part. Returns `None` if the backup has no finished part of that host.
    pub(super) fn open(
        &self,
        export: u128,
        folder: Option<PathBuf>,
        host: &str,
    ) -> Result<Option<ExportedPart>, BackupError> {
        let [part, _] = places(&folder.unwrap_or_else(|| self.temporary(export)), host);
        if !part.try_exists().map_err(failed("read", &part))? {
            return Ok(None);
        }
        let (manifest, _) = Manifest::read(&part)?;
        let files = manifest.all_files(&part)?;
        let paths = files.iter().map(|(name, bytes)| (part.join(name), *bytes));
        self.grant(export, LEASE, paths.collect())?;
        let name = part.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let Manifest { node, members, taken_us, .. } = manifest;
        Ok(Some(ExportedPart { node, members, taken_us, name, files }))
    }

    /// Reads the next chunk of a file. `file` is an index into [`ExportedPart::files`].
    pub(super) fn read(&self, export: u128, file: u32, offset: u64) -> Result<Bytes, BackupError> {
        let found =
            self.leases.lock().get(&export).and_then(|it| it.files.get(file as usize).cloned());
        let (path, bytes) = found.ok_or(BackupError::NoExport)?;
        let len = bytes.saturating_sub(offset).min(CHUNK_BYTES);
        let mut chunk = vec![0; usize::try_from(len).expect("a chunk fits in memory")];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut chunk, offset));
        read.map_err(failed("read", &path))?;
        Ok(chunk.into())
    }

    /// Starts to upload the temporary part, unless that has been done.
    pub(super) fn upload(
        &self,
        export: u128,
        host: Uuid,
        order: UploadOrder,
    ) -> Result<(), BackupError> {
        let [part, _] = places(&self.temporary(export), &host.to_string());
        let mut leases = self.leases.lock();
        let lease = leases.get_mut(&export).ok_or(BackupError::NoExport)?;
        lease.upload.get_or_insert_with(|| RunningUpload::start(host, part, order));
        Ok(())
    }

    /// Renews a lease, and returns the state of its upload.
    pub(super) fn progress(&self, export: u128) -> Result<UploadState, BackupError> {
        self.renew(export)?;
        let leases = self.leases.lock();
        leases.get(&export).and_then(|it| it.upload.as_ref()).ok_or(BackupError::NoExport)?.state()
    }

    pub(super) fn renew(&self, export: u128) -> Result<(), BackupError> {
        let mut leases = self.leases.lock();
        leases.get_mut(&export).ok_or(BackupError::NoExport)?.expires = self.clock.now() + LEASE;
        Ok(())
    }

    /// Ends a lease and removes its temporary part.
    pub(super) fn release(&self, export: u128) -> Result<(), BackupError> {
        self.leases.lock().remove(&export);
        Ok(self.sweep()?)
    }

    /// Removes the temporary parts of an earlier run, and then those of expired leases. Never
    /// returns.
    pub(super) async fn run(self: Arc<Self>) {
        let _ends_leases = EndsLeases(&self);
        self.sweep_in_background().await;
        self.granted.notified().await;
        loop {
            tokio::time::sleep(SWEEP_EVERY).await;
            self.sweep_in_background().await;
        }
    }

    async fn sweep_in_background(self: &Arc<Self>) {
        let exports = Arc::clone(self);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || exports.sweep()).await {
            tracing::warn!(%error, "cannot remove the temporary files of a backup");
        }
    }

    fn sweep(&self) -> Result<(), PartError> {
        let now = self.clock.now();
        self.leases.lock().retain(|_, lease| lease.expires > now);
        for entry in fs::read_dir(&self.data_dir).map_err(failed("read", &self.data_dir))? {
            let path = entry.map_err(failed("read", &self.data_dir))?.path();
            if export_in(&path).is_some_and(|export| !self.leases.lock().contains_key(&export)) {
                match fs::remove_dir_all(&path) {
                    // A concurrent sweep has removed it.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    removed => removed.map_err(failed("remove", &path))?,
                }
            }
        }
        Ok(())
    }

    fn grant(
        &self,
        export: u128,
        lease: Duration,
        files: Vec<(PathBuf, u64)>,
    ) -> Result<(), BackupError> {
        let mut leases = self.leases.lock();
        if leases.len() >= EXPORTS_MAX && !leases.contains_key(&export) {
            return Err(BackupError::TooManyExports);
        }
        leases.insert(export, Lease { expires: self.clock.now() + lease, files, upload: None });
        self.granted.notify_one();
        Ok(())
    }

    fn temporary(&self, export: u128) -> PathBuf {
        self.data_dir.join(format!("{PREFIX}{export:032x}{SUFFIX}"))
    }
}

/// Returns the export that a directory belongs to, if it holds a temporary part.
pub(super) fn export_in(folder: &Path) -> Option<u128> {
    let digits = folder.file_name()?.to_str()?.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    u128::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 32)
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::clock::SystemClock;

    #[tokio::test(start_paused = true)]
    async fn a_temporary_part_lives_as_long_as_its_lease() {
        let home = tempfile::tempdir().unwrap();
        let exports = Arc::new(Exports::new(home.path().to_owned(), Arc::new(SystemClock)));
        let [released, abandoned, renewed] = [1, 2, 3].map(|it| exports.reserve(it).unwrap());
        let (crashed, foreign) = (exports.temporary(4), home.path().join("export-4.tmp"));
        let all = [&crashed, &released, &abandoned, &renewed, &foreign];
        for folder in all {
            fs::create_dir_all(folder.join("node-a.partial")).unwrap();
        }
        let existing = || all.map(|folder| folder.exists());
        let mut job = std::pin::pin!(Arc::clone(&exports).run());
        timeout(SWEEP_EVERY, &mut job).await.unwrap_err();
        assert_eq!(existing(), [false, true, true, true, true]);
        exports.release(1).unwrap();
        assert_eq!(existing(), [false, false, true, true, true]);
        for _ in 0..10 {
            exports.renew(3).unwrap();
            timeout(LEASE / 2, &mut job).await.unwrap_err();
        }
        assert_eq!(existing(), [false, false, false, true, true]);
        timeout(LEASE, &mut job).await.unwrap_err();
        assert_eq!(existing(), [false, false, false, false, true]);
        assert!(matches!(exports.renew(3), Err(BackupError::NoExport)));
    }

    #[test]
    fn the_number_of_exports_is_limited() {
        let exports = Exports::new(PathBuf::new(), Arc::new(SystemClock));
        let granted = (0..100).take_while(|export| exports.reserve(*export).is_ok());
        assert_eq!(granted.count(), EXPORTS_MAX);
    }
}
