//! Executes a client's write on the replica that stamps it (assigns its dot).
//!
//! The replica drops the versions that the client's causal context covers and adds the new version
//! with a fresh dot. It then stores the resulting row and sends it to the other replicas. Versions
//! that the client has not seen remain as siblings.
//!
//! INSERT and DELETE need only the context. An UPDATE, or an INSERT with unset values, builds on
//! the versions that the context covers, so the replica's vector must include the context. If it
//! does not, the replica fetches the row from its peers, merges it, and stamps again.
//!
//! The same holds for every write that spares siblings. A row whose vector covered a spared sibling
//! without holding it would delete that sibling on all replicas.
//!
//! Invariant: every write that changes the row mints a dot, even if it leaves no version. That
//! applies to a DELETE, and to an UPDATE that clears the last column of a row without a marker.
//! Later contexts contain that dot, so a replica that missed the write does not include them. Such
//! a replica can therefore neither serve a reader that has seen the write nor supply the base for
//! its updates. A DELETE that changes nothing mints no dot.

use types::ValueError;

use super::guard::is_redundant;
use super::stamp_cells::{CELLS_MAX, stamp_cells};
use super::update::update;
use super::{
    ActorRule, Change, Columns, CounterOverflow, Dot, EpochSource, Expiry, Minter, Siblings,
    Version, VersionVector, Write, WriteWarning, WriteWarnings,
};

/// A row after a client's write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamped {
    /// The row to store and to send, unless nothing changed.
    pub row: Siblings,
    /// Whether the row changed. A removal or a guarded UPDATE can leave it unchanged.
    pub changed: bool,
    /// The first dot that was minted, or `None` if the write had no effect.
    pub dot: Option<Dot>,
    /// How many versions the write replaced or removed.
    pub replaced: usize,
    /// Whether a sibling has the same values as the new version. Most likely the client sent the
    /// same write twice.
    pub has_equal_sibling: bool,
    /// Whether so many versions are left that the client should be warned.
    pub is_crowded: bool,
    /// How many hidden values of a merge table the write replaced.
    pub hidden_replaced: usize,
    /// What else the client should be warned of.
    pub warnings: WriteWarnings,
}

impl Stamped {
    /// The result of a write that has no effect on `row`.
    pub fn unchanged(row: Siblings) -> Self {
        Self {
            row,
            changed: false,
            dot: None,
            replaced: 0,
            has_equal_sibling: false,
            is_crowded: false,
            hidden_replaced: 0,
            warnings: WriteWarnings::default(),
        }
    }
}

/// Why a write was rejected. Nothing was written, and no dot was exposed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum StampError {
    /// The local row does not include the client's context. Fetch the row, then stamp again.
    #[error("the context names writes that this replica has not seen")]
    MissingHistory,
    /// The write needs its [`Replaceable`](super::Replaceable) cells. Read them, then stamp again.
    #[error("another client has recently written the same cells")]
    Contested,
    /// The write's [`Guard`](super::Guard) has refused it.
    #[error("{}", types::ROW_EXISTS)]
    RowExists,
    /// The versions that the context covers differ in columns that the statement does not set.
    #[error("the versions of the row differ in columns {columns:?}: set them, or write all of it")]
    BasesDiffer { columns: Vec<u32> },
    #[error(
        "row has {siblings} siblings: read context(), then write USING CONTEXT; or move the data to a \
         table WITH conflict = 'merge' (docs/how-to/change-conflict-mode.md)"
    )]
    TooManySiblings { siblings: usize },
    /// The row, or all rows that the write produces, would exceed the size limit.
    #[error(
        "the row would have {bytes} bytes with all its siblings: more than siblings.bytes_max; or \
         the request rewrites that many bytes of rows, more than four times the setting: split it"
    )]
    TooLong {
        /// How many bytes its columns would have.
        bytes: usize,
    },
    /// A collection column or its operand is malformed, or the result has too many elements.
    #[error("column {column}: {source}")]
    Set { column: u32, source: ValueError },
    #[error("column {column}: List index {index} out of bound, list has size {len}")]
    ListIndex {
        column: u32,
        /// The zero-based index.
        index: i32,
        len: usize,
    },
    /// A column or an element of a merge table has the maximum number of concurrent values.
    #[error(
        "a cell of the row has {values} concurrent values: write it without USING CONTEXT, or with \
         the context of a new read"
    )]
    TooManyValues { values: usize },
    #[error(
        "the row would have {cells} columns and collection elements, and a merge table allows \
         {CELLS_MAX}: store the elements as rows, or use a table WITH conflict = 'lww'"
    )]
    TooManyCells { cells: usize },
    #[error("column {column}: the counter would be out of the range of bigint")]
    CounterRange { column: u32 },
    /// The store has used up its dots for this row.
    #[error(transparent)]
    Counter(#[from] CounterOverflow),
}

/// Executes `write` on the local row. `local` is `None` if the replica has no such row.
///
/// Never pass `None` for a read error. The call takes at most one actor epoch.
///
/// # Errors
/// [`StampError`]. The local row is then unchanged.
pub fn stamp<E: EpochSource, R: ActorRule>(
    local: Option<&Siblings>,
    write: &Write,
    minter: &mut Minter<E, R>,
) -> Result<Stamped, StampError> {
    stamp_after(local, write, &[], minter)
}

