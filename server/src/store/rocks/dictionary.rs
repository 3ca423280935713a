//! Zstandard dictionaries for the rows in the lowest level.
//!
//! A block of 4 KiB is too short to learn what its rows have in common with the others. Each
//! `SSTable` therefore stores samples of its first blocks, to which all its blocks can refer. This
//! dictionary has a checksum like any block. If it is damaged, no row of the file can be read.
//!
//! Compactions and bulk reads do not fill the block cache. They would load an uncached dictionary
//! again for each block, so an open file pins its dictionary in the cache. RocksDB parses it
//! only once if it is compiled with `ZSTD_STATIC_LINKING_ONLY`; see `.cargo/config.toml`.

use std::path::Path;

use super::leave_out::{is_table, list, number_of, tail_contains};

/// The options that create dictionaries. A compaction buffers 1 MiB to take the samples.
/// Zstandard's trainer would take 20 times as long for hardly smaller files.
pub(super) const OPTIONS: &str = "bottommost_compression_opts={enabled=true;level=3;\
    max_dict_bytes=32000;max_dict_buffer_bytes=1048576;zstd_max_train_bytes=262144;\
    use_zstd_dict_trainer=false}";

/// The option that pins dictionaries. A file with a damaged one then fails to open.
pub(super) const PINNED: &str =
    "block_based_table_factory={metadata_cache_options={unpartitioned_pinning=kAll}}";

/// The memory of a dictionary with its decoding tables.
const PINNED_BYTES: usize = 60 << 10;

/// The names of the metadata blocks of an `SSTable` are within this many bytes of its end.
const NAMES_BYTES_MAX: u64 = 512;

/// Whether a cache has room for [`PINNED`]. That option also pins the undivided indexes and filters
/// that some SSTables have, which take a few percent of their files.
pub(super) fn can_pin(rows: &Path, cache_bytes: usize, open_files_max: u16) -> bool {
    // If a file cannot be read, RocksDB reports that.
    let has_block =
        |table: &Path, name: &[u8]| tail_contains(table, NAMES_BYTES_MAX, name) == Ok(true);
    let mut tables = list(rows).unwrap_or_default();
    tables.retain(|path| is_table(path));
    if tables.len().min(open_files_max.into()) * PINNED_BYTES > cache_bytes {
        return false;
    }
    tables.sort_by_cached_key(|table| number_of(table));
    let oldest = tables.iter().take_while(|table| !has_block(table, b"partitionedfilter."));
    let undivided = oldest.filter(|table| has_block(table, b"fullfilter."));
    let bytes: u64 = undivided.filter_map(|table| Some(table.metadata().ok()?.len())).sum();
    bytes <= cache_bytes as u64
}

#[cfg(test)]
mod tests;
