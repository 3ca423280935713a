//! The store of a stopped node, which `starling clone` opens without beginning a run.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use ring::{HostId, StoreId};

use super::directory::{DataDirectory, Directory as _, read_small};
use super::engine::{Batch, Durability, Engine, Family, Recovery};
use super::identity::{self, Record};
use super::records::clock_bound;
use super::records::declared::{self, Declaration};
use super::records::old_copy::{OldCopy, is_in_doubt};
use super::records::peer_places::PeerPlaces;
use super::rocks::{RocksEngine, RocksOptions};
use super::runs::Runs;
use super::salvage;

/// An intact store whose directory this process has locked.
pub(crate) struct StoppedStore {
    pub(crate) engine: RocksEngine,
    pub(crate) directory: DataDirectory,
    record: Record,
}

impl StoppedStore {
    /// Opens an existing store. It neither creates nor salvages one.
    pub(crate) fn open(path: &Path) -> Result<Self> {
        const DAMAGED: &str = "the copy is damaged or incomplete: copy a stopped node, or use an \
                               atomic snapshot";
        let rows = path.join("rows/CURRENT").metadata().context("not a usable data directory")?;
        // Opening the store creates files, which the node must be able to use.
        let owner = rows.uid();
        let is_owner = owner == rustix::process::geteuid().as_raw();
        ensure!(is_owner, "the rows belong to user {owner}: run the command as that user");
        let directory = DataDirectory::lock(path)?;
        identity::refuse_newer_format(&directory)?;
        ensure!(!directory.rows_path().join(salvage::NOTE).exists(), DAMAGED);
        let engine = RocksEngine::open(&directory.rows_path(), RocksOptions::default())?;
        ensure!(engine.maintenance().recovery() == Recovery::Whole, DAMAGED);
        let stored = engine.get(Family::Local, identity::NAME.as_bytes())?;
        let record = Record::decode(stored.as_deref()).context(DAMAGED)?;
        Ok(Self { engine, directory, record })
    }

    pub(crate) fn host(&self) -> HostId {
        self.record.host
    }

    /// A number that rises with every start of the node.
    pub(crate) fn start_counter(&self) -> u64 {
        self.record.counter
    }

    /// About the last time at which the node ran. A start that was refused does not count.
    pub(crate) fn time_us(&self) -> Result<i64> {
        if let Some(copy) = OldCopy::load(&self.engine)?
            && is_in_doubt(&self.engine)
        {
            return Ok(copy.lost.copied_us);
        }
        Ok(clock_bound::own_bound(&self.engine)?.unwrap_or(0))
    }

    /// Commits `batch` together with a new store id that has no history and witnesses no peer.
    pub(crate) fn renew(&self, store: StoreId, mut batch: Batch) -> Result<()> {
        Runs::forget(&mut batch);
        PeerPlaces::forget(&mut batch);
        OldCopy::forget(&mut batch);
        declared::set(&mut batch, Some(Declaration::Cloned));
        let record = Record { store, ..self.record }.encode();
        batch.put(Family::Local, identity::NAME, record.clone());
        self.engine.commit(&batch, Durability::Synced)?;
        Ok(self.directory.replace(identity::NAME, &record)?)
    }
}

/// Reads [`StoppedStore::start_counter`] from the file `identity`, without opening the store.
pub(crate) fn start_counter_in(path: &Path) -> Option<u64> {
    let file = read_small(&path.join(identity::NAME)).ok()?;
    Record::decode(file.as_deref()).map(|record| record.counter)
}
