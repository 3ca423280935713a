//! Keeps new backups from using an object that is known to be damaged.
//!
//! A command that finds damage writes a marker beside the object. A node treats a marked object as
//! absent, and uploads its file again.
//!
//! Invariant: a backup with a marked object becomes complete only after that object was read back.

use std::collections::BTreeMap;

use object_store::ObjectStoreExt as _;
use uuid::Uuid;

use crate::catalog::{Backup, Part};
use crate::error::RepositoryError;
use crate::objects::{BACKUPS, Object, Repository};

/// An object that is missing or damaged.
#[derive(Debug)]
pub struct Damage {
    /// Names the object and the fault.
    pub error: RepositoryError,
    /// The backups that need it.
    pub backups: Vec<String>,
    /// Why the object could not be marked. New backups then keep using it.
    pub unmarked: Option<RepositoryError>,
}

impl Repository {
    /// Reads each object of these backups once, and marks and returns those that are missing or
    /// damaged. A backup that is deleted meanwhile is removed from `backups`. `progress` gets the
    /// length of each object that was read.
    ///
    /// # Errors
    /// [`RepositoryError::Store`] if the store fails.
    pub fn verify(
        &self,
        backups: &mut Vec<Backup>,
        mut progress: impl FnMut(u64),
    ) -> Result<Vec<Damage>, RepositoryError> {
        let mut found = Vec::new();
        for (host, parts) in Backup::parts_by_host(backups) {
            let mut note = |object: &Object, error: RepositoryError, backups: &[&str]| {
                if !error.is_damage() {
                    return Err(error);
                }
                let unmarked = self.mark(host, object, &error).err();
                let backups = backups.iter().map(|&it| it.into()).collect();
                found.push(Damage { error, backups, unmarked });
                Ok(())
            };
            let mut needed: BTreeMap<Object, Vec<&str>> = BTreeMap::new();
            for (backup, part) in parts {
                match self.index(part) {
                    Ok(index) => index.files.into_iter().for_each(|file| {
                        needed.entry(file.object).or_default().push(backup);
                    }),
                    Err(error) => note(&part.index, error, &[backup])?,
                }
            }
            for (object, backups) in needed {
                let read = self.read(host, &object, |_| Ok(()));
                read.or_else(|error| note(&object, error, &backups))?;
                progress(object.bytes);
            }
        }
        let listed = self.runtime.block_on(self.list(&BACKUPS.into()))?;
        backups.retain(|backup| listed.contains_key(&backup.name));
        found.retain_mut(|damage| {
            damage.backups.retain(|name| listed.contains_key(name));
            !damage.backups.is_empty()
        });
        Ok(found)
    }

    /// Whether an object of the backup is missing, has the wrong length or is marked.
    pub(crate) fn has_known_damage(&self, backup: &Backup) -> Result<bool, RepositoryError> {
        for part in &backup.parts {
            match self.index_and_marked(part) {
                Ok((_, marked)) if marked.is_empty() => {}
                Err(error) if !error.is_damage() => return Err(error),
                _ => return Ok(true),
            }
        }
        Ok(false)
    }

    /// Marks an object, if the error of its read says that it is damaged.
    pub(crate) fn mark(
        &self,
        host: Uuid,
        object: &Object,
        error: &RepositoryError,
    ) -> Result<(), RepositoryError> {
        let marker = object.marker(host);
        self.runtime.block_on(async {
            let is_damaged = matches!(error, RepositoryError::Damaged(_));
            if is_damaged && self.store.head(&marker).await.is_err() {
                let written = self.store.put(&marker, "damaged\n".into()).await;
                written.map_err(self.failed("write", &marker))?;
            }
            Ok(())
        })
    }

    /// Checks that a marked object has been replaced, and removes its marker.
    pub(crate) fn unmark(&self, part: &Part, object: &Object) -> Result<(), RepositoryError> {
        match self.read(part.host, object, |_| Ok(())) {
            Err(RepositoryError::Damaged(object)) => {
                return Err(RepositoryError::NotReplaced { object, node: part.node.clone() });
            }
            read => read?,
        }
        // A marker that stays only causes another upload.
        let _ = self.runtime.block_on(self.delete(&mut [object.marker(part.host)].into()));
        Ok(())
    }
}
