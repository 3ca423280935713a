//! Local storage: ordered rows, changed in atomic batches that are acknowledged after their fsync.
//!
//! One [`engine::Engine`] holds all rows of a node. Any thread may read from it directly. All
//! changes go through the commit loop in [`commit`], which writes the queued changes as one batch
//! with one fsync (group commit). [`identity`] holds the host id and the store id, and [`writer`] the
//! actors under which the store mints dots.
//!
//! ```text
//! data_dir/lock        locked by the process that uses the directory; has space for the next start
//!          identity    host id, store id, start counter
//!          has-peers   exists while the cluster has other members
//!          clone       only after `starling clone`: the cluster that this is a copy of
//!          rows/       RocksDB: rows, marks, hints, register, local, default, journal
//!              WATERMARK   the WAL was synced at least up to this point
//!              INGESTIONS  the WAL has counted at least this many ingested files
//!              ingest/     sorted files that are about to be ingested
//!              DAMAGED     corruption was found: the next start salvages the readable rows
//!              READ_ERROR  a read has failed repeatedly: the next start looks for bad sectors
//!              unreadable/ the originals of files that had bad sectors
//!          rows.damaged-3/ a damaged store, kept for inspection
//!              RECOVERED   other replicas had its rows: the next salvage deletes it
//!              LOSS        acknowledged writes may be lost: the status reports that
//!          rows.loss/LOSS  the same report, after a loss that has left no damaged store
//! ```
//!
//! This module reads the clock only to number change log entries, and takes
//! randomness as an argument.

pub mod backlog;
pub mod cache;
pub mod change_log;
pub mod commit;
mod damaged;
pub mod directory;
pub mod engine;
pub mod hint_targets;
pub mod identity;
pub mod index;
pub mod journal;
mod legacy;
pub mod loss;
pub mod marks;
mod merge;
pub(crate) mod occupied;
pub mod os_cache;
pub mod peer_mark;
pub mod records;
pub mod rocks;
pub mod runs;
mod salvage;
pub mod simulated;
pub(crate) mod stopped;
#[cfg(test)]
mod suite;
mod watermark;
pub mod writer;

use std::path::Path;
use std::sync::Arc;

use crate::faults::Faults;
use cache::row_cache::RowCache;
use directory::{DataDirectory, Directory, DirectoryError};
use engine::{Engine, EngineError};
use identity::{Identity, IdentityError};
use peer_mark::PeerMark;
use rocks::RocksOptions;
use salvage::Salvage;
use simulated::MemoryDisk;
use writer::Writer;

/// An open store: the engine and the store's identity.
pub struct OpenStore {
    /// The storage engine, shared by all readers.
    pub engine: Arc<dyn Engine>,
    /// The store's identity. The commit loop takes ownership of it.
    pub identity: Identity,
    /// Records whether the node's cluster has other members.
    pub peer_mark: Arc<PeerMark>,
    /// The source of its actors.
    writer: Writer,
    /// The same object as `engine`, if that has a cache.
    cache: Option<Arc<RowCache>>,
}

impl OpenStore {
    /// Puts a row cache of `bytes_max` bytes in front of the engine. Call this before the engine is
    /// shared, because every write must pass the cache.
    pub fn add_cache(&mut self, bytes_max: usize, faults: Faults) {
        let cache = Arc::new(RowCache::before(Arc::clone(&self.engine), bytes_max, faults));
        self.engine = cache.clone();
        self.cache = Some(cache);
    }
}

/// Why a data directory cannot be opened.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum OpenError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error("the store cannot be opened: {0}")]
    Engine(#[from] EngineError),
    /// The store's identity cannot be determined.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Damage was found after the engine had opened. The next start salvages the store.
    #[error("the store is damaged: {reason}")]
    Damaged { reason: String },
}

/// Opens the store in the data directory `path`, and creates the directory if it is missing. A
/// damaged store is salvaged: its readable rows are opened under a new store id.
///
/// The directory stays locked until the identity is dropped. `fresh` returns 128 random bits.
///
/// # Errors
/// [`DirectoryError::Held`] if another process uses the directory, [`IdentityError::NewerFormat`]
/// if a later release wrote it, [`IdentityError::TwoNodes`] if it mixes the files of two nodes. All
/// other errors are disk errors.
pub fn open(
    path: &Path,
    options: &RocksOptions,
    fresh: &mut dyn FnMut() -> u128,
) -> Result<OpenStore, OpenError> {
    let directory = DataDirectory::lock(path)?;
    rocks::sectors::replace_unreadable(&directory.rows_path(), false)?;
    let format = identity::refuse_newer_format(&directory)?;
    let may_pack = match format {
        Some(format) => format >= identity::PACKED_FORMAT,
        // A salvage would otherwise unpack the whole store, which may not fit on the disk.
        None => rocks::packing::is_used_in(&directory),
    };
    let packs = options.packs && may_pack;
    let options = RocksOptions { packs, ..options.clone() };
    rocks::packing::configure(&options);
    let salvage = Salvage::of(directory.path(), directory.rows_path(), &options);
    let engine: Arc<dyn Engine> = Arc::new(salvage.open()?);
    directory::keep_space_for_next_start(path, engine.maintenance().space()?.free_bytes);
    let home = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    boot(engine, Box::new(directory), PeerMark::new(home.clone(), &home), fresh)
}

