//! Hints for hinted handoff. A hint records that a replica missed writes to a row.
//!
//! A hint contains the row's key, not its data. It is stored on a node that has the row, and
//! handoff sends the row's current state. There is at most one hint per replica and row, however
//! often the row is written.
//!
//! ```text
//! key    host id of the replica, 16 bytes | key of the row
//! value  format:u8=1 | sequence:u64     local sequence number of the last missed write
//! ```
//!
//! Invariant: a hint is deleted only if it still has the sequence number that was read before the
//! row was read (compare-and-delete). Any write missed since then has raised that number.
//!
//! Source: Dynamo §4.6.

use ring::HostId;
use uuid::Uuid;

/// The version byte of the only hint format.
const FORMAT: u8 = 1;

/// The length of the host id in a hint's key, in bytes.
const HOST_LEN: usize = 16;

/// The length of a hint's value, in bytes.
const VALUE_LEN: usize = 9;

/// A record that `host` missed writes to a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hint<'a> {
    /// The replica that missed the writes.
    pub host: HostId,
    /// The key of the row in the store.
    pub row: &'a [u8],
    /// The local store's sequence number for the last missed write.
    pub sequence: u64,
}

/// Why a stored hint cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum HintError {
    /// The key is too short to contain a host id.
    #[error("invalid hint key: only {len} bytes")]
    Key { len: usize },
    /// The value has the wrong length or an unknown format.
    #[error("invalid hint value: {len} bytes in format {format}")]
    Value {
        len: usize,
        /// The first byte of the value, or 0 if it is empty.
        format: u8,
    },
}

impl<'a> Hint<'a> {
    /// Returns the storage key. The hints for one host are contiguous and sorted by row key.
    pub fn key(&self) -> Vec<u8> {
        [self.host.0.as_bytes(), self.row].concat()
    }

    /// Returns the stored value.
    pub fn value(&self) -> [u8; VALUE_LEN] {
        let mut value = [FORMAT; VALUE_LEN];
        value[1..].copy_from_slice(&self.sequence.to_be_bytes());
        value
    }

    /// Returns the key prefix of all hints for `host`.
    pub fn prefix(host: HostId) -> [u8; HOST_LEN] {
        *host.0.as_bytes()
    }

    /// Decodes a stored hint.
    ///
    /// # Errors
    /// [`HintError`] if the arguments are not outputs of [`Self::key`] and [`Self::value`].
    pub fn read(key: &'a [u8], value: &[u8]) -> Result<Self, HintError> {
        let (host, row) =
            key.split_at_checked(HOST_LEN).ok_or(HintError::Key { len: key.len() })?;
        let host = Uuid::from_slice(host).map_err(|_| HintError::Key { len: key.len() })?;
        let format = value.first().copied().unwrap_or(0);
        let sequence = value.split_first_chunk::<1>().and_then(|(_, rest)| rest.try_into().ok());
        let sequence = sequence.filter(|_| format == FORMAT).map(u64::from_be_bytes);
        let wrong = HintError::Value { len: value.len(), format };
        Ok(Self { host: HostId(host), row, sequence: sequence.ok_or(wrong)? })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_hint_encoding_is_stable() {
        let host = HostId(Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10));
        let hint = Hint { host, row: b"row", sequence: 0x0102 };
        let key = [&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16], &b"row"[..]].concat();
        assert_eq!((hint.key(), hint.value()), (key, [1, 0, 0, 0, 0, 0, 0, 1, 2]));
        assert!(hint.key().starts_with(&Hint::prefix(host)));
    }

    #[test]
    fn invalid_hint_bytes_are_refused() {
        assert_eq!(Hint::read(&[0; 15], &[1; 9]), Err(HintError::Key { len: 15 }));
        for (len, format) in [(0, 0), (8, 1), (10, 1), (9, 2)] {
            let value = &vec![format; len][..];
            let wrong = HintError::Value { len: value.len(), format };
            assert_eq!(Hint::read(&[0; 20], value), Err(wrong));
        }
    }

    proptest! {
        #[test]
        fn a_hint_is_read_back_as_it_was_written(
            host: u128,
            row in prop::collection::vec(any::<u8>(), 0..40),
            sequence: u64,
        ) {
            let hint = Hint { host: HostId(Uuid::from_u128(host)), row: &row, sequence };
            let key = hint.key();
            let value = hint.value();
            prop_assert_eq!(Hint::read(&key, &value), Ok(hint));
        }
    }
}
