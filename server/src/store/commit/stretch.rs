//! Purges stretches of dead rows: a compare-and-delete of all rows in a span.
//!
//! Invariant: a span is deleted only if it has exactly the confirmed rows, and the pending batch
//! does not change it. No other lane runs meanwhile.
//!
//! The batch names every deleted key, so caches, indexes and marks follow as for single rows. The
//! journal gets one entry for the span, which is compared with a peer that has missed the purge.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::journal::hash_of;
use repair::merkle::{BucketDigest, Digest};
use repair::tombstone::Stretch;
use schema::{KeyRange, Order};

use super::{Mutation, WriteTxn};
use crate::faults::plant;
use crate::store::engine::{Engine, EngineError, Family};

/// Deletes those of some stretches that have not changed.
#[derive(Debug)]
pub struct PurgeStretches(pub Vec<Stretch>);

impl Mutation for PurgeStretches {
    /// The purged stretches, each with whether it took one range deletion.
    type Answer = Vec<(Stretch, bool)>;

    fn size(&self) -> usize {
        self.0.iter().map(|stretch| stretch.bytes).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let purge = |stretch: Stretch| {
            let range = KeyRange::between(stretch.span.start.clone(), stretch.span.end.clone());
            let mut keys = Vec::with_capacity(stretch.rows);
            let keep = |key: &[u8], _: &[u8]| keys.push(Bytes::copy_from_slice(key));
            // The engine reports damage itself.
            let is_stored = has_stretch(txn.engine, &stretch, keep).ok()?;
            let mut is_unchanged = is_stored && !txn.batch.has_key_in(Family::Rows, &range);
            plant!(txn.faults, PurgeUnhashed, is_unchanged = true);
            if !is_unchanged {
                return None;
            }
            for key in keys {
                txn.batch.delete(Family::Rows, key);
            }
            let is_range = txn.engine.maintenance().admits_range_deletion(stretch.rows);
            if is_range {
                txn.batch.note_emptied(range);
            }
            let hash = hash_of(&stretch.span.start, stretch.digest.as_bytes());
            txn.effects.changes.push_load(stretch.span.clone(), hash);
            Some((stretch, is_range))
        };
        self.0.into_iter().filter_map(purge).collect()
    }
}

/// Whether the span of a stretch has exactly its rows. `visit` gets each row that is read, which is
/// at most one more than the stretch has.
///
/// # Errors
/// The disk cannot be read.
pub fn has_stretch(
    engine: &dyn Engine,
    stretch: &Stretch,
    mut visit: impl FnMut(&[u8], &[u8]),
) -> Result<bool, EngineError> {
    let range = KeyRange::between(stretch.span.start.clone(), stretch.span.end.clone());
    let mut digest = BucketDigest::default();
    let mut rows = 0;
    let mut bytes = 0;
    engine.scan_once(Family::Rows, &range, Order::Forward, &mut |key, value| {
        digest.push(Digest::of_row(key, value));
        visit(key, value);
        rows += 1;
        bytes += key.len() + value.len();
        let fits = rows <= stretch.rows && bytes <= stretch.bytes;
        if fits { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok((digest.finish(), rows, bytes) == (stretch.digest, stretch.rows, stretch.bytes))
}

#[cfg(test)]
mod tests {
    use repair::tombstone::DeadRows;
    use ring::Token;
    use schema::{RowKey, TableEpoch};

    use super::*;
    use crate::faults::Faults;
    use crate::fixture::{open_store, put_row};
    use crate::store::commit::{Committer, Job};
    use crate::store::simulated::MemoryDisk;

    const TABLE: TableEpoch = TableEpoch { table: 3, epoch: 0 };

    fn key(number: u8) -> Bytes {
        RowKey::new(TABLE, Token::new(7), b"p", &[number]).into()
    }

    /// Stores and caches the rows 1, 2, 4 and 5, and prepares the purge of 2 and 4.
    fn filled() -> (Committer, Job) {
        let mut opened = open_store(&MemoryDisk::new(), 1);
        opened.add_cache(1 << 20, Faults::NONE);
        let mut committer = Committer::new(opened, Faults::NONE).unwrap();
        committer
            .run_group([1, 2, 4, 5].map(|number| Job::new(put_row(key(number), "dead")).0))
            .unwrap();
        assert_eq!(stored(&committer), [1, 2, 4, 5]);
        let digest = |number| Digest::of_row(&key(number), b"dead");
        let bytes = key(2).len() + 4;
        let mut dead = DeadRows::new(key(2), digest(2), bytes);
        assert!(dead.push(b"", &key(4), digest(4), bytes));
        (committer, Job::new(PurgeStretches(vec![dead.stretch()])).0)
    }

    fn stored(committer: &Committer) -> Vec<u8> {
        (0..9)
            .filter(|number| committer.engine.get(Family::Rows, &key(*number)).unwrap().is_some())
            .collect()
    }

    #[test]
    fn a_purge_reaches_the_cache_and_the_marks_and_is_one_change_in_the_journal() {
        let (mut committer, purge) = filled();
        let mark =
            |committer: &Committer| committer.marks().total(TABLE, &(Token::MIN..=Token::MAX));
        let before = mark(&committer);
        let (end, _) = committer.shared.journal.take();
        committer.run_group([purge]).unwrap();
        assert_eq!((stored(&committer), committer.shared.journal.take().0), (vec![1, 5], end + 1));
        assert!(mark(&committer) > before);
    }

    #[test]
    fn a_write_into_the_span_survives_in_an_earlier_group_and_in_the_same() {
        for (number, order) in
            [3, 4].into_iter().flat_map(|number| [(number, 0), (number, 1), (number, 2)])
        {
            let (mut committer, purge) = filled();
            let put = Job::new(put_row(key(number), "live")).0;
            let groups = match order {
                0 => vec![vec![put], vec![purge]],
                1 => vec![vec![put, purge]],
                _ => vec![vec![purge, put]],
            };
            for group in groups {
                committer.run_group(group).unwrap();
            }
            let row = committer.engine.get_stored(Family::Rows, &key(number));
            assert_eq!(
                (row, stored(&committer).contains(&2)),
                (Ok(Some("live".into())), order < 2)
            );
        }
    }
}
