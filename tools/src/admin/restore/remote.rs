//! Chooses a backup in an object store, and lays it out as local parts without their SSTables. The
//! reader of the parts fetches each SSTable while it needs it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use backup_store::{Backup, Location, Object, Part, Repository, RepositoryError, StoredFile};
use shell::common::screen::note;
use uuid::Uuid;

use super::super::repository::protect;
use super::super::warn;
use super::progress::Progress;
use super::until::Changes;
use super::{FetchTable, OpenBackup, RestoreArgs, RestoreError, Source};

/// The node and the object of each SSTable, by its local path.
type Tables = BTreeMap<PathBuf, (Uuid, Object)>;

impl RestoreArgs {
    pub(super) fn restore_remote(
        &self,
        url: &str,
        scratch: &Path,
        open: OpenBackup,
    ) -> Result<String, RestoreError> {
        let location = url.parse::<Location>().map_err(|it| RestoreError::Usage(it.to_string()))?;
        if self.sources.len() > 1 || self.changes.len() > 1 {
            return Err(RestoreError::Usage("--from takes the name of one backup".to_owned()));
        }
        let url = location.to_string();
        let repository = self.key.connect(location)?;
        let (backup, later) = match self.until {
            Some(until_us) => {
                let (older, later) = self.choose_around(&repository, until_us)?;
                (older, Some(later))
            }
            None => (self.choose(&repository, &url)?, None),
        };
        let mut locks = vec![protect(&repository, &backup.name)?];
        note(&format!("reading backup {}", backup.name));
        let mut tables = Tables::new();
        let folders = self.lay_out_parts(&repository, &backup, scratch, &mut tables)?;
        let mut names = vec![(scratch.to_owned(), url.clone())];
        let mut changes = None;
        if let Some(later) = later {
            locks.push(protect(&repository, &later.name)?);
            note(&format!("reading the change logs of backup {}", later.name));
            let home = scratch.join("later");
            let folders = self.lay_out_parts(&repository, &later, &home, &mut tables)?;
            names.insert(0, (home, format!("{url}/{}", later.name)));
            changes = Some(Changes { folders, scratch: scratch.to_owned() });
        }
        let source = Source {
            folders,
            names,
            fetch: Some(fetcher(repository, tables)),
            remote: Some((url, backup.name)),
            changes,
        };
        self.restore_source(&source, open)
    }

    /// Lays the parts of a backup out in `home`, and returns their directories.
    fn lay_out_parts(
        &self,
        repository: &Repository,
        backup: &Backup,
        home: &Path,
        tables: &mut Tables,
    ) -> Result<Vec<PathBuf>, RestoreError> {
        let mut folders = Vec::new();
        for part in &backup.parts {
            let folder = home.join(format!("node-{}", part.host));
            match lay_out(repository, part, &folder, tables) {
                Ok(()) => folders.push(folder),
                Err(error) if error.is_damage() => {
                    self.leave_out(&format!("the part of {}: {error}", part.node))?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(folders)
    }

    /// Returns the named backup, that of an interrupted restore into the same tables, or the newest.
    /// A backup that was taken after such an interruption has only half of the rows.
    fn choose(&self, repository: &Repository, url: &str) -> Result<Backup, RestoreError> {
        if let Some(name) = self.sources.first() {
            return Ok(repository.backup(Some(&name.to_string_lossy()))?);
        }
        let (path, newest) = (self.progress_path(&self.work_dir), repository.backup(None));
        let begun = Progress::read(&path).filter(|_| !self.dry_run);
        let Some(begun @ Progress { remote: Some((begun_url, name)), .. }) = &begun else {
            return Ok(newest?);
        };
        if begun_url != url || newest.as_ref().is_ok_and(|it| it.name == *name) {
            return Ok(newest?);
        }
        let found = format!("{} records an unfinished restore of backup {name}", path.display());
        if !begun.can_continue(&self.admin)? {
            note(&format!(
                "{found}. It is not continued, because its tables are in another cluster, or were \
                 truncated or dropped"
            ));
            return Ok(newest?);
        }
        warn(&[format!(
            "{found}, which is continued instead of the newest backup. To restore another one, \
             name it or delete that file"
        )]);
        Ok(repository.backup(Some(name))?)
    }
}

/// Downloads the small files of a part into `folder`, and adds the others to `tables`.
fn lay_out(
    repository: &Repository,
    part: &Part,
    folder: &Path,
    tables: &mut Tables,
) -> Result<(), RepositoryError> {
    for StoredFile { path, object } in repository.checked_index(part)?.files {
        let path = folder.join(path);
        if path.extension().is_some_and(|it| it == "sst") {
            tables.insert(path, (part.host, object));
        } else {
            let failed =
                |source| RepositoryError::Io { doing: "create", path: path.clone(), source };
            fs::create_dir_all(path.parent().unwrap_or(folder)).map_err(failed)?;
            repository.download(part.host, &object, &path)?;
        }
    }
    Ok(())
}

fn fetcher(repository: Repository, tables: Tables) -> FetchTable {
    Arc::new(move |path| {
        let lacking = || io::Error::new(ErrorKind::InvalidData, "an SSTable was not uploaded");
        let (host, object) = tables.get(path).ok_or_else(lacking)?;
        repository.download(*host, object, path).map_err(|error| {
            let kind = if error.is_damage() { ErrorKind::InvalidData } else { ErrorKind::Other };
            io::Error::new(kind, error)
        })
    })
}
