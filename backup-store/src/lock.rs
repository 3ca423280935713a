//! The locks that keep a prune from deleting the objects that a running backup relies on.
//!
//! A command first writes its lock object, and then lists those of the other kind. So of a backup
//! and a prune that overlap, at least one sees the other. The backup then waits, and the prune
//! deletes no file. This needs a store whose listings show every finished write, and no
//! conditional write.
//!
//! All times are modification times in the store, so the clocks of the commands do not matter.
//! The holder rewrites its lock regularly. It gives up after a gap of [`GAP_MAX`], and others
//! ignore the lock only after [`EXPIRY`]. The difference exceeds the retries of one request.

use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::error::RepositoryError;
use crate::objects::{LOCKS, Repository};

const RENEW_EVERY: Duration = Duration::from_secs(15);
const GAP_MAX: Duration = Duration::from_mins(2);
pub(crate) const EXPIRY: Duration = Duration::from_mins(5);

/// How often a backup looks whether a prune has ended.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// How long the removal of a lock may take. Otherwise the lock expires.
const RELEASE_MAX: Duration = Duration::from_secs(5);

/// The names of locks begin with their kind.
pub(crate) const BACKUP: &str = "backup-";
pub(crate) const PRUNE: &str = "prune-";

/// While this exists, no object is deleted.
pub struct BackupLock<'a>(pub(crate) Lock<'a>);

/// A lock, which is renewed in the background and removed on drop.
pub(crate) struct Lock<'a> {
    repository: &'a Repository,
    path: Path,
    lease: Arc<Mutex<Lease>>,
    renewals: JoinHandle<()>,
}

struct Lease {
    store: Arc<dyn ObjectStore>,
    path: Path,
    /// The time of the last write, in seconds.
    written_at: Option<i64>,
    is_lost: bool,
}

impl Repository {
    /// Locks the repository for a backup. `waiting` is called once if a prune must end first.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn lock_for_backup(
        &self,
        waiting: impl FnOnce(),
    ) -> Result<BackupLock<'_>, RepositoryError> {
        let (lock, mut waiting) = (self.lock(BACKUP)?, Some(waiting));
        while lock.sees(PRUNE)? {
            if let Some(waiting) = waiting.take() {
                waiting();
            }
            std::thread::sleep(POLL_EVERY);
        }
        Ok(BackupLock(lock))
    }

    pub(crate) fn lock(&self, kind: &str) -> Result<Lock<'_>, RepositoryError> {
        let path = Path::from_iter([LOCKS, &format!("{kind}{}", Uuid::new_v4())]);
        let store = Arc::clone(&self.store);
        let lease = Lease { store, path: path.clone(), written_at: None, is_lost: false };
        let lease = Arc::new(Mutex::new(lease));
        let renewed = Arc::clone(&lease);
        let renewals = self.runtime.spawn(async move {
            loop {
                sleep(RENEW_EVERY).await;
                // A failure matters only if it leaves a gap, which the next success notices.
                let _ = renewed.lock().await.renew().await;
            }
        });
        let lock = Lock { repository: self, path, lease, renewals };
        lock.confirm()?;
        Ok(lock)
    }
}

impl Lock<'_> {
    /// Renews the lock, and checks that it has been held without a gap.
    pub(crate) fn confirm(&self) -> Result<(), RepositoryError> {
        let Self { repository, path, lease, .. } = self;
        repository.runtime.block_on(async {
            let mut lease = lease.lock().await;
            lease.renew().await.map_err(repository.failed("write", path))?;
            if lease.is_lost {
                Err(RepositoryError::LockLost(repository.url_of(path)))
            } else {
                Ok(())
            }
        })
    }

    /// Whether a lock of this kind is held. Expired locks of any kind are removed.
    pub(crate) fn sees(&self, kind: &str) -> Result<bool, RepositoryError> {
        let Self { repository, path, .. } = self;
        let locks = repository.runtime.block_on(repository.list(&LOCKS.into()))?;
        let own = locks.values().find(|lock| lock.location == *path);
        let now = seconds(own.ok_or_else(|| RepositoryError::LockLost(repository.url_of(path)))?);
        let is_lock = |name: &str| [BACKUP, PRUNE].iter().any(|kind| name.starts_with(kind));
        let (expired, held): (Vec<_>, Vec<_>) = locks
            .into_iter()
            .filter(|(name, _)| is_lock(name))
            .partition(|(_, lock)| is_longer(now - seconds(lock), EXPIRY));
        let expired = expired.into_iter().map(|(_, lock)| lock.location).collect();
        // An expired lock that stays does no harm.
        let _ = repository.runtime.block_on(repository.delete(expired));
        Ok(held.iter().any(|(name, _)| name.starts_with(kind)))
    }
}

impl Drop for Lock<'_> {
    fn drop(&mut self) {
        let Self { repository, path, lease, renewals } = self;
        let release = async {
            // A renewal that is in flight would write the lock again.
            let _idle = lease.lock().await;
            renewals.abort();
            repository.store.delete(path).await
        };
        let _ = repository.runtime.block_on(async { timeout(RELEASE_MAX, release).await });
        renewals.abort();
    }
}

impl Lease {
    async fn renew(&mut self) -> object_store::Result<()> {
        self.store.put(&self.path, "running\n".into()).await?;
        let now = seconds(&self.store.head(&self.path).await?);
        let before = self.written_at.replace(now);
        self.is_lost |= before.is_some_and(|before| is_longer(now - before, GAP_MAX));
        Ok(())
    }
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
        assert!(prune.is_none() && !backup.0.sees(PRUNE).unwrap());
    }
}
