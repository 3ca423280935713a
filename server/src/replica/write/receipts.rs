//! Receipts, with which an increment that has an idempotency key is stamped at most once.
//!
//! ```text
//! local: "receipt/" issued u64 (sign flipped), nonce u64, hash of the row key 16 bytes
//!            -> version 1 (u8), crc32 of the amounts u32, actor epoch u64, counter u64,
//!               writer id 16 bytes (if absent, it is the store id)
//!        "receipts-from" -> version 1 (u8), time i64
//! ```
//!
//! A receipt is committed in the same batch as its row. Receipts are deleted oldest first, and
//! `receipts-from` is raised beforehand.
//!
//! Invariant: a key without a receipt is stamped only if it is at or above `receipts-from`. No
//! clock decides that, so a clock that jumps cannot make an increment count twice.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut, Bytes};
use repair::version::{Actor, CellWrite, Dot, IdempotencyKey, Siblings};
use ring::StoreId;
use schema::{KeyRange, Order, RowKey};
use serde::{Deserialize, Serialize};

use crate::faults::plant;
use crate::replica::reclaim::purge::PIECE;
use crate::replica::{Replica, WriteFailure};
use crate::store::commit::{CommitError, Mutation, WriteTxn};
use crate::store::engine::{EngineError, Family};

const PREFIX: &[u8] = b"receipt/";
const FROM: &str = "receipts-from";
const VERSION: u8 = 1;
const SIGN: u64 = 1 << 63;

/// Why an increment's idempotency key cannot be used. This attempt has written nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ReceiptError {
    #[error(
        "the outcome is unknown: the idempotency key is older than counters.receipt_age, so an \
         earlier attempt may or may not have counted"
    )]
    Expired,
    #[error(
        "the outcome is unknown: the replica that the idempotency key names has lost its data or \
         no longer stores the partition, so an earlier attempt may or may not have counted"
    )]
    StoreGone,
    #[error(
        "the idempotency key was used for another statement: take a new key for each increment"
    )]
    Reused,
}

/// The receipt of one increment of one row.
pub(super) struct Receipt {
    key: Bytes,
    issued_us: i64,
    /// The checksum of the counters and the amounts.
    amounts: u32,
}

impl Receipt {
    /// Names the receipt of a write that has the idempotency key `key`.
    ///
    /// # Errors
    /// The key names another store.
    pub(in crate::replica) fn of(
        txn: &WriteTxn<'_>,
        key: IdempotencyKey,
        row: &RowKey,
        cells: &CellWrite,
    ) -> Result<Self, WriteFailure> {
        if key.store != txn.store() {
            return Err(WriteFailure::Receipt(ReceiptError::StoreGone));
        }
        let mut stored = start_of(key.issued_us);
        stored.put_u64(key.nonce);
        stored.extend_from_slice(&blake3::hash(row.as_bytes()).as_bytes()[..16]);
        plant!(txn.faults, ReceiptInMemory, stored.put_u128(txn.writer_id().0));
        let mut amounts = crc32fast::Hasher::new();
        for (column, delta) in cells.increments() {
            amounts.update(&column.to_be_bytes());
            amounts.update(&delta.to_be_bytes());
        }
        Ok(Self { key: stored.into(), issued_us: key.issued_us, amounts: amounts.finalize() })
    }

    /// Whether the increment has been stamped before, and `row` has it.
    ///
    /// # Errors
    /// That cannot be known, or the key was used for other amounts.
    pub(super) fn exists(
        &self,
        txn: &WriteTxn<'_>,
        row: Option<&Siblings>,
    ) -> Result<bool, WriteFailure> {
        let refused = |error| Err(WriteFailure::Receipt(error));
        let Some(stored) = txn.get(Family::Local, &self.key).map_err(|_| WriteFailure::Damaged)?
        else {
            // The receipt of an older key may have been deleted, so its absence proves nothing.
            let from = receipts_from(txn).ok_or(WriteFailure::Damaged)?;
            return if self.issued_us < from { refused(ReceiptError::Expired) } else { Ok(false) };
        };
        let (amounts, dot) = decode(&stored, txn.store()).ok_or(WriteFailure::Damaged)?;
        if amounts != self.amounts {
            return refused(ReceiptError::Reused);
        }
        // The row may have moved away and back, without an increment that only this store had.
        if row.is_some_and(|row| row.vector().covers(dot)) {
            Ok(true)
        } else {
            refused(ReceiptError::StoreGone)
        }
    }

