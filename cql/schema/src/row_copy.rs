//! One row as a replica stores it, or as merged from several replicas.
//!
//! Invariant: in every conflict mode the merge is a semilattice join, so copies can be merged in
//! any order and any number of times.

use bytes::Bytes;
use repair::cells::{Kind, RowPart, kind_of};
use repair::version::{RowConflicts, Siblings};
use repair::{cells, is_sound, version};

use super::tables::{Conflict, Table};

/// The state of a row on one replica, or merged from several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowCopy {
    /// A row of a siblings table or a merge table.
    Siblings(Siblings),
    /// A row of a last-write-wins table.
    Cells(cells::Row),
    /// A row of a merge table that is ready to be shown. Only [`RowCopy::fold`] makes one.
    Folded(Box<FoldedRow>),
}

/// A row of a merge table, with what a reader sees of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoldedRow {
    /// The row as it is stored.
    pub stored: Siblings,
    /// The result of [`Siblings::fold`].
    pub shown: cells::Row,
}

/// The digest of a row or a page that reads compare: the first 16 bytes of its BLAKE3 hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadDigest(pub [u8; 16]);

/// Why a row could not be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CopyError {
    /// The bytes are not a valid row of a siblings table.
    #[error(transparent)]
    Siblings(#[from] version::DecodeError),
    /// The bytes are not a valid row of a last-write-wins table.
    #[error(transparent)]
    Cells(#[from] cells::DecodeError),
}

impl From<blake3::Hash> for ReadDigest {
    fn from(hash: blake3::Hash) -> Self {
        let (digest, _) = hash.as_bytes().split_first_chunk().expect("a hash has 32 bytes");
        Self(*digest)
    }
}

impl Table {
    /// Returns the concurrent writes in a row: its live siblings, or in a merge table the writes
    /// that hide each other's values.
    pub fn conflicts_in<'a>(&self, row: &'a Siblings, now_us: i64) -> RowConflicts<'a> {
        if !self.conflict.is_merge() {
            return RowConflicts {
                writes: row.living(now_us).collect(),
                ..RowConflicts::default()
            };
        }
        row.conflicts(&|id| self.columns.iter().any(|column| column.id.0 == id), now_us)
    }
}

impl RowCopy {
    /// Returns the state of a row that was never written.
    pub fn new(conflict: Conflict) -> Self {
        match conflict {
            Conflict::Lww => Self::Cells(cells::Row::default()),
            _ => Self::Siblings(Siblings::default()),
        }
    }

    /// Decodes a stored or received row.
    ///
    /// # Errors
    /// [`CopyError`] if the bytes are not a valid row for this conflict mode.
    pub fn decode(conflict: Conflict, bytes: &Bytes) -> Result<Self, CopyError> {
        Ok(Self::decode_part(conflict, bytes, &RowPart::default())?.0)
    }

    /// Like [`RowCopy::decode`], but decodes only `part` of an LWW row. Also returns by how much that
    /// reduces [`RowCopy::bytes`].
    ///
    /// # Errors
    /// The same as [`RowCopy::decode`].
    pub fn decode_part(
        conflict: Conflict,
        bytes: &Bytes,
        part: &RowPart,
    ) -> Result<(Self, usize), CopyError> {
        if conflict != Conflict::Lww {
            return Ok((Self::Siblings(Siblings::decode(bytes)?), 0));
        }
        let (row, skipped_bytes) = cells::Row::decode_part(bytes, part)?;
        Ok((Self::Cells(row), skipped_bytes))
    }

    /// Encodes the row for storage or for sending.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Siblings(row) => row.encode(),
            Self::Cells(row) => row.encode(),
            Self::Folded(row) => row.stored.encode(),
        }
    }

    /// Returns the digest of the encoded row. Equal rows have equal digests.
    pub fn digest(&self) -> ReadDigest {
        blake3::hash(&self.encode()).into()
    }

    /// Checks the kind and the checksum of an encoded row, without decoding it.
    ///
    /// # Errors
    /// The same as [`RowCopy::decode`].
    pub fn verify(conflict: Conflict, bytes: &[u8]) -> Result<(), CopyError> {
        let kind = if conflict == Conflict::Lww { Kind::Row } else { Kind::Siblings };
        if kind_of(bytes) == Some(kind) && is_sound(bytes) {
            return Ok(());
        }
        Self::decode(conflict, &Bytes::copy_from_slice(bytes)).map(drop)
    }

    /// Returns the digest of an encoded row, without decoding it.
    ///
    /// # Errors
    /// The same as [`RowCopy::verify`].
    pub fn digest_of(conflict: Conflict, bytes: &Bytes) -> Result<ReadDigest, CopyError> {
        Self::verify(conflict, bytes).map(|()| blake3::hash(bytes).into())
    }

    /// Returns the approximate size of the row's columns in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Siblings(row) => {
                row.versions().iter().map(|version| version.columns.as_bytes().len()).sum()
            }
            Self::Cells(row) => row.bytes(),
            Self::Folded(row) => row.shown.bytes(),
        }
    }

    /// Merges another copy of the same row into this one.
    pub fn merge(&mut self, other: &Self) {
        match (self, other) {
            (Self::Siblings(row), Self::Siblings(other)) => drop(row.merge(other)),
            (Self::Cells(row), Self::Cells(other)) => row.merge(other),
            // Cannot happen: a table's conflict mode is fixed, and it decides how copies decode.
            // Rows are folded only after all merges.
            _ => {}
        }
    }

    /// Prepares a row of a table with this conflict mode to be shown.
    #[inline]
    pub fn fold(&mut self, conflict: Conflict) {
        if let (true, Self::Siblings(stored)) = (conflict.is_merge(), &mut *self) {
            let (shown, stored) = (stored.fold(), std::mem::take(stored));
            *self = Self::Folded(Box::new(FoldedRow { stored, shown }));
        }
    }

    /// Returns whether the row has neither data nor a tombstone.
    #[inline]
    pub fn is_unwritten(&self) -> bool {
        match self {
            Self::Siblings(row) => row.is_unwritten(),
            Self::Cells(row) => row.is_unwritten(),
            Self::Folded(row) => row.stored.is_unwritten(),
        }
    }

    /// Returns the stored row if it belongs to a siblings table or a merge table.
    #[inline]
    pub fn as_siblings(&self) -> Option<&Siblings> {
        match self {
            Self::Siblings(row) => Some(row),
            Self::Folded(row) => Some(&row.stored),
            Self::Cells(_) => None,
        }
    }

    /// Like [`Self::as_siblings`], but consumes `self`.
    #[inline]
    pub fn into_siblings(self) -> Option<Siblings> {
        match self {
            Self::Siblings(row) => Some(row),
            Self::Folded(row) => Some(row.stored),
            Self::Cells(_) => None,
        }
    }

    /// Returns the cells of a last-write-wins row or of a folded row.
    #[inline]
    pub fn as_cells(&self) -> Option<&cells::Row> {
        match self {
            Self::Siblings(_) => None,
            Self::Folded(row) => Some(&row.shown),
            Self::Cells(row) => Some(row),
        }
    }

    /// Like [`Self::as_cells`], but consumes `self`.
    #[inline]
    pub fn into_cells(self) -> Option<cells::Row> {
        match self {
            Self::Siblings(_) => None,
            Self::Folded(row) => Some(row.shown),
            Self::Cells(row) => Some(row),
        }
    }
}
