//! Stores the data blocks of narrow rows column by column, with [`repair::columns`].
//!
//! `packing.cc` calls the functions of this module. RocksDB finds that code by the name in an
//! SSTable, also without a database, so the counts and settings here belong to the process.
//!
//! Invariants:
//!
//! - A block is stored packed only after it was unpacked again and was equal. Otherwise it gets
//!   RocksDB's compression, and so it does if the codec panics.
//! - A block that passes RocksDB's checksum but cannot be unpacked is not damage. All replicas have
//!   the same codec, and would otherwise drop the same intact rows.
//! - No file names the codec before the data directory has [`PACKED_FORMAT`].
//!
//! [`PACKED_FORMAT`]: crate::store::identity::PACKED_FORMAT

#![expect(unsafe_code, reason = "C++ calls these functions with RocksDB's buffers")]

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use librocksdb_sys as _;
use repair::columns::{self, Packer, Unpacker};
use rocksdb::Options;

use super::leave_out::{PROPERTIES_BYTES_MAX, is_table, list, tail_contains};
use super::open::assign;
use super::{RocksEngine, RocksOptions, read_error};
use crate::faults::{Faults, plant};
use crate::store::directory::DataDirectory;
use crate::store::engine::{EngineError, EngineStats, Family};

/// The error of `packing.cc` for [`Unpacked::Undecodable`].
pub(super) const UNDECODABLE: &str = "cannot unpack a block";

/// The name under which `packing.cc` registers the codec.
const MANAGER: &str = "StarlingColumns1";

/// The options of the rows that turn packing on.
const SETTINGS: [(&str, &str); 2] = [
    ("compression_manager", MANAGER),
    ("block_based_table_factory", "{flush_block_policy_factory=StarlingBlocks}"),
];

static PACKED_BLOCKS: AtomicU64 = AtomicU64::new(0);
static PACK_FAILURES: AtomicU64 = AtomicU64::new(0);
static DISCARDS_UNDECODABLE: AtomicBool = AtomicBool::new(false);
static FAULTS: OnceLock<Faults> = OnceLock::new();

thread_local! {
    static CODEC: Cell<Option<Box<Codec>>> = const { Cell::new(None) };
}

/// The buffers of a thread.
#[derive(Default)]
struct Codec {
    packer: Packer,
    unpacker: Unpacker,
    unpacked: Vec<u8>,
}

/// The result of [`starling_unpack`].
#[repr(u8)]
enum Unpacked {
    Whole,
    Undecodable,
    /// Undecodable, and the operator has given up such blocks.
    Damaged,
}

/// A packed block differs from its original, or the codec has panicked.
struct PackFailure;

