//! What a QUORUM read may show of a CQL partition that one client writes with rising timestamps.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// A write of a row.
#[derive(Debug, Clone)]
pub(super) struct Version {
    /// The timestamp, and the value of an insert.
    pub(super) id: usize,
    /// The row is live before this time, and dead after it.
    pub(super) dies: Range<Duration>,
}

/// The versions that each row may have, oldest first.
#[derive(Default)]
pub(super) struct Model(BTreeMap<usize, Vec<Version>>);

impl Version {
    pub(super) fn deleted(id: usize) -> Self {
        Self { id, dies: Duration::ZERO..Duration::ZERO }
    }
}

impl Model {
    /// Records a write. Unless a quorum has acknowledged it, it may never take effect.
    pub(super) fn write(&mut self, row: usize, version: Version, is_acknowledged: bool) {
        let versions = self.versions(row);
        if is_acknowledged {
            versions.clear();
        }
        versions.push(version);
    }

    /// Checks what a read has shown of a row. No later read may show an older version.
    pub(super) fn read(
        &mut self,
        row: usize,
        shown: Option<usize>,
        during: &Range<Duration>,
    ) -> Result<()> {
        let versions = self.versions(row);
        let oldest = versions.iter().position(|version| match shown {
            Some(id) => version.id == id && during.start < version.dies.end,
            None => version.dies.start <= during.end,
        });
        let oldest = oldest.with_context(|| {
            let fate = if shown.is_some() { "has returned" } else { "is lost" };
            format!("row {row} {fate}: {shown:?} during {during:?}, after {versions:?}")
        })?;
        versions.drain(..oldest);
        Ok(())
    }

    fn versions(&mut self, row: usize) -> &mut Vec<Version> {
        self.0.entry(row).or_insert_with(|| vec![Version::deleted(0)])
    }
}
