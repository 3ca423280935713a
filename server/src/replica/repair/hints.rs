//! Stores and deletes hints for hinted handoff. [`repair::hint`] defines their format and rules.
//!
//! A hint is written in the same batch as its row, or later, and is deleted after delivery.
//!
//! Invariant: a hint, or a row held as a stand-in, is deleted only if it is unchanged since it was
//! delivered (compare-and-delete). A newer write stays and is delivered again.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use repair::hint::Hint;
use ring::HostId;
use schema::{KeyRange, Order};
use smallvec::SmallVec;

use crate::faults::{Faults, plant};
use crate::replica::{FetchFailure, Replica, ReplicaCounters};
use crate::store::commit::{CommitError, Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};

/// The number of rows that one call checks for missing hints.
const PIECE: usize = 1_000;

/// The replicas that have missed a write.
pub type Missed = SmallVec<[HostId; 2]>;

/// Stores a hint for each row and each `missed` replica.
pub(in crate::replica) fn put_hints<'a>(
    txn: &mut WriteTxn<'_>,
    rows: impl IntoIterator<Item = &'a [u8]>,
    missed: &[HostId],
) {
    if missed.is_empty() {
        return;
    }
    let sequence = txn.sequence();
    for row in rows {
        for host in missed {
            let hint = Hint { host: *host, row, sequence };
            txn.put(Family::Hints, hint.key(), hint.value().to_vec());
        }
    }
}

/// A mutation that stores hints for rows that are already committed.
#[derive(Debug)]
struct KeepHints {
    rows: Vec<Bytes>,
    missed: Missed,
}

impl Mutation for KeepHints {
    type Answer = ();

    fn size(&self) -> usize {
        self.rows.iter().map(|row| (row.len() + 32) * self.missed.len()).sum()
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        put_hints(txn, self.rows.iter().map(AsRef::as_ref), &self.missed);
    }
}

/// A row that was delivered, and its hint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveredHint {
    /// The key of the hint.
    pub hint: Bytes,
    /// The hint's value, which was read before the row.
    pub hint_value: Bytes,
    /// The key of the row.
    pub row: Bytes,
    /// The delivered value, if this node held the row only as a stand-in and may delete it now.
    pub held: Option<Bytes>,
}

/// A mutation that deletes delivered hints and stand-in rows.
#[derive(Debug)]
struct DeleteDelivered {
    delivered: Vec<DeliveredHint>,
    counters: Arc<ReplicaCounters>,
    faults: Faults,
}

impl Mutation for DeleteDelivered {
    /// The number of deleted hints.
    type Answer = Result<usize, FetchFailure>;

    fn size(&self) -> usize {
        self.delivered
            .iter()
            .map(|delivered| delivered.hint.len() + delivered.hint_value.len())
            .sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Self { delivered, counters, faults } = self;
        let mut forgotten = 0;
        for DeliveredHint { hint, hint_value, row, held } in delivered {
            plant!(faults, DeleteHintUncompared, {
                if held.is_some() {
                    txn.delete(Family::Rows, row);
                }
                txn.delete(Family::Hints, hint);
                continue;
            });
            let damaged = |key: &[u8], error| counters.damaged(key, &error);
            let forgets_row = match held {
                Some(held) => {
                    let removed = txn.delete_if(Family::Rows, row.clone(), &held);
                    removed.map_err(|error| damaged(&row, error))?
                }
                None => true,
            };
            // If a stand-in row has been written again since the delivery, its hint must stay too.
            if forgets_row {
                let removed = txn.delete_if(Family::Hints, hint.clone(), &hint_value);
                forgotten += usize::from(removed.map_err(|error| damaged(&hint, error))?);
            }
        }
        Ok(forgotten)
    }
}

impl Replica {
    /// Stores hints that the `missed` replicas lack these rows, and returns after the fsync.
    ///
    /// # Errors
    /// The store rejected the hints, or may have lost them.
    pub async fn keep_hints(&self, rows: Vec<Bytes>, missed: &[HostId]) -> Result<(), CommitError> {
        if missed.is_empty() {
            return Ok(());
        }
        self.commits.commit(KeepHints { rows, missed: missed.into() }).await
    }

    /// Whether the row has a hint for any of `hosts`.
    ///
    /// # Errors
    /// Hints cannot be read.
    pub fn keeps_hint(&self, row: &[u8], hosts: &[HostId]) -> Result<bool, EngineError> {
        has_hint(self.engine().as_ref(), row, hosts)
    }

