//! The stored form of the small objects that are read as a whole: records and the wrapped key.
//!
//! A document is a line of JSON with a format version, and then the BLAKE3 hash of that line in
//! hexadecimal. The hash needs no key, so damage can be told from a wrong key.

use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::RepositoryError;
use crate::objects::Repository;

/// The maximum size of a document or an index. An index has 150 bytes per file.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 256 << 20;

/// A document whose hash is right.
pub(crate) struct Document {
    pub(crate) format: u32,
    pub(crate) url: String,
    line: String,
}

/// With `()`, this has only the version, which all formats have.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    #[serde(flatten)]
    content: T,
}

impl Document {
    pub(crate) fn encode(format: u32, content: &impl Serialize) -> String {
        let line = serde_json::to_string(&Versioned { format, content });
        let line = line.expect("encoding to memory cannot fail");
        format!("{line}\n{}\n", blake3::hash(line.as_bytes()))
    }

    pub(crate) fn content<T: DeserializeOwned>(&self) -> Result<T, RepositoryError> {
        serde_json::from_str(&self.line).map_err(|_| RepositoryError::Damaged(self.url.clone()))
    }

    fn decode(stored: &[u8], url: &str) -> Option<Self> {
        let (line, hash) = str::from_utf8(stored).ok()?.split_once('\n')?;
        let format = serde_json::from_str::<Versioned<()>>(line).ok()?.format;
        let is_intact = hash == format!("{}\n", blake3::hash(line.as_bytes()));
        is_intact.then(|| Self { format, url: url.to_owned(), line: line.to_owned() })
    }
}

impl Repository {
    pub(crate) async fn document(&self, path: &Path) -> Result<Document, RepositoryError> {
        let (failed, url) = (self.failed("read", path), self.url_of(path));
        let response = self.store.get(path).await.map_err(&failed)?;
        if response.meta.size > DOCUMENT_BYTES_MAX {
            return Err(RepositoryError::Damaged(url));
        }
        let stored = response.bytes().await.map_err(&failed)?;
        Document::decode(&stored, &url).ok_or(RepositoryError::Damaged(url))
    }
}
