//! Stores a RocksDB data block of narrow rows column by column, without loss.
//!
//! The *splitter* cuts each key and value into fields. Rows with the same kinds of field share a
//! *shape*, and each field of a shape is a column. Only the splitter knows the row formats, and it
//! affects only the size. The [`Unpacker`] joins the fields and rebuilds the block.
//!
//! Invariant: unpacking returns the original block or an error. It never panics, and its time and
//! memory are bounded. The format never changes, but the [`Packer`] may choose differently in it.
//!
//! ```text
//! packed = format:u8=1  block length:number  hash of the block:u32  rows:number
//!          longest row:number  shapes:number  shape of each row:column  shape*
//! shape  = step*  end              each step appends to all rows of the shape, in their order
//! end    = 00 | 0d                 0d appends the CRC-32 of the value
//! step   = 01 to 08  column        a big-endian integer of that many bytes
//!        | 09  column              a number
//!        | 0a  column              a little-endian integer of seven bytes
//!        | 0b  length:column  shared with the previous string:column  the other bytes
//!        | 0c                      the key ends, and the value begins
//!        | 20 to 3f  bytes         the same 1 to 32 bytes in each row
//!
//! column = 00  least:number  bits                        least + x
//!        | 01  first:number  stride:signed  bits  (distance:number  x:number)*  00
//!                                                        previous + stride + x, where x is signed
//!        | 02  count:u8  value:number*  bits             the value with index x, of at most 16
//!        | 03  digits:u8  column                         the double (x - 2^31) / 10^digits
//!        | 04  base:number  column                       base + 1000 * x
//!        | 05  index:u8  column                          x + an earlier column of the shape
//! bits   = width:u8  x*                                  least significant bit first
//! ```
//!
//! The hash is the low half of XXH3-64, in big-endian order.
//!
//! A row is an internal key followed by its value. A `number` is LEB128, and `signed` is its zigzag
//! form. Integers have 64 bits and wrap around. In `01`, `bits` has no `x` for the first row. The
//! pairs replace those that are too wide, each at a distance in rows from the previous one.
//!
//! Source: Zukowski et al., *Super-Scalar RAM-CPU Cache Compression*, for differences with
//! exceptions, and Afroozeh et al., *ALP*, for decimal doubles.

mod block;
mod integers;
mod narrow;
mod pack;
mod shapes;
mod split;
mod unpack;

pub use narrow::is_narrow;
pub use pack::Packer;
pub use unpack::{UnpackError, Unpacker, block_len};

/// The first byte of a packed block.
const FORMAT: u8 = 1;

/// The limits of the format, which bound the time and the memory of unpacking.
const BLOCK_LEN_MAX: usize = 64 << 10;
const ROWS_MAX: usize = 2048;
const ROW_LEN_MAX: usize = 1024;
const SHAPES_MAX: usize = 16;
const STEPS_MAX: usize = 255;

/// The first byte of each step of a shape.
mod step {
    pub(super) const END: u8 = 0x00;
    pub(super) const INTEGER_1: u8 = 0x01;
    pub(super) const INTEGER_8: u8 = 0x08;
    pub(super) const NUMBER: u8 = 0x09;
    pub(super) const SEQUENCE: u8 = 0x0a;
    pub(super) const STRING: u8 = 0x0b;
    pub(super) const KEY_END: u8 = 0x0c;
    pub(super) const CHECKSUM: u8 = 0x0d;
    pub(super) const LITERAL_1: u8 = 0x20;
    pub(super) const LITERAL_32: u8 = 0x3f;
}

/// The length of the longest literal. Buffers have this many spare bytes after a row, so that a
/// short field is read or written with one move of a fixed size.
const SLACK: usize = 32;

/// Computes the CRC-32 of many short values. A new hasher would query the CPU's features for each.
#[derive(Debug, Default)]
struct Checksums(crc32fast::Hasher);

impl Checksums {
    #[inline]
    fn of(&self, bytes: &[u8]) -> [u8; 4] {
        let mut hasher = self.0.clone();
        hasher.update(bytes);
        hasher.finalize().to_be_bytes()
    }
}

/// Returns the checksum of a whole block.
///
/// It is no CRC-32, because unpacking gives a wrong value a matching CRC-32 of its own. Both errors
/// would cancel out in one of 65 536 cases.
fn block_hash(block: &[u8]) -> u32 {
    (twox_hash::XxHash3_64::oneshot(block) & 0xffff_ffff) as u32
}

/// Converts a length or an index, unless it exceeds `max`.
#[inline]
fn at_most(number: u64, max: usize) -> Option<usize> {
    usize::try_from(number).ok().filter(|number| *number <= max)
}

#[inline]
fn low_byte(number: usize) -> u8 {
    number.to_le_bytes()[0]
}

#[cfg(test)]
mod tests;
