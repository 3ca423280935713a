//! Derives the terms of stored rows.
//!
//! ```text
//! value, element or key   its `encode_comparable` bytes, cut after 256 bytes
//! map entry               those of the key and of the value; if they are longer than 256 bytes,
//!                         their first 240 bytes and 16 bytes of their BLAKE3 hash
//! anything else           02, the shared term
//! a row of a view         see `view_key`; empty if the row's values form no key
//! ```
//!
//! Invariant: the terms of a row depend only on its bytes and on the index's definition. They
//! depend neither on the time nor on `ALTER TYPE`. A value with fields that its type gained after
//! the index was created therefore has the shared term.

use bytes::Bytes;
use repair::cells::{Kind, kind_of};
use repair::version::{CellContent, Version};
use types::collection::elements;
use types::key::{decode_component, encode_comparable};
use types::{CqlType, Order};

use super::{Analyzer, Index, IndexTarget, ViewKey, decode_vector};
use crate::keys::RowKey;
use crate::row_copy::{CopyError, RowCopy};
use crate::tables::{ColumnId, ColumnKind, Conflict, Table};

/// The version of the term encoding. Nodes build their indexes again when it changes. It includes
/// the versions of the Unicode tables with which text is folded.
pub const TERM_VERSION: u32 = FORMAT << 24
    | unicode_version(char::UNICODE_VERSION) << 12
    | unicode_version(unicode_normalization::UNICODE_VERSION);

/// The version of the encoding itself.
const FORMAT: u32 = 1;

/// The maximum length of a term.
pub(super) const TERM_BYTES_MAX: usize = 256;
/// The length of the hash that ends the term of a long map entry.
const HASH_BYTES: usize = 16;
/// The term of all values that cannot be encoded. Every other term starts with 00 or 01.
pub(super) const SHARED_TERM: &[u8] = &[2];

/// A time at which no value has expired.
const BEFORE_EXPIRY: i64 = i64::MIN;

/// Everything that is needed to index the rows of one table for one index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Indexer {
    conflict: Conflict,
    source: Source,
    ty: CqlType,
    target: IndexTarget,
    analyzer: Analyzer,
    is_of_vectors: bool,
}

/// Where a row stores the indexed column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// In the column with this id, which is regular or static.
    Column(u32),
    /// In a partition key of `count` columns.
    Partition { at: usize, count: usize },
    /// In the clustering key, after the columns `before`.
    Clustering { before: Vec<(CqlType, Order)>, order: Order },
    /// In the clustering key, after a user-defined type. A node that has missed an `ALTER TYPE`
    /// cannot find the end of that value, so all rows have the shared term.
    AfterUserType,
    /// In the key columns of a materialized view.
    View(ViewKey),
}

/// A part of the indexed column, as a row stores it.
#[derive(Clone, Copy)]
enum Part<'a> {
    /// The whole value.
    Value(&'a [u8]),
    /// One cell of a non-frozen collection.
    Element { path: &'a [u8], value: &'a [u8] },
    /// A key column that cannot be decoded.
    Unreadable,
}

/// Encodes terms in one buffer, and passes them on.
struct TermWriter<'a> {
    indexer: &'a Indexer,
    term: Vec<u8>,
    visit: &'a mut dyn FnMut(&[u8]),
}

impl Indexer {
    /// Returns `None` if the table lacks the index's column.
    pub fn new(table: &Table, index: &Index) -> Option<Self> {
        Some(Self {
            conflict: table.conflict,
            source: Source::new(table, index)?,
            ty: index.ty.clone(),
            target: index.target,
            analyzer: index.analyzer,
            is_of_vectors: index.similarity.is_some(),
        })
    }

    /// Like [`Self::new`], for a materialized view with this primary key.
    pub fn of_view(table: &Table, key: &[(ColumnId, ColumnKind)]) -> Option<Self> {
        Some(Self {
            conflict: table.conflict,
            source: Source::View(ViewKey::new(table, key)?),
            ty: CqlType::Blob,
            target: IndexTarget::Whole,
            analyzer: Analyzer::default(),
            is_of_vectors: false,
        })
    }

    /// Passes every term of a stored value or merge operand to `visit`, perhaps more than once.
    /// Expired and hidden values have terms too.
    ///
    /// # Errors
    /// The value is damaged.
    pub fn terms(
        &self,
        key: &Bytes,
        value: &Bytes,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), CopyError> {
        self.unexpired_terms(key, value, BEFORE_EXPIRY, visit)
    }

