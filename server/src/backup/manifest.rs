//! One node's part of a backup: its files, and the manifest that verifies them.
//!
//! ```text
//! DIR/node-HOST/MANIFEST    a line of JSON, then the BLAKE3 hash of that line in hexadecimal
//!               metadata    the cluster metadata in its stored form, without secrets
//!               batches     the cut of the batch log, see logged_rows; not in every part
//!               rows/       a copy of the store, see store/rocks/checkpoint
//! DIR/node-HOST.partial/    a part that is being written or was never finished
//! ```
//!
//! The manifest lists only the length of an `SSTable`: each of its blocks has a checksum, and
//! hashing it would mean reading all the data. All other files are small and are listed with their
//! digests.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Component, Path, PathBuf};

use api::NodeName;
use schema::{ClusterMetadata, DecodeError};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::store::os_cache;

/// The format version of the manifest.
const FORMAT: u32 = 1;

const MANIFEST: &str = "MANIFEST";
const METADATA: &str = "metadata";
const BATCHES: &str = "batches";

/// The subdirectory of a part that holds the copy of the store.
pub(super) const ROWS: &str = "rows";

/// The name of a part's directory is this prefix followed by the host id.
const PREFIX: &str = "node-";

/// The suffix of a part's directory until the part is finished.
const PARTIAL: &str = ".partial";

/// The maximum size of a file that is read into memory.
const SMALL_BYTES_MAX: u64 = 256 << 20;

/// Describes a part and lists its files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    /// A random id that all parts from one backup run share.
    pub(super) backup: Uuid,
    /// The name of the cluster.
    pub(super) cluster: String,
    /// The id of the cluster.
    pub(super) cluster_id: Uuid,
    /// The node that wrote this part.
    pub(super) node: NodeName,
    /// All members of the cluster. A complete backup has a part from each.
    pub(super) members: Vec<NodeName>,
    /// The time just before the copy was made, in microseconds since the Unix epoch.
    pub(super) taken_us: i64,
    /// The node's metadata epoch at that time.
    pub(super) epoch: u64,
    /// The minimum time for which the cluster keeps tombstones, in microseconds.
    pub(super) gc_age_us: i64,
    files: BTreeMap<String, FileMark>,
}

/// Only the format version of a manifest. It is parsed first, because other formats may have other
/// fields.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

/// The expected length and digest of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FileMark {
    bytes: u64,
    /// In hexadecimal; `None` for an `SSTable`.
    blake3: Option<String>,
}

/// The fields of a manifest that are known before the files are written.
#[derive(Clone)]
pub(super) struct ManifestHeader {
    pub(super) backup: Uuid,
    pub(super) node: NodeName,
    pub(super) members: Vec<NodeName>,
    pub(super) taken_us: i64,
    pub(super) epoch: u64,
    pub(super) gc_age_us: i64,
}

/// Why a part of a backup cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum PartError {
    #[error("cannot {doing} {}: {source}", path.display())]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
    /// The manifest is corrupt, or a file does not match its digest.
    #[error("{} is damaged", path.display())]
    Damaged { path: PathBuf },
    /// The metadata cannot be decoded, for example because a later release wrote it.
    #[error("{}: {source}", path.display())]
    Metadata { path: PathBuf, source: DecodeError },
    /// A later release wrote the manifest.
    #[error("{} has format {found}, this release reads {FORMAT}", path.display())]
    Newer { path: PathBuf, found: u32 },
    #[error("{} is missing: copy the whole folder", path.display())]
    Missing { path: PathBuf },
    /// A file's length differs from that in the manifest.
    #[error(
        "{} has {found} bytes instead of {wanted}: copy the whole folder again",
        path.display()
    )]
    Length {
        path: PathBuf,
        /// The actual length in bytes.
        found: u64,
        wanted: u64,
    },
}

