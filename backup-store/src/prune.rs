//! Deletes backups, and the objects that no remaining backup needs (mark and sweep).
//!
//! The records are deleted first, so an interrupted prune leaves only unused objects. The next
//! prune deletes them, like those of an interrupted backup. Memory holds the names of one node's
//! objects at a time.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

use serde::Serialize;
use uuid::Uuid;

use crate::catalog::{Backup, Listing, Part, record_path};
use crate::error::RepositoryError;
use crate::lock::{BACKUP, Lock, PRUNE};
use crate::objects::{BACKUPS, NODES, Object, Repository};

/// The number of objects that are deleted after each check of the lock. S3 deletes them with one
/// request.
const DELETED_AT_ONCE: usize = 200;

/// Which backups of a cluster are kept. Its newest backup, and its newest one with the parts of all
/// members, are always kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// This many of the newest.
    Count(NonZeroUsize),
    /// Those that are at most this old.
    Age(Duration),
}

/// What a prune has deleted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Pruned {
    /// The names of the backups.
    pub backups: Vec<String>,
    /// The size of the objects.
    pub bytes: u64,
    /// Whether unused objects were left for a later prune, because a backup is running.
    pub is_postponed: bool,
}

impl Keep {
    /// Returns the names of the backups that are not kept. `backups` are sorted oldest first.
    pub fn surplus(self, backups: &[Backup], now_us: i64) -> Vec<String> {
        let is_kept = |at: usize, backup: &Backup| {
            let newer = || backups[at + 1..].iter().filter(|it| it.cluster_id == backup.cluster_id);
            let is_recent = match self {
                Self::Count(count) => newer().count() < count.get(),
                Self::Age(age) => {
                    i128::from(now_us) - i128::from(backup.taken_us)
                        <= age.as_micros().cast_signed()
                }
            };
            is_recent
                || newer().next().is_none()
                || (backup.is_whole() && !newer().any(Backup::is_whole))
        };
        let surplus = backups.iter().enumerate().filter(|(at, backup)| !is_kept(*at, backup));
        surplus.map(|(_, backup)| backup.name.clone()).collect()
    }
}

/// Explains why a backup that cannot be read prevents a sweep.
fn unreadable_backup(name: &str, error: RepositoryError) -> RepositoryError {
    if !error.is_damage() {
        return error;
    }
    RepositoryError::Unreadable { name: name.to_owned(), source: error.into() }
}

impl Repository {
    /// Deletes the backups with these names, and then all objects that no backup needs.
    ///
    /// # Errors
    /// [`RepositoryError`]. If a name is unknown, nothing is deleted.
    pub fn prune(&self, names: Vec<String>) -> Result<Pruned, RepositoryError> {
        let stored = self.runtime.block_on(self.list(&BACKUPS.into()))?;
        if let Some(name) = names.iter().find(|name| !stored.contains_key(*name)) {
            return Err(self.no_backup(name));
        }
        let lock = self.lock(PRUNE)?;
        self.runtime.block_on(self.delete(names.iter().map(|it| record_path(it)).collect()))?;
        let is_postponed = lock.sees(BACKUP)?;
        let bytes = if is_postponed { 0 } else { self.sweep(&lock)? };
        Ok(Pruned { backups: names, bytes, is_postponed })
    }

    fn sweep(&self, lock: &Lock<'_>) -> Result<u64, RepositoryError> {
        let Listing { backups, unreadable } = self.backups()?;
        if let Some((name, error)) = unreadable.into_iter().next() {
            return Err(unreadable_backup(&name, error));
        }
        let (by_host, nodes, mut bytes) = (Backup::parts_by_host(&backups), NODES.into(), 0);
        let listed = self.runtime.block_on(self.store.list_with_delimiter(Some(&nodes)));
        let folders = listed.map_err(self.failed("list", &nodes))?.common_prefixes;
        for host in folders.iter().filter_map(|it| Uuid::try_parse(it.filename()?).ok()) {
            let parts = by_host.get(&host).map(Vec::as_slice).unwrap_or_default();
            let unused = self.unused(host, parts)?.into_iter();
            let unused: Vec<_> = unused.map(|(name, bytes)| Object { name, bytes }).collect();
            for objects in unused.chunks(DELETED_AT_ONCE) {
                lock.confirm()?;
                let paths = objects.iter().map(|object| object.path(host)).collect();
                self.runtime.block_on(self.delete(paths))?;
                bytes += objects.iter().map(|object| object.bytes).sum::<u64>();
            }
        }
        Ok(bytes)
    }

    /// Returns the objects of a node that none of its `parts` needs.
    fn unused(
        &self,
        host: Uuid,
        parts: &[(&str, &Part)],
    ) -> Result<BTreeMap<String, u64>, RepositoryError> {
        let mut objects = self.runtime.block_on(self.objects_of(host))?;
        for (name, part) in parts {
            let index = self.index(part).map_err(|error| unreadable_backup(name, error))?;
            for object in index.files.iter().map(|file| &file.object).chain([&part.index]) {
                objects.remove(&object.name);
            }
        }
        Ok(objects)
    }
}
