//! Reads objects, and verifies them against their names.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::pin::pin;

use futures::stream::{self, StreamExt as _};
use object_store::ObjectStoreExt as _;
use uuid::Uuid;

use crate::catalog::Backup;
use crate::error::{RepositoryError, failed};
use crate::objects::{Object, PIECE_BYTES, PIECES_AT_ONCE, Repository};

/// An object that is missing or damaged.
#[derive(Debug)]
pub struct Damage {
    /// Names the object and the fault.
    pub error: RepositoryError,
    /// The backups that need it.
    pub backups: Vec<String>,
}

impl Repository {
    /// Downloads an object of `host` into a file. The file exists afterwards only if it is intact.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn download(&self, host: Uuid, object: &Object, to: &Path) -> Result<(), RepositoryError> {
        let mut file = File::create(to).map_err(failed("create", to))?;
        let write = |piece: &[u8]| file.write_all(piece).map_err(failed("write", to));
        self.read(host, object, write).inspect_err(|_| drop(fs::remove_file(to)))
    }

    /// Reads each object of these backups once, and returns those that are missing or damaged.
    /// `progress` gets the length of each object that was read.
    ///
    /// # Errors
    /// [`RepositoryError::Store`] if the store fails.
    pub fn verify(
        &self,
        backups: &[Backup],
        mut progress: impl FnMut(u64),
    ) -> Result<Vec<Damage>, RepositoryError> {
        let mut found = Vec::new();
        let mut note = |error: RepositoryError, backups: &[&str]| {
            if !error.is_damage() {
                return Err(error);
            }
            found.push(Damage { error, backups: backups.iter().map(|&it| it.into()).collect() });
            Ok(())
        };
        for (host, parts) in Backup::parts_by_host(backups) {
            let mut needed: BTreeMap<Object, Vec<&str>> = BTreeMap::new();
            for (backup, part) in parts {
                match self.index(part) {
                    Ok(index) => index.files.into_iter().for_each(|file| {
                        needed.entry(file.object).or_default().push(backup);
                    }),
                    Err(error) => note(error, &[backup])?,
                }
            }
            for (object, backups) in needed {
                self.read(host, &object, |_| Ok(())).or_else(|error| note(error, &backups))?;
                progress(object.bytes);
            }
        }
        Ok(found)
    }

    /// Passes the pieces of an object to `consume`, in order. They are valid only if this succeeds.
    pub(crate) fn read(
        &self,
        host: Uuid,
        object: &Object,
        mut consume: impl FnMut(&[u8]) -> Result<(), RepositoryError>,
    ) -> Result<(), RepositoryError> {
        let path = &object.path(host);
        let (failed, mut hasher) = (self.failed("read", path), blake3::Hasher::new());
        let get = async |piece: u64| {
            let range = piece * PIECE_BYTES..object.bytes.min((piece + 1) * PIECE_BYTES);
            match self.store.get_range(path, range.clone()).await {
                // The client does not retry every response that breaks off.
                Err(object_store::Error::Generic { .. }) => self.store.get_range(path, range).await,
                piece => piece,
            }
        };
        self.runtime.block_on(async {
            if self.store.head(path).await.map_err(&failed)?.size != object.bytes {
                return Err(RepositoryError::Damaged(self.url_of(path)));
            }
            let pieces = stream::iter(0..object.bytes.div_ceil(PIECE_BYTES));
            let mut pieces = pin!(pieces.map(&get).buffered(PIECES_AT_ONCE));
            while let Some(piece) = pieces.next().await.transpose().map_err(&failed)? {
                hasher.update(&piece);
                consume(&piece)?;
            }
            Ok(())
        })?;
        let is_intact = object.has_hash(hasher.finalize());
        if is_intact { Ok(()) } else { Err(RepositoryError::Damaged(self.url_of(path))) }
    }
}
