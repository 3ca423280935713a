//! The connection to a repository, and the naming and listing of its objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};
use uuid::Uuid;

use crate::cipher::{EncryptionKey, SEAL_BYTES};
use crate::deletion::is_refusal;
use crate::error::RepositoryError;
use crate::location::Location;
use crate::settings::Settings;

/// How long a request is retried while the store fails or throttles.
const PATIENCE: Duration = Duration::from_mins(1);

/// The same for the first request of a command, so that a wrong endpoint is reported soon.
const FIRST_PATIENCE: Duration = Duration::from_secs(5);

/// The prefixes of the three kinds of object.
pub(crate) const NODES: &str = "nodes";
pub(crate) const BACKUPS: &str = "backups";
pub(crate) const LOCKS: &str = "locks";

/// The object with the wrapped key.
pub(crate) const KEY: &str = "key";

/// The name of a [marker](crate::damage) is that of the damaged object with this suffix.
pub(crate) const MARKER: &str = ".damaged";

/// The size of one request that transfers a piece of a file. S3 accepts 10 000 pieces per object.
pub(crate) const PIECE_BYTES: u64 = 8 << 20;

/// The number of pieces of a file that are transferred at a time.
pub(crate) const PIECES_AT_ONCE: usize = 3;

/// The hexadecimal digits of the id and of the hash in the name of an object.
pub(crate) const ID_DIGITS: usize = 32;
const HASH_DIGITS: usize = 64;

/// A connection to a repository.
#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) location: Location,
    settings: Settings,
    /// How long a failed request, or a failed key of a bulk deletion, is retried.
    pub(crate) patience: Duration,
    pub(crate) key: Option<EncryptionKey>,
    /// Its one thread serves the connections and renews the locks.
    pub(crate) runtime: Arc<Runtime>,
}

/// An immutable object of one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Object {
    /// An id that can be computed without reading all content, a dash, and the content's hash.
    pub name: String,
    /// The length of the content.
    pub bytes: u64,
}

/// The objects of one node and their markers, by name.
pub(crate) struct NodeObjects(pub(crate) BTreeMap<String, ObjectMeta>);

impl NodeObjects {
    pub(crate) fn is_marked(&self, name: &str) -> bool {
        self.0.contains_key(&format!("{name}{MARKER}"))
    }
}

impl Object {
    pub(crate) fn path(&self, host: Uuid) -> Path {
        Path::from_iter([NODES, &host.to_string(), &self.name])
    }

    pub(crate) fn marker(&self, host: Uuid) -> Path {
        Path::from_iter([NODES, &host.to_string(), &format!("{}{MARKER}", self.name)])
    }

    pub(crate) fn has_hash(&self, hash: blake3::Hash) -> bool {
        self.name.split_once('-').is_some_and(|(_, own)| own == hash.to_hex().as_str())
    }
}

impl Repository {
    /// Creates a client, without sending a request.
    ///
    /// # Errors
    /// [`RepositoryError::Store`] if the settings are invalid or the directory is missing.
    pub fn new(location: Location, settings: Settings) -> Result<Self, RepositoryError> {
        Self::with_patience(location, settings, PATIENCE)
    }

    /// Like [`Self::new`], and checks that the store accepts the settings and has the bucket. Call
    /// [`Self::unlock`] next.
    ///
    /// # Errors
    /// [`RepositoryError::Store`].
    pub fn connect(location: Location, settings: Settings) -> Result<Self, RepositoryError> {
        let first = Self::with_patience(location.clone(), settings.clone(), FIRST_PATIENCE)?;
        first.runtime.block_on(first.list(&LOCKS.into()))?;
        Self::new(location, settings)
    }

    fn with_patience(
        location: Location,
        settings: Settings,
        patience: Duration,
    ) -> Result<Self, RepositoryError> {
        let failed = |error: &dyn std::error::Error| RepositoryError::Store {
            doing: "open",
            object: location.to_string(),
            why: settings.describe(error),
        };
        let store = location.client(&settings, patience).map_err(|error| failed(&error))?;
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).thread_name("repository").enable_all().build();
        let runtime = runtime.map_err(|error| failed(&error))?;
        Ok(Self { store, location, settings, patience, key: None, runtime: Arc::new(runtime) })
    }

    /// Sets the repository's own key, which a command has unwrapped.
    #[must_use]
    pub fn with_key(self, key: Option<EncryptionKey>) -> Self {
        Self { key, ..self }
    }

    /// The repository's own key, which a command passes to the nodes.
    pub fn key(&self) -> Option<&EncryptionKey> {
        self.key.as_ref()
    }

    /// The hash for names. It is keyed in an encrypted repository, so a name confirms no guess.
    pub(crate) fn hasher(&self) -> blake3::Hasher {
        self.key.as_ref().map_or_else(blake3::Hasher::new, EncryptionKey::hasher)
    }

    /// The length in the store of a content of this length. An empty content has one piece.
    pub(crate) fn stored_bytes(&self, bytes: u64) -> u64 {
        let seals = if self.key.is_some() { bytes.div_ceil(PIECE_BYTES).max(1) } else { 0 };
        bytes.saturating_add(seals * SEAL_BYTES as u64)
    }

    /// The URL of the repository.
    pub fn location(&self) -> &Location {
        &self.location
    }

    /// Returns the settings that a command passes to the nodes, if it has a fixed key.
    pub fn settings_for_nodes(&self) -> Option<Settings> {
        self.settings.for_nodes(&self.location)
    }

    pub(crate) fn url_of(&self, path: &Path) -> String {
        format!("{}/{path}", self.location)
    }

    /// Converts an error of the store. Only a read reports an object as missing: for other
    /// requests, "not found" refers to the bucket or the upload.
    pub(crate) fn failed(
        &self,
        doing: &'static str,
        path: &Path,
    ) -> impl Fn(object_store::Error) -> RepositoryError {
        move |error| match error {
            object_store::Error::NotFound { .. } if doing == "read" => {
                RepositoryError::Missing(self.url_of(path))
            }
            error => {
                let (object, why) = (self.url_of(path), self.settings.describe(&error));
                if is_refusal(&error) {
                    RepositoryError::Refused { doing, object, why }
                } else {
                    RepositoryError::Store { doing, object, why }
                }
            }
        }
    }

    /// Lists the objects directly under a prefix, by name.
    pub(crate) async fn list(
        &self,
        prefix: &Path,
    ) -> Result<BTreeMap<String, ObjectMeta>, RepositoryError> {
        let listed = self.store.list_with_delimiter(Some(prefix)).await;
        let objects = listed.map_err(self.failed("list", prefix))?.objects.into_iter();
        Ok(objects.filter_map(|it| Some((it.location.filename()?.to_owned(), it))).collect())
    }

    /// Lists the objects of a node. Other files are ignored.
    pub(crate) async fn objects_of(&self, host: Uuid) -> Result<NodeObjects, RepositoryError> {
        let mut listed = self.list(&Path::from_iter([NODES, &host.to_string()])).await?;
        listed.retain(|name, _| is_object(name.strip_suffix(MARKER).unwrap_or(name)));
        Ok(NodeObjects(listed))
    }
}

fn is_object(name: &str) -> bool {
    let is_hex =
        |text: &str, digits| text.len() == digits && text.bytes().all(|it| it.is_ascii_hexdigit());
    name.split_once('-')
        .is_some_and(|(id, hash)| is_hex(id, ID_DIGITS) && is_hex(hash, HASH_DIGITS))
}
