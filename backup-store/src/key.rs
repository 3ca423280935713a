//! The object `key`: the random key of an encrypted repository, wrapped with the user's key.
//!
//! Invariant: a repository is either all encrypted or all plain. The object is created only in an
//! empty repository, and a command that lacks the right key fails before it reads anything else.
//!
//! Some stores refuse or ignore the condition of a write. So the object is created under a lock
//! that excludes all other commands.

use std::time::Duration;

use futures::TryStreamExt as _;
use object_store::{ObjectStoreExt as _, PutMode};
use serde::{Deserialize, Serialize};

use crate::cipher::{EncryptionKey, random};
use crate::document::Document;
use crate::error::RepositoryError;
use crate::lock::Lock;
use crate::objects::{BACKUPS, KEY, NODES, Repository};

/// The format version of the object, and of all pieces that its key seals.
const FORMAT: u32 = 1;

/// Two commands that see each other's lock try again after up to 255 of these pauses.
const BACKOFF_STEP: Duration = Duration::from_millis(10);

#[derive(Serialize, Deserialize)]
struct WrappedKey {
    fingerprint: String,
    sealed: String,
}

impl Repository {
    /// Makes an empty repository an encrypted one. Any other repository stays as it is. `waiting`
    /// is called once if another command has a lock.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn create_key(
        &self,
        user_key: &EncryptionKey,
        waiting: impl FnOnce(),
    ) -> Result<(), RepositoryError> {
        let mut waiting = Some(waiting);
        while self.is_empty()? {
            if let Some(lock) = self.try_lock_alone()? {
                self.write_first_key(&wrap(&EncryptionKey::generate(), user_key), lock)?;
                self.location.make_private(&KEY.into());
                break;
            }
            if let Some(waiting) = waiting.take() {
                waiting();
            }
            std::thread::sleep(BACKOFF_STEP * u32::from(random::<1>()[0]));
        }
        Ok(())
    }

    /// Unwraps the repository's key. Without `user_key`, checks that it has none.
    ///
    /// # Errors
    /// [`RepositoryError`] if the key is wrong, missing or not needed.
    pub fn unlock(self, user_key: Option<&EncryptionKey>) -> Result<Self, RepositoryError> {
        let url = self.location.to_string();
        match (self.wrapped_key()?, user_key) {
            (Some(_), None) => Err(RepositoryError::Encrypted(url)),
            (Some(wrapped), Some(user_key)) => {
                let key = user_key.open_text(&KEY.into(), &wrapped.sealed);
                let key = key.and_then(|it| it.try_into().ok()).map(EncryptionKey);
                Ok(self.with_key(Some(key.ok_or(RepositoryError::WrongKey(url))?)))
            }
            (None, None) => Ok(self),
            (None, Some(_)) if self.has_objects()? => Err(RepositoryError::NoKeyObject(url)),
            // An empty repository can be listed. With this key, no backup can be read or completed.
            (None, Some(_)) => Ok(self.with_key(Some(EncryptionKey::generate()))),
        }
    }

    /// Wraps the key of an unlocked repository with another user's key.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn rewrap_key(&self, user_key: &EncryptionKey) -> Result<(), RepositoryError> {
        let (Some(key), Some(_)) = (&self.key, self.wrapped_key()?) else {
            return Err(RepositoryError::NoKeyObject(self.location.to_string()));
        };
        self.confirm_key()?;
        let path = KEY.into();
        let written = self.runtime.block_on(self.store.put(&path, wrap(key, user_key).into()));
        self.location.make_private(&path);
        written.map(drop).map_err(self.failed("write", &path))
    }

    /// Checks that the stored key is still the one in use. An encrypted first backup can create it
    /// before a plain one has its lock.
    pub(crate) fn confirm_key(&self) -> Result<(), RepositoryError> {
        let stored = self.wrapped_key()?.map(|wrapped| wrapped.fingerprint);
        if stored == self.key.as_ref().map(EncryptionKey::fingerprint) {
            Ok(())
        } else {
            Err(RepositoryError::KeyChanged(self.url_of(&KEY.into())))
        }
    }

    fn write_first_key(&self, wrapped: &str, lock: Lock) -> Result<(), RepositoryError> {
        let path = KEY.into();
        let write = |mode: PutMode| {
            if !self.is_empty()? {
                return Ok(());
            }
            lock.confirm()?;
            let written = self.store.put_opts(&path, wrapped.to_owned().into(), mode.into());
            self.runtime.block_on(written).map(drop).map_err(self.failed("write", &path))
        };
        // The condition also stops a command that is paused here until its lock has expired. Stores
        // refuse it with various errors.
        let written = write(PutMode::Create).or_else(|_| write(PutMode::Overwrite));
        if matches!(written, Err(RepositoryError::Store { .. })) {
            // The write may still arrive, and would replace the key of the next command.
            lock.leave_to_expire();
        }
        written
    }

    fn is_empty(&self) -> Result<bool, RepositoryError> {
        Ok(self.wrapped_key()?.is_none() && !self.has_objects()?)
    }

    fn wrapped_key(&self) -> Result<Option<WrappedKey>, RepositoryError> {
        let listed = || self.runtime.block_on(self.list(&"".into()));
        match self.runtime.block_on(self.document(&KEY.into())) {
            Ok(document @ Document { format: FORMAT, .. }) => document.content().map(Some),
            Ok(Document { url, .. }) => Err(RepositoryError::Newer(url)),
            Err(RepositoryError::Missing(_)) => Ok(None),
            // S3 refuses the read of an absent object to a user who may list only one path.
            Err(RepositoryError::Refused { .. }) if !listed()?.contains_key(KEY) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn has_objects(&self) -> Result<bool, RepositoryError> {
        for prefix in [BACKUPS, NODES].map(Into::into) {
            let first = async { self.store.list(Some(&prefix)).try_next().await };
            if self.runtime.block_on(first).map_err(self.failed("list", &prefix))?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn wrap(key: &EncryptionKey, user_key: &EncryptionKey) -> String {
    let sealed = user_key.seal_text(&KEY.into(), key.0.into());
    Document::encode(FORMAT, &WrappedKey { fingerprint: key.fingerprint(), sealed })
}
