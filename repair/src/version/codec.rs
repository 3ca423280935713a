//! The binary format of a siblings row, a version vector and a causal context.
//!
//! Invariant: the encoding is canonical, so equal rows have equal bytes and equal digests. The
//! decoder rejects every other encoding, never panics, and bounds its allocations by the input
//! length.
//!
//! ```text
//! row     = format:u8=1  vector  removed_at:i64  count:number  version*  crc32:u32
//! version = actor's index in the vector:number  counter:number  write_time:i64  marker
//!           length:number  columns                     versions are strictly ascending
//! marker  = 0 | 1 (never expires) | 2 instant:i64 | 3 (a cell of a merge table)
//! vector  = count:number  (store:u128  epoch:number  counter:number)*   ascending by actor
//! context = vector  (actor's index in the vector:number  counter:number)*   the spared dots
//! ```
//!
//! The checksum covers all preceding bytes. Future formats must keep it in the last four bytes, so
//! that corruption can be distinguished from a newer format. A standalone vector has no format byte
//! or checksum. The enclosing message or client context provides them.

use std::num::NonZeroU64;

use bytes::Bytes;
use ring::StoreId;

use super::cell::CELL_MARKER;
use super::{
    Actor, CausalContext, Columns, Dot, Expiry, Siblings, Version, VersionColumn, VersionVector,
};
use crate::codec::{Malformed, Reader, put_number, seal, unseal};

/// The format that this build writes, and the only one so far.
const FORMAT: u8 = 1;

/// Why a value cannot be decoded. No partial result is returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DecodeError {
    /// The input ends too early.
    #[error("truncated")]
    Truncated,
    #[error("checksum mismatch: stored {stored:08x}, computed {computed:08x}")]
    Damaged {
        /// The checksum in the last four bytes.
        stored: u32,
        /// The checksum of the preceding bytes.
        computed: u32,
    },
    /// The checksum is valid, but this build does not know the format.
    #[error("unknown format {format}")]
    UnknownFormat { format: u8 },
    /// The input continues after the end of the value.
    #[error("{len} trailing bytes")]
    TrailingBytes {
        /// The number of extra bytes.
        len: usize,
    },
    /// A number is not in its shortest form, or too large.
    #[error("malformed number")]
    Number,
    #[error("actors out of order")]
    ActorsOutOfOrder,
    #[error("a dot's counter is zero")]
    ZeroCounter,
    #[error("the removal time is before 1970")]
    NegativeRemoval,
    #[error("versions out of order")]
    VersionsOutOfOrder,
    #[error("the version vector does not cover a version's dot")]
    UncoveredDot,
    #[error("unknown marker {marker}")]
    UnknownMarker { marker: u8 },
    #[error("columns out of order")]
    ColumnsOutOfOrder,
}

/// A version whose columns have been neither copied nor checked.
#[derive(PartialEq, Eq)]
pub(super) struct StoredVersion<'a> {
    pub(super) dot: Dot,
    pub(super) write_time: i64,
    pub(super) marker: Option<Expiry>,
    pub(super) columns: &'a [u8],
}

/// What precedes the versions of a row.
pub(super) struct Header {
    pub(super) vector: VersionVector,
    pub(super) removed_at: i64,
    pub(super) count: u64,
}

impl Siblings {
    /// Encodes the row for storage and for the network. Equal rows have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let columns: usize = self.versions().iter().map(|v| 48 + v.columns.as_bytes().len()).sum();
        let mut bytes = Vec::with_capacity(24 + 32 * self.vector().len() + columns);
        put_header(&mut bytes, self, self.versions().len());
        for version in self.versions() {
            put_version(&mut bytes, version, self.vector());
        }
        seal(&mut bytes);
        bytes
    }

    /// Decodes a row. Its columns share the input buffer.
    ///
    /// # Errors
    /// [`DecodeError`] if `bytes` is not an output of [`Self::encode`].
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(unseal(bytes)?);
        let Header { vector, removed_at, count } = reader.header()?;
        let mut versions = Vec::new();
        for _ in 0..count {
            versions.push(reader.version(&vector)?.decode(bytes)?);
        }
        reader.finish()?;
        Self::from_parts(vector, versions, removed_at)
    }

    /// Decodes only the version vector of a row.
    ///
    /// # Errors
    /// [`DecodeError`] if the checksum or the start of the row is wrong.
    pub fn decode_vector(bytes: &[u8]) -> Result<VersionVector, DecodeError> {
        Ok(Reader::new(unseal(bytes)?).header()?.vector)
    }
}

impl StoredVersion<'_> {
    /// Checks the columns, which are a part of `whole`.
    pub(super) fn decode(self, whole: &Bytes) -> Result<Version, DecodeError> {
        let Self { dot, write_time, marker, columns } = self;
        Ok(Version { dot, write_time, marker, columns: Columns::decode(whole.slice_ref(columns))? })
    }
}

impl VersionVector {
    /// Encodes the vector, without a format byte or checksum. Equal vectors have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(2 + 32 * self.len());
        put_vector(&mut bytes, self);
        bytes
    }

    /// Decodes a vector.
    ///
    /// # Errors
    /// [`DecodeError`] if `bytes` is not an output of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let vector = reader.vector()?;
        reader.finish()?;
        Ok(vector)
    }
}

impl CausalContext {
    /// Encodes the context with these parts. Without spared dots, that is just the vector.
    ///
    /// # Panics
    /// If `vector` lacks the actor of a spared dot.
    pub fn encode(vector: &VersionVector, spared: &[Dot]) -> Vec<u8> {
        let mut bytes = vector.encode();
        for dot in spared {
            put_dot(&mut bytes, *dot, vector);
        }
        bytes
    }