    /// Like [`Self::terms`], without the values that have expired at `now_us`.
    ///
    /// # Errors
    /// The value is damaged.
    pub fn unexpired_terms(
        &self,
        key: &Bytes,
        value: &Bytes,
        now_us: i64,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), CopyError> {
        if self.is_of_vectors {
            return Ok(());
        }
        if let Source::View(view) = &self.source {
            return self.parts(key, value, now_us, &mut |part| {
                if let (Part::Value(regular), Ok(key)) = (part, RowKey::read(key.clone())) {
                    visit(
                        view.key(&key, regular)
                            .as_ref()
                            .map(RowKey::without_table)
                            .unwrap_or_default(),
                    );
                }
            });
        }
        let mut writer = TermWriter { indexer: self, term: Vec::new(), visit };
        self.parts(key, value, now_us, &mut |part| writer.write_part(part))
    }

    /// Passes every vector of a stored value to `visit`, if this is a vector index.
    ///
    /// # Errors
    /// The value is damaged.
    pub fn vectors(
        &self,
        key: &Bytes,
        value: &Bytes,
        visit: &mut dyn FnMut(&[f32]),
    ) -> Result<(), CopyError> {
        let (true, CqlType::Vector(_, dimensions)) = (self.is_of_vectors, self.ty.thawed()) else {
            return Ok(());
        };
        let mut vector = Vec::new();
        self.parts(key, value, BEFORE_EXPIRY, &mut |part| {
            if let Part::Value(value) = part {
                decode_vector(value, &mut vector);
                if vector.len() == usize::from(*dimensions) {
                    visit(&vector);
                }
            }
        })
    }

