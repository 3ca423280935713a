//! Uploads the files of one node's part, except those that the repository already has.
//!
//! An SSTable is recognized by the hash of its last bytes. They hold its properties, with the
//! random id of the RocksDB session that wrote it and its number in that session. So a backup reads
//! only the end of an SSTable that is stored, and a reused file number does no harm.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{self, TryStreamExt as _};
use object_store::{ObjectStoreExt as _, PutPayload};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::catalog::{Index, StoredFile};
use crate::cipher::{Position, SEAL_BYTES, random};
use crate::error::{RepositoryError, failed};
use crate::objects::{
    ID_DIGITS, MARKER, NODES, NodeObjects, Object, PIECE_BYTES, PIECES_AT_ONCE, Repository,
};

/// The length of the end of an SSTable that identifies it. Its properties take about 2 KiB.
const TAIL_BYTES: u64 = 64 << 10;

/// This many digits of an id identify a file. The others differ between copies of that file.
const FILE_DIGITS: usize = 24;

/// The file in the part's directory that holds the index until it is uploaded.
const INDEX: &str = "index";

/// How long the abort of a multipart upload may take. A node that stops waits for it.
const ABORT_MAX: Duration = Duration::from_secs(2);

/// A running upload. Other threads can watch and cancel it.
#[derive(Debug, Default)]
pub struct Upload {
    /// The limit in bytes per second, if there is one.
    rate: Option<u64>,
    cancelled: CancellationToken,
    done_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

/// How far an upload has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadProgress {
    /// The size of the files that were uploaded, or were found in the repository.
    pub done_bytes: u64,
    /// The bytes that were sent.
    pub sent_bytes: u64,
}

/// The state of one node's upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadState {
    /// How far it has come.
    pub progress: UploadProgress,
    /// The object that lists the files, once all of them are stored.
    pub index: Option<Object>,
}

/// Uploads the files of one part.
struct Uploader<'a> {
    repository: &'a Repository,
    host: Uuid,
    stored: NodeObjects,
    upload: &'a Upload,
    check_table: fn(&Path) -> Result<(), String>,
}

/// A local file and its length.
struct Source<'a> {
    path: &'a Path,
    file: File,
    bytes: u64,
}

impl Upload {
    /// Prepares an upload of at most `rate` bytes per second.
    pub fn new(rate: Option<u64>) -> Self {
        Self { rate: rate.filter(|rate| *rate > 0), ..Self::default() }
    }

    /// Returns the progress so far.
    pub fn progress(&self) -> UploadProgress {
        let [done_bytes, sent_bytes] =
            [&self.done_bytes, &self.sent_bytes].map(|it| it.load(Ordering::Relaxed));
        UploadProgress { done_bytes, sent_bytes }
    }

    /// Makes the upload end soon with [`RepositoryError::Cancelled`].
    pub fn cancel(&self) {
        self.cancelled.cancel();
    }

    async fn unless_cancelled<T>(
        &self,
        work: impl Future<Output = Result<T, RepositoryError>>,
    ) -> Result<T, RepositoryError> {
        self.cancelled.run_until_cancelled(work).await.unwrap_or(Err(RepositoryError::Cancelled))
    }

    /// Counts the bytes of a request, and waits for as long as the rate limit allots to them.
    async fn admit(&self, content: Vec<u8>) -> PutPayload {
        let bytes = content.len() as u64;
        if let Some(rate) = self.rate {
            sleep(Duration::from_micros(bytes * 1_000_000 / rate)).await;
        }
        self.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
        content.into()
    }
}

impl Repository {
    /// Stores the `files` in the directory `part` for `host`, and returns the object with their
    /// index. Each file is then removed, so that it no longer keeps an obsolete SSTable on disk.
    /// `check_table` verifies each SSTable that the repository lacks.
    ///
    /// # Errors
    /// [`RepositoryError`]. The files that were stored stay, and a later upload skips them.
    pub fn upload(
        &self,
        host: Uuid,
        part: &Path,
        files: &[String],
        upload: &Upload,
        check_table: fn(&Path) -> Result<(), String>,
    ) -> Result<Object, RepositoryError> {
        self.location.create_private(NODES);
        self.runtime.block_on(async {
            let stored = upload.unless_cancelled(self.objects_of(host)).await?;
            let uploader = Uploader { repository: self, host, stored, upload, check_table };
            let mut index = Index { files: Vec::new() };
            for name in files {
                let path = part.join(name);
                let object = uploader.store(&Source::open(&path)?).await?;
                fs::remove_file(&path).map_err(failed("remove", &path))?;
                upload.done_bytes.fetch_add(object.bytes, Ordering::Relaxed);
                index.files.push(StoredFile { path: name.clone(), object });
            }
            let content = serde_json::to_vec(&index).expect("encoding to memory cannot fail");
            let path = part.join(INDEX);
            fs::write(&path, content).map_err(failed("write", &path))?;
            uploader.store(&Source::open(&path)?).await
        })
    }
}