    /// Stores the receipt of the increment that got `dot`.
    pub(in crate::replica) fn put(self, txn: &mut WriteTxn<'_>, dot: Dot) {
        let mut value = vec![VERSION];
        value.put_u32(self.amounts);
        value.put_u64(dot.actor.epoch);
        value.put_u64(dot.counter.get());
        value.put_u128(dot.actor.store.0);
        txn.put(Family::Local, self.key, value);
    }
}

impl Replica {
    /// Deletes the receipts of keys that were issued from `from_us` and before `until_us`. Returns
    /// the time before which no receipt is left, to be passed as the next `from_us`.
    ///
    /// # Errors
    /// The store failed. Some receipts may have been deleted anyway.
    pub async fn delete_receipts(&self, from_us: i64, until_us: i64) -> anyhow::Result<i64> {
        let range =
            |end_us: i64| KeyRange::between(start_of(from_us), start_of(end_us.max(from_us)));
        let closed_us = self.engine.get(Family::Local, FROM.as_bytes())?;
        let closed_us = closed_us.and_then(|stored| decode_from(&stored)).unwrap_or(i64::MIN);
        let newest = self.receipt_keys(&range(until_us), Order::Reverse, 1)?;
        let Some(newest) = newest.first().and_then(|key| issued_of(key)) else {
            // Without this, every round after a restart would step over the deleted receipts.
            return Ok(from_us.max(closed_us.min(until_us)));
        };
        // From this commit on, no receipt is added to the range.
        let end_us = newest + 1;
        self.commits.commit(RaiseFrom(end_us)).await?;
        let mut rest = range(end_us);
        loop {
            let keys = self.receipt_keys(&rest, Order::Forward, PIECE)?;
            let Some(last) = keys.last() else { return Ok(end_us) };
            rest = rest.after(last);
            self.delete_receipt_keys(keys).await?;
        }
    }

    fn receipt_keys(
        &self,
        range: &KeyRange,
        order: Order,
        most: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        let mut keys = Vec::new();
        if !range.is_empty() {
            self.engine.scan(Family::Local, range, order, &mut |key, _| {
                keys.push(Bytes::copy_from_slice(key));
                if keys.len() < most { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        Ok(keys)
    }

    async fn delete_receipt_keys(&self, keys: Vec<Bytes>) -> Result<(), CommitError> {
        let count = keys.len();
        self.commits.commit(Delete(keys)).await?;
        self.counters.receipts_deleted.add(count as u64);
        Ok(())
    }
}

/// A mutation that raises `receipts-from`.
struct RaiseFrom(i64);

impl Mutation for RaiseFrom {
    type Answer = ();

    fn size(&self) -> usize {
        FROM.len() + 9
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        if receipts_from(txn).is_none_or(|from| from < self.0) {
            txn.put(Family::Local, FROM, [&[VERSION][..], &self.0.to_be_bytes()].concat());
        }
    }
}

/// A mutation that deletes receipts.
struct Delete(Vec<Bytes>);

impl Mutation for Delete {
    type Answer = ();

    fn size(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        self.0.into_iter().for_each(|key| txn.delete(Family::Local, key));
    }
}

/// Reads `receipts-from`. Returns `None` if it is unreadable.
fn receipts_from(txn: &WriteTxn<'_>) -> Option<i64> {
    let Some(stored) = txn.get(Family::Local, FROM.as_bytes()).ok()? else {
        return Some(i64::MIN);
    };
    decode_from(&stored)
}

fn decode_from(stored: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(stored.strip_prefix(&[VERSION])?.try_into().ok()?))
}

/// Returns the start of the keys of all receipts with this time.
fn start_of(issued_us: i64) -> Vec<u8> {
    [PREFIX, &(issued_us.cast_unsigned() ^ SIGN).to_be_bytes()].concat()
}

fn issued_of(key: &[u8]) -> Option<i64> {
    Some((key.strip_prefix(PREFIX)?.try_get_u64().ok()? ^ SIGN).cast_signed())
}

/// Decodes the checksum of the amounts and the dot of a receipt in `store`.
fn decode(value: &[u8], store: StoreId) -> Option<(u32, Dot)> {
    let mut rest = value.strip_prefix(&[VERSION])?;
    let amounts = rest.try_get_u32().ok()?;
    let epoch = rest.try_get_u64().ok()?;
    let counter = rest.try_get_u64().ok()?.try_into().ok()?;
    let store = if rest.is_empty() { store } else { StoreId(rest.try_get_u128().ok()?) };
    Some((amounts, Dot { actor: Actor { store, epoch }, counter }))
}

#[cfg(test)]
mod tests;
