//! Checks and walks an encoded row of a siblings table or a merge table, without an allocation for
//! each version.

use bytes::Bytes;

use super::codec::{Header, StoredVersion};
use super::{DecodeError, Dot, Expiry, Siblings, Version, VersionVector};
use crate::codec::{Reader, unseal};
use crate::forecast::Garbage;

/// The bytes of a row that [`Siblings::decode`] accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedRow {
    bytes: Bytes,
    garbage: Option<Garbage>,
}

/// Yields the versions of a row. It ends early at one that is malformed or repeats a dot. The
/// caller then leaves the row to [`Siblings::decode`].
pub(super) struct VersionCursor<'a> {
    reader: Reader<'a>,
    /// Its count is that of the versions that are left.
    header: Header,
    last: Option<Dot>,
    /// The vector's counter for the actor of `last`.
    covered: u64,
}

impl EncodedRow {
    /// Checks a row.
    ///
    /// # Errors
    /// As [`Siblings::decode`].
    pub fn check(bytes: Bytes) -> Result<Self, DecodeError> {
        let walked = VersionCursor::new(unseal(&bytes)?).and_then(|mut cursor| {
            let expiry =
                cursor.try_fold(None, |all, version| earliest_expiry(all, &version)).ok()?;
            cursor.is_complete().then(|| garbage_of(cursor.vector(), expiry))
        });
        let garbage = match walked {
            Some(garbage) => garbage,
            None => Garbage::of_siblings(&Siblings::decode(&bytes)?),
        };
        Ok(Self { bytes, garbage })
    }

    /// The encoding.
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// See [`Garbage::of_siblings`].
    pub fn garbage(&self) -> Option<Garbage> {
        self.garbage
    }

    /// See [`Siblings::is_removal`].
    pub fn is_removal(&self) -> bool {
        self.garbage == Some(Garbage::Deleted)
    }

    /// Decodes the version vector.
    pub fn vector(&self) -> VersionVector {
        self.cursor().header.vector
    }

    pub(super) fn cursor(&self) -> VersionCursor<'_> {
        let content = &self.bytes[..self.bytes.len() - size_of::<u32>()];
        VersionCursor::new(content).expect("the row has been checked")
    }
}

impl<'a> VersionCursor<'a> {
    /// Reads the header of a row without its checksum.
    #[inline]
    pub(super) fn new(content: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(content);
        let header = reader.header().ok().filter(|header| header.removed_at >= 0)?;
        Some(Self { reader, header, last: None, covered: 0 })
    }

    pub(super) fn vector(&self) -> &VersionVector {
        &self.header.vector
    }

    /// The number of versions that have not been read.
    pub(super) fn left(&self) -> usize {
        usize::try_from(self.header.count).unwrap_or(usize::MAX)
    }

    /// Their bytes.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.reader.rest()
    }

    /// Returns the row with only these versions, or `None` if the cursor has ended early.
    #[inline]
    pub(super) fn into_row(self, versions: Vec<Version>) -> Option<Siblings> {
        if !self.is_complete() {
            return None;
        }
        Siblings::from_parts(self.header.vector, versions, self.header.removed_at).ok()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.header.count == 0 && self.reader.is_empty()
    }
}

impl<'a> Iterator for VersionCursor<'a> {
    type Item = StoredVersion<'a>;

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it runs for each cell, and its result is large")]
    fn next(&mut self) -> Option<StoredVersion<'a>> {
        let left = self.header.count.checked_sub(1)?;
        let mut reader = self.reader.clone();
        let version = reader.version(&self.header.vector).ok()?;
        let Dot { actor, counter } = version.dot;
        match &self.last {
            Some(last) if last.actor == actor && last.counter < counter => {}
            Some(last) if last.actor >= actor => return None,
            _ => self.covered = self.header.vector.counter(actor),
        }
        if counter.get() > self.covered {
            return None;
        }
        (self.reader, self.header.count, self.last) = (reader, left, Some(version.dot));
        Some(version)
    }
}

/// Checks the columns of a version, and lowers `earliest` to their expiries. What is never live,
/// such as a null, does not count.
#[inline]
pub(super) fn earliest_expiry(
    mut earliest: Option<Expiry>,
    version: &StoredVersion<'_>,
) -> Result<Option<Expiry>, DecodeError> {
    let mut note = |expiry: Expiry| {
        if !expiry.is_over(i64::MIN) {
            earliest = Some(earliest.map_or(expiry, |earliest| earliest.min(expiry)));
        }
    };
    version.marker.into_iter().for_each(&mut note);
    let mut columns = Reader::new(version.columns);
    let mut last = None;
    while !columns.is_empty() {
        let column = columns.column()?;
        if last.replace(column.id) >= Some(column.id) {
            return Err(DecodeError::ColumnsOutOfOrder);
        }
        note(column.expiry);
    }
    Ok(earliest)
}

/// Returns the garbage of a row with this vector and this [`earliest_expiry`].
pub(super) fn garbage_of(vector: &VersionVector, earliest: Option<Expiry>) -> Option<Garbage> {
    match earliest {
        Some(Expiry::At(at)) => Some(Garbage::At(at)),
        Some(Expiry::Never) => None,
        None => (!vector.is_empty()).then_some(Garbage::Deleted),
    }
}
