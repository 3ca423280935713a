//! The caches above the storage engine, and the tracker of writes that keeps them valid.

pub mod range_index;
pub mod row_cache;
pub mod write_tracker;
