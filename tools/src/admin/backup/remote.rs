//! `starling backup --to URL`: takes, lists, verifies and deletes the backups in an object store.
//! Only taking one needs a cluster.

use api::{FilesRequest, Status};
use backup_store::{Backup, Listing, Location, Repository, RepositoryError, Surplus};
use serde_json::json;
use shell::Exit;
use shell::common::print::Table;
use shell::common::screen::{data, note};

use super::super::http::{AdminError, Answer};
use super::super::outcome::report_failure;
use super::super::repository::read_key;
use super::super::throttle::Throttle;
use super::super::warn;
use super::BackupArgs;
use super::retention::{Scope, delete};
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
    Failed(&'static str),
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
            self.list(&self.key.connect(location)?)
        } else if self.verify {
            self.verify(&self.key.connect(location)?, name)
        } else if self.delete || self.dry_run {
            self.prune(&self.key.connect(location)?, name)
        } else if let Some(file) = &self.new_key_file {
            self.key.connect(location)?.rewrap_key(&read_key(file)?)?;
            note(&format!("the key of all backups is now {}", file.display()));
            Ok(())
        } else {
            self.take(location)
        }
    }

    fn take(&self, location: Location) -> Result<(), RemoteError> {
        let (admin, accept_missing) = (&self.admin, self.accept_missing);
        let request = FilesRequest { folder: None, this_node: false, accept_missing };
        let repository = self.key.create(location).inspect_err(|it| report_failure(admin, it))?;
        let earlier = repository.backups().inspect_err(|it| report_failure(admin, it))?.backups;
        let backup = upload(admin, &self.upload, &request, &repository).inspect_err(|error| {
            // A node records its own refusal.
            if !matches!(error, RemoteError::Node(_)) {
                report_failure(admin, error);
            }
        })?;
        self.show(std::slice::from_ref(&backup))?;
        if repository.location().is_exposed() && repository.key().is_none() {
            warn(&["other users can read the backup: restrict its directory".to_owned()]);
        }
        let newest = earlier.iter().rfind(|it| it.cluster_id == backup.cluster_id);
        if let Some(Backup { name, .. }) = newest.filter(|it| it.taken_us > backup.taken_us) {
            warn(&[format!(
                "the earlier backup {name} has a later time, so it counts as the newest, and \
                 --keep deletes nothing. Correct the clocks of the nodes, or delete that backup"
            )]);
        } else if let Some(keep) = &self.keep {
            let pruned = keep.apply(&repository, Scope::Taken(&backup), false);
            pruned.map_err(RemoteError::NotPruned)?;
        }
        Ok(())
    }

    /// Executes `--delete` and `--dry-run`.
    fn prune(&self, repository: &Repository, name: Option<&str>) -> Result<(), RemoteError> {
        let scope = if self.delete {
            Scope::All
        } else {
            let (status, _): (Status, _) = Answer::get(&self.admin, "/api/status")?.read_as()?;
            let id = status.cluster_id.and_then(|id| id.parse().ok());
            Scope::Planned(id.ok_or(RemoteError::Failed("the node has not joined a cluster yet"))?)
        };
        let pruned = match (&self.keep, name) {
            (Some(keep), _) => keep.apply(repository, scope, self.dry_run),
            (None, Some(name)) => delete(repository, Surplus::Named(name.into()), self.dry_run),
            (None, None) => delete(repository, Surplus::Outdated(Vec::new()), self.dry_run),
        }?;
        if self.admin.json {
            data(&format!("{}\n", json!(pruned)))?;
        }
        Ok(())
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
        let (mut pace, mut read) = (Throttle::new(), 0);
        let damage = repository.verify(&mut backups, |bytes| {
            read += bytes;
            pace.tell(|| format!("{} MiB verified", read >> 20));
        })?;
        if backups.is_empty() && unreadable.is_empty() {
            return Err(RemoteError::Failed("there is no complete backup to verify"));
        }
        backups.retain(|backup| damage.iter().all(|it| !it.backups.contains(&backup.name)));
        self.show(&backups)?;
        for damage in &damage {
            note(&format!("{}; it is a part of {}", damage.error, damage.backups.join(", ")));
            if let Some(why) = &damage.unmarked {
                warn(&[format!("delete that object, or new backups keep using it: {why}")]);
            }
        }
        report_unreadable(&unreadable)?;
        if !damage.is_empty() {
            return Err(RemoteError::Failed(
                "some backups are damaged. Take a backup: it uploads the files again that the \
                 nodes still have",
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

fn report_unreadable(unreadable: &[(String, RepositoryError)]) -> Result<(), RemoteError> {
    for (_, error) in unreadable {
        note(&format!("not included: {error}"));
    }
    if unreadable.is_empty() {
        Ok(())
    } else {
        Err(RemoteError::Failed("some backups cannot be read"))
    }
}
