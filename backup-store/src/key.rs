//! The object `key`: the random key of an encrypted repository, wrapped with the user's key.
//!
//! Invariant: a repository is either all encrypted or all plain. The object is created only in an
//! empty repository, and a command that lacks the right key fails before it reads anything else.

use futures::TryStreamExt as _;
use object_store::{ObjectStoreExt as _, PutMode};
use serde::{Deserialize, Serialize};

use crate::cipher::EncryptionKey;
use crate::document::Document;
use crate::error::RepositoryError;
use crate::objects::{BACKUPS, KEY, NODES, Repository};

/// The format version of the object, and of all pieces that its key seals.
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct WrappedKey {
    fingerprint: String,
    sealed: String,
}

impl Repository {
    /// Makes an empty repository an encrypted one. Any other repository stays as it is.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn create_key(&self, user_key: &EncryptionKey) -> Result<(), RepositoryError> {
        if self.wrapped_key()?.is_some() || self.has_objects()? {
            return Ok(());
        }
        let (path, wrapped) = (KEY.into(), wrap(&EncryptionKey::generate(), user_key));
        let created = self.store.put_opts(&path, wrapped.into(), PutMode::Create.into());
        match self.runtime.block_on(created) {
            Ok(_) | Err(object_store::Error::AlreadyExists { .. }) => {
                self.location.make_private(&path);
                Ok(())
            }
            Err(error) => Err(self.failed("write", &path)(error)),
        }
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

    /// Checks that the stored key is still the one in use. Two first backups can race, if only one
    /// of them is encrypted, or if the store ignores the condition of a write.
    pub(crate) fn confirm_key(&self) -> Result<(), RepositoryError> {
        let stored = self.wrapped_key()?.map(|wrapped| wrapped.fingerprint);
        if stored == self.key.as_ref().map(EncryptionKey::fingerprint) {
            Ok(())
        } else {
            Err(RepositoryError::KeyChanged(self.url_of(&KEY.into())))
        }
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
