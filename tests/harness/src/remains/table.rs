//! Decodes the blocks of an `SSTable` in RocksDB's format versions 6 and 7.
//!
//! ```text
//! file     blocks | the block that names the metadata blocks | footer
//! block    entries, possibly compressed or packed | compression type | checksum
//! entries  (shared key bytes, other key bytes, value bytes, key, value)* | restarts | their count
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};
use repair::columns::{Unpacker, block_len};
use zstd::bulk::Decompressor;

const MAGIC: [u8; 8] = 0x88E2_41B7_85F4_CFF7_u64.to_le_bytes();
const FOOTER_BYTES: usize = 53;
const TRAILER_BYTES: usize = 5;

/// The compression types.
const PLAIN: u8 = 0;
const LZ4: u8 = 4;
const ZSTD: u8 = 7;
const PACKED: u8 = 0x80;

/// The type of an index whose entries lead to further index blocks.
const TWO_LEVELS: u8 = 2;

/// The offset and the size of a block.
type Handle = (usize, usize);

/// A key and its value.
type Entry = (Vec<u8>, Vec<u8>);

/// A data block of an `SSTable`.
#[derive(Debug)]
pub struct DataBlock {
    /// Its position in the file, without the trailer.
    pub bytes: Range<usize>,
    /// The number of its keys.
    pub entries: usize,
    /// Its content, if it is stored as columns.
    pub unpacked: Option<Vec<u8>>,
}

pub(super) fn is_table(file: &[u8]) -> bool {
    file.len() > FOOTER_BYTES + TRAILER_BYTES && file.ends_with(&MAGIC)
}

/// Passes all keys and values to `visit`: those of every version, of range deletions and of the
/// index. Filters have only hashes, and dictionaries are not compressed. Returns the data blocks.
pub(crate) fn decode(file: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<Vec<DataBlock>> {
    let footer_at = file.len() - FOOTER_BYTES;
    let version = number_at(file, file.len() - 12)?;
    ensure!(matches!(version, 6 | 7), "unknown format version {version}");
    let names_bytes = number_at(file, footer_at + 13)?;
    let mut plain = Decompressor::new()?;
    let names = (footer_at - TRAILER_BYTES - names_bytes, names_bytes);
    let names = by_name(entries(&block(file, names, &mut plain)?, false)?);
    let mut named = |name: &str| match names.get(name) {
        Some(value) => block(file, handle(&mut &value[..])?, &mut plain).map(Some),
        None => Ok(None),
    };
    let properties = named("rocksdb.properties")?.context("no properties")?;
    let properties = by_name(entries(&properties, false)?);
    let property = |name: &str| properties.get(name).with_context(|| format!("no {name}"));
    let dictionary = named("rocksdb.compression_dict")?.unwrap_or_default();
    let deletions = named("rocksdb.range_del")?;
    let mut index = entries(&named("rocksdb.index")?.context("no index")?, true)?;
    if property("rocksdb.block.based.table.index.type")?.first() == Some(&TWO_LEVELS) {
        for (key, value) in std::mem::take(&mut index) {
            visit(&key);
            index.extend(entries(&block(file, handle(&mut &value[..])?, &mut plain)?, true)?);
        }
    }
    let mut blocks = Vec::new();
    let mut with_dictionary = Decompressor::with_dictionary(&dictionary)?;
    for (key, value) in index {
        visit(&key);
        let (at, bytes) = handle(&mut &value[..])?;
        let content = block(file, (at, bytes), &mut with_dictionary)?;
        let entries = visit_entries(&content, visit)?;
        let unpacked = (file[at + bytes] == PACKED).then_some(content);
        blocks.push(DataBlock { bytes: at..at + bytes, entries, unpacked });
    }
    let mut count: usize = blocks.iter().map(|block| block.entries).sum();
    if let Some(deletions) = deletions {
        count += visit_entries(&deletions, visit)?;
    }
    let expected = varint(&mut &property("rocksdb.num.entries")?[..])?;
    ensure!(count == expected, "{count} of {expected} entries were decoded");
    Ok(blocks)
}

/// Returns the number of entries.
fn visit_entries(block: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<usize> {
    let entries = entries(block, false)?;
    for (key, value) in &entries {
        visit(key);
        visit(value);
    }
    Ok(entries.len())
}

fn block(file: &[u8], (at, bytes): Handle, zstd: &mut Decompressor<'_>) -> Result<Vec<u8>> {
    let stored = file.get(at..=at + bytes).context("a block is outside of the file")?;
    let mut content = &stored[..bytes];
    Ok(match stored[bytes] {
        PLAIN => content.to_vec(),
        LZ4 => {
            let bytes = varint(&mut content)?;
            lz4_flex::block::decompress(content, bytes).map_err(anyhow::Error::msg)?
        }
        ZSTD => {
            let bytes = varint(&mut content)?;
            zstd.decompress(content, bytes)?
        }
        PACKED => {
            let mut unpacked = vec![0; block_len(content)?];
            Unpacker::default().unpack(content, &mut unpacked)?;
            unpacked
        }
        other => bail!("unknown compression type {other}"),
    })
}

/// An entry of an index has no value length, and its value is a handle.
fn entries(block: &[u8], is_index: bool) -> Result<Vec<Entry>> {
    let count_at = block.len().checked_sub(4).context("a block is too short")?;
    let end = count_at.checked_sub(4 * number_at(block, count_at)?).context("an unknown layout")?;
    let mut rest = &block[..end];
    let mut key = Vec::new();
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let shared = varint(&mut rest)?;
        let unshared = varint(&mut rest)?;
        let value_bytes = if is_index { None } else { Some(varint(&mut rest)?) };
        ensure!(!is_index || shared == 0, "an index has relative handles");
        key.truncate(shared);
        key.extend(rest.split_off(..unshared).context("a key is cut off")?);
        let value_bytes = if let Some(bytes) = value_bytes {
            bytes
        } else {
            let mut after = rest;
            handle(&mut after)?;
            rest.len() - after.len()
        };
        let value = rest.split_off(..value_bytes).context("a value is cut off")?;
        entries.push((key.clone(), value.to_vec()));
    }
    Ok(entries)
}

fn by_name(entries: Vec<Entry>) -> BTreeMap<String, Vec<u8>> {
    let named = |(key, value): Entry| (String::from_utf8_lossy(&key).into_owned(), value);
    entries.into_iter().map(named).collect()
}

fn handle(rest: &mut &[u8]) -> Result<Handle> {
    Ok((varint(rest)?, varint(rest)?))
}

fn varint(rest: &mut &[u8]) -> Result<usize> {
    let mut number = 0;
    for shift in (0..usize::BITS).step_by(7) {
        let byte = *rest.split_off_first().context("a number is cut off")?;
        number |= usize::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    bail!("a number is too long")
}

fn number_at(bytes: &[u8], at: usize) -> Result<usize> {
    let number = bytes[at..].first_chunk().context("a number is cut off")?;
    Ok(u32::from_le_bytes(*number).try_into()?)
}