    /// Passes all that a stored value holds of the indexed column at `now_us` to `visit`.
    fn parts(
        &self,
        key: &Bytes,
        value: &Bytes,
        now_us: i64,
        visit: &mut impl FnMut(Part<'_>),
    ) -> Result<(), CopyError> {
        if self.conflict == Conflict::Lww && kind_of(value) == Some(Kind::Ranges) {
            return Ok(());
        }
        let row = RowCopy::decode(self.conflict, value)?;
        let versions = row.as_siblings().map_or(&[][..], |row| row.versions());
        let (Source::Column(id) | Source::View(ViewKey { regular: Some(ColumnId(id)), .. })) =
            self.source
        else {
            if row.as_cells().is_some_and(|row| row.is_living(now_us))
                || versions.iter().any(|version| version.is_living(now_us))
            {
                self.key_part(key, visit);
            }
            return Ok(());
        };
        versions
            .iter()
            .filter_map(|version| version_part(version, id, now_us))
            .for_each(&mut *visit);
        if let Some(row) = row.as_cells() {
            if let Some(value) = row.cell(id, now_us).and_then(|it| it.value.as_deref()) {
                visit(Part::Value(value));
            }
            for (path, cell) in row.elements(id, now_us) {
                visit(Part::Element { path, value: cell.value.as_deref().unwrap_or_default() });
            }
        }
        Ok(())
    }

    /// Passes the value of the indexed key column to `visit`. A static row has no clustering key.
    fn key_part(&self, key: &Bytes, visit: &mut impl FnMut(Part<'_>)) {
        let Ok(key) = RowKey::read(key.clone()) else { return visit(Part::Unreadable) };
        match &self.source {
            Source::Partition { at, count } => {
                let partition_key = key.partition_key();
                let columns = ring::partition_key_components(&partition_key, *count);
                let value = columns.ok().and_then(|columns| columns.get(*at).copied());
                visit(value.map_or(Part::Unreadable, Part::Value));
            }
            _ if key.is_static() => {}
            Source::View(_) => visit(Part::Value(&[])),
            Source::Clustering { before, order } => {
                let mut rest = key.clustering();
                let mut decode = |ty, order| decode_component(ty, order, &mut rest).ok();
                let is_found = before.iter().all(|(ty, order)| decode(ty, *order).is_some());
                let value = is_found.then(|| decode(&self.ty, *order)).flatten();
                visit(value.as_deref().map_or(Part::Unreadable, Part::Value));
            }
            Source::AfterUserType | Source::Column(_) => visit(Part::Unreadable),
        }
    }
}

impl Source {
    pub(super) fn new(table: &Table, index: &Index) -> Option<Self> {
        let column = table.indexed_column(index)?;
        Some(match column.kind {
            ColumnKind::Regular | ColumnKind::Static => Self::Column(column.id.0),
            ColumnKind::Partition(at) => {
                Self::Partition { at: at.into(), count: table.partition_key().count() }
            }
            ColumnKind::Clustering(at, order) => {
                let before = table.columns.iter().filter_map(|other| match other.kind {
                    ColumnKind::Clustering(own, order) if own < at => {
                        Some((other.ty.clone(), order))
                    }
                    _ => None,
                });
                let before: Vec<_> = before.collect();
                if before.iter().any(|(ty, _)| ty.has_user_type()) {
                    return Some(Self::AfterUserType);
                }
                Self::Clustering { before, order }
            }
        })
    }
}

impl TermWriter<'_> {
    fn write_part(&mut self, part: Part<'_>) {
        let Indexer { ty, target, .. } = self.indexer;
        match part {
            Part::Value(value) if *target == IndexTarget::Whole => self.write_value(ty, value),
            Part::Value(collection) => {
                if self.write_collection(collection).is_none() {
                    (self.visit)(SHARED_TERM);
                }
            }
            Part::Element { path, value } => self.write_element(path, value),
            Part::Unreadable => (self.visit)(SHARED_TERM),
        }
    }

    /// Writes the terms of a serialized collection. Returns `None` if it is malformed.
    fn write_collection(&mut self, collection: &[u8]) -> Option<()> {
        let ty = self.indexer.ty.thawed();
        let mut each = elements(ty, collection).ok()?;
        while let Some(first) = each.next() {
            let first = first.ok()?;
            let value = if matches!(ty, CqlType::Map(..)) { each.next()?.ok()? } else { first };
            self.write_element(first, value);
        }
        Some(())
    }

    /// Writes the terms of one element. The path is the element of a set, or the key of a map.
    fn write_element(&mut self, path: &[u8], value: &[u8]) {
        match (self.indexer.target, self.indexer.ty.thawed()) {
            (IndexTarget::Values, CqlType::List(of) | CqlType::Map(_, of)) => {
                self.write_value(of, value);
            }
            (IndexTarget::Values, CqlType::Set(of)) | (IndexTarget::Keys, CqlType::Map(of, _)) => {
                self.write_value(of, path);
            }
            (IndexTarget::Entries, CqlType::Map(key, of)) => {
                self.write_entry([(key, path), (of, value)]);
            }
            _ => (self.visit)(SHARED_TERM),
        }
    }

    fn write_value(&mut self, ty: &CqlType, value: &[u8]) {
        let is_string = matches!(ty, CqlType::Text | CqlType::Ascii | CqlType::Blob);
        for token in self.indexer.analyzer.for_type(ty).tokens(value) {
            // The rest of a long string would only be encoded to be cut off.
            let token = if is_string { cut(&token) } else { &token };
            self.term.clear();
            self.term.reserve(token.len() + 8);
            let is_encoded = encode_comparable(ty, token, &mut self.term).is_ok();
            (self.visit)(if is_encoded { cut(&self.term) } else { SHARED_TERM });
        }
    }

    /// Writes the term of a map entry. Its key and its value are folded, but not split.
    fn write_entry(&mut self, sides: [(&CqlType, &[u8]); 2]) {
        self.term.clear();
        let is_encoded = sides.into_iter().all(|(ty, side)| {
            let side = self.indexer.analyzer.for_type(ty).fold(side);
            encode_comparable(ty, &side, &mut self.term).is_ok()
        });
        shorten_entry(&mut self.term);
        (self.visit)(if is_encoded { &self.term } else { SHARED_TERM });
    }
}

/// Returns the term of an encoded value.
pub(super) fn cut(encoded: &[u8]) -> &[u8] {
    &encoded[..encoded.len().min(TERM_BYTES_MAX)]
}

/// Turns an encoded map entry into its term. A cut could remove the whole value. Entries are only
/// searched by equality, so a hash can stand for their end.
pub(super) fn shorten_entry(encoded: &mut Vec<u8>) {
    if encoded.len() > TERM_BYTES_MAX {
        let hash = blake3::hash(encoded);
        encoded.truncate(TERM_BYTES_MAX - HASH_BYTES);
        encoded.extend_from_slice(&hash.as_bytes()[..HASH_BYTES]);
    }
}

/// Returns what a sibling or a cell of a merge table holds of a column.
fn version_part(version: &Version, id: u32, now_us: i64) -> Option<Part<'_>> {
    if !version.is_cell() {
        return version.columns.get(id, now_us).map(|column| Part::Value(column.value));
    }
    let cell = version.cell().filter(|cell| cell.column == id)?;
    if now_us > BEFORE_EXPIRY && cell.expiry.is_over(now_us) {
        return None;
    }
    match cell.content {
        CellContent::Value(value) => Some(Part::Value(value)),
        CellContent::Element { path, value } => Some(Part::Element { path, value }),
        CellContent::Null | CellContent::Shard { .. } | CellContent::Reset { .. } => None,
    }
}

const fn unicode_version((major, minor, _): (u8, u8, u8)) -> u32 {
    (major as u32) << 4 | minor as u32
}

#[cfg(test)]
mod tests;