    /// Decodes a context.
    ///
    /// # Errors
    /// [`DecodeError`] if `bytes` is not an output of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let vector = reader.vector()?;
        let mut spared = Vec::new();
        while !reader.is_empty() {
            spared.push(reader.dot(&vector)?);
        }
        Ok(Self { vector, spared })
    }
}

impl TryFrom<Bytes> for VersionVector {
    type Error = DecodeError;

    fn try_from(bytes: Bytes) -> Result<Self, DecodeError> {
        Self::decode(&bytes)
    }
}

impl From<VersionVector> for Bytes {
    fn from(vector: VersionVector) -> Self {
        vector.encode().into()
    }
}

impl From<Malformed> for DecodeError {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Truncated => Self::Truncated,
            Malformed::Damaged { stored, computed } => Self::Damaged { stored, computed },
            Malformed::TrailingBytes { len } => Self::TrailingBytes { len },
            Malformed::Number => Self::Number,
        }
    }
}

/// Begins a row that has the vector and the removal time of `row`, and `count` versions.
pub(super) fn put_header(bytes: &mut Vec<u8>, row: &Siblings, count: usize) {
    bytes.push(FORMAT);
    put_vector(bytes, row.vector());
    bytes.extend_from_slice(&row.removed_at().to_be_bytes());
    put_number(bytes, count as u64);
}

fn put_vector(bytes: &mut Vec<u8>, vector: &VersionVector) {
    put_number(bytes, vector.len() as u64);
    for Dot { actor, counter } in vector.dots() {
        bytes.extend_from_slice(&actor.store.0.to_be_bytes());
        put_number(bytes, actor.epoch);
        put_number(bytes, counter.get());
    }
}

#[inline]
fn put_dot(bytes: &mut Vec<u8>, dot: Dot, vector: &VersionVector) {
    let actor = vector.place(dot.actor).expect("a row's vector covers its versions");
    put_number(bytes, actor as u64);
    put_number(bytes, dot.counter.get());
}

pub(super) fn put_version(bytes: &mut Vec<u8>, version: &Version, vector: &VersionVector) {
    put_dot(bytes, version.dot, vector);
    bytes.extend_from_slice(&version.write_time.to_be_bytes());
    match version.marker {
        None => bytes.push(0),
        Some(Expiry::Never) => bytes.push(1),
        Some(CELL_MARKER) => bytes.push(3),
        Some(Expiry::At(instant)) => {
            bytes.push(2);
            bytes.extend_from_slice(&instant.to_be_bytes());
        }
    }
    put_number(bytes, version.columns.as_bytes().len() as u64);
    bytes.extend_from_slice(version.columns.as_bytes());
}

impl<'a> Reader<'a> {
    /// Reads one column. The caller must check the order of the columns.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it runs for each cell, and its result is large")]
    pub(super) fn column(&mut self) -> Result<VersionColumn<'a>, DecodeError> {
        let id = u32::try_from(self.number()?).map_err(|_| DecodeError::Number)?;
        let length = self.number()?;
        let expiry = if length & 1 == 1 { Expiry::At(self.instant()?) } else { Expiry::Never };
        Ok(VersionColumn { id, value: self.take(length >> 1)?, expiry })
    }

    pub(super) fn header(&mut self) -> Result<Header, DecodeError> {
        let format = self.byte()?;
        if format != FORMAT {
            return Err(DecodeError::UnknownFormat { format });
        }
        Ok(Header { vector: self.vector()?, removed_at: self.instant()?, count: self.number()? })
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it runs for each cell, and its result is large")]
    pub(super) fn version(
        &mut self,
        vector: &VersionVector,
    ) -> Result<StoredVersion<'a>, DecodeError> {
        let dot = self.dot(vector)?;
        let write_time = self.instant()?;
        let marker = self.marker()?;
        let length = self.number()?;
        Ok(StoredVersion { dot, write_time, marker, columns: self.take(length)? })
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it runs for each cell, and its result is large")]
    fn dot(&mut self, vector: &VersionVector) -> Result<Dot, DecodeError> {
        let index = usize::try_from(self.number()?).map_err(|_| DecodeError::UncoveredDot)?;
        let actor = vector.at(index).ok_or(DecodeError::UncoveredDot)?.actor;
        Ok(Dot { actor, counter: self.counter()? })
    }

    #[inline]
    fn marker(&mut self) -> Result<Option<Expiry>, DecodeError> {
        match self.byte()? {
            0 => Ok(None),
            1 => Ok(Some(Expiry::Never)),
            2 => match Expiry::At(self.instant()?) {
                CELL_MARKER => Err(DecodeError::UnknownMarker { marker: 2 }),
                marker => Ok(Some(marker)),
            },
            3 => Ok(Some(CELL_MARKER)),
            marker => Err(DecodeError::UnknownMarker { marker }),
        }
    }

    fn vector(&mut self) -> Result<VersionVector, DecodeError> {
        let mut vector = VersionVector::default();
        for _ in 0..self.number()? {
            let store = StoreId(u128::from_be_bytes(self.array()?));
            let actor = Actor { store, epoch: self.number()? };
            vector.push(Dot { actor, counter: self.counter()? })?;
        }
        Ok(vector)
    }

    #[inline]
    fn counter(&mut self) -> Result<NonZeroU64, DecodeError> {
        NonZeroU64::new(self.number()?).ok_or(DecodeError::ZeroCounter)
    }
}

#[cfg(test)]
mod tests;
