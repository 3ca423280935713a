//! The batch log record. Other nodes keep it until a logged batch has been written to all of its
//! CQL partitions.
//!
//! The record contains rows in the format that replicas exchange: LWW cells with their timestamps,
//! and siblings rows with the dots that the batch minted. Merging them is a join. A replay
//! therefore changes nothing on a replica that already has the batch, and never resurrects data
//! that was overwritten since.
//!
//! ```text
//! batch = format:u8=1  count:number holder*  count:number write*  crc32:u32
//! holder = host:16 bytes                               in replay order
//! write = level:u16  count:number (length:number key  length:number row)*
//! ```

use bytes::Bytes;
use ring::HostId;
use types::Consistency;
use uuid::Uuid;

use crate::codec::{Malformed, Reader, put_bytes, put_number, seal, unseal};

/// The format that this build writes, and the only one so far.
const FORMAT: u8 = 1;

/// The id of a logged batch: its start time on the coordinator, followed by 64 random bits. Older
/// batches sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct BatchId(pub Uuid);

impl BatchId {
    /// Creates the id of a batch started at `created_us`, in microseconds since the Unix epoch.
    /// `drawn` is a random number.
    pub fn new(created_us: i64, drawn: u64) -> Self {
        Self(Uuid::from_u64_pair(created_us.max(0).cast_unsigned(), drawn))
    }

    /// The start time by the coordinator's wall clock, in microseconds since the Unix epoch.
    pub fn created_us(self) -> i64 {
        self.0.as_u64_pair().0.cast_signed()
    }
}

/// The batch log record of one batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoggedBatch {
    /// The nodes that were asked to keep the record, in the order in which they replay it.
    pub holders: Vec<HostId>,
    /// The writes, one per CQL partition.
    pub writes: Vec<LoggedWrite>,
}

/// The part of a batch that goes to one CQL partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoggedWrite {
    /// The consistency level that the write must meet before the record may be deleted.
    pub level: Consistency,
    /// The row keys, each with the encoded row to merge.
    pub rows: Vec<(Bytes, Bytes)>,
}

/// Why a batch log record cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum LoggedError {
    /// The record is truncated or corrupt, or has trailing bytes.
    #[error("corrupt batch log record")]
    Damaged,
    /// A newer release wrote the record.
    #[error("unknown batch log format {format}: this release reads format {FORMAT}")]
    UnknownFormat { format: u8 },
}

impl From<Malformed> for LoggedError {
    fn from(_: Malformed) -> Self {
        Self::Damaged
    }
}

impl LoggedBatch {
    /// The keys of all rows.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.writes.iter().flat_map(|write| &write.rows).map(|(key, _)| key)
    }

    /// Encodes the batch for storage and for the network.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        put_number(&mut bytes, self.holders.len() as u64);
        for holder in &self.holders {
            bytes.extend_from_slice(holder.0.as_bytes());
        }
        put_number(&mut bytes, self.writes.len() as u64);
        for LoggedWrite { level, rows } in &self.writes {
            bytes.extend_from_slice(&level.code().to_be_bytes());
            put_number(&mut bytes, rows.len() as u64);
            for (key, row) in rows {
                put_bytes(&mut bytes, key);
                put_bytes(&mut bytes, row);
            }
        }
        seal(&mut bytes);
        bytes
    }

    /// Decodes a batch. Its rows share the input buffer.
    ///
    /// # Errors
    /// [`LoggedError`] if `bytes` is not an output of [`Self::encode`].
    pub fn decode(bytes: &Bytes) -> Result<Self, LoggedError> {
        let mut reader = Reader::new(unseal(bytes)?);
        let format = reader.byte()?;
        if format != FORMAT {
            return Err(LoggedError::UnknownFormat { format });
        }
        let mut holders = Vec::new();
        for _ in 0..reader.number()? {
            holders.push(HostId(Uuid::from_bytes(reader.array()?)));
        }
        let mut writes = Vec::new();
        for _ in 0..reader.number()? {
            let code = u16::from_be_bytes(reader.array()?);
            let level = Consistency::from_code(code).ok_or(LoggedError::Damaged)?;
            let mut rows = Vec::new();
            for _ in 0..reader.number()? {
                rows.push((reader.bytes(bytes)?, reader.bytes(bytes)?));
            }
            writes.push(LoggedWrite { level, rows });
        }
        reader.finish()?;
        Ok(Self { holders, writes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch() -> LoggedBatch {
        let row = |key: &'static [u8], row: &'static [u8]| (Bytes::from(key), Bytes::from(row));
        let writes = vec![
            LoggedWrite { level: Consistency::Quorum, rows: vec![row(b"k", b"v"), row(b"l", b"")] },
            LoggedWrite { level: Consistency::One, rows: vec![row(b"m", b"w")] },
        ];
        LoggedBatch { holders: vec![HostId(Uuid::from_u128(7))], writes }
    }

    #[test]
    fn the_logged_batch_encoding_is_stable() {
        let bytes = Bytes::from(batch().encode());
        let content = [
            &[1, 1][..],
            &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7],
            &[2, 0, 4, 2, 1, b'k', 1, b'v', 1, b'l', 0, 0, 1, 1, 1, b'm', 1, b'w'],
        ]
        .concat();
        assert_eq!(bytes[..bytes.len() - 4], content[..]);
        assert_eq!(LoggedBatch::decode(&bytes), Ok(batch()));
    }

    #[test]
    fn older_batches_sort_first() {
        let [old, new] = [(5, u64::MAX), (6, 0)].map(|(at, drawn)| BatchId::new(at, drawn));
        assert!(old < new);
        assert_eq!([old.created_us(), new.created_us()], [5, 6]);
    }

    #[test]
    fn corrupt_batches_are_distinguished_from_newer_formats() {
        let bytes = batch().encode();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(LoggedBatch::decode(&damaged.into()), Err(LoggedError::Damaged), "{at}");
        }
        let mut newer = bytes[..bytes.len() - 4].to_vec();
        newer[0] = 2;
        seal(&mut newer);
        let unknown = LoggedError::UnknownFormat { format: 2 };
        assert_eq!(LoggedBatch::decode(&newer.into()), Err(unknown));
        for len in 0..bytes.len() - 4 {
            let mut cut = bytes[..len].to_vec();
            seal(&mut cut);
            assert!(LoggedBatch::decode(&cut.into()).is_err(), "{len}");
        }
    }
}
