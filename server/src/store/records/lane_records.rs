//! Records of a growing number that several commit lanes write.
//!
//! The batches of different lanes reach the WAL in any order, so an older number could replace a
//! newer one under a shared key. Each lane therefore has its own copy of such a record, and a
//! reader takes the highest number. The copies stay when the number of lanes is reduced.
//!
//! ```text
//! local: key                     the copy of lane 0
//!        "lane/" key lane u8     the copy of any other lane
//! ```

use bytes::Bytes;
use schema::{KeyRange, Order};

use crate::store::engine::{Engine, EngineError, Family};

const PREFIX: &[u8] = b"lane/";

/// Returns the key of one lane's copy of a record.
pub(in crate::store) fn key(record: &[u8], lane: u8) -> Vec<u8> {
    if lane == 0 { record.to_vec() } else { [PREFIX, record, &[lane]].concat() }
}

/// Returns all copies of the records whose keys start with `prefix`, each with its record's key.
pub(in crate::store) fn read(
    engine: &dyn Engine,
    prefix: &[u8],
) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
    let under =
        |it: Vec<u8>| engine.rows(Family::Local, &KeyRange::prefix(it), Order::Forward, usize::MAX);
    let mut copies = under(prefix.to_vec())?;
    for (key, value) in under([PREFIX, prefix].concat())? {
        copies.push((key.slice(PREFIX.len()..key.len() - 1), value));
    }
    Ok(copies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_format_is_stable() {
        assert_eq!([key(b"record", 0), key(b"record", 2)], [&b"record"[..], b"lane/record\x02"]);
    }
}
