//! The records of complete backups, and the indexes of their parts.
//!
//! ```text
//! record   a document with the fields of the backup, or with their sealed JSON
//! index    JSON; its name has its hash, and the record's format version covers it
//! ```

use std::collections::BTreeMap;
use std::path::Component;

use futures::stream::{self, StreamExt as _};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::document::{DOCUMENT_BYTES_MAX, Document};
use crate::error::RepositoryError;
use crate::lock::BackupLock;
use crate::objects::{BACKUPS, Object, Repository};

/// The format versions of a record.
const PLAIN: u32 = 1;
const SEALED: u32 = 2;

/// The number of records that are read at a time.
const RECORDS_AT_ONCE: usize = 16;

/// The record of a complete backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// Its name in the repository.
    pub name: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The id of the cluster.
    pub cluster_id: Uuid,
    /// When the first node took its snapshot, in microseconds since the Unix epoch.
    pub taken_us: i64,
    /// The number of members. It exceeds that of the parts if nodes were left out.
    pub members: usize,
    /// The part of each node.
    pub parts: Vec<Part>,
}

/// One node's part of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The node's host id.
    pub host: Uuid,
    /// The node's internode address.
    pub node: String,
    /// The object with its [`Index`].
    pub index: Object,
    /// The total size of its files.
    pub bytes: u64,
    /// The bytes that the node sent for this backup.
    pub uploaded_bytes: u64,
}

/// The files of a part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// The files.
    pub files: Vec<StoredFile>,
}

/// A file of a part, and the object with its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFile {
    /// The relative path in the part's directory. It never leaves that directory.
    pub path: String,
    /// The object.
    pub object: Object,
}

/// The backups in a repository.
#[derive(Debug, Default)]
pub struct Listing {
    /// The backups, oldest first.
    pub backups: Vec<Backup>,
    /// The name and the error of each record that cannot be read.
    pub unreadable: Vec<(String, RepositoryError)>,
}

/// The record of an encrypted backup.
#[derive(Serialize, Deserialize)]
struct SealedRecord {
    sealed: String,
}

impl Backup {
    /// Whether every member has a part.
    pub fn is_whole(&self) -> bool {
        self.parts.len() >= self.members
    }

    /// Groups the parts of backups by node. Each has the name of its backup.
    pub(crate) fn parts_by_host(backups: &[Self]) -> BTreeMap<Uuid, Vec<(&str, &Part)>> {
        let mut by_host: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for backup in backups {
            for part in &backup.parts {
                by_host.entry(part.host).or_default().push((backup.name.as_str(), part));
            }
        }
        by_host
    }
}

impl Repository {
    /// Lists the complete backups.
    ///
    /// # Errors
    /// [`RepositoryError::Store`] if the store fails.
    pub fn backups(&self) -> Result<Listing, RepositoryError> {
        self.runtime.block_on(async {
            let names = stream::iter(self.list(&BACKUPS.into()).await?.into_keys());
            let records = names.map(async |name| (self.record(&name).await, name));
            let mut listing = Listing::default();
            for (record, name) in records.buffered(RECORDS_AT_ONCE).collect::<Vec<_>>().await {
                match record {
                    Ok(backup) => listing.backups.push(backup),
                    // It was deleted meanwhile.
                    Err(RepositoryError::Missing(_)) => {}
                    Err(error) if error.is_failed_request() => return Err(error),
                    Err(error) => listing.unreadable.push((name, error)),
                }
            }
            listing.backups.sort_by_key(|backup| backup.taken_us);
            Ok(listing)
        })
    }

    /// Returns the backup of this name, or else the newest.
    ///
    /// # Errors
    /// [`RepositoryError`] if there is no such backup, or if it is unclear which is the newest.
    pub fn backup(&self, name: Option<&str>) -> Result<Backup, RepositoryError> {
        if let Some(name) = name {
            return match self.runtime.block_on(self.record(name)) {
                Err(RepositoryError::Missing(_)) => Err(self.no_backup(name)),
                record => record,
            };
        }
        let (Listing { mut backups, unreadable }, url) =
            (self.backups()?, self.location.to_string());
        // A name begins with the time.
        let is_newer = |name: &String| backups.last().is_none_or(|newest| *name > newest.name);
        if unreadable.iter().any(|(name, _)| is_newer(name)) {
            return Err(RepositoryError::Ambiguous {
                url,
                why: "a newest backup that cannot be read",
            });
        }
        if backups.iter().any(|it| it.cluster_id != backups[0].cluster_id) {
            return Err(RepositoryError::Ambiguous { url, why: "backups of several clusters" });
        }
        backups.pop().ok_or(RepositoryError::NoBackup { url, wanted: "complete backup".into() })
    }

