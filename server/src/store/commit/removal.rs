//! Deletes all rows in a token range, unless one was written after the caller examined them.
//!
//! This is a compare-and-delete for a whole range. It compares the marks of the range's
//! slices, which only the commit loop raises. It writes one WAL record, whatever the number of
//! rows. `replica::reclaim::cleanup` uses it.

use std::ops::RangeInclusive;

use repair::bucket::slices_of;
use ring::Token;
use schema::TableEpoch;

use super::{Mutation, WriteTxn};
use crate::store::engine::Family;

/// A conditional deletion of a table's rows in a token range.
#[derive(Debug)]
pub struct Removal {
    /// The table.
    pub table_epoch: TableEpoch,
    /// The token range.
    pub tokens: RangeInclusive<Token>,
    /// The range's [sum of marks](crate::store::marks::Marks::total), read before the rows were
    /// examined.
    pub mark: u64,
}

impl Mutation for Removal {
    /// Whether the rows were deleted.
    type Answer = bool;

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Self { table_epoch, tokens, mark } = self;
        let range = table_epoch.range_of_tokens(&tokens);
        // The writes of the pending group have not raised their marks yet.
        let is_being_written = txn.batch.has_key_in(Family::Rows, &range);
        if is_being_written || txn.shared.marks.total(table_epoch, &tokens) != mark {
            return false;
        }
        txn.batch.remove_range(Family::Rows, range);
        txn.effects.emptied.extend(slices_of(&tokens).map(|slice| (table_epoch, slice)));
        true
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use schema::{KeyRange, Order, RowKey};

    use super::*;
    use crate::fixture::{open_committer, put_row};
    use crate::store::commit::{CommitError, Committer, Job};
    use crate::store::engine::Engine;
    use crate::store::simulated::MemoryDisk;

    const TABLE: TableEpoch = TableEpoch { table: 3, epoch: 0 };

    fn tokens() -> RangeInclusive<Token> {
        Token::new(0)..=Token::new((1 << 56) - 1)
    }

    fn key(token: i64) -> Bytes {
        RowKey::new(TABLE, Token::new(token), b"p", b"").into()
    }

    /// Writes rows just inside and just outside both ends of the token range, and prepares the
    /// range's deletion.
    fn filled(disk: &MemoryDisk) -> (Committer, Removal) {
        let mut committer = open_committer(disk, 1);
        for token in [-1, 0, (1 << 56) - 1, 1 << 56] {
            committer.run(put_row(key(token), "row")).unwrap();
        }
        let mark = committer.marks().total(TABLE, &tokens());
        (committer, Removal { table_epoch: TABLE, tokens: tokens(), mark })
    }

    fn keys(engine: &dyn Engine) -> Vec<Bytes> {
        let rows = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, 9).unwrap();
        rows.into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn a_removal_is_durable_and_invalidates_the_digests() {
        let disk = MemoryDisk::new();
        let (mut committer, removal) = filled(&disk);
        committer.run(put_row(key(-1), "row")).unwrap();
        let before = committer.engine.sequence();
        assert_eq!(committer.run(removal), Ok(true));
        assert!(committer.marks().of(TABLE, &tokens()).iter().all(|mark| *mark > before));
        disk.crash(0);
        assert_eq!(keys(&disk.open()), [key(-1), key(1 << 56)]);
    }

    #[test]
    fn nothing_is_deleted_if_a_row_was_written_since() {
        let (mut committer, removal) = filled(&MemoryDisk::new());
        committer.run(put_row(key(7), "row")).unwrap();
        assert_eq!(committer.run(removal), Ok(false));
        assert_eq!(keys(committer.engine.as_ref()).len(), 5);
    }

    #[test]
    fn a_write_in_the_same_group_stays_whether_it_comes_before_or_after() {
        for is_before in [true, false] {
            let (mut committer, removal) = filled(&MemoryDisk::new());
            let (put, _) = Job::new(put_row(key(7), "row"));
            let (removal, answer) = Job::new(removal);
            committer.run_group(if is_before { [put, removal] } else { [removal, put] }).unwrap();
            assert_eq!(answer.into_ready(), Ok(!is_before));
            let keys = keys(committer.engine.as_ref());
            assert!(keys.contains(&key(7)) && keys.contains(&key(0)) == is_before);
        }
    }

    #[test]
    fn a_removal_shares_the_sync_of_its_group() {
        let (mut committer, removal) = filled(&MemoryDisk::new());
        let before = committer.engine.maintenance().stats().log_syncs;
        committer.run_group([Job::new(removal).0, Job::new(put_row(key(-2), "row")).0]).unwrap();
        assert_eq!(committer.engine.maintenance().stats().log_syncs, before + 1);
    }

    #[test]
    fn a_removal_that_cannot_be_synced_ends_the_loop() {
        let disk = MemoryDisk::new();
        let (mut committer, removal) = filled(&disk);
        disk.set_syncs_fail(true);
        let (removal, answer) = Job::new(removal);
        assert!(committer.run_group([removal]).is_err());
        assert!(matches!(answer.into_ready(), Err(CommitError::Failed { .. })));
    }
}
