//! The part of one node: its files, and the list that says whether they are whole.
//!
//! ```text
//! DIR/node-HOST/MANIFEST    a line of JSON, and the BLAKE3 of that line in hexadecimal digits
//!               metadata    the cluster's, in the form in which nodes store it, without its secrets
//!               rows/       a copy of the store, see store/rocks/checkpoint
//! DIR/node-HOST.partial/    one that is being made, or never was finished
//! ```
//!
//! Table files are listed with their lengths: each of their blocks has a checksum, and hashing all of them
//! would take as long as reading everything. All other files are small and listed with their digests.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use schema::{ClusterMetadata, DecodeError};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The form of the list, and the only one so far.
const FORMAT: u32 = 1;

const MANIFEST: &str = "MANIFEST";
const METADATA: &str = "metadata";

/// The copy of the store within the folder of a part.
pub(super) const ROWS: &str = "rows";

/// What the folders of parts are called, before the host id.
const PREFIX: &str = "node-";

/// What stands behind it until the part is finished.
const PARTIAL: &str = ".partial";

/// No list of files is longer, and no metadata.
const SMALL_BYTES_MAX: u64 = 256 << 20;

/// A node, as backups name it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeName {
    /// Its host id.
    pub host: String,
    /// Where other nodes reached it.
    pub address: String,
}

/// What is said of a part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    /// Drawn for each run of a backup: the parts that it makes have the same.
    pub(super) backup: Uuid,
    /// The name of the cluster.
    pub(super) cluster: String,
    /// The id of the cluster.
    pub(super) cluster_id: Uuid,
    /// Whose part it is.
    pub(super) node: NodeName,
    /// All members of the cluster: a whole backup has a part of each.
    pub(super) members: Vec<NodeName>,
    /// Before the copy was made, in microseconds since the Unix epoch.
    pub(super) taken_us: i64,
    /// The epoch of the metadata that the node knew by then.
    pub(super) epoch: u64,
    /// How long the cluster keeps tombstones at least, in microseconds.
    pub(super) gc_age_us: i64,
    files: BTreeMap<String, FileMark>,
}

/// In which form it is said: other forms may say other things.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

/// What a file has to be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FileMark {
    bytes: u64,
    /// In hexadecimal digits; none of a table file.
    blake3: Option<String>,
}

/// What a part is of, before its files are known.
pub(super) struct Heading {
    pub(super) backup: Uuid,
    pub(super) node: NodeName,
    pub(super) members: Vec<NodeName>,
    pub(super) taken_us: i64,
    pub(super) epoch: u64,
    pub(super) gc_age_us: i64,
}

/// Why a folder is no part of a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PartError {
    /// The operating system refused.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// What was tried.
        doing: &'static str,
        /// With what.
        path: PathBuf,
        /// Its own words.
        source: io::Error,
    },
    /// The list of files, or the metadata, is not what was written.
    #[error("{} is damaged", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// The metadata cannot be read, as those of a later release.
    #[error("{}: {source}", path.display())]
    Metadata {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        source: DecodeError,
    },
    /// A later release wrote it.
    #[error("{} has format {found}, this release reads {FORMAT}", path.display())]
    Newer {
        /// The list of files.
        path: PathBuf,
        /// Its form.
        found: u32,
    },
    /// A file is missing.
    #[error("{} is missing: copy the whole folder", path.display())]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// A file has another length.
    #[error("{} has {found} bytes, and had {wanted}: copy the whole folder again", path.display())]
    Length {
        /// The file.
        path: PathBuf,
        /// How many bytes it has.
        found: u64,
        /// How many it had.
        wanted: u64,
    },
}

pub(super) fn failed(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> PartError {
    let path = path.to_owned();
    move |source| PartError::Io { doing, path, source }
}

/// The folder of a node's part, and that in which it is made.
pub(super) fn places(folder: &Path, host: &str) -> [PathBuf; 2] {
    ["", PARTIAL].map(|end| folder.join(format!("{PREFIX}{host}{end}")))
}

/// Whether a name is that of a part, finished or not, of one of these nodes.
pub(super) fn is_part_of(name: &str, nodes: &[NodeName]) -> bool {
    let host = name.strip_prefix(PREFIX).map(|rest| rest.strip_suffix(PARTIAL).unwrap_or(rest));
    host.is_some_and(|host| nodes.iter().any(|node| node.host == host))
}

/// The finished parts that a folder holds, or is.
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
    /// Writes the metadata into the folder of a part, then the list of all its files, durably.
    pub(super) fn write(
        part: &Path,
        heading: Heading,
        metadata: &ClusterMetadata,
    ) -> Result<u64, PartError> {
        write_synced(&part.join(METADATA), &metadata.without_secrets().encode())?;
        let mut files = BTreeMap::from([(METADATA.to_owned(), FileMark::of(part, METADATA)?)]);
        let rows = part.join(ROWS);
        for entry in fs::read_dir(&rows).map_err(failed("read", &rows))? {
            let name = entry.map_err(failed("read", &rows))?.file_name();
            let name = format!("{ROWS}/{}", name.to_string_lossy());
            files.insert(name.clone(), FileMark::of(part, &name)?);
        }
        let Heading { backup, node, members, taken_us, epoch, gc_age_us } = heading;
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
        let line = serde_json::to_string(&manifest).expect("a value in memory can be written");
        let text = format!("{line}\n{}\n", blake3::hash(line.as_bytes()));
        write_synced(&part.join(MANIFEST), text.as_bytes())?;
        for folder in [&rows, part] {
            File::open(folder).and_then(|it| it.sync_all()).map_err(failed("sync", folder))?;
        }
        Ok(manifest.bytes())
    }

    /// How many bytes the files of the part have.
    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.bytes).sum()
    }

    /// Reads the list of a part, and holds its files against it; with the metadata of the cluster.
    ///
    /// # Errors
    /// [`PartError`] where anything is not as it was written.
    pub(super) fn read(part: &Path) -> Result<(Self, ClusterMetadata), PartError> {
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
        manifest.files.iter().try_for_each(|(name, mark)| mark.check(part, name))?;
        let path = part.join(METADATA);
        let metadata = ClusterMetadata::decode(&read_small(&path)?);
        Ok((manifest, metadata.map_err(|source| PartError::Metadata { path, source })?))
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
    fs::read(path).map_err(failed("read", path))
}

fn write_synced(path: &Path, content: &[u8]) -> Result<(), PartError> {
    let written = File::create_new(path).and_then(|mut file| {
        file.write_all(content)?;
        file.sync_all()
    });
    written.map_err(failed("write", path))
}
