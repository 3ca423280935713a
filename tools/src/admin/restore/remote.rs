//! Lays out a backup from an object store as local parts, without their SSTables. The reader of the
//! parts fetches each SSTable while it needs it.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use backup_store::{Backup, Repository, StoredFile};
use shell::common::screen::note;

use super::FetchTable;

/// Downloads the small files of a backup into `folder`. With `accepts_missing`, a part that lacks
/// an object is left out.
pub(super) fn lay_out(
    repository: Repository,
    backup: &Backup,
    folder: &Path,
    accepts_missing: bool,
) -> Result<FetchTable, Box<dyn Error>> {
    note(&format!("reading backup {}", backup.name));
    let mut tables = BTreeMap::new();
    for part in &backup.parts {
        let index = match repository.checked_index(part) {
            Err(error) if error.is_damage() && accepts_missing => {
                note(&format!("warning: the part of {} is left out: {error}", part.node));
                continue;
            }
            Err(error) if error.is_damage() => {
                return Err(format!(
                    "{error}. Restore another backup, or use --accept-missing to restore without \
                     the writes that only {} had",
                    part.node
                )
                .into());
            }
            index => index?,
        };
        for StoredFile { path, object } in index.files {
            let path = folder.join(format!("node-{}", part.host)).join(path);
            if path.extension().is_some_and(|it| it == "sst") {
                tables.insert(path, (part.host, object));
            } else {
                fs::create_dir_all(path.parent().unwrap_or(folder))?;
                repository.download(part.host, &object, &path)?;
            }
        }
    }
    Ok(Arc::new(move |path| {
        let (host, object) = tables.get(path).ok_or("the backup lacks one of its SSTables")?;
        repository.download(*host, object, path).map_err(|error| error.to_string())
    }))
}
