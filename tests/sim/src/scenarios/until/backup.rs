//! Copies of the simulated disks as a backup, and the table that two such backups give.
//!
//! Simulated nodes have no checkpoints. The replay is the product's, but the merge of its entries
//! with the older rows is done here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use schema::{ClusterMetadata, Conflict, KeyRange, RowCopy, RowKey};
use server::backup::{Replay, ReplayBackup, ReplayPart};
use server::faults::Faults;
use server::store::change_log::Checkpoint;
use server::store::engine::{EngineError, Family};
use server::store::rocks::CheckpointPage;
use server::store::simulated::MemoryDisk;

use super::TABLE;
use super::history::{Restored, now_us};
use crate::copies;
use crate::scenarios::Testbed;
use crate::tables::KEYSPACE;

/// The number of entries in a page. It is small, so that a log has many pages.
const PAGE_ROWS: usize = 16;

/// The parts of some nodes.
pub(super) struct Backup {
    /// The true time of the first part.
    pub(super) taken_us: i64,
    parts: Vec<Part>,
}

struct Part {
    disk: MemoryDisk,
    taken_us: i64,
    metadata: ClusterMetadata,
}

impl Backup {
    /// Copies the disks of these nodes.
    pub(super) fn take(testbed: &Testbed, nodes: &[u8]) -> Self {
        let mut backup = Self { taken_us: now_us(), parts: Vec::new() };
        backup.add(testbed, nodes);
        backup
    }

    /// Copies the disks of more nodes, except those whose stores are not members.
    pub(super) fn add(&mut self, testbed: &Testbed, nodes: &[u8]) {
        let Some(newest) = copies::metadata(&testbed.hosts) else { return };
        for host in nodes.iter().map(|node| testbed.host(*node)) {
            let store = copies::store(host.disk());
            if let Some(metadata) = copies::chosen(host)
                && newest.value.members.iter().any(|member| Some(member.store) == store)
            {
                let disk = host.disk().copy();
                self.parts.push(Part { disk, taken_us: host.wall_us(), metadata });
            }
        }
    }

    /// Returns the table as it was at a time, with the change logs of `later`.
    pub(super) fn restore(&self, later: &Self, until_us: i64, faults: Faults) -> Result<Restored> {
        let older = self.for_replay()?;
        let keyspace = older.metadata.schema.keyspaces.get(KEYSPACE).context("no keyspace")?;
        let table = keyspace.tables.get(TABLE).context("no table")?;
        let range = table.table_epoch().range();
        let stored = self.parts.iter().flat_map(|part| part.disk.content(Family::Rows));
        let mut rows: Vec<_> = stored.filter(|(key, _)| range.contains(key)).collect();
        let later = later.for_replay()?;
        let replay = Replay { older, later, table, until_us, accepts_missing: true, faults };
        let warnings = replay.run(&mut |key, row| {
            rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(row)));
            Ok(())
        })?;
        Ok(Restored { keys: live_keys(table.conflict, rows)?, is_whole: warnings.is_empty() })
    }

    fn for_replay(&self) -> Result<ReplayBackup<'_>> {
        let values = self.parts.iter().map(|part| &part.metadata);
        let metadata = values.max_by_key(|value| value.epoch).context("the backup is empty")?;
        let parts = self.parts.iter().map(|part| ReplayPart {
            folder: Path::new("a simulated disk"),
            taken_us: part.taken_us,
            epoch: part.metadata.epoch,
            checkpoint: part,
        });
        Ok(ReplayBackup { metadata, parts: parts.collect() })
    }
}

impl Checkpoint for Part {
    fn page(
        &self,
        family: Family,
        range: &KeyRange,
        _bytes_max: usize,
    ) -> Result<CheckpointPage, EngineError> {
        let mut rows = self.disk.content(family).into_iter().filter(|(key, _)| range.contains(key));
        let page = rows.by_ref().take(PAGE_ROWS).collect();
        Ok((page, rows.next().is_some()))
    }
}

/// Merges the copies of each row, and returns the keys of the live ones.
fn live_keys(conflict: Conflict, copies: Vec<(Bytes, Bytes)>) -> Result<BTreeSet<usize>> {
    let mut rows = BTreeMap::new();
    for (key, copy) in copies {
        let row = rows.entry(key).or_insert_with(|| RowCopy::new(conflict));
        row.merge(&RowCopy::decode(conflict, &copy)?);
    }
    let mut keys = BTreeSet::new();
    for (key, mut row) in rows {
        row.fold(conflict);
        let is_live = match row.as_cells() {
            Some(cells) => cells.is_living(now_us()),
            None => row.as_siblings().is_some_and(|row| row.living(now_us()).len() > 0),
        };
        if is_live {
            let number = RowKey::read(key)?.partition_key()[..].try_into()?;
            keys.insert(usize::try_from(i32::from_be_bytes(number))?);
        }
    }
    Ok(keys)
}
