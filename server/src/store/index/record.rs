//! The stored definition of an index, and the progress of its build.
//!
//! ```text
//! marks: FF 00 | index id u32 -> version 1 (u8), term version, definition, progress (postcard)
//! ```
//!
//! The record is in the family of the entries, so a salvage drops both. A record that this release
//! cannot use is ignored, and the index is built again.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use ring::StoreId;
use schema::{Index, IndexId, KeyRange, Order, TERM_VERSION, Table};
use serde::{Deserialize, Serialize};

use super::entry;
use crate::store::engine::{Engine, EngineError, Family, Seek, Tier};

const PREFIX: [u8; 2] = [0xFF, 0x00];
const VERSION: u8 = 1;

/// What a local index covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The store for which the entries are complete. A store gets a new id after its WAL was
    /// damaged, which may have lost a row's change and kept the deletion of its old entry.
    pub store: StoreId,
    /// The table when the build began.
    pub table: Table,
    /// The index.
    pub index: Index,
}

/// How far a build has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The lowest key that may lack entries, or `None` if the build has ended.
    pub cursor: Option<Bytes>,
    /// The approximate number of entries.
    pub entries: u64,
}

impl Definition {
    /// Returns the key of an index's record.
    pub fn key(index: IndexId) -> Vec<u8> {
        [&PREFIX[..], &index.0.to_be_bytes()].concat()
    }

    /// Returns the value of the record.
    pub fn encode(&self, progress: &Progress) -> Vec<u8> {
        postcard::to_stdvec(&(VERSION, TERM_VERSION, self, progress))
            .expect("serializing to memory cannot fail")
    }

    /// Decodes a record. Returns `None` if this release cannot use it.
    pub fn decode(value: &[u8]) -> Option<(Self, Progress)> {
        let (versions, definition, progress): ((u8, u32), _, _) =
            postcard::from_bytes(value).ok()?;
        (versions == (VERSION, TERM_VERSION)).then_some((definition, progress))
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
