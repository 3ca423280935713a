//! `starling backup --to URL`: takes, lists, verifies and deletes the backups in an object store.
//! Only taking one needs a cluster.

use api::FilesRequest;
use backup_store::{Backup, Keep, Listing, Location, Pruned, Repository, RepositoryError};
use serde_json::json;
use shell::Exit;
use shell::common::clock;
use shell::common::print::Table;
use shell::common::screen::{data, note};

use super::super::http::AdminError;
use super::super::throttle::Throttle;
use super::BackupArgs;
use super::stored::time_text;
use super::upload::upload;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RemoteError {
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    #[error(transparent)]
    Node(#[from] AdminError),
    #[error(
        "the backup is incomplete: {0}. Run the command again: it skips the files that are stored"
    )]
    Interrupted(AdminError),
    #[error("the backup is complete, but older ones may remain: {0}")]
    NotPruned(RepositoryError),
    #[error("cannot write to standard output: {0}")]
    Output(#[from] std::io::Error),
    #[error("{0}")]
    Usage(&'static str),
    #[error("{0}")]
    Damaged(&'static str),
}

/// Parses the value of `--keep`.
pub(super) fn keep(text: &str) -> Result<Keep, &'static str> {
    let age = || humantime::parse_duration(text).ok().filter(|age| !age.is_zero()).map(Keep::Age);
    let keep = text.parse().ok().map(Keep::Count).or_else(age);
    keep.ok_or("expected a number of backups, such as 7, or an age, such as 30d")
}

/// Runs `starling backup --to URL`.
pub(super) fn run(args: &BackupArgs, url: &str) -> Exit {
    let Err(error) = args.run_remote(url) else { return Exit::Done };
    note(&error.to_string());
    match error {
        RemoteError::Node(error) | RemoteError::Interrupted(error) => error.exit(),
        RemoteError::Usage(_) | RemoteError::Repository(RepositoryError::Url(_)) => Exit::Usage,
        _ => Exit::Failed,
    }
}

impl BackupArgs {
    fn run_remote(&self, url: &str) -> Result<(), RemoteError> {
        // Clap would repeat an invalid URL, with any credential in it.
        let (location, name): (Location, _) = (url.parse()?, self.folder.as_deref());
        if self.delete && name.is_some() == self.keep.is_some() {
            return Err(RemoteError::Usage("--delete needs the name of a backup, or --keep"));
        }
        if name.is_some() && !self.delete && !self.verify {
            return Err(RemoteError::Usage("with --to, only --verify and --delete take a name"));
        }
        if self.list {
            self.list(&Repository::connect(location)?)
        } else if self.verify {
            self.verify(&Repository::connect(location)?, name)
        } else if self.delete {
            let repository = Repository::connect(location)?;
            let names = match name {
                Some(name) => vec![name.to_owned()],
                None => self.surplus(&repository, |_| true)?,
            };
            let pruned = prune(&repository, names)?;
            if self.admin.json {
                data(&format!("{}\n", json!(pruned)))?;
            }
            Ok(())
        } else {
            location.create_directory()?;
            self.take(&Repository::connect(location)?)
        }
    }

    fn take(&self, repository: &Repository) -> Result<(), RemoteError> {
        let accept_missing = self.accept_missing;
        let request = FilesRequest { folder: None, this_node: false, accept_missing };
        let backup = upload(&self.admin, &self.upload, &request, repository)?;
        self.show(std::slice::from_ref(&backup))?;
        if self.keep.is_some() {
            let surplus = self.surplus(repository, |it| it.cluster_id == backup.cluster_id);
            surplus.and_then(|names| prune(repository, names)).map_err(RemoteError::NotPruned)?;
        }
        Ok(())
    }

    /// Returns the names of the chosen backups that `--keep` does not keep.
    fn surplus(
        &self,
        repository: &Repository,
        is_chosen: impl Fn(&Backup) -> bool,
    ) -> Result<Vec<String>, RepositoryError> {
        let mut backups = repository.backups()?.backups;
        backups.retain(is_chosen);
        Ok(self.keep.map(|keep| keep.surplus(&backups, clock::wall_us())).unwrap_or_default())
    }

    fn list(&self, repository: &Repository) -> Result<(), RemoteError> {
        let Listing { backups, unreadable } = repository.backups()?;
        self.show(&backups)?;
        report_unreadable(&unreadable)
    }

    fn verify(&self, repository: &Repository, name: Option<&str>) -> Result<(), RemoteError> {
        let Listing { mut backups, unreadable } = match name {
            None => repository.backups()?,
            name => Listing { backups: vec![repository.backup(name)?], unreadable: Vec::new() },
        };
        if backups.is_empty() && unreadable.is_empty() {
            return Err(RemoteError::Damaged("there is no complete backup to verify"));
        }
        let (mut pace, mut read) = (Throttle::new(), 0);
        let damage = repository.verify(&backups, |bytes| {
            read += bytes;
            pace.tell(|| format!("{} MiB verified", read >> 20));
        })?;
        backups.retain(|backup| damage.iter().all(|it| !it.backups.contains(&backup.name)));
        self.show(&backups)?;
        for damage in &damage {
            note(&format!("{}; it is a part of {}", damage.error, damage.backups.join(", ")));
        }
        report_unreadable(&unreadable)?;
        if !damage.is_empty() {
            return Err(RemoteError::Damaged(
                "some backups are damaged. Delete the damaged objects from the store, and take a \
                 backup: it uploads the files again that the nodes still have",
            ));
        }
        note(&format!("{} backup(s) and their {read} bytes are intact", backups.len()));
        Ok(())
    }

    fn show(&self, backups: &[Backup]) -> std::io::Result<()> {
        if self.admin.json {
            return data(&format!("{}\n", json!({ "backups": backups })));
        }
        let mut table =
            Table::new(["backup", "cluster", "nodes", "bytes", "uploaded", "taken (UTC)"]);
        for backup in backups {
            let parts = backup.parts.iter();
            table.line([
                &backup.name,
                &backup.cluster,
                &format!("{} of {}", parts.len(), backup.members),
                &parts.clone().map(|part| part.bytes).sum::<u64>().to_string(),
                &parts.map(|part| part.uploaded_bytes).sum::<u64>().to_string(),
                &time_text(backup.taken_us).unwrap_or_default(),
            ]);
        }
        table.align_right(3);
        table.align_right(4);
        data(&table.text())
    }
}

fn prune(repository: &Repository, names: Vec<String>) -> Result<Pruned, RepositoryError> {
    let pruned = repository.prune(names)?;
    for name in &pruned.backups {
        note(&format!("deleted backup {name}"));
    }
    note(&if pruned.is_postponed {
        "another backup is running, or was interrupted in the last five minutes: the next --keep \
         or --delete removes the unused files"
            .to_owned()
    } else {
        format!("deleted {} bytes of unused files", pruned.bytes)
    });
    Ok(pruned)
}

fn report_unreadable(unreadable: &[(String, RepositoryError)]) -> Result<(), RemoteError> {
    for (_, error) in unreadable {
        note(&format!("not included: {error}"));
    }
    if unreadable.is_empty() {
        Ok(())
    } else {
        Err(RemoteError::Damaged("some backups cannot be read"))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn keep_is_a_positive_count_or_age() {
        assert_eq!(keep("7"), Ok(Keep::Count(7.try_into().unwrap())));
        assert_eq!(keep("30d"), Ok(Keep::Age(Duration::from_hours(720))));
        assert!(["0", "0d", "-1", "week", ""].iter().all(|text| keep(text).is_err()));
    }
}
