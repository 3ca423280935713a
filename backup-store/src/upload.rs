//! Uploads the files of one node's part, except those that the repository already has.
//!
//! An SSTable is recognized by the hash of its last bytes. They hold its properties, with the
//! random id of the RocksDB session that wrote it and its number in that session. So a backup reads
//! only the end of an SSTable that is stored, and a reused file number does no harm.

use std::collections::BTreeMap;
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
use crate::error::{RepositoryError, failed};
use crate::objects::{ID_DIGITS, Object, PIECE_BYTES, PIECES_AT_ONCE, Repository};

/// The length of the end of an SSTable that identifies it. Its properties take about 2 KiB.
const TAIL_BYTES: u64 = 64 << 10;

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
    ///
    /// # Errors
    /// [`RepositoryError`]. The files that were stored stay, and a later upload skips them.
    pub fn upload(
        &self,
        host: Uuid,
        part: &Path,
        files: &[String],
        upload: &Upload,
    ) -> Result<Object, RepositoryError> {
        self.runtime.block_on(async {
            let stored = upload.unless_cancelled(self.objects_of(host)).await?;
            let mut index = Index { files: Vec::new() };
            for name in files {
                let path = part.join(name);
                let object = self.store_file(host, &Source::open(&path)?, &stored, upload).await?;
                fs::remove_file(&path).map_err(failed("remove", &path))?;
                upload.done_bytes.fetch_add(object.bytes, Ordering::Relaxed);
                index.files.push(StoredFile { path: name.clone(), object });
            }
            let content = serde_json::to_vec(&index).expect("encoding to memory cannot fail");
            let hash = blake3::hash(&content);
            let object = Object { name: name_of(hash, hash), bytes: content.len() as u64 };
            upload.unless_cancelled(self.put(&object.path(host), content, upload)).await?;
            Ok(object)
        })
    }

    async fn store_file(
        &self,
        host: Uuid,
        source: &Source<'_>,
        stored: &BTreeMap<String, u64>,
        upload: &Upload,
    ) -> Result<Object, RepositoryError> {
        let bytes = source.bytes;
        let id = blake3::hash(&source.read(bytes.saturating_sub(TAIL_BYTES))?);
        if source.path.extension().is_some_and(|it| it == "sst") {
            let id = &id.to_hex()[..ID_DIGITS];
            let mut same = stored.range(id.to_owned()..).take_while(|it| it.0.starts_with(id));
            if let Some((name, _)) = same.find(|(_, stored)| **stored == bytes) {
                return Ok(Object { name: name.clone(), bytes });
            }
        }
        let hash = upload.unless_cancelled(source.hash()).await?;
        let object = Object { name: name_of(id, hash), bytes };
        if stored.get(&object.name) != Some(&bytes) {
            let path = object.path(host);
            // The client does not retry everything, such as a completion whose response was lost.
            match self.send(source, &path, upload).await {
                Err(RepositoryError::Store { .. }) => self.send(source, &path, upload).await?,
                sent => sent?,
            }
        }
        Ok(object)
    }

    async fn send(
        &self,
        source: &Source<'_>,
        path: &object_store::path::Path,
        upload: &Upload,
    ) -> Result<(), RepositoryError> {
        if source.bytes <= PIECE_BYTES {
            return upload.unless_cancelled(self.put(path, source.read(0)?, upload)).await;
        }
        let failed = self.failed("write", path);
        let begun = async { self.store.put_multipart(path).await.map_err(&failed) };
        let mut multipart = upload.unless_cancelled(begun).await?;
        let sent = upload.unless_cancelled(async {
            let pieces = stream::iter(source.offsets().map(|offset| source.read(offset)));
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

    async fn put(
        &self,
        path: &object_store::path::Path,
        content: Vec<u8>,
        upload: &Upload,
    ) -> Result<(), RepositoryError> {
        let sent = self.store.put(path, upload.admit(content).await).await;
        sent.map(drop).map_err(self.failed("write", path))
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

    /// Reads the piece that begins at `offset`.
    fn read(&self, offset: u64) -> Result<Vec<u8>, RepositoryError> {
        let bytes = usize::try_from((self.bytes - offset).min(PIECE_BYTES));
        let mut piece = vec![0; bytes.expect("a piece fits in memory")];
        self.file.read_exact_at(&mut piece, offset).map_err(failed("read", self.path))?;
        Ok(piece)
    }

    async fn hash(&self) -> Result<blake3::Hash, RepositoryError> {
        let mut hasher = blake3::Hasher::new();
        for offset in self.offsets() {
            hasher.update(&self.read(offset)?);
            // A cancellation takes effect here.
            tokio::task::yield_now().await;
        }
        Ok(hasher.finalize())
    }
}

fn name_of(id: blake3::Hash, hash: blake3::Hash) -> String {
    format!("{}-{hash}", &id.to_hex()[..ID_DIGITS])
}
