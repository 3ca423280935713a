//! Encodes a batch as one record of the simulated WAL.
//!
//! ```text
//! record = length u32, crc32 u32, { family u8, key length u32, key, kind u8, [length u32, value] }
//! kind   = 0 delete | 1 put | 2 merge
//! ```

use bytes::{Buf, BufMut, Bytes};

use crate::store::engine::{Batch, Family, StoreOp};

/// The size of the length and checksum that precede a record's changes.
const RECORD_HEAD: usize = 8;

/// The kinds of change in a record.
const DELETE: u8 = 0;
const PUT: u8 = 1;
const MERGE: u8 = 2;

pub(super) fn encode(batch: &Batch, log: &mut Vec<u8>) {
    let head = log.len();
    log.put_bytes(0, RECORD_HEAD);
    for (family, key, change) in batch.iter() {
        log.put_u8(u8::try_from(family.index()).expect("there are five families"));
        put_length(log, key.len());
        log.put_slice(key);
        log.put_u8(match change {
            StoreOp::Delete => DELETE,
            StoreOp::Put(_) => PUT,
            StoreOp::Merge(_) => MERGE,
        });
        if let StoreOp::Put(value) | StoreOp::Merge(value) = change {
            put_length(log, value.len());
            log.put_slice(value);
        }
    }
    let body = &log[head + RECORD_HEAD..];
    let checksum = crc32fast::hash(body);
    let length = body.len();
    let mut head = &mut log[head..head + RECORD_HEAD];
    put_length(&mut head, length);
    head.put_u32(checksum);
}

fn put_length(out: &mut impl BufMut, length: usize) {
    out.put_u32(u32::try_from(length).expect("a batch in memory is smaller than 4 GiB"));
}

/// Decodes the next record. Returns `None` if it is torn.
pub(super) fn decode(log: &mut &[u8]) -> Option<Batch> {
    let length = log.try_get_u32().ok()?;
    let checksum = log.try_get_u32().ok()?;
    let mut body = log.split_off(..usize::try_from(length).ok()?)?;
    if crc32fast::hash(body) != checksum {
        return None;
    }
    let mut batch = Batch::default();
    while body.has_remaining() {
        let family = Family::ALL[usize::from(body.get_u8())];
        let key = take_bytes(&mut body);
        match body.get_u8() {
            DELETE => batch.delete(family, key),
            PUT => batch.put(family, key, take_bytes(&mut body)),
            _ => batch.merge(family, key, take_bytes(&mut body)),
        }
    }
    Some(batch)
}

/// Reads length-prefixed bytes. They cannot be truncated, because the record's checksum is valid.
fn take_bytes(body: &mut &[u8]) -> Bytes {
    let length = body.get_u32() as usize;
    body.copy_to_bytes(length)
}
