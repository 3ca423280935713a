//! The records of complete backups, and the indexes of their parts.
//!
//! ```text
//! record   a line of JSON, then the BLAKE3 hash of that line in hexadecimal
//! index    JSON; its name has its hash, and the record's format version covers it
//! ```

use std::collections::BTreeMap;
use std::path::Component;

use futures::stream::{self, StreamExt as _};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::RepositoryError;
use crate::lock::BackupLock;
use crate::objects::{BACKUPS, Object, Repository};

/// The format version of a record.
const FORMAT: u32 = 1;

/// The maximum size of a record or an index. An index has 150 bytes per file.
const DOCUMENT_BYTES_MAX: u64 = 256 << 20;

/// The number of records that are read at a time.
const RECORDS_AT_ONCE: usize = 16;

/// The record of a complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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

/// A record as it is stored. With `()`, it has only the version, which other formats have too.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    #[serde(flatten)]
    content: T,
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

    pub(crate) fn encode(&self) -> String {
        let line = serde_json::to_string(&Versioned { format: FORMAT, content: self });
        let line = line.expect("encoding to memory cannot fail");
        format!("{line}\n{}\n", blake3::hash(line.as_bytes()))
    }

    pub(crate) fn decode(stored: &[u8], url: &str) -> Result<Self, RepositoryError> {
        let damaged = || RepositoryError::Damaged(url.to_owned());
        let text = str::from_utf8(stored).map_err(|_| damaged())?;
        let (line, hash) = text.split_once('\n').ok_or_else(damaged)?;
        if hash != format!("{}\n", blake3::hash(line.as_bytes())) {
            return Err(damaged());
        }
        if serde_json::from_str::<Versioned<()>>(line).map_err(|_| damaged())?.format != FORMAT {
            return Err(RepositoryError::Newer(url.to_owned()));
        }
        serde_json::from_str(line).map_err(|_| damaged())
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
                    Err(error @ RepositoryError::Store { .. }) => return Err(error),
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
        let (index, stored) =
            (self.index(part)?, self.runtime.block_on(self.objects_of(part.host))?);
        for StoredFile { object, .. } in &index.files {
            let url = || self.url_of(&object.path(part.host));
            match stored.get(&object.name) {
                None => return Err(RepositoryError::Missing(url())),
                Some(bytes) if *bytes != object.bytes => {
                    return Err(RepositoryError::Damaged(url()));
                }
                Some(_) => {}
            }
        }
        Ok(index)
    }

    /// Makes a backup complete, if all its objects are there. `lock` must be as old as its uploads.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn complete(&self, backup: &Backup, lock: BackupLock<'_>) -> Result<(), RepositoryError> {
        for part in &backup.parts {
            self.checked_index(part).map_err(|error| {
                if !error.is_damage() {
                    return error;
                }
                RepositoryError::NotShared { node: part.node.clone(), source: error.into() }
            })?;
        }
        lock.0.confirm()?;
        let path = record_path(&backup.name);
        let written = self.runtime.block_on(self.store.put(&path, backup.encode().into()));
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
        let (failed, url) = (self.failed("read", &path), self.url_of(&path));
        let response = self.store.get(&path).await.map_err(&failed)?;
        if response.meta.size > DOCUMENT_BYTES_MAX {
            return Err(RepositoryError::Damaged(url));
        }
        let backup = Backup::decode(&response.bytes().await.map_err(&failed)?, &url)?;
        // A record that was copied or renamed goes by its new name.
        Ok(Backup { name: name.to_owned(), ..backup })
    }
}

pub(crate) fn record_path(name: &str) -> Path {
    Path::from_iter([BACKUPS, name])
}
