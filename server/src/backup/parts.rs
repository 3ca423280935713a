//! Reads the parts of a backup side by side and merges their rows (a k-way merge).
//!
//! ```text
//! node A   k1 k2 k3 … k9 |more        one page is read from each part, from the same start key;
//! node B   k1    k3 … k7 |more        up to the last key that all pages cover (k7), each key is
//! node C      k2      k8 k9 end       returned once, with the merge of all its copies
//! ```
//!
//! Most rows are in several parts, and the copies are usually equal. Rows that a node held as a
//! stand-in are treated like all others. Hints are skipped, because the target cluster has
//! different replicas. The rows of logged batches are merged in like those of one more part.
//!
//! Invariant: unreadable data is an error that names the part, never a missing row.

mod until;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::NodeName;
use bytes::Bytes;
use repair::cells::{Kind, Row, kind_of, merge_counted};
use repair::version::{Actor, Siblings, rename_legacy_serial};
use repair::{is_sound, renumber};
use schema::{ClusterMetadata, ColumnIds, KeyRange, Table};

use self::until::ReplayedRows;
use super::logged_rows::LoggedRows;
use super::manifest::{Manifest, PartError, ROWS, parts_in};
use super::replay::ReplayError;
use crate::store::engine::{EngineError, Family};
use crate::store::rocks::{CheckpointReader, FetchTable};

pub use until::PointInTime;

/// The bounds of the bytes that are read from each part at a time. A page becomes a file on each of
/// its replicas, so the pages of a large table are large.
const PAGE_BYTES: (usize, usize) = (1 << 20, 16 << 20);

/// The limit of the pages of all parts together, within those bounds.
const PAGES_BYTES_MAX: usize = 48 << 20;

/// Within those bounds, a table has about this many pages, so that its progress is visible.
const PAGES_MIN: u64 = 32;

/// The length of the key prefix with the table id and table epoch, which a restore replaces.
pub(super) const TABLE_BYTES: usize = 8;

/// Why a set of directories is not a usable backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum PartsError {
    #[error(transparent)]
    Part(#[from] PartError),
    /// A file of a part is missing, or does not match the manifest.
    #[error("{source}")]
    File { part: PathBuf, source: PartError },
    #[error("all parts of the backup are damaged: restore another backup")]
    AllDamaged,
    #[error("{} contains no backup part", folder.display())]
    None { folder: PathBuf },
    #[error("{} and {} are from different clusters", one.display(), other.display())]
    Clusters { one: PathBuf, other: PathBuf },
    #[error("{} and {} are from the same node: omit the older one", one.display(), other.display())]
    Twice { one: PathBuf, other: PathBuf },
    #[error(
        "missing backup part of {}: copy it from that machine, or use --accept-missing to \
         restore without the writes that no other node had",
        nodes.join(", ")
    )]
    Missing { nodes: Vec<String> },
    /// The copies are so far apart that rows deleted and purged between them would reappear.
    #[error(
        "the parts were made {hours} hours apart, so rows deleted in between may reappear: use \
         parts from a single backup"
    )]
    Apart { hours: i64 },
    #[error(
        "the parts were made more than half of the gc_grace_seconds of {table} apart, so rows \
         deleted in between may reappear: omit the older parts and use --accept-missing"
    )]
    TableApart { table: String },
    /// Ring partitions moved during the backup, so rows may be missing from all parts.
    #[error(
        "partitions moved between nodes while the parts were made, so rows may be missing: take \
         another backup"
    )]
    Moved,
    #[error("{}: {source}", part.display())]
    Store { part: PathBuf, source: EngineError },
    #[error(
        "cannot read the batch log of {}: {why}. Copy the part again, or use --accept-missing to \
         restore without the logged batches that no other node had",
        part.display()
    )]
    BatchLog { part: PathBuf, why: String },
    #[error("{} has a damaged row in {table}", part.display())]
    Row { part: PathBuf, table: String },
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

impl PartsError {
    /// Returns the part whose damage is the cause. The other parts may be intact.
    pub fn damaged_part(&self) -> Option<&Path> {
        use EngineError::{Corrupt, Unfetched};
        match self {
            Self::File { part, .. }
            | Self::Row { part, .. }
            | Self::Store { part, source: Corrupt { .. } | Unfetched { is_damaged: true, .. } } => {
                Some(part)
            }
            _ => None,
        }
    }

