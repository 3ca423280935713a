//! The merge operator that both engines and write batches use to merge operands into a row.
//!
//! Invariant: a merge never fails, whatever the input. A failing merge operator would make every
//! read of its key fail, and a panic would abort the process. So unreadable input is kept in the
//! value and counted, and the code that decodes the value rejects it. The merge rules are in
//! [`repair::cells`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use repair::cells::{self, Kind, Merged};
use repair::is_sound;
use smallvec::SmallVec;

use super::engine::EngineStats;

/// The operator's name in RocksDB. The format version is in the values themselves.
pub(super) const OPERATOR: &str = "starling.cells";

/// Metrics of the merge operator.
#[derive(Debug, Default)]
pub(super) struct MergeCounters {
    /// Operands merged during reads, flushes and compactions.
    pub(super) operands: AtomicU64,
    /// Values and operands that could not be decoded.
    pub(super) unreadable: AtomicU64,
}

impl MergeCounters {
    /// Merges `operands` into `base` and counts them.
    pub(super) fn merge<'a>(
        &self,
        base: Option<&'a [u8]>,
        operands: impl IntoIterator<Item = &'a [u8]>,
    ) -> Vec<u8> {
        let operands: SmallVec<[&[u8]; 4]> = operands.into_iter().collect();
        self.operands.fetch_add(operands.len() as u64, Ordering::Relaxed);
        let Merged { value, unreadable } = merge(base, &operands);
        self.note_unreadable(unreadable);
        value
    }

    pub(super) fn add_to(&self, stats: &mut EngineStats) {
        stats.operands_merged = self.operands.load(Ordering::Relaxed);
        stats.unreadable_operands = self.unreadable.load(Ordering::Relaxed);
    }

    pub(super) fn note_unreadable(&self, count: usize) {
        if count > 0 {
            self.unreadable.fetch_add(count as u64, Ordering::Relaxed);
            tracing::error!(count, "changes to a row cannot be read: marked the row as damaged");
        }
    }
}

/// Merges `operands` into `base`.
pub(super) fn merge(base: Option<&[u8]>, operands: &[&[u8]]) -> Merged {
    // The encoding is canonical, so a single operand is already the value. This is the usual case
    // for rows read from the memtable.
    if let (None, [only]) = (base, operands)
        && matches!(cells::kind_of(only), Some(Kind::Row | Kind::Ranges))
        && is_sound(only)
    {
        return Merged { value: only.to_vec(), unreadable: 0 };
    }
    let merged = AssertUnwindSafe(|| cells::merge_counted(base, operands.iter().copied()));
    catch_unwind(merged).unwrap_or_else(|_| Merged {
        value: cells::poison(base.into_iter().chain(operands.iter().copied())),
        unreadable: operands.len(),
    })
}