/// Like [`stamp`], but for a later write in a batch. The write also supersedes `own`, the dots of
/// the batch's earlier writes to this row.
///
/// A context cannot express this. A context that covers a dot also covers all earlier dots of that
/// actor, which may include writes that the client has not seen.
///
/// # Errors
/// [`StampError`]. The local row is then unchanged.
pub fn stamp_after<E: EpochSource, R: ActorRule>(
    local: Option<&Siblings>,
    write: &Write,
    own: &[Dot],
    minter: &mut Minter<E, R>,
) -> Result<Stamped, StampError> {
    let unwritten = Siblings::default();
    let before = local.unwrap_or(&unwritten);
    let known = local.map(Siblings::vector);
    // If the vector covered a spared sibling that this row lacks, all replicas would delete it.
    if !write.spared.is_empty() && !before.vector().includes(&write.context) {
        return Err(StampError::MissingHistory);
    }
    if is_redundant(before, write, own)? {
        return Ok(Stamped::unchanged(before.clone()));
    }
    match &write.change {
        Change::Insert { columns, marker } => {
            put(before, known, write, own, Some(*marker), columns.clone(), minter)
        }
        Change::Update(changes) => {
            let (marker, columns) = update(before, changes, write, own)?;
            put(before, known, write, own, marker, columns, minter)
        }
        Change::Upsert { changes, marker } => {
            let (_, columns) = update(before, changes, write, own)?;
            put(before, known, write, own, Some(*marker), columns, minter)
        }
        Change::Remove => remove(before, known, write, own, minter),
        Change::Cells(cells) => stamp_cells(local, write, cells, own, minter),
    }
}

/// Replaces the versions that the context covers with a new version.
fn put<E: EpochSource, R: ActorRule>(
    before: &Siblings,
    known: Option<&VersionVector>,
    write: &Write,
    own: &[Dot],
    marker: Option<Expiry>,
    columns: Columns,
    minter: &mut Minter<E, R>,
) -> Result<Stamped, StampError> {
    let mut row = before.clone();
    let replaced = row.replace(write, own);
    let siblings = before.versions().len();
    let left = row.versions().len() + 1;
    // A merge can take a row past the limits, so a write that does not grow it must still succeed.
    if left > write.limits.max && left > siblings {
        return Err(StampError::TooManySiblings { siblings });
    }
    let bytes = bytes_of(&row) + columns.as_bytes().len();
    if bytes > write.limits.bytes_max && bytes > bytes_of(before) {
        return Err(StampError::TooLong { bytes });
    }
    let dot = minter.mint(known, &write.context)?;
    let version = Version { dot, write_time: write.write_time, marker, columns };
    // Keep expired content: it may still be live by another node's clock.
    let has_content = version.marker.is_some() || !version.columns.is_empty();
    let is_living = version.is_living(write.now);
    let reads_as_it = |other: &Version| other.columns.reads_as(&version.columns, write.now);
    let has_equal_sibling = is_living && row.living(write.now).any(reads_as_it);
    if has_content {
        row.add(version);
    } else {
        // The dot is recorded without a version, so that later contexts include this write.
        row.record(dot);
        row.remove_at(write.write_time);
    }
    // A client that writes without a context may not know that it creates siblings.
    let is_blind = write.context.is_empty() && own.is_empty();
    let warn = if is_blind { write.limits.warn.min(2) } else { write.limits.warn };
    let is_crowded = row.versions().len() >= warn;
    let warnings =
        if has_content { WriteWarnings::default() } else { removal_warnings(before, write, own) };
    let stamped = Stamped { changed: true, dot: Some(dot), ..Stamped::unchanged(row) };
    Ok(Stamped { replaced, has_equal_sibling, is_crowded, warnings, ..stamped })
}

/// Returns the warnings about a write that adds no version. Without a context, it removes none
/// either.
fn removal_warnings(before: &Siblings, write: &Write, own: &[Dot]) -> WriteWarnings {
    let is_blind = write.context.is_empty() && own.is_empty();
    let has_no_effect = is_blind && before.living(write.now).next().is_some();
    WriteWarnings::from_iter(has_no_effect.then_some(WriteWarning::NoEffect))
}

fn bytes_of(row: &Siblings) -> usize {
    row.versions().iter().map(|version| version.columns.as_bytes().len()).sum()
}

/// Removes the versions that the context covers. The vector propagates this to other replicas.
fn remove<E: EpochSource, R: ActorRule>(
    before: &Siblings,
    known: Option<&VersionVector>,
    write: &Write,
    own: &[Dot],
    minter: &mut Minter<E, R>,
) -> Result<Stamped, StampError> {
    let mut row = before.clone();
    let replaced = row.replace(write, own);
    let changed = replaced > 0 || row.vector() != before.vector();
    let dot = changed.then(|| minter.mint(known, &write.context)).transpose()?;
    if let Some(dot) = dot {
        row.record(dot);
        row.remove_at(write.write_time);
    }
    let is_crowded = row.versions().len() >= write.limits.warn;
    let warnings = removal_warnings(before, write, own);
    Ok(Stamped { changed, dot, replaced, is_crowded, warnings, ..Stamped::unchanged(row) })
}

#[cfg(test)]
mod tests;