pub(super) fn failed(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> PartError {
    let path = path.to_owned();
    move |source| PartError::Io { doing, path, source }
}

/// Returns the final and the temporary directory of a node's part.
pub(super) fn places(folder: &Path, host: &str) -> [PathBuf; 2] {
    ["", PARTIAL].map(|end| folder.join(format!("{PREFIX}{host}{end}")))
}

/// Whether `name` is the name of a finished or unfinished part of one of these nodes.
pub(super) fn is_part_of(name: &str, nodes: &[NodeName]) -> bool {
    host_in(name).is_some_and(|host| nodes.iter().any(|node| node.host == host))
}

/// Returns the host id in the name of a finished or unfinished part.
pub(super) fn host_in(name: &str) -> Option<&str> {
    name.strip_prefix(PREFIX).map(|rest| rest.strip_suffix(PARTIAL).unwrap_or(rest))
}

/// Whether the directory of a part may have an entry with this name. An interrupted checkpoint
/// leaves `rows.link` or `rows.tmp`.
pub(super) fn is_file_of_part(name: &OsStr) -> bool {
    [MANIFEST, METADATA, BATCHES, ROWS, "rows.link", "rows.tmp"].iter().any(|own| name == *own)
        || is_progress_file(name)
}

/// Whether an interrupted `starling restore` leaves a file with this name in its source directory.
pub(super) fn is_progress_file(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b"restored-")
        && Path::new(name).extension().is_some_and(|it| it == "json" || it == "new")
}

/// Returns the finished parts in `folder`, or `folder` itself if it is a part.
pub(super) fn parts_in(folder: &Path) -> Result<Vec<PathBuf>, PartError> {
    if folder.join(MANIFEST).exists() {
        return Ok(vec![folder.to_owned()]);
    }
    let mut parts = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed("read", folder))? {
        let path = entry.map_err(failed("read", folder))?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if name.starts_with(PREFIX) && !name.ends_with(PARTIAL) && path.is_dir() {
            parts.push(path);
        }
    }
    parts.sort();
    Ok(parts)
}

impl Manifest {
    /// Durably writes the metadata, the cut of the batch log and then the manifest into a part.
    /// Returns the part's size in bytes.
    pub(super) fn write(
        part: &Path,
        heading: ManifestHeader,
        metadata: &ClusterMetadata,
        batches: Option<&[u8]>,
    ) -> Result<u64, PartError> {
        write_synced(&part.join(METADATA), &metadata.without_secrets().encode())?;
        let mut files = BTreeMap::from([(METADATA.to_owned(), FileMark::of(part, METADATA)?)]);
        if let Some(batches) = batches {
            write_synced(&part.join(BATCHES), batches)?;
            files.insert(BATCHES.to_owned(), FileMark::of(part, BATCHES)?);
        }
        let rows = part.join(ROWS);
        for entry in fs::read_dir(&rows).map_err(failed("read", &rows))? {
            let name = entry.map_err(failed("read", &rows))?.file_name();
            let name = format!("{ROWS}/{}", name.to_string_lossy());
            files.insert(name.clone(), FileMark::of(part, &name)?);
        }
        let ManifestHeader { backup, node, members, taken_us, epoch, gc_age_us } = heading;
        let manifest = Self {
            format: FORMAT,
            backup,
            cluster: metadata.name.clone(),
            cluster_id: metadata.cluster_id,
            node,
            members,
            taken_us,
            epoch,
            gc_age_us,
            files,
        };
        let line = serde_json::to_string(&manifest).expect("encoding to memory cannot fail");
        let text = format!("{line}\n{}\n", blake3::hash(line.as_bytes()));
        write_synced(&part.join(MANIFEST), text.as_bytes())?;
        for folder in [&rows, part] {
            File::open(folder).and_then(|it| it.sync_all()).map_err(failed("sync", folder))?;
        }
        Ok(manifest.bytes())
    }

