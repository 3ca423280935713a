//! Salvage: copies the readable rows of a damaged store into a new store.
//!
//! ```text
//! rows/DAMAGED   written when corruption is found: the next start always salvages
//! rows.rest/     hard links to the same files, repaired by dropping the unreadable ones
//! rows.new/      the readable rows, marked so that the node generates a new store id
//! rows -> rows.damaged-N,  rows.new -> rows
//! ```
//!
//! Invariants:
//!
//! - No readable row is dropped, and no row is invented. Any error of the disk ends the salvage,
//!   because bad [`sectors`] have become wrong bytes before it.
//! - Key ranges in which older versions were read from beneath the damage are recorded
//!   ([`suspect_ranges`]), because their rows may have been deleted and purged since.
//! - The next start can resume after a crash between any two steps. Before the first rename, the
//!   damaged rows and their `DAMAGED` file are still in place. Between the renames, `rows` is
//!   missing and `rows.new` is complete. After the second rename, the `DAMAGED` file has moved away
//!   with the damaged rows.
//!
//! The host id is kept, because the `identity` file is not touched. The store id changes, because
//! peers may remember dots that were lost. A seed therefore loses its vote until its old store id
//! is replaced with the new one.
//!
//! A damaged directory is kept for inspection. The next salvage deletes it only if other replicas
//! had its rows. Marks are not copied, because they refer to sequence numbers of the old store.

mod copy;

use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use schema::KeyRange;

use super::damaged;
use super::directory::{read_small, replace, sync_directory};
use super::engine::{Engine as _, EngineError, Family};
use super::records::suspect_ranges;
use super::rocks::{RocksEngine, RocksOptions, sectors};
use copy::SalvageCopier;

/// The file that marks a rows directory as damaged. It contains the reason.
pub(super) const NOTE: &str = "DAMAGED";

/// A longer reason is truncated.
const REASON_MAX: usize = 1_000;

/// Durably marks `rows` as damaged.
pub(super) fn mark_damaged(rows: &Path, reason: &str) -> Result<(), EngineError> {
    let end = reason.floor_char_boundary(REASON_MAX);
    replace(rows, NOTE, &reason.as_bytes()[..end])
}

/// Opens the rows of a data directory, and salvages them if they are damaged.
pub(super) struct Salvage<'a> {
    home: &'a Path,
    rows: PathBuf,
    new: PathBuf,
    rest: PathBuf,
    options: &'a RocksOptions,
}

/// An open damaged store.
struct Source {
    rows: RocksEngine,
    /// Whether files had to be dropped to open it. Any row may then be one that was deleted.
    lacks_files: bool,
}

/// The result of a salvage.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Salvaged {
    /// Rows and records that were copied.
    pub(super) copied: u64,
    /// Key ranges with unreadable data.
    pub(super) gaps: usize,
}

impl<'a> Salvage<'a> {
    pub(super) fn of(home: &'a Path, rows: PathBuf, options: &'a RocksOptions) -> Self {
        let [new, rest] = ["rows.new", "rows.rest"].map(|name| home.join(name));
        Self { home, rows, new, rest, options }
    }

    /// Opens the rows, after salvaging them if they are damaged.
    pub(super) fn open(&self) -> Result<RocksEngine, EngineError> {
        self.resume()?;
        let open = || RocksEngine::open(&self.rows, self.options.clone());
        let note = || read_small(&self.rows.join(NOTE));
        if note()?.is_none() && !sectors::confirm_read_error(&self.rows)? {
            match open() {
                Err(EngineError::Corrupt { reason }) => mark_damaged(&self.rows, &reason)?,
                Err(error) if sectors::fails_again(&self.rows, &error.to_string()) => {}
                Err(EngineError::Io { .. }) => return open(),
                opened => return opened,
            }
        }
        tracing::info!("reading all SSTables to find bad sectors");
        sectors::replace_unreadable(&self.rows, true)?;
        if let Some(reason) = note()? {
            self.run(&String::from_utf8_lossy(&reason))?;
        }
        open()
    }

    /// Finishes a salvage that a crash interrupted between the two renames.
    fn resume(&self) -> Result<(), EngineError> {
        let failed = |error| EngineError::io(&error, &format!("list {}", self.home.display()));
        if !self.rows.try_exists().map_err(failed)? && self.new.try_exists().map_err(failed)? {
            rename(&self.new, &self.rows)?;
            sync_directory(self.home)?;
        }
        Ok(())
    }

    fn run(&self, reason: &str) -> Result<(), EngineError> {
        tracing::error!(reason, "the store is damaged: recovering readable rows");
        // Nothing is deleted on a disk that cannot sync a new file.
        mark_damaged(&self.rows, reason)?;
        let kept = damaged::next_path(self.home)?;
        // The salvage may need their space.
        damaged::released(self.home)?.iter().try_for_each(|path| remove(path))?;
        remove(&self.new)?;
        let salvaged = self.fill()?;
        rename(&self.rows, &kept)?;
        sync_directory(self.home)?;
        rename(&self.new, &self.rows)?;
        sync_directory(self.home)?;
        let Salvaged { copied, gaps } = salvaged;
        tracing::warn!(
            copied, gaps, kept = %kept.display(),
            "recovered the readable rows of a damaged store under a new store id; if this node is \
             a seed, `starling status` names the command that restores its vote"
        );
        Ok(())
    }

