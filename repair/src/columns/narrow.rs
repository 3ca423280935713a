//! Guesses from one row whether its block should be larger than usual.
//!
//! Each packed block repeats the constants and the headers of its columns, so larger ones save
//! space. A point read unpacks a whole block, however. Only the rows of a CQL partition are likely
//! to be read together.

use super::block::TRAILER_LEN;
use super::shapes::FIXED_LEN_MAX;
use super::split::{Kind, split};

/// A block has too few longer rows to be packed.
const NARROW_LEN_MAX: usize = 480;

/// The fields of a key with a partition key: the table, the token, the partition key, its end, two
/// parts of the clustering key, the type and the sequence number.
const KEY_FIELDS: usize = 8;
const CLUSTERING_FIELD: usize = 5;

/// Whether a row has a clustering key and only short values. `key` ends with RocksDB's trailer.
pub fn is_narrow(key: &[u8], value: &[u8]) -> bool {
    if key.len() < TRAILER_LEN || value.len() < 4 || key.len() + value.len() > NARROW_LEN_MAX {
        return false;
    }
    let mut fields = Vec::with_capacity(64);
    split(&[key, value].concat(), key.len(), true, &mut fields);
    let Some(([.., key_end], of_value)) = fields.split_at_checked(KEY_FIELDS + 1) else {
        return false;
    };
    key_end.kind == Kind::KeyEnd
        && fields[CLUSTERING_FIELD].len > 0
        && of_value.iter().all(|field| field.len <= FIXED_LEN_MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cells::{Expiry, Row, WriteStamp};

    fn key(clustering: &[u8]) -> Vec<u8> {
        [&[1; 16][..], b"sensor\0\x01", clustering, &[1; TRAILER_LEN]].concat()
    }

    fn row(value: &'static [u8]) -> Vec<u8> {
        let mut row = Row::default();
        row.set(1, WriteStamp { timestamp: 1, operation: 1 }, Expiry::Never, Some(value.into()));
        row.encode()
    }

    #[test]
    fn only_a_clustered_row_without_text_is_narrow() {
        assert!(is_narrow(&key(&[7; 8]), &row(&[3; 8])));
        assert!(!is_narrow(&key(&[]), &row(&[3; 8])));
        assert!(!is_narrow(&key(&[7; 8]), &row(b"a text of ordinary length")));
    }

    proptest! {
        #[test]
        fn a_row_of_another_format_is_not_narrow(key: Vec<u8>, mut value: Vec<u8>) {
            value.splice(..0, [0xEE; 21]);
            prop_assert!(!is_narrow(&key, &value));
        }
    }
}
