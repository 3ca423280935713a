//! The stored definition of an index, and the progress of its build.
//!
//! ```text
//! marks: FF 00 | index id u32 -> kind u8, term version, definition, progress (postcard)
//! ```
//!
//! The kind is 1 for a secondary index, and 2 for a materialized view.
//!
//! The record is in the family of the entries, so a salvage drops both. A record that this release
//! cannot use is ignored, and the index is built again.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use ring::StoreId;
use schema::{
    BareTable, ColumnId, ColumnKind, Index, IndexId, KeyRange, Order, Similarity, TERM_VERSION,
    Table, VIEW_TERM_VERSION,
};
use serde::{Deserialize, Serialize};

use super::entry;
use crate::store::engine::{Engine, EngineError, Family, Seek, Tier};

const PREFIX: [u8; 2] = [0xFF, 0x00];
const OF_INDEX: (u8, u32) = (1, TERM_VERSION);
const OF_VIEW: (u8, u32) = (2, VIEW_TERM_VERSION);

/// What a local index covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    /// The store for which the entries are complete. A store gets a new id after its WAL was
    /// damaged, which may have lost a row's change and kept the deletion of its old entry.
    pub store: StoreId,
    /// The table when the build began.
    pub table: Table,
    /// The index or view.
    pub index: IndexSubject,
}

/// The schema object that a local index serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IndexSubject {
    /// A secondary index.
    Index(Index),
    /// The id, name and primary key of a materialized view. The rest may change without a build.
    View(IndexId, String, Vec<(ColumnId, ColumnKind)>),
}

/// How far a build has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The lowest key that may lack entries, or `None` if the build has ended.
    pub cursor: Option<Bytes>,
    /// The approximate number of entries.
    pub entries: u64,
}

impl IndexSubject {
    /// Returns the indexes and views of a table.
    pub fn all_of(table: &Table) -> impl Iterator<Item = Self> {
        let views =
            table.views.iter().map(|view| Self::View(view.id, view.name.clone(), view.key.clone()));
        table.indexes.iter().cloned().map(Self::Index).chain(views)
    }

    /// The id of its entries.
    pub fn id(&self) -> IndexId {
        let (Self::Index(Index { id, .. }) | Self::View(id, ..)) = self;
        *id
    }

    /// Its name.
    pub fn name(&self) -> &str {
        let (Self::Index(Index { name, .. }) | Self::View(_, name, _)) = self;
        name
    }

    /// Returns `None` for a view.
    pub fn as_index(&self) -> Option<&Index> {
        if let Self::Index(index) = self { Some(index) } else { None }
    }

    /// The similarity function, if it is a vector index.
    pub fn similarity(&self) -> Option<Similarity> {
        self.as_index()?.similarity
    }
}

impl Definition {
    /// Returns the key of an index's record.
    pub fn key(index: IndexId) -> Vec<u8> {
        [&PREFIX[..], &index.0.to_be_bytes()].concat()
    }

    /// Returns the value of the record.
    pub fn encode(&self, progress: &Progress) -> Vec<u8> {
        let Self { store, table, index } = self;
        let table = BareTable::from(table);
        let encoded = match index {
            IndexSubject::Index(index) => {
                postcard::to_stdvec(&(OF_INDEX, store, table, index, progress))
            }
            IndexSubject::View(id, name, key) => {
                postcard::to_stdvec(&(OF_VIEW, store, table, id, name, key, progress))
            }
        };
        encoded.expect("serializing to memory cannot fail")
    }

    /// Decodes a record. Returns `None` if this release cannot use it.
    pub fn decode(value: &[u8]) -> Option<(Self, Progress)> {
        let ((versions, store, table), rest): (((u8, u32), _, BareTable), _) =
            postcard::take_from_bytes(value).ok()?;
        let (index, progress) = match versions {
            OF_INDEX => {
                let (index, progress) = postcard::from_bytes(rest).ok()?;
                (IndexSubject::Index(index), progress)
            }
            OF_VIEW => {
                let (id, name, key, progress) = postcard::from_bytes(rest).ok()?;
                (IndexSubject::View(id, name, key), progress)
            }
            _ => return None,
        };
        Some((Self { store, table: table.into(), index }, progress))
    }
}

/// Returns the usable records.
pub(super) fn load(engine: &dyn Engine) -> Result<Vec<(Definition, Progress)>, EngineError> {
    let mut records = Vec::new();
    engine.scan(
        Family::Derived,
        &KeyRange::prefix(&PREFIX[..]),
        Order::Forward,
        &mut |_, value| {
            records.extend(Definition::decode(value));
            ControlFlow::Continue(())
        },
    )?;
    Ok(records)
}

/// Returns the ids of the indexes that have a record, even an unusable one, or any entry. Entries
/// lack their record if its commit has failed, and the node has stopped before it tried again.
pub fn stored_ids(engine: &dyn Engine) -> Result<BTreeSet<IndexId>, EngineError> {
    let records =
        engine.rows(Family::Derived, &KeyRange::prefix(&PREFIX[..]), Order::Forward, usize::MAX)?;
    let id = |(key, _): (Bytes, _)| Some(IndexId(u32::from_be_bytes(*key.last_chunk()?)));
    let mut ids: BTreeSet<_> = records.into_iter().filter_map(id).collect();
    engine.snapshot(Tier::Disk)?.seek_keys(Family::Derived, &entry::all(), &mut |key| {
        let Some(id) = entry::index_of(key) else { return Seek::Next };
        ids.insert(id);
        entry::range(id).end().map_or(Seek::Stop, |end| Seek::To(end.to_vec()))
    })?;
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use schema::testing::golden;
    use types::CqlType;

    use super::*;

    /// What 0.1.7 has stored after the versions, for the index `i` on the column `v` of
    /// `app.t (k int PRIMARY KEY, n counter, v int)`.
    const RELEASED: &str = "9ac58c82fbdecdaae4d0b4ddeda5e4a3cbb8030000036170700174030000b885
                            060301016b00000602016e020f01030176020600040000000169030600000000
                            000000000001";

    #[test]
    fn a_record_has_the_bytes_of_the_previous_release() {
        let record = [postcard::to_stdvec(&OF_INDEX).unwrap(), golden(RELEASED)].concat();
        let (mut definition, progress) = Definition::decode(&record).unwrap();
        assert_eq!(definition.table.column("n").unwrap().ty, CqlType::Counter);
        assert_eq!(definition.index.name(), "i");
        assert_eq!(progress, Progress { cursor: None, entries: 1 });

        // The table of a new record comes from the metadata, where it has its indexes.
        definition.table.indexes.extend(definition.index.as_index().cloned());
        assert_eq!(definition.encode(&progress), record);
    }
}
