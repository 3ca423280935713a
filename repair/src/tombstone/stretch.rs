//! Stretches: adjacent dead rows of a CQL partition that are confirmed and purged together.
//!
//! Replicas compare a stretch by its ends and one digest. Its stored confirmation has the digest of
//! each row. A write into the stretch therefore does not restart the wait of the other rows, which
//! would never end in a partition with random clustering keys.
//!
//! ```text
//! one row   1u8, digest, time i64                                  stored under the first key
//! several   3u8, time i64, rows u16, ascending digests, last key   (big endian)
//! ```

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use crate::compare::{Span, span_of_key};
use crate::merkle::{BucketDigest, DIGEST_LEN, Digest};

/// The most rows in a stretch.
pub const STRETCH_ROWS_MAX: usize = 1_024;

/// The largest size of the keys and values in a stretch of several rows.
pub const STRETCH_BYTES_MAX: usize = 256 << 10;

const ROW_FORMAT: u8 = 1;

/// The first byte of a stored confirmation of a stretch.
const ROWS_FORMAT: u8 = 3;

/// The rows of a stretch. There is at least one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadRows {
    rows: Vec<(Bytes, Digest)>,
    bytes: usize,
}

/// A stretch as it is sent to the other replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stretch {
    /// The keys from its first row through its last.
    pub span: Span,
    /// The number of rows.
    pub rows: usize,
    /// The size of their keys and values.
    pub bytes: usize,
    /// The [`BucketDigest`] of the rows.
    pub digest: Digest,
}

/// A record that all replicas held the same dead rows, and when that was first confirmed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PurgeConfirmation {
    /// The key of the last row.
    pub last: Bytes,
    /// The time of the first confirmation, in microseconds since the Unix epoch.
    pub since: i64,
    digests: Bytes,
}

impl DeadRows {
    /// Starts a stretch with a row whose key and value have this many `bytes`.
    pub fn new(key: Bytes, digest: Digest, bytes: usize) -> Self {
        Self { rows: vec![(key, digest)], bytes }
    }

    /// Appends the next stored row. Returns `false` if the stretch is full, or is not in the CQL
    /// partition with this key `prefix`.
    pub fn push(&mut self, prefix: &[u8], key: &Bytes, digest: Digest, bytes: usize) -> bool {
        let fits = self.rows.len() < STRETCH_ROWS_MAX
            && self.bytes + bytes <= STRETCH_BYTES_MAX
            && self.rows[0].0.starts_with(prefix);
        if fits {
            self.rows.push((key.clone(), digest));
            self.bytes += bytes;
        }
        fits
    }

    /// The key and the digest of each row, in key order.
    pub fn rows(&self) -> &[(Bytes, Digest)] {
        &self.rows
    }

    /// Returns the ends and the digest of the rows.
    pub fn stretch(&self) -> Stretch {
        let mut digest = BucketDigest::default();
        let rows = self.rows.len();
        for (_, row) in &self.rows {
            digest.push(*row);
        }
        let span = Bytes::copy_from_slice(&self.rows[0].0)..span_of_key(&self.rows[rows - 1].0).end;
        Stretch { span, rows, bytes: self.bytes, digest: digest.finish() }
    }
}

impl PurgeConfirmation {
    /// Returns the key and the record that confirm ascending `rows`, unless there are none.
    pub fn encode(rows: &[(Bytes, Digest)], since: i64) -> Option<(Bytes, Bytes)> {
        let ((first, digest), (last, _)) = rows.first().zip(rows.last())?;
        let since = since.to_be_bytes();
        let count = u16::try_from(rows.len()).ok()?.to_be_bytes();
        let record = if rows.len() == 1 {
            [&[ROW_FORMAT][..], digest.as_bytes(), &since].concat()
        } else {
            let mut digests: Vec<_> = rows.iter().map(|(_, digest)| *digest.as_bytes()).collect();
            digests.sort_unstable_by_key(|digest| u128::from_be_bytes(*digest));
            [&[ROWS_FORMAT][..], &since, &count, digests.as_flattened(), last].concat()
        };
        Some((first.clone(), record.into()))
    }