    fn of_part(part: &Path, source: PartError) -> Self {
        let is_damage = match &source {
            PartError::Damaged { .. } | PartError::Missing { .. } | PartError::Length { .. } => {
                true
            }
            PartError::Io { source, .. } => source.kind() == ErrorKind::NotFound,
            _ => false,
        };
        if is_damage { Self::File { part: part.to_owned(), source } } else { source.into() }
    }
}

/// The parts of a backup.
pub struct BackupParts {
    opened: Vec<Part>,
    logged: LoggedRows,
    replayed: Option<ReplayedRows>,
    metadata: ClusterMetadata,
    /// Whether these are the parts of all nodes from one attempt, each with its retained writes.
    is_one_cut: bool,
}

/// An opened part.
pub(super) struct Part {
    pub(super) folder: PathBuf,
    pub(super) manifest: Manifest,
    pub(super) rows: CheckpointReader,
}

/// A page of a table's rows, in key order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupPage {
    /// Each row's key without the table id and table epoch, and its stored value.
    pub rows: Vec<(Bytes, Bytes)>,
    /// The start of the next page, or `None` if this is the last.
    pub rest: Option<Bytes>,
}

impl BackupParts {
    /// Opens the parts in these directories. A directory may also be a part itself. With
    /// `accepts_missing`, the parts of some nodes may be missing, and batch logs may be unreadable.
    ///
    /// # Errors
    /// [`PartsError`] if a part is incomplete or the parts do not belong together.
    pub fn open(folders: &[PathBuf], accepts_missing: bool) -> Result<Self, PartsError> {
        Self::open_with(folders, &[], accepts_missing, None)
    }

    /// Like [`Self::open`], without the parts in `left_out`. With `fetch`, the parts have no
    /// `SSTables`, and reads fetch them. Each is fetched once if the tables are read in the order of
    /// their ids.
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn open_with(
        folders: &[PathBuf],
        left_out: &[PathBuf],
        accepts_missing: bool,
        fetch: Option<&FetchTable>,
    ) -> Result<Self, PartsError> {
        let mut found = BTreeSet::new();
        for folder in folders {
            let parts = parts_in(folder)?;
            if parts.is_empty() {
                return Err(PartsError::None { folder: folder.clone() });
            }
            found.extend(parts.into_iter().filter(|part| !left_out.contains(part)));
        }
        if found.is_empty() {
            return Err(PartsError::AllDamaged);
        }
        let read = |folder: PathBuf| {
            let (manifest, metadata) = Manifest::read_with(&folder, fetch.is_none())
                .map_err(|error| PartsError::of_part(&folder, error))?;
            Ok((folder, manifest, metadata))
        };
        let read = found.into_iter().map(read).collect::<Result<Vec<_>, PartsError>>()?;
        belong_together(read.iter().map(|(folder, manifest, _)| (folder.as_path(), manifest)))?;
        let manifests: Vec<_> = read.iter().map(|(_, manifest, _)| manifest).collect();
        let mut is_one_cut = manifests.iter().all(|other| other.backup == manifests[0].backup);
        match refuse_missing(&manifests) {
            Err(_) if accepts_missing => is_one_cut = false,
            complete => complete?,
        }
        let newest = read.iter().map(|(_, _, metadata)| metadata).max_by_key(|it| it.epoch);
        let metadata = newest.expect("there is a part").clone();
        if read.iter().any(|(_, manifest, _)| metadata.has_moved_since(manifest.epoch)) {
            return Err(PartsError::Moved);
        }
        let open = |(folder, manifest, _): (PathBuf, Manifest, _)| {
            let rows = match fetch {
                Some(fetch) => CheckpointReader::fetching(&folder.join(ROWS), Arc::clone(fetch)),
                None => CheckpointReader::open(&folder.join(ROWS)),
            };
            let rows = rows.map_err(|source| PartsError::Store { part: folder.clone(), source })?;
            Ok(Part { folder, manifest, rows })
        };
        let parts = read.into_iter().map(open).collect::<Result<Vec<_>, PartsError>>()?;
        let mut logged = LoggedRows::default();
        for part in &parts {
            match logged.add_part(part, &metadata.waits) {
                Err(PartsError::BatchLog { .. }) if accepts_missing => is_one_cut = false,
                added => added?,
            }
        }
        Ok(Self { opened: parts, logged, replayed: None, metadata, is_one_cut })
    }

    /// Whether these parts may hold only a part of a transaction in a keyspace.
    pub fn may_split_transactions(&self, keyspace: &str) -> bool {
        !self.is_one_cut && self.metadata.decision_groups.has(keyspace)
    }

    /// The cluster metadata at the time of the backup.
    pub fn metadata(&self) -> &ClusterMetadata {
        &self.metadata
    }

