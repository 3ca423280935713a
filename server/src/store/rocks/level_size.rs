//! Adapts the size of level 1 to how well the newest rows compress.
//!
//! Levels are sized in bytes, and a packed one holds several times the rows. With the usual size,
//! each compaction of level 0 would rewrite that many more of them. For other rows a small level 1
//! is costly, because it passes them to the next level in small parts.
//!
//! Either size is correct for any rows. A store opens with the usual one.

use std::sync::atomic::Ordering;

use rocksdb::properties;

use super::open::level_bytes;
use super::{RocksEngine, read_error};
use crate::store::engine::{EngineError, Family};

/// From this compression ratio of level 0, level 1 is small. Points have a ratio of up to 4 with
/// LZ4, and of 8 or more if they are packed.
const SHRINK_RATIO: f64 = 6.0;

/// A small level 1 stays small down to this ratio, so that a mixed load does not keep switching.
const GROW_RATIO: f64 = 4.5;

/// The usual level 1 is this many times as large as a small one.
const SMALL_DIVISOR: u64 = 4;

impl RocksEngine {
    /// See [`crate::store::engine::Maintenance::fit_levels`].
    pub(super) fn resize_level(&self) -> Result<(), EngineError> {
        let Some(ratio) = self.ratio_of_new_tables() else { return Ok(()) };
        let was_small = self.has_small_level.load(Ordering::Relaxed);
        let is_small = ratio >= if was_small { GROW_RATIO } else { SHRINK_RATIO };
        if is_small == was_small {
            return Ok(());
        }
        let divisor = if is_small { SMALL_DIVISOR } else { 1 };
        let bytes = (level_bytes(&self.options) / divisor).to_string();
        let setting = [("max_bytes_for_level_base", bytes.as_str())];
        self.db.set_options_cf(self.family(Family::Rows), &setting).map_err(read_error)?;
        self.has_small_level.store(is_small, Ordering::Relaxed);
        Ok(())
    }

    /// Returns `None` if level 0 is empty.
    fn ratio_of_new_tables(&self) -> Option<f64> {
        let name = properties::compression_ratio_at_level(0);
        let ratio = self.db.property_value_cf(self.family(Family::Rows), &name).ok()??;
        ratio.parse().ok().filter(|ratio| *ratio > 0.0)
    }
}
