//! Checks that cached digests match the stored rows, whether buckets are scanned or skipped as
//! gaps.

use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use ring::Partitions;
use schema::{Conflict, RowCopy};

use super::*;
use crate::clock::SystemClock;
use crate::faults::Faults;
use crate::fixture::mutation;
use crate::store::commit::{Committer, WriteTxn};
use crate::store::engine::{Batch, Durability};
use crate::store::open_in_memory;
use crate::store::simulated::MemoryDisk;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 1, epoch: 2 };

/// A ring partition of 64 buckets.
fn tokens() -> RangeInclusive<Token> {
    let partitions = Partitions::new(256).unwrap();
    partitions.tokens_of(partitions.numbered(7).unwrap())
}

/// Generates rows as a map from token to readability. They are sparse, and lie at bucket edges.
fn rows() -> impl Strategy<Value = BTreeMap<i64, bool>> {
    let buckets: Vec<_> = buckets_of(&tokens()).collect();
    let token = (proptest::sample::select(buckets), -1..=2_i64).prop_map(|(bucket, place)| {
        let first = bucket.start().value();
        let last = bucket.end().value();
        if place < 0 { last } else { first + place }
    });
    btree_map(token, proptest::bool::weighted(0.9), 0..12)
}

fn key(token: i64) -> RowKey {
    RowKey::new(TABLE_EPOCH, Token::new(token), b"k", b"")
}

fn value(is_readable: bool) -> Vec<u8> {
    if is_readable { RowCopy::new(Conflict::Siblings).encode() } else { vec![0] }
}

/// The oracle: the root above the readable rows of each bucket.
fn expected(rows: &BTreeMap<i64, bool>) -> Digest {
    let digest = |bucket: RangeInclusive<Token>| {
        let mut digest = BucketDigest::default();
        let inside = rows.range(bucket.start().value()..=bucket.end().value());
        for (token, _) in inside.filter(|(_, is_readable)| **is_readable) {
            digest.push(Digest::of_row(key(*token).as_bytes(), &value(true)));
        }
        digest.finish()
    };
    Tree::new(&buckets_of(&tokens()).map(digest).collect::<Vec<_>>()).root()
}

/// Rows to write or delete, by token.
struct Change(Vec<(i64, Option<bool>)>);

impl Change {
    fn between(before: &BTreeMap<i64, bool>, after: &BTreeMap<i64, bool>) -> Self {
        let gone = before.keys().filter(|token| !after.contains_key(token));
        let here = after.iter().filter(|(token, row)| before.get(token) != Some(row));
        let here = here.map(|(token, is_readable)| (*token, Some(*is_readable)));
        Self(gone.map(|token| (*token, None)).chain(here).collect())
    }

    /// The change as one batch that bypasses the commit loop and its write marks.
    fn batch(&self) -> Batch {
        let mut batch = Batch::default();
        for (token, row) in &self.0 {
            match row {
                Some(is_readable) => batch.put(Family::Rows, key(*token), value(*is_readable)),
                None => batch.delete(Family::Rows, key(*token)),
            }
        }
        batch
    }

    fn write(self, txn: &mut WriteTxn<'_>) {
        for (token, row) in self.0 {
            match row {
                Some(is_readable) => txn.put(Family::Rows, key(token), value(is_readable)),
                None => txn.delete(Family::Rows, key(token)),
            }
        }
    }
}

fn digests_of(engine: &Arc<dyn Engine>, committer: &Committer) -> Digests {
    let options =
        DigestOptions { trusted_for: Duration::from_hours(1), host: HostId(uuid::Uuid::nil()) };
    Digests::new(Arc::clone(engine), Arc::clone(committer.marks()), Arc::new(SystemClock), options)
}

proptest! {
    #[test]
    fn digests_match_the_stored_rows(
        states in vec((rows(), proptest::bool::weighted(0.8)), 1..6),
    ) {
        let opened = open_in_memory(&MemoryDisk::new(), &mut || 1).unwrap();
        let engine = Arc::clone(&opened.engine);
        let mut committer = Committer::new(opened, Faults::NONE).unwrap();
        let digests = digests_of(&engine, &committer);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        let tokens = tokens();
        let mut before = BTreeMap::new();
        for (rows, is_marked) in states {
            let change = Change::between(&before, &rows);
            if is_marked {
                committer.run(mutation(|txn| change.write(txn))).unwrap();
            } else {
                engine.commit(&change.batch(), Durability::Synced).unwrap();
                // A change that bypassed the write marks shows when the digests have expired.
                runtime.block_on(tokio::time::advance(digests.options.trusted_for));
            }
            for _ in 0..2 {
                let root = runtime.block_on(digests.of(TABLE_EPOCH, 7, &tokens));
                prop_assert_eq!(root, expected(&rows));
            }
            before = rows;
        }
    }
}