    /// The total size of the part's files.
    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.bytes).sum()
    }

    /// Returns the path within the part and the size of each file, including the manifest.
    pub(super) fn all_files(&self, part: &Path) -> Result<Vec<(String, u64)>, PartError> {
        let own = (MANIFEST.to_owned(), FileMark::of(part, MANIFEST)?.bytes);
        Ok(self.files.iter().map(|(name, file)| (name.clone(), file.bytes)).chain([own]).collect())
    }

    /// Reads the cut of the batch log, if the part has one.
    pub(super) fn read_batches(&self, part: &Path) -> Result<Option<Vec<u8>>, PartError> {
        self.files.contains_key(BATCHES).then(|| read_small(&part.join(BATCHES))).transpose()
    }

    /// Reads a part's manifest and verifies the files against it. Also returns the cluster
    /// metadata.
    ///
    /// # Errors
    /// [`PartError`] if a file is missing or has changed.
    pub(super) fn read(part: &Path) -> Result<(Self, ClusterMetadata), PartError> {
        Self::read_with(part, true)
    }

    /// Like [`Self::read`]. Unless `has_tables` is set, the `SSTables` need not be there.
    pub(super) fn read_with(
        part: &Path,
        has_tables: bool,
    ) -> Result<(Self, ClusterMetadata), PartError> {
        let manifest = Self::read_unverified(part)?;
        let mut files =
            manifest.files.iter().filter(|(_, mark)| has_tables || mark.blake3.is_some());
        files.try_for_each(|(name, mark)| mark.check(part, name))?;
        let path = part.join(METADATA);
        let metadata = ClusterMetadata::decode(&read_small(&path)?);
        Ok((manifest, metadata.map_err(|source| PartError::Metadata { path, source })?))
    }

    /// Reads a part's manifest without looking at the files that it lists.
    pub(super) fn read_unverified(part: &Path) -> Result<Self, PartError> {
        let path = part.join(MANIFEST);
        let damaged = || PartError::Damaged { path: path.clone() };
        let text = String::from_utf8(read_small(&path)?).map_err(|_| damaged())?;
        let (line, digest) = text.split_once('\n').ok_or_else(damaged)?;
        if format!("{}\n", blake3::hash(line.as_bytes())) != digest {
            return Err(damaged());
        }
        let Format { format } = serde_json::from_str(line).map_err(|_| damaged())?;
        if format != FORMAT {
            return Err(PartError::Newer { path, found: format });
        }
        let manifest: Self = serde_json::from_str(line).map_err(|_| damaged())?;
        let mut steps = manifest.files.keys().flat_map(|name| Path::new(name).components());
        let stays_in_part = steps.all(|step| matches!(step, Component::Normal(_)));
        if stays_in_part { Ok(manifest) } else { Err(damaged()) }
    }
}

impl FileMark {
    fn of(part: &Path, name: &str) -> Result<Self, PartError> {
        let path = part.join(name);
        let bytes = fs::metadata(&path).map_err(failed("read", &path))?.len();
        let is_table = path.extension().is_some_and(|found| found == "sst");
        let blake3 = if is_table { None } else { Some(digest(&path)?) };
        Ok(Self { bytes, blake3 })
    }

    fn check(&self, part: &Path, name: &str) -> Result<(), PartError> {
        let path = part.join(name);
        let found = match fs::metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(PartError::Missing { path });
            }
            found => found.map_err(failed("read", &path))?.len(),
        };
        if found != self.bytes {
            return Err(PartError::Length { path, found, wanted: self.bytes });
        }
        match &self.blake3 {
            Some(wanted) if digest(&path)? != *wanted => Err(PartError::Damaged { path }),
            _ => Ok(()),
        }
    }
}

fn digest(path: &Path) -> Result<String, PartError> {
    os_cache::evict(path);
    let mut hasher = blake3::Hasher::new();
    let read = File::open(path).and_then(|mut file| io::copy(&mut file, &mut hasher));
    read.map_err(failed("read", path))?;
    Ok(hasher.finalize().to_string())
}

fn read_small(path: &Path) -> Result<Vec<u8>, PartError> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(PartError::Missing { path: path.to_owned() });
        }
        found if found.as_ref().is_ok_and(|found| found.len() > SMALL_BYTES_MAX) => {
            return Err(PartError::Damaged { path: path.to_owned() });
        }
        _ => {}
    }
    os_cache::evict(path);
    fs::read(path).map_err(failed("read", path))
}

fn write_synced(path: &Path, content: &[u8]) -> Result<(), PartError> {
    let written = File::create_new(path).and_then(|mut file| {
        file.write_all(content)?;
        file.sync_all()
    });
    written.map_err(failed("write", path))
}