/// Opens the store on a simulated disk, for tests of whole nodes.
pub fn open_in_memory(
    disk: &MemoryDisk,
    fresh: &mut dyn FnMut() -> u128,
) -> Result<OpenStore, OpenError> {
    identity::refuse_newer_format(disk)?;
    let peer_mark = PeerMark::new(disk.clone(), Path::new(""));
    boot(Arc::new(disk.open()), Box::new(disk.clone()), peer_mark, fresh)
}

/// Reads the store's identity and its writer id, and records the start.
fn boot(
    engine: Arc<dyn Engine>,
    files: Box<dyn Directory>,
    peer_mark: PeerMark,
    fresh: &mut dyn FnMut() -> u128,
) -> Result<OpenStore, OpenError> {
    // Compactions are running already. One that finds damage fails whichever write comes next.
    let damage = engine.maintenance().watch_damage();
    let explain =
        |error| damage.borrow().clone().map_or(error, |reason| OpenError::Damaged { reason });
    let first_sequence = engine.sequence();
    let identity = Identity::boot(engine.as_ref(), files, fresh);
    let identity = identity.map_err(|error| explain(error.into()))?;
    let writer = Writer::boot(engine.as_ref(), identity.store_identity(), first_sequence, fresh());
    let writer = writer.map_err(|error| explain(error.into()))?;
    let peer_mark = Arc::new(peer_mark);
    Ok(OpenStore { engine, identity, peer_mark, writer, cache: None })
}

#[cfg(test)]
mod tests {
    use super::commit::Committer;
    use super::identity::{Origin, RenewalReason};
    use super::*;
    use crate::fixture::{files_with_extension, put_row};

    fn open_at(path: &Path, drawn: u128) -> Result<Committer, OpenError> {
        let opened = open(path, &RocksOptions::default(), &mut || drawn)?;
        Ok(Committer::new(opened, Faults::NONE)?)
    }

    #[test]
    fn second_process_cannot_open_the_directory() {
        let home = tempfile::tempdir().unwrap();
        let serving = open_at(home.path(), 1).unwrap();
        let refused = open_at(home.path(), 2).err().unwrap();
        assert!(matches!(refused, OpenError::Directory(DirectoryError::Held { .. })), "{refused}");
        drop(serving);
        assert_eq!(open_at(home.path(), 3).unwrap().store_identity().origin, Origin::Kept);
    }

    #[test]
    fn truncated_wal_changes_the_store_id_but_not_the_host_id() {
        let home = tempfile::tempdir().unwrap();
        let mut committer = open_at(home.path(), 1).unwrap();
        for number in 0..10_u32 {
            committer.run(put_row(number.to_be_bytes().to_vec().into(), "value")).unwrap();
        }
        let old = committer.store_identity();
        drop(committer);
        let logs = files_with_extension(&home.path().join("rows"), "log");
        let log = std::fs::OpenOptions::new().write(true).open(logs.last().unwrap()).unwrap();
        log.set_len(log.metadata().unwrap().len() - 20).unwrap();
        let new = open_at(home.path(), 2).unwrap().store_identity();
        let reason = RenewalReason::LogDamaged;
        let retired = Some(old.store);
        assert_eq!((new.host, new.origin), (old.host, Origin::Generated { reason, retired }));
        assert_ne!(new.store, old.store);
        assert_eq!(open_at(home.path(), 3).unwrap().store_identity().origin, Origin::Kept);
    }

    #[test]
    fn deleted_rows_directory_changes_the_store_id() {
        let home = tempfile::tempdir().unwrap();
        let old = open_at(home.path(), 1).unwrap().store_identity();
        std::fs::remove_dir_all(home.path().join("rows")).unwrap();
        let new = open_at(home.path(), 2).unwrap().store_identity();
        assert_eq!(new.host, old.host);
        let reason = RenewalReason::RecordMissing;
        let retired = Some(old.store);
        assert_eq!(new.origin, Origin::Generated { reason, retired });
    }
}