    /// Like [`Self::metadata`], with the password hashes of the roles.
    ///
    /// # Errors
    /// [`PartsError`] if the metadata in a copy of a store cannot be read.
    pub fn metadata_with_passwords(&self) -> Result<ClusterMetadata, PartsError> {
        super::roles::with_passwords(&self.metadata, &self.opened)
    }

    /// When the first copy was made, in microseconds since the Unix epoch.
    pub fn taken_us(&self) -> i64 {
        self.opened.iter().map(|part| part.manifest.taken_us).min().unwrap_or(0)
    }

    /// Identifies the backup, also if some of its parts are left out.
    pub fn origin(&self) -> String {
        let runs = self.opened.iter().map(|part| part.manifest.backup.to_string());
        Vec::from_iter(runs.collect::<BTreeSet<_>>()).join(" ")
    }

    /// A hash that identifies this set of parts.
    pub fn name(&self) -> String {
        let part = |part: &Part| format!("{}/{}", part.manifest.backup, part.manifest.node.host);
        let mut parts: Vec<_> = self.opened.iter().map(part).collect();
        // A restore must start over if it began without some of the batches.
        let batches = self.logged.batch_count();
        parts.extend((batches > 0).then(|| batches.to_string()));
        parts.extend(self.replayed.as_ref().map(|replayed| replayed.name.clone()));
        blake3::hash(parts.join(" ").as_bytes()).to_string()
    }

    /// Returns the next rows of a table. `from` is the previous [`BackupPage::rest`], or `None` for the
    /// first page. With `new_ids`, the columns are renumbered for another table. `lives_on` tells
    /// whether the target is the table epoch that was backed up.
    ///
    /// # Errors
    /// [`PartsError::Store`] or [`PartsError::Row`] if data cannot be read.
    pub fn page(
        &self,
        table: &Table,
        from: Option<&[u8]>,
        new_ids: Option<&ColumnIds>,
        lives_on: bool,
    ) -> Result<BackupPage, PartsError> {
        let last_us = self.opened.iter().map(|part| part.manifest.taken_us).max().unwrap_or(0);
        let wait = self.metadata.waits.of(table.id);
        let all = table.table_epoch().range();
        let start = [&all.start()[..], from.unwrap_or_default()].concat();
        let range = all.within(&KeyRange::from(start));
        let stored = self.opened.iter().map(|part| part.rows.bytes_of(&all)).max().unwrap_or(0);
        let page_bytes = usize::try_from(stored / PAGES_MIN).unwrap_or(usize::MAX);
        let page_bytes =
            page_bytes.min(PAGES_BYTES_MAX / self.opened.len()).clamp(PAGE_BYTES.0, PAGE_BYTES.1);
        let mut pages = Vec::new();
        for (at, part) in self.opened.iter().enumerate() {
            let page = part.rows.page(Family::Rows, &range, page_bytes);
            let failed = |source| PartsError::Store { part: part.folder.clone(), source };
            pages.push((at, page.map_err(failed)?));
        }
        // Logged and replayed rows were verified when they were read, so no error has their index.
        pages.push((0, self.logged.page(&range, page_bytes)));
        if let Some(replayed) = &self.replayed {
            pages.push((0, replayed.page(&range, page_bytes)?));
        }
        // The copies of each key, each with the index of its part.
        let mut copies: BTreeMap<Bytes, Vec<(usize, Bytes)>> = BTreeMap::new();
        let mut horizon: Option<Bytes> = None;
        for (at, (rows, has_more)) in pages {
            if let Some((last, _)) = rows.last()
                && has_more
            {
                horizon = Some(horizon.map_or(last.clone(), |known| known.min(last.clone())));
            }
            for (key, row) in rows {
                copies.entry(key).or_default().push((at, row));
            }
        }
        if !copies.is_empty() && wait.is_stale(self.taken_us(), last_us, Duration::MAX) {
            return Err(PartsError::TableApart { table: table.full_name() });
        }
        let rest = horizon.map(|last| range.after(&last).start().clone());
        if let Some(rest) = &rest {
            // Parts whose pages ended earlier may have more copies of the later keys.
            copies.split_off(rest);
        }
        let source = Actor::serial(self.metadata.cluster_id, table.id.0, table.epoch);
        let form = TargetForm::new((!lives_on).then_some(source), new_ids);
        let merged = |(key, copies): (Bytes, Vec<(usize, Bytes)>)| {
            let row = merged(&copies).and_then(|row| form.apply(row).ok_or(copies[0].0));
            let row = row.map_err(|at| PartsError::Row {
                part: self.opened[at].folder.clone(),
                table: table.full_name(),
            })?;
            Ok((key.slice(TABLE_BYTES..), row))
        };
        let mut rows: Vec<_> = copies.into_iter().map(merged).collect::<Result<_, PartsError>>()?;
        rows.retain(|(_, row)| !form.is_unwritten(row));
        Ok(BackupPage { rows, rest: rest.map(|rest| rest.slice(TABLE_BYTES..)) })
    }
}