    /// Scans the next piece of `range`. Returns the rows that have no hint for any of `owners`, and
    /// the rest of the range. A stand-in row without a hint would never be handed off.
    ///
    /// # Errors
    /// Rows or hints cannot be read.
    pub fn without_hints(
        &self,
        range: &KeyRange,
        owners: &[HostId],
    ) -> Result<(Vec<Bytes>, Option<KeyRange>), EngineError> {
        let engine = self.engine();
        let mut rows = Vec::new();
        engine.scan(Family::Rows, range, Order::Forward, &mut |key, _| {
            rows.push(Bytes::copy_from_slice(key));
            if rows.len() < PIECE { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let rest = rows.last().filter(|_| rows.len() == PIECE).map(|last| range.after(last));
        let mut without = Vec::new();
        for row in rows {
            if !has_hint(engine.as_ref(), &row, owners)? {
                without.push(row);
            }
        }
        Ok((without, rest))
    }

    /// Deletes delivered hints and stand-in rows, unless they have changed since the delivery.
    /// Returns the number of deleted hints.
    ///
    /// # Errors
    /// The store failed, or a row cannot be read. Some hints may have been deleted anyway.
    pub async fn forget(&self, delivered: Vec<DeliveredHint>) -> Result<usize, CommitError> {
        let counters = Arc::clone(&self.counters);
        let faults = self.faults;
        let forget = DeleteDelivered { delivered, counters, faults };
        Ok(self.commits.commit(forget).await?.unwrap_or(0))
    }
}

/// Whether the row has a hint for any of `hosts`.
fn has_hint(engine: &dyn Engine, row: &[u8], hosts: &[HostId]) -> Result<bool, EngineError> {
    for host in hosts {
        let key = Hint { host: *host, row, sequence: 0 }.key();
        let value = engine.get(Family::Hints, &key)?;
        if value.is_some_and(|value| Hint::read(&key, &value).is_ok()) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::fixture::{mutation, open_committer};
    use crate::store::commit::Committer;
    use crate::store::simulated::MemoryDisk;

    const ROW: &[u8] = b"row";
    const HOST: HostId = HostId(Uuid::from_u128(7));

    /// A write of the row that the host has missed.
    fn missed(value: &'static [u8]) -> impl Mutation<Answer = ()> {
        mutation(move |txn| {
            txn.put(Family::Rows, ROW, value);
            put_hints(txn, [ROW], &[HOST]);
        })
    }

    /// Reads the stored row and its hint.
    fn look() -> impl Mutation<Answer = (Option<Bytes>, Option<Bytes>)> {
        let hint = Hint { host: HOST, row: ROW, sequence: 0 }.key();
        mutation(move |txn| {
            (txn.get(Family::Rows, ROW).unwrap(), txn.get(Family::Hints, &hint).unwrap())
        })
    }

    /// Describes a delivery of the current row, by a stand-in (`is_held`) or by a replica.
    fn delivered(committer: &mut Committer, is_held: bool) -> DeliveredHint {
        let (row, hint_value) = committer.run(look()).unwrap();
        DeliveredHint {
            hint: Hint { host: HOST, row: ROW, sequence: 0 }.key().into(),
            hint_value: hint_value.unwrap(),
            row: ROW.into(),
            held: row.filter(|_| is_held),
        }
    }

    fn forget(committer: &mut Committer, delivered: DeliveredHint) -> usize {
        let counters = Arc::default();
        let faults = Faults::NONE;
        let forget = DeleteDelivered { delivered: vec![delivered], counters, faults };
        committer.run(forget).unwrap().unwrap()
    }

    #[test]
    fn a_repeatedly_written_row_has_one_hint() {
        let mut committer = open_committer(&MemoryDisk::new(), 1);
        let mut values = std::collections::BTreeSet::new();
        for _ in 0..100 {
            committer.run(missed(b"a")).unwrap();
            values.insert(committer.run(look()).unwrap().1.unwrap());
        }
        assert_eq!(values.len(), 100, "each write changes the value of the hint");
        let delivered = delivered(&mut committer, false);
        assert_eq!(forget(&mut committer, delivered), 1);
        assert_eq!(committer.run(look()).unwrap(), (Some(Bytes::from("a")), None));
    }

    #[test]
    fn a_delivered_stand_in_row_is_deleted_with_its_hint() {
        let mut committer = open_committer(&MemoryDisk::new(), 1);
        committer.run(missed(b"a")).unwrap();
        let delivered = delivered(&mut committer, true);
        assert_eq!(forget(&mut committer, delivered), 1);
        assert_eq!(committer.run(look()).unwrap(), (None, None));
    }

    /// Stand-in D holds {1} and a hint for C, and delivers {1}. Then {1, 2} arrives with the same
    /// hint, before C acknowledges the delivery. Without compare-and-delete, the second write would
    /// be lost although it was acknowledged.
    #[test]
    fn a_write_during_a_delivery_keeps_its_row_and_hint() {
        for is_held in [true, false] {
            for again in [&b"a"[..], b"b"] {
                let mut committer = open_committer(&MemoryDisk::new(), 1);
                committer.run(missed(b"a")).unwrap();
                let delivered = delivered(&mut committer, is_held);
                committer.run(missed(again)).unwrap();
                let is_other_row = again == b"b";
                assert_eq!(forget(&mut committer, delivered), 0);
                let (row, hint) = committer.run(look()).unwrap();
                assert!(hint.is_some(), "it is delivered once more");
                assert_eq!(row.is_some(), !is_held || is_other_row);
            }
        }
    }
}
