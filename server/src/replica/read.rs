//! Reads of committed rows, key ranges and digests.

pub(super) mod disk_pool;
pub(super) mod estimates;
pub(super) mod fetch;
pub(super) mod page;
pub(super) mod partition_cache;
pub(super) mod reader;
pub(super) mod seek;
pub(super) mod select;
pub(super) mod slices;

#[cfg(test)]
mod tests;