impl Uploader<'_> {
    async fn store(&self, source: &Source<'_>) -> Result<Object, RepositoryError> {
        let (repository, bytes) = (self.repository, source.bytes);
        let tail = source.read(bytes.saturating_sub(TAIL_BYTES))?;
        let id = repository.hasher().update(&tail).finalize().to_hex();
        let file = &id[..FILE_DIGITS];
        if source.path.extension().is_some_and(|it| it == "sst") {
            if let Some(copy) = self.copies(file, bytes).next() {
                return Ok(copy);
            }
            (self.check_table)(source.path).map_err(RepositoryError::BadTable)?;
        }
        let hash = self.upload.unless_cancelled(source.hash(repository.hasher())).await?;
        if let Some(copy) = self.copies(file, bytes).find(|copy| copy.has_hash(hash)) {
            return Ok(copy);
        }
        // Replacing a damaged object repairs the older backups too.
        let mut object = Object { name: format!("{}-{hash}", &id[..ID_DIGITS]), bytes };
        match self.send(source, &object).await {
            // Not every request can be repeated, such as a completion whose response was lost.
            Err(error) if error.is_failed_request() => {
                // The store may refuse to replace an object. Not every client reports that as such.
                let is_refused = matches!(error, RepositoryError::Refused { .. });
                if is_refused || self.stored.0.contains_key(&object.name) {
                    let copy = hex::encode(random::<{ (ID_DIGITS - FILE_DIGITS) / 2 }>());
                    object.name = format!("{file}{copy}-{hash}");
                }
                self.send(source, &object).await?;
            }
            sent => sent?,
        }
        repository.location.make_private(&object.path(self.host));
        Ok(object)
    }

    /// Returns the stored objects with this id and length that are not known to be damaged.
    fn copies(&self, file: &str, bytes: u64) -> impl Iterator<Item = Object> {
        let stored_bytes = self.repository.stored_bytes(bytes);
        (self.stored.0.range(file.to_owned()..))
            .take_while(move |(name, _)| name.starts_with(file))
            .filter(move |(_, found)| found.size == stored_bytes)
            .filter(|(name, _)| !name.ends_with(MARKER) && !self.stored.is_marked(name))
            .map(move |(name, _)| Object { name: name.clone(), bytes })
    }

    async fn send(&self, source: &Source<'_>, object: &Object) -> Result<(), RepositoryError> {
        let (Repository { store, key, .. }, upload) = (self.repository, self.upload);
        let path = &object.path(self.host);
        let failed = self.repository.failed("write", path);
        let piece_at = |offset: u64| -> Result<Vec<u8>, RepositoryError> {
            let Some(key) = key else { return source.read(offset) };
            let (piece, total_bytes) = (offset / PIECE_BYTES, source.bytes);
            Ok(key.seal(Position { path, piece, total_bytes }, source.read(offset)?))
        };
        if source.bytes <= PIECE_BYTES {
            let content = piece_at(0)?;
            let put = async { store.put(path, upload.admit(content).await).await.map_err(&failed) };
            return upload.unless_cancelled(put).await.map(drop);
        }
        let begun = async { store.put_multipart(path).await.map_err(&failed) };
        let mut multipart = upload.unless_cancelled(begun).await?;
        let sent = upload.unless_cancelled(async {
            let pieces = stream::iter(source.offsets().map(piece_at));
            let pieces = pieces.and_then(async |piece| Ok(upload.admit(piece).await));
            let requests = pieces.map_ok(|piece| {
                let (request, failed) = (multipart.put_part(piece), &failed);
                async move { request.await.map_err(failed) }
            });
            requests.try_buffer_unordered(PIECES_AT_ONCE).try_collect::<()>().await?;
            multipart.complete().await.map(drop).map_err(&failed)
        });
        let sent = sent.await;
        if sent.is_err() {
            // If this fails too, the bucket's lifecycle rule removes the pieces.
            let _ = timeout(ABORT_MAX, multipart.abort()).await;
        }
        sent
    }
}

impl<'a> Source<'a> {
    fn open(path: &'a Path) -> Result<Self, RepositoryError> {
        let file = File::open(path).map_err(failed("read", path))?;
        let bytes = file.metadata().map_err(failed("read", path))?.len();
        Ok(Self { path, file, bytes })
    }

    fn offsets(&self) -> impl Iterator<Item = u64> + use<> {
        (0..self.bytes.div_ceil(PIECE_BYTES)).map(|piece| piece * PIECE_BYTES)
    }

    /// Reads the piece that begins at `offset`, and leaves room for its seal.
    fn read(&self, offset: u64) -> Result<Vec<u8>, RepositoryError> {
        let bytes = usize::try_from((self.bytes - offset).min(PIECE_BYTES));
        let bytes = bytes.expect("a piece fits in memory");
        let mut piece = vec![0; bytes + SEAL_BYTES];
        piece.truncate(bytes);
        self.file.read_exact_at(&mut piece, offset).map_err(failed("read", self.path))?;
        Ok(piece)
    }

    async fn hash(&self, mut hasher: blake3::Hasher) -> Result<blake3::Hash, RepositoryError> {
        for offset in self.offsets() {
            hasher.update(&self.read(offset)?);
            // A cancellation takes effect here.
            tokio::task::yield_now().await;
        }
        Ok(hasher.finalize())
    }
}