/// Converts stored rows for the target table of a restore.
pub(super) struct TargetForm<'a> {
    /// The actor of the source's conditional writes, if the target is another table epoch.
    source: Option<Actor>,
    new_ids: Option<&'a ColumnIds>,
    unwritten: Bytes,
}

impl<'a> TargetForm<'a> {
    pub(super) fn new(source: Option<Actor>, new_ids: Option<&'a ColumnIds>) -> Self {
        Self { source, new_ids, unwritten: Row::default().encode().into() }
    }

    /// Returns `None` if the row is damaged.
    pub(super) fn apply(&self, mut row: Bytes) -> Option<Bytes> {
        if let Some(source) = self.source.filter(|_| kind_of(&row) == Some(Kind::Siblings)) {
            row = rename_legacy_serial(row, source).ok()?;
        }
        match self.new_ids {
            Some(new_ids) => renumber(&row, new_ids),
            None => Some(row),
        }
    }

    /// Whether nothing is left of a converted row, because it had only cells of dropped columns.
    pub(super) fn is_unwritten(&self, row: &Bytes) -> bool {
        self.new_ids.is_some() && *row == self.unwritten
    }
}

/// Merges all copies of a row. The error is the label of the copy that is unreadable.
pub(super) fn merged<Label: Copy>(copies: &[(Label, Bytes)]) -> Result<Bytes, Label> {
    let (first_part, first) = &copies[0];
    if let Some((part, _)) = copies.iter().find(|(_, row)| !is_sound(row)) {
        return Err(*part);
    }
    if copies.iter().all(|(_, row)| row == first) {
        return Ok(first.clone());
    }
    if kind_of(first) != Some(Kind::Siblings) {
        let merged = merge_counted(None, copies.iter().map(|(_, row)| row.as_ref()));
        let is_whole = merged.unreadable == 0 && is_sound(&merged.value);
        return if is_whole { Ok(merged.value.into()) } else { Err(*first_part) };
    }
    let mut row = Siblings::default();
    for (part, copy) in copies {
        row.merge(&Siblings::decode(copy).map_err(|_| *part)?);
    }
    Ok(row.encode().into())
}

/// Rejects parts from different clusters, two parts from one node, and copies made too far apart.
fn belong_together<'a>(
    parts: impl Iterator<Item = (&'a Path, &'a Manifest)>,
) -> Result<(), PartsError> {
    let parts: Vec<_> = parts.collect();
    let (first, of_first) = parts[0];
    let mut by_node: BTreeMap<&str, &Path> = BTreeMap::new();
    for (folder, manifest) in &parts {
        let (one, other) = (folder.to_path_buf(), first.to_owned());
        if manifest.cluster_id != of_first.cluster_id {
            return Err(PartsError::Clusters { one, other });
        }
        if let Some(other) = by_node.insert(&manifest.node.host, folder) {
            return Err(PartsError::Twice { one, other: other.to_owned() });
        }
    }
    let times = parts.iter().map(|(_, manifest)| manifest.taken_us);
    let (least, most) = (times.clone().min().unwrap_or(0), times.max().unwrap_or(0));
    let age = parts.iter().map(|(_, manifest)| manifest.gc_age_us).min().unwrap_or(0);
    let apart_us = most.saturating_sub(least);
    if apart_us > age / 2 { Err(PartsError::Apart { hours: apart_us / HOUR_US }) } else { Ok(()) }
}

const HOUR_US: i64 = 3_600_000_000;

fn refuse_missing(parts: &[&Manifest]) -> Result<(), PartsError> {
    let members: BTreeSet<&NodeName> = parts.iter().flat_map(|part| &part.members).collect();
    let is_there = |node: &NodeName| parts.iter().any(|part| part.node.host == node.host);
    let missing = members.into_iter().filter(|node| !is_there(node));
    let nodes: Vec<_> = missing.map(|node| node.address.clone()).collect();
    if nodes.is_empty() { Ok(()) } else { Err(PartsError::Missing { nodes }) }
}

#[cfg(test)]
mod tests;
