//! The damaged stores that salvages leave in a data directory, as `rows.damaged-N`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::directory::sync_directory;
use super::engine::EngineError;
use super::loss;
use super::rocks::sectors::ORIGINALS;

/// The name prefix of damaged stores.
const PREFIX: &str = "rows.damaged-";

/// The file that allows the deletion of a damaged store.
const RELEASED: &str = "RECOVERED";

/// Returns how often the rows in this directory have been salvaged.
pub(super) fn count(rows: &Path) -> u64 {
    let home = rows.parent().unwrap_or(rows);
    list(home).unwrap_or_default().last().map_or(0, |(number, _)| *number)
}

/// See [`super::engine::Maintenance::release_damaged`].
pub(super) fn release(rows: &Path) {
    // If this fails, the directory is only kept longer.
    _ = File::create(rows.with_file_name(format!("{PREFIX}{}", count(rows))).join(RELEASED));
}

/// See [`super::engine::Maintenance::erase_damaged`]. An emptied store keeps its directory, whose
/// number counts the salvages.
pub(super) fn erase(rows: &Path) -> Result<Vec<PathBuf>, EngineError> {
    let home = rows.parent().unwrap_or(rows);
    let released = released(home)?;
    for store in &released {
        let failed = |error| EngineError::io(&error, &format!("empty {}", store.display()));
        for entry in fs::read_dir(store).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if path.is_dir() {
                fs::remove_dir_all(path).map_err(failed)?;
            } else if !path.ends_with(RELEASED) {
                fs::remove_file(path).map_err(failed)?;
            }
        }
        sync_directory(store)?;
    }
    // A power cut must not bring back the files that RocksDB has deleted.
    sync_directory(rows)?;
    let stores = list(home)?.into_iter().map(|(_, path)| path);
    let kept = stores.filter(|store| !released.contains(store)).chain([rows.join(ORIGINALS)]);
    let kept = kept.filter(|path| path.try_exists().unwrap_or(true));
    Ok(kept.map(|path| std::path::absolute(&path).unwrap_or(path)).collect())
}

/// Returns the path for the next damaged store.
pub(super) fn next_path(home: &Path) -> Result<PathBuf, EngineError> {
    let number = list(home)?.last().map_or(0, |(number, _)| *number) + 1;
    Ok(home.join(format!("{PREFIX}{number}")))
}

/// Returns the damaged stores that may be deleted.
pub(super) fn released(home: &Path) -> Result<Vec<PathBuf>, EngineError> {
    let paths = list(home)?.into_iter().map(|(_, path)| path);
    Ok(paths.filter(|path| path.join(RELEASED).exists() && !loss::is_reported(path)).collect())
}

/// Returns the latest damaged store, unless other replicas had its rows.
pub(super) fn last_unreleased(home: &Path) -> Result<Option<PathBuf>, EngineError> {
    let last = list(home)?.pop().map(|(_, path)| path);
    Ok(last.filter(|path| !path.join(RELEASED).exists()))
}

/// Returns the damaged stores, ordered by number.
pub(super) fn list(home: &Path) -> Result<Vec<(u64, PathBuf)>, EngineError> {
    let failed = |error| EngineError::io(&error, &format!("list {}", home.display()));
    let mut found = Vec::new();
    for entry in fs::read_dir(home).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let number = name.and_then(|name| name.strip_prefix(PREFIX)).map(str::parse);
        if let Some(Ok(number)) = number {
            found.push((number, path));
        }
    }
    found.sort();
    Ok(found)
}
