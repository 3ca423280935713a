//! The locks that keep a prune from deleting what a running backup or restore relies on.
//!
//! A command first writes its lock object, and then lists the others. So of two commands that
//! overlap, at least one sees the other. A backup or a restore then waits, and a prune spares what
//! they need. This needs a store whose listings show every finished write, and no conditional write.
//!
//! All times are modification times in the store, so the clocks of the commands do not matter.
//! The holder rewrites its lock regularly. It gives up after a gap of [`GAP_MAX`], and others
//! ignore the lock only after [`EXPIRY`]. The difference exceeds the retries of one request.
//!
//! If the store refuses to replace or delete objects, the holder adds objects instead: `LOCK.1`,
//! `LOCK.2` and so on renew the lock, and `LOCK.ended` releases it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::deletion::is_refusal;
use crate::error::RepositoryError;
use crate::objects::{LOCKS, Repository};

const RENEW_EVERY: Duration = Duration::from_secs(15);
const GAP_MAX: Duration = Duration::from_mins(2);
pub(crate) const EXPIRY: Duration = Duration::from_mins(5);

/// How often a command looks whether a prune has ended.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// How long the removal of a lock may take. Otherwise the lock expires.
const RELEASE_MAX: Duration = Duration::from_secs(5);

/// The names of locks begin with their kind.
pub(crate) const BACKUP: &str = "backup-";
pub(crate) const PRUNE: &str = "prune-";
const RESTORE: &str = "restore-";

/// The suffix of the object that releases a lock which cannot be deleted.
const ENDED: &str = ".ended";

/// While this exists, no object is deleted.
pub struct BackupLock(pub(crate) Lock);

/// A lock, which is renewed in the background and removed on drop.
pub struct Lock {
    repository: Repository,
    name: String,
    lease: Arc<Mutex<Lease>>,
    renewals: JoinHandle<()>,
}

/// The names of the locks that are held.
pub(crate) struct HeldLocks(BTreeSet<String>);

struct Lease {
    store: Arc<dyn ObjectStore>,
    name: String,
    /// The number of objects that were added, because the store has refused to replace the first.
    added: u64,
    /// The time of the last write, in seconds.
    written_at: Option<i64>,
    is_lost: bool,
}

impl Repository {
    /// Locks the repository for a backup. `waiting` is called once if a prune must end first.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn lock_for_backup(&self, waiting: impl FnOnce()) -> Result<BackupLock, RepositoryError> {
        self.lock_after_prunes(BACKUP, waiting).map(BackupLock)
    }

    /// Keeps a backup from being deleted. `waiting` is called once if a prune must end first.
    ///
    /// # Errors
    /// [`RepositoryError`], also if the backup has been deleted already.
    pub fn lock_for_restore(
        &self,
        backup: &str,
        waiting: impl FnOnce(),
    ) -> Result<Lock, RepositoryError> {
        let lock = self.lock_after_prunes(&restore_of(backup), waiting)?;
        self.backup(Some(backup)).map(|_| lock)
    }

    /// Returns a lock if no other is held. It counts as a prune, for which all releases wait.
    pub(crate) fn try_lock_alone(&self) -> Result<Option<Lock>, RepositoryError> {
        let lock = self.lock(PRUNE)?;
        let is_alone = lock.list_held()?.0.iter().all(|name| *name == lock.name);
        Ok(is_alone.then_some(lock))
    }

    fn lock_after_prunes(
        &self,
        kind: &str,
        waiting: impl FnOnce(),
    ) -> Result<Lock, RepositoryError> {
        let (lock, mut waiting) = (self.lock(kind)?, Some(waiting));
        while lock.list_held()?.has(PRUNE) {
            if let Some(waiting) = waiting.take() {
                waiting();
            }
            std::thread::sleep(POLL_EVERY);
        }
        Ok(lock)
    }

    pub(crate) fn lock(&self, kind: &str) -> Result<Lock, RepositoryError> {
        let (name, store) = (format!("{kind}{}", Uuid::new_v4()), Arc::clone(&self.store));
        let lease = Lease { store, name: name.clone(), added: 0, written_at: None, is_lost: false };
        let lease = Arc::new(Mutex::new(lease));
        let renewed = Arc::clone(&lease);
        let renewals = self.runtime.spawn(async move {
            loop {
                sleep(RENEW_EVERY).await;
                // A failure matters only if it leaves a gap, which the next success notices.
                let _ = renewed.lock().await.renew().await;
            }
        });
        let lock = Lock { repository: self.clone(), name, lease, renewals };
        lock.confirm()?;
        Ok(lock)
    }
}