    /// Reads the index of a part.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn index(&self, part: &Part) -> Result<Index, RepositoryError> {
        let damaged = || RepositoryError::Damaged(self.url_of(&part.index.path(part.host)));
        if part.index.bytes > DOCUMENT_BYTES_MAX {
            return Err(damaged());
        }
        let mut content = Vec::new();
        self.read(part.host, &part.index, |piece| {
            content.extend_from_slice(piece);
            Ok(())
        })?;
        let index: Index = serde_json::from_slice(&content).map_err(|_| damaged())?;
        let mut steps =
            index.files.iter().flat_map(|it| std::path::Path::new(&it.path).components());
        if steps.all(|step| matches!(step, Component::Normal(_))) {
            Ok(index)
        } else {
            Err(damaged())
        }
    }

    /// Like [`Self::index`], and checks that each of its objects exists with the right length.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn checked_index(&self, part: &Part) -> Result<Index, RepositoryError> {
        self.index_and_marked(part).map(|(index, _)| index)
    }

    /// Like [`Self::checked_index`], and also returns the objects that are marked as damaged.
    pub(crate) fn index_and_marked(
        &self,
        part: &Part,
    ) -> Result<(Index, Vec<Object>), RepositoryError> {
        let (index, mut marked) = (self.index(part)?, Vec::new());
        let stored = self.runtime.block_on(self.objects_of(part.host))?;
        for object in index.files.iter().map(|file| &file.object).chain([&part.index]) {
            let url = || self.url_of(&object.path(part.host));
            match stored.0.get(&object.name) {
                None => return Err(RepositoryError::Missing(url())),
                Some(found) if found.size != self.stored_bytes(object.bytes) => {
                    return Err(RepositoryError::Damaged(url()));
                }
                Some(_) => marked.extend(stored.is_marked(&object.name).then(|| object.clone())),
            }
        }
        Ok((index, marked))
    }

    /// Makes a backup complete, if all its objects are there. `lock` must be as old as its uploads.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn complete(&self, backup: &Backup, lock: BackupLock) -> Result<(), RepositoryError> {
        for part in &backup.parts {
            let (_, marked) = self.index_and_marked(part).map_err(|error| {
                if !error.is_damage() {
                    return error;
                }
                RepositoryError::NotShared { node: part.node.clone(), source: error.into() }
            })?;
            marked.iter().try_for_each(|object| self.unmark(part, object))?;
        }
        self.confirm_key()?;
        lock.0.confirm()?;
        let path = record_path(&backup.name);
        let record = match &self.key {
            None => Document::encode(PLAIN, backup),
            Some(key) => {
                let json = serde_json::to_vec(backup).expect("encoding to memory cannot fail");
                Document::encode(SEALED, &SealedRecord { sealed: key.seal_text(&path, json) })
            }
        };
        self.location.create_private(BACKUPS);
        let written = self.runtime.block_on(self.store.put(&path, record.into()));
        self.location.make_private(&path);
        drop(lock);
        written.map(drop).map_err(self.failed("write", &path))
    }

    pub(crate) fn no_backup(&self, name: &str) -> RepositoryError {
        RepositoryError::NoBackup {
            url: self.location.to_string(),
            wanted: format!("backup {name}"),
        }
    }

    async fn record(&self, name: &str) -> Result<Backup, RepositoryError> {
        let path = record_path(name);
        let document = self.document(&path).await?;
        let backup: Backup = match (document.format, &self.key) {
            (PLAIN, None) => document.content()?,
            (SEALED, Some(key)) => key
                .open_text(&path, &document.content::<SealedRecord>()?.sealed)
                .and_then(|json| serde_json::from_slice(&json).ok())
                .ok_or(RepositoryError::Damaged(document.url))?,
            (PLAIN, Some(_)) => return Err(RepositoryError::Plain(document.url)),
            (SEALED, None) => return Err(RepositoryError::Encrypted(document.url)),
            _ => return Err(RepositoryError::Newer(document.url)),
        };
        // A plain record that was copied or renamed goes by its new name.
        Ok(Backup { name: name.to_owned(), ..backup })
    }
}

pub(crate) fn record_path(name: &str) -> Path {
    Path::from_iter([BACKUPS, name])
}