    /// Builds the new store and makes it durable.
    fn fill(&self) -> Result<Salvaged, EngineError> {
        let target = RocksEngine::open(&self.new, self.options.clone())?;
        let mut copying = SalvageCopier::new(&target);
        let (gaps, suspect_ranges) = match self.damaged_rows()? {
            Some(source) => {
                let mut stored = whole();
                stored.retain(|(family, _)| source.rows.has_family(*family));
                let gaps = copying.copy(&source.rows, &stored)?;
                drop(source.rows);
                let suspect_ranges = if source.lacks_files { whole() } else { gaps.clone() };
                (self.copy_around(&mut copying, &gaps)?, suspect_ranges)
            }
            None => (whole().len(), Vec::new()),
        };
        let salvaged = Salvaged { copied: copying.finish()?, gaps };
        let of_rows = suspect_ranges.into_iter().filter(|(family, _)| *family == Family::Rows);
        suspect_ranges::note(&target, of_rows.map(|(_, range)| range).collect())?;
        target.flush()?;
        target.sync()?;
        target.mark_salvaged()?;
        remove(&self.rest)?;
        Ok(salvaged)
    }

    /// Opens the damaged store as it is or, if that fails, without its unreadable files.
    fn damaged_rows(&self) -> Result<Option<Source>, EngineError> {
        let whole = RocksEngine::open_read_only(&self.rows, self.options.clone());
        let retry = "the damaged store cannot be opened: retrying without its unreadable files";
        if let Some(rows) = unless_damaged(whole, retry)? {
            return Ok(Some(Source { rows, lacks_files: false }));
        }
        let loss = "the damaged store cannot be read at all: starting without its rows";
        let rest = unless_damaged(self.open_rest(), loss)?;
        Ok(rest.map(|rows| Source { rows, lacks_files: true }))
    }

    /// Opens a copy of the store without its unreadable files. The damaged store itself is not
    /// changed, because it holds more data and this step may be interrupted.
    fn open_rest(&self) -> Result<RocksEngine, EngineError> {
        remove(&self.rest)?;
        link_files(&self.rows, &self.rest)?;
        RocksEngine::leave_unreadable_files_out(&self.rest, self.options.packs)?;
        RocksEngine::open_read_only(&self.rest, self.options.clone())
    }

    /// Copies the rows that other files hold in the gaps. A damaged file hides them from a normal
    /// scan. Returns the number of gaps.
    fn copy_around(
        &self,
        copying: &mut SalvageCopier<'_>,
        gaps: &[(Family, KeyRange)],
    ) -> Result<usize, EngineError> {
        if gaps.is_empty() {
            return Ok(0);
        }
        let loss = "older versions of damaged rows cannot be read";
        if let Some(rest) = unless_damaged(self.open_rest(), loss)? {
            copying.copy(&rest, gaps)?;
        }
        Ok(gaps.len())
    }
}

/// Logs an error that damage has caused, and returns any other.
fn unless_damaged<T>(opened: Result<T, EngineError>, text: &str) -> Result<Option<T>, EngineError> {
    match opened {
        Err(error) if error.is_of_content() => {
            tracing::error!(%error, "{text}");
            Ok(None)
        }
        opened => opened.map(Some),
    }
}

/// All key ranges that a salvage copies. The new store id ends the change logs.
fn whole() -> Vec<(Family, KeyRange)> {
    let copied = Family::ALL.into_iter().filter(|family| family.is_required());
    copied.map(|family| (family, KeyRange::all())).collect()
}

/// Creates a directory with the same files as `from`. `SSTables` and WAL files are not rewritten,
/// so they are hard-linked if the file system allows it.
fn link_files(from: &Path, to: &Path) -> Result<(), EngineError> {
    let failed = |error| EngineError::io(&error, &format!("link {}", from.display()));
    fs::DirBuilder::new().mode(0o700).create(to).map_err(failed)?;
    for entry in fs::read_dir(from).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let is_file = path.metadata().map_err(failed)?.is_file();
        let Some(name) = path.file_name().filter(|name| is_file && *name != "LOCK") else {
            continue;
        };
        let is_final = path.extension().is_some();
        let place = to.join(name);
        if !is_final || fs::hard_link(&path, &place).is_err() {
            fs::copy(&path, &place).map_err(failed)?;
        }
    }
    Ok(())
}

fn rename(from: &Path, to: &Path) -> Result<(), EngineError> {
    fs::rename(from, to)
        .map_err(|error| EngineError::io(&error, &format!("rename {}", from.display())))
}

fn remove(path: &Path) -> Result<(), EngineError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(EngineError::io(&error, &format!("remove {}", path.display())))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