impl Lock {
    /// Renews the lock, and checks that it has been held without a gap.
    pub(crate) fn confirm(&self) -> Result<(), RepositoryError> {
        let Self { repository, name, lease, .. } = self;
        repository.runtime.block_on(async {
            let mut lease = lease.lock().await;
            lease.renew().await.map_err(repository.failed("write", &path_of(name)))?;
            if lease.is_lost { Err(self.lost()) } else { Ok(()) }
        })
    }

    /// Lists the locks that are held, and removes the expired ones.
    pub(crate) fn list_held(&self) -> Result<HeldLocks, RepositoryError> {
        let repository = &self.repository;
        let mut locks = repository.runtime.block_on(repository.list(&LOCKS.into()))?;
        locks.retain(|name, _| [BACKUP, PRUNE, RESTORE].iter().any(|kind| name.starts_with(kind)));
        let own = locks.iter().filter(|(name, _)| name.starts_with(&self.name));
        let now = own.map(|(_, lock)| seconds(lock)).max().ok_or_else(|| self.lost())?;
        let expired = locks.extract_if(.., |_, lock| is_longer(now - seconds(lock), EXPIRY));
        let mut expired = expired.map(|(_, lock)| lock.location).collect();
        // An expired lock that a retention policy protects does no harm.
        let _ = repository.runtime.block_on(repository.delete(&mut expired));
        let names = locks.keys().filter_map(|name| name.split('.').next());
        let held = names.filter(|name| !locks.contains_key(&format!("{name}{ENDED}")));
        Ok(HeldLocks(held.map(str::to_owned).collect()))
    }

    /// Stops the renewals without releasing the lock.
    pub(crate) fn leave_to_expire(self) {
        self.renewals.abort();
        std::mem::forget(self);
    }

    fn lost(&self) -> RepositoryError {
        RepositoryError::LockLost(self.repository.url_of(&path_of(&self.name)))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let Self { repository, name, lease, renewals } = self;
        let release = async {
            // A renewal that is in flight would write the lock again.
            let lease = lease.lock().await;
            renewals.abort();
            if lease.added > 0 || lease.store.delete(&path_of(name)).await.is_err() {
                let ended = path_of(&format!("{name}{ENDED}"));
                let _ = lease.store.put(&ended, "ended\n".into()).await;
            }
        };
        let _ = repository.runtime.block_on(async { timeout(RELEASE_MAX, release).await });
        renewals.abort();
    }
}

impl HeldLocks {
    pub(crate) fn has(&self, kind: &str) -> bool {
        self.0.iter().any(|name| name.starts_with(kind))
    }

    pub(crate) fn has_restore_of(&self, backup: &str) -> bool {
        self.has(&restore_of(backup))
    }
}

impl Lease {
    async fn renew(&mut self) -> object_store::Result<()> {
        let now = match self.write(&self.name).await {
            Err(error) if is_refusal(&error) => {
                self.added += 1;
                self.write(&format!("{}.{}", self.name, self.added)).await?
            }
            written => written?,
        };
        let before = self.written_at.replace(now);
        self.is_lost |= before.is_some_and(|before| is_longer(now - before, GAP_MAX));
        Ok(())
    }

    /// Returns the time of the write.
    async fn write(&self, name: &str) -> object_store::Result<i64> {
        let path = path_of(name);
        self.store.put(&path, "running\n".into()).await?;
        Ok(seconds(&self.store.head(&path).await?))
    }
}

/// The kind of lock that protects one backup, whose name may have any characters.
fn restore_of(backup: &str) -> String {
    format!("{RESTORE}{}-", &blake3::hash(backup.as_bytes()).to_hex()[..16])
}

fn path_of(name: &str) -> Path {
    Path::from_iter([LOCKS, name])
}

fn seconds(object: &ObjectMeta) -> i64 {
    object.last_modified.timestamp()
}

fn is_longer(seconds: i64, limit: Duration) -> bool {
    u64::try_from(seconds).is_ok_and(|seconds| seconds > limit.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::repository;

    #[test]
    fn a_holder_gives_up_after_a_gap() {
        let (_home, repository) = repository();
        let lock = repository.lock(PRUNE).unwrap();
        lock.confirm().unwrap();
        *lock.lease.blocking_lock().written_at.as_mut().unwrap() -= 121;
        for _ in 0..2 {
            assert!(matches!(lock.confirm(), Err(RepositoryError::LockLost(_))));
        }
    }

    #[test]
    fn a_backup_waits_for_a_prune() {
        let (_home, repository) = repository();
        let mut prune = Some(repository.lock(PRUNE).unwrap());
        let backup = repository.lock_for_backup(|| prune = None).unwrap();
        assert!(prune.is_none() && !backup.0.list_held().unwrap().has(PRUNE));
    }
}