impl RocksEngine {
    /// See [`crate::store::engine::Maintenance::start_packing`].
    pub(super) fn enable_packing(&self) -> Result<(), EngineError> {
        if self.is_packing.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.db.set_options_cf(self.family(Family::Rows), &SETTINGS).map_err(read_error)?;
        self.is_packing.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// Applies a node's settings to all stores of the process.
pub(in crate::store) fn configure(options: &RocksOptions) {
    DISCARDS_UNDECODABLE.store(options.discards_undecodable, Ordering::Relaxed);
    _ = FAULTS.set(options.faults);
}

/// Whether a readable `SSTable` of the directory names the codec.
pub(in crate::store) fn is_used_in(directory: &DataDirectory) -> bool {
    let files = list(&directory.rows_path()).unwrap_or_default();
    let mut tables = files.iter().filter(|path| is_table(path));
    tables.any(|table| tail_contains(table, PROPERTIES_BYTES_MAX, MANAGER.as_bytes()) == Ok(true))
}

/// Adds packing to the options of the rows.
pub(super) fn enable(rows: Options) -> Options {
    let settings = SETTINGS.map(|(name, value)| format!("{name}={value}"));
    assign(rows, &settings.join(";"))
}

pub(super) fn add_counts(stats: &mut EngineStats) {
    stats.packed_blocks = PACKED_BLOCKS.load(Ordering::Relaxed);
    stats.pack_failures = PACK_FAILURES.load(Ordering::Relaxed);
}

fn faults() -> Faults {
    FAULTS.get().copied().unwrap_or(Faults::NONE)
}

/// Runs `work` with this thread's buffers. Returns `None` if it panics, and then drops them.
fn with_codec<T>(work: impl FnOnce(&mut Codec) -> T) -> Option<T> {
    let mut codec = CODEC.try_with(Cell::take).ok().flatten().unwrap_or_default();
    let result = catch_unwind(AssertUnwindSafe(|| work(&mut codec))).ok()?;
    _ = CODEC.try_with(|kept| kept.set(Some(codec)));
    Some(result)
}

impl Codec {
    /// Returns the verified form of a block, or `None` if the codec declines it.
    fn pack(&mut self, block: &[u8]) -> Result<Option<&[u8]>, PackFailure> {
        let Some(mut packed) = self.packer.pack(block) else { return Ok(None) };
        plant!(faults(), WrongPacker, packed = &packed[..packed.len() / 2]);
        let block_len = columns::block_len(packed).map_err(|_| PackFailure)?;
        self.unpacked.clear();
        self.unpacked.resize(block_len, 0);
        unpack(&mut self.unpacker, packed, &mut self.unpacked).map_err(|_| PackFailure)?;
        if self.unpacked == block { Ok(Some(packed)) } else { Err(PackFailure) }
    }
}

fn unpack(
    unpacker: &mut Unpacker,
    packed: &[u8],
    block: &mut [u8],
) -> Result<(), columns::UnpackError> {
    plant!(faults(), WrongUnpacker, {
        let mut misread = packed.to_vec();
        misread[packed.len() / 2..].reverse();
        return unpacker.unpack(&misread, block);
    });
    unpacker.unpack(packed, block)
}

/// Whether rows like this one are worth a larger block. `key` ends with RocksDB's trailer.
///
/// # Safety
/// Each pointer is valid for its length.
#[unsafe(no_mangle)]
unsafe extern "C" fn starling_is_narrow(
    key: *const u8,
    key_len: usize,
    value: *const u8,
    value_len: usize,
) -> bool {
    // RocksDB's empty values may have a null pointer.
    if value_len == 0 {
        return false;
    }
    let key = unsafe { slice::from_raw_parts(key, key_len) };
    let value = unsafe { slice::from_raw_parts(value, value_len) };
    catch_unwind(|| columns::is_narrow(key, value)).unwrap_or(false)
}

/// Packs a data block into `output`, and returns its length. Returns 0 if it is not packed.
///
/// # Safety
/// Each pointer is valid for its length, and they do not overlap.
#[unsafe(no_mangle)]
unsafe extern "C" fn starling_pack(
    block: *const u8,
    block_len: usize,
    output: *mut u8,
    output_len_max: usize,
) -> usize {
    let block = unsafe { slice::from_raw_parts(block, block_len) };
    let written = with_codec(|codec| {
        let packed = codec.pack(block)?.filter(|packed| packed.len() <= output_len_max);
        let Some(packed) = packed else { return Ok(0) };
        unsafe { output.copy_from_nonoverlapping(packed.as_ptr(), packed.len()) };
        PACKED_BLOCKS.fetch_add(1, Ordering::Relaxed);
        Ok(packed.len())
    });
    written.unwrap_or(Err(PackFailure)).unwrap_or_else(|PackFailure| {
        PACK_FAILURES.fetch_add(1, Ordering::Relaxed);
        0
    })
}

/// Whether the codec accepts a data block.
///
/// # Safety
/// The pointer is valid for its length.
#[unsafe(no_mangle)]
unsafe extern "C" fn starling_is_packable(block: *const u8, block_len: usize) -> bool {
    let block = unsafe { slice::from_raw_parts(block, block_len) };
    with_codec(|codec| codec.packer.pack(block).is_some()) == Some(true)
}

/// Returns the length of the original block, or 0 if [`starling_unpack`] is going to fail.
///
/// # Safety
/// The pointer is valid for its length.
#[unsafe(no_mangle)]
unsafe extern "C" fn starling_unpacked_len(packed: *const u8, packed_len: usize) -> usize {
    let packed = unsafe { slice::from_raw_parts(packed, packed_len) };
    columns::block_len(packed).unwrap_or(0)
}

/// Restores the original block.
///
/// # Safety
/// Each pointer is valid for its length, and they do not overlap.
#[unsafe(no_mangle)]
unsafe extern "C" fn starling_unpack(
    packed: *const u8,
    packed_len: usize,
    block: *mut u8,
    block_len: usize,
) -> Unpacked {
    if block_len > 0 {
        let packed = unsafe { slice::from_raw_parts(packed, packed_len) };
        // A slice must not have uninitialized bytes.
        unsafe { block.write_bytes(0, block_len) };
        let block = unsafe { slice::from_raw_parts_mut(block, block_len) };
        if let Some(Ok(())) = with_codec(|codec| unpack(&mut codec.unpacker, packed, block)) {
            return Unpacked::Whole;
        }
    }
    if DISCARDS_UNDECODABLE.load(Ordering::Relaxed) {
        Unpacked::Damaged
    } else {
        Unpacked::Undecodable
    }
}

#[cfg(test)]
mod tests;
