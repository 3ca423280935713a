//! The sealed form of an idempotency key.
//!
//! ```text
//! content = store u128 | issued i64, µs since the Unix epoch | nonce u64
//! ```
//!
//! A key of any age opens. The store that it names decides whether it is too old, because only that
//! store knows which receipts it has deleted.

use bytes::{Buf, BufMut};
use repair::version::IdempotencyKey;
use ring::StoreId;
use schema::{PartitionPrefix, Secret};

use super::{Opener, Purpose, seal};

/// Seals a key for the increments in `partition`.
pub(crate) fn sealed(secret: &Secret, partition: &PartitionPrefix, key: IdempotencyKey) -> Vec<u8> {
    let mut content = Vec::new();
    content.put_u128(key.store.0);
    content.put_i64(key.issued_us);
    content.put_u64(key.nonce);
    seal(secret, Purpose::Increment, partition.as_bytes(), key.issued_us, &content)
}

/// Verifies and decodes a key. Returns `None` unless it was sealed for `partition`.
pub(crate) fn open(
    opener: Opener<'_>,
    partition: &PartitionPrefix,
    sealed: &[u8],
) -> Option<IdempotencyKey> {
    let opener = Opener { age_max_us: i64::MAX, ..opener };
    let mut content = opener.open(Purpose::Increment, partition.as_bytes(), sealed).ok()?;
    Some(IdempotencyKey {
        store: StoreId(content.try_get_u128().ok()?),
        issued_us: content.try_get_i64().ok()?,
        nonce: content.try_get_u64().ok()?,
    })
}
