//! Reads and decrypts objects, and verifies them against their names.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::pin::pin;

use futures::stream::{self, StreamExt as _};
use object_store::ObjectStoreExt as _;
use uuid::Uuid;

use crate::cipher::Position;
use crate::error::{RepositoryError, failed};
use crate::objects::{Object, PIECE_BYTES, PIECES_AT_ONCE, Repository};

impl Repository {
    /// Downloads an object of `host` into a file. The file exists afterwards only if it is intact.
    /// A damaged object is marked, if the store permits that.
    ///
    /// # Errors
    /// [`RepositoryError`].
    pub fn download(&self, host: Uuid, object: &Object, to: &Path) -> Result<(), RepositoryError> {
        let mut file = File::create(to).map_err(failed("create", to))?;
        let write = |piece: &[u8]| file.write_all(piece).map_err(failed("write", to));
        self.read(host, object, write).inspect_err(|error| {
            let _ = fs::remove_file(to);
            let _ = self.mark(host, object, error);
        })
    }

    /// Passes the pieces of an object to `consume`, in order. They are valid only if this succeeds.
    pub(crate) fn read(
        &self,
        host: Uuid,
        object: &Object,
        mut consume: impl FnMut(&[u8]) -> Result<(), RepositoryError>,
    ) -> Result<(), RepositoryError> {
        let path = &object.path(host);
        let (failed, mut hasher) = (self.failed("read", path), self.hasher());
        let damaged = || RepositoryError::Damaged(self.url_of(path));
        let [bytes, piece_bytes] = [object.bytes, PIECE_BYTES].map(|it| self.stored_bytes(it));
        let get = async |piece: u64| -> Result<Vec<u8>, RepositoryError> {
            let range = piece * piece_bytes..bytes.min((piece + 1) * piece_bytes);
            let stored = self.store.get_range(path, range).await.map_err(&failed)?.into();
            let Some(key) = &self.key else { return Ok(stored) };
            let position = Position { path, piece, total_bytes: object.bytes };
            key.open(position, stored).ok_or_else(damaged)
        };
        self.runtime.block_on(async {
            if self.store.head(path).await.map_err(&failed)?.size != bytes {
                return Err(damaged());
            }
            let pieces = stream::iter(0..bytes.div_ceil(piece_bytes));
            let mut pieces = pin!(pieces.map(&get).buffered(PIECES_AT_ONCE));
            while let Some(piece) = pieces.next().await.transpose()? {
                hasher.update(&piece);
                consume(&piece)?;
            }
            Ok(())
        })?;
        if object.has_hash(hasher.finalize()) { Ok(()) } else { Err(damaged()) }
    }
}