    /// Decodes the record that is stored under `key`. Returns `None` if it is anything else.
    pub fn decode(key: &Bytes, record: &Bytes) -> Option<Self> {
        let (digests, since, last) = match record.split_first()? {
            (&ROW_FORMAT, rest) => {
                let (digest, since) = rest.split_at_checked(DIGEST_LEN)?;
                (digest, i64::from_be_bytes(since.try_into().ok()?), key.clone())
            }
            (&ROWS_FORMAT, mut rest) => {
                let since = rest.try_get_i64().ok()?;
                let count = rest.try_get_u16().ok()?;
                let (digests, last) = rest.split_at_checked(usize::from(count) * DIGEST_LEN)?;
                (digests, since, record.slice_ref(last))
            }
            _ => return None,
        };
        (last >= *key).then(|| Self { last, since, digests: record.slice_ref(digests) })
    }

    /// The number of confirmed rows.
    pub fn rows(&self) -> usize {
        self.digests.len() / DIGEST_LEN
    }

    /// Returns the first key after the rows.
    pub fn end(&self) -> Bytes {
        span_of_key(&self.last).end
    }

    /// Whether a row with this digest was confirmed.
    pub fn contains(&self, digest: Digest) -> bool {
        let (digests, _) = self.digests.as_chunks::<DIGEST_LEN>();
        let wanted = u128::from_be_bytes(*digest.as_bytes());
        digests.binary_search_by_key(&wanted, |listed| u128::from_be_bytes(*listed)).is_ok()
    }

    /// Whether a second confirmation at `now` allows the purge. `age` is in microseconds.
    pub fn is_ripe(&self, now: i64, age: i64) -> bool {
        now.saturating_sub(self.since) >= age
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &'static str, digest: u8) -> (Bytes, Digest) {
        (key.into(), Digest::from_bytes([digest; DIGEST_LEN]))
    }

    #[test]
    fn the_confirmation_encodings_are_stable() {
        let rows = [row("a", 7), row("b", 5)];
        let time = [0, 0, 0, 0, 0, 0, 1, 2];
        let one = [&[1][..], &[7; 16], &time].concat();
        let two = [&[3][..], &time, &[0, 2], &[5; 16], &[7; 16], b"b"].concat();
        for (rows, golden) in [(&rows[..1], one), (&rows[..], two)] {
            let (key, record) = PurgeConfirmation::encode(rows, 0x0102).unwrap();
            assert_eq!((&key[..], &record[..]), (&b"a"[..], &golden[..]));
            let read = PurgeConfirmation::decode(&key, &record).unwrap();
            assert_eq!((read.since, &read.last), (0x0102, &rows[rows.len() - 1].0));
            assert!(
                rows.iter().all(|&(_, digest)| read.contains(digest))
                    && !read.contains(row("a", 6).1)
            );
            for len in 0..record.len() {
                assert_eq!(PurgeConfirmation::decode(&key, &record.slice(..len)), None);
            }
        }
    }

    #[test]
    fn a_confirmation_is_ripe_after_the_age_and_not_if_the_clock_went_back() {
        let known = PurgeConfirmation { last: Bytes::new(), since: 1_000, digests: Bytes::new() };
        let are_ripe = [i64::MIN, 0, 1_499, 1_500].map(|now| known.is_ripe(now, 500));
        assert_eq!(are_ripe, [false, false, false, true]);
    }

    #[test]
    fn a_stretch_ends_at_its_limits_and_with_its_partition() {
        for (prefix, bytes, rows) in [(b"p", 1, 1_024), (b"p", 100_000, 2), (b"q", 1, 1)] {
            let (key, digest) = row("p1", 1);
            let mut dead = DeadRows::new(key.clone(), digest, bytes);
            while dead.push(prefix, &key, digest, bytes) {}
            assert_eq!((dead.stretch().rows, dead.stretch().bytes), (rows, rows * bytes));
        }
    }
}
