//! Deletes backups, and the objects that no remaining backup needs (mark and sweep).
//!
//! The records are deleted first, so an interrupted prune leaves only unused objects. The next
//! prune deletes them, like those of an interrupted backup. Memory holds the names of one node's
//! objects at a time.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::time::Duration;

use object_store::ObjectMeta;
use serde::Serialize;
use uuid::Uuid;

use crate::catalog::{Backup, Listing, Part, record_path};
use crate::error::RepositoryError;
use crate::lock::{BACKUP, Lock, PRUNE};
use crate::objects::{BACKUPS, MARKER, NODES, Repository};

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
    /// Why backups or objects were not deleted.
    pub warnings: Vec<String>,
}

/// The backups that a prune is to delete.
#[derive(Debug, Clone)]
pub enum Surplus {
    /// One that the user has named. It must exist, and must not be in use.
    Named(String),
    /// Those that a [`Keep`] does not keep. One that is in use stays.
    Outdated(Vec<String>),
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
    /// Takes the newest whole backup without known damage of each cluster out of `surplus`, and
    /// returns a warning for each. `backups` are sorted oldest first.
    ///
    /// # Errors
    /// [`RepositoryError::Store`] if the store fails.
    pub fn spare_intact(
        &self,
        backups: &[Backup],
        surplus: &mut Vec<String>,
    ) -> Result<Vec<String>, RepositoryError> {
        let (mut clusters, mut warnings) = (BTreeSet::new(), Vec::new());
        for backup in backups.iter().rev().filter(|backup| backup.is_whole()) {
            if !clusters.contains(&backup.cluster_id) && !self.has_known_damage(backup)? {
                clusters.insert(backup.cluster_id);
                let spared = surplus.extract_if(.., |name| *name == backup.name);
                let warning = |name| format!("backup {name} is kept: the newer ones are damaged");
                warnings.extend(spared.map(warning));
            }
        }
        Ok(warnings)
    }

    /// Returns the backups that [`Self::prune`] would delete now.
    ///
    /// # Errors
    /// As for [`Self::prune`].
    pub fn plan_prune(&self, surplus: Surplus) -> Result<Pruned, RepositoryError> {
        self.plan(surplus, &self.lock(PRUNE)?)
    }

    /// Deletes backups, and then all objects that no backup needs.
    ///
    /// # Errors
    /// [`RepositoryError`]. If a named backup is unknown or in use, nothing is deleted.
    pub fn prune(&self, surplus: Surplus) -> Result<Pruned, RepositoryError> {
        let lock = self.lock(PRUNE)?;
        let mut pruned = self.plan(surplus, &lock)?;
        let mut records = pruned.backups.iter().map(|name| record_path(name)).collect();
        lock.confirm()?;
        self.runtime.block_on(self.delete(&mut records))?;
        if !pruned.is_postponed {
            self.sweep(&lock, &mut pruned)?;
        }
        Ok(pruned)
    }

    fn plan(&self, surplus: Surplus, lock: &Lock) -> Result<Pruned, RepositoryError> {
        let held = lock.list_held()?;
        let (in_use, backups) = match surplus {
            Surplus::Named(name) if !self.has_record(&name)? => return Err(self.no_backup(&name)),
            Surplus::Named(name) if held.has_restore_of(&name) => {
                return Err(RepositoryError::BeingRestored(name));
            }
            Surplus::Named(name) => (Vec::new(), vec![name]),
            Surplus::Outdated(names) => names.into_iter().partition(|it| held.has_restore_of(it)),
        };
        let warning = |name| format!("{}, so it is kept", RepositoryError::BeingRestored(name));
        let warnings = in_use.into_iter().map(warning).collect();
        Ok(Pruned { backups, bytes: 0, is_postponed: held.has(BACKUP), warnings })
    }

    fn has_record(&self, name: &str) -> Result<bool, RepositoryError> {
        Ok(self.runtime.block_on(self.list(&BACKUPS.into()))?.contains_key(name))
    }

    fn sweep(&self, lock: &Lock, pruned: &mut Pruned) -> Result<(), RepositoryError> {
        let Listing { backups, unreadable } = self.backups()?;
        if let Some((name, error)) = unreadable.into_iter().next() {
            return Err(unreadable_backup(&name, error));
        }
        let (by_host, nodes) = (Backup::parts_by_host(&backups), NODES.into());
        let listed = self.runtime.block_on(self.store.list_with_delimiter(Some(&nodes)));
        let folders = listed.map_err(self.failed("list", &nodes))?.common_prefixes;
        let mut refusal = None;
        for host in folders.iter().filter_map(|it| Uuid::try_parse(it.filename()?).ok()) {
            let parts = by_host.get(&host).map(Vec::as_slice).unwrap_or_default();
            for objects in self.unused(host, parts)?.chunks(DELETED_AT_ONCE) {
                lock.confirm()?;
                let mut left = objects.iter().map(|object| object.location.clone()).collect();
                match self.runtime.block_on(self.delete(&mut left)) {
                    Err(error @ RepositoryError::Refused { .. }) => refusal = Some(error),
                    deleted => deleted?,
                }
                let deleted = objects.iter().filter(|object| !left.contains(&object.location));
                pruned.bytes += deleted.map(|object| object.size).sum::<u64>();
            }
        }
        pruned.warnings.extend(refusal.map(|error| format!("some unused files stay: {error}")));
        Ok(())
    }

    /// Returns the objects of a node that none of its `parts` needs. A marker is unused only once
    /// its object is gone, so an interrupted sweep leaves no damage unmarked.
    fn unused(
        &self,
        host: Uuid,
        parts: &[(&str, &Part)],
    ) -> Result<Vec<ObjectMeta>, RepositoryError> {
        let stored = self.runtime.block_on(self.objects_of(host))?.0;
        let mut unused: BTreeSet<_> = stored.keys().collect();
        unused.retain(|name| name.strip_suffix(MARKER).is_none_or(|it| !stored.contains_key(it)));
        for (name, part) in parts {
            let index = match self.index(part) {
                // Another prune has deleted the backup.
                Err(RepositoryError::Missing(_)) if !self.has_record(name)? => continue,
                index => index.map_err(|error| unreadable_backup(name, error))?,
            };
            for object in index.files.iter().map(|file| &file.object).chain([&part.index]) {
                unused.remove(&object.name);
            }
        }
        Ok(unused.into_iter().map(|name| stored[name].clone()).collect())
    }
}
