//! A model replica whose rows are sets of numbers, merged by union. The exchange needs nothing more
//! from a row. Keys are two bytes long, and the first byte selects the bucket.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_repair::bucket::Bucket;
use starling_repair::exchange::{
    BucketRange, ExchangeOp, ExchangeReply, ExchangeRequest, ExchangeStats, Mode, Step,
};
use starling_repair::merkle::{BucketDigest, Digest, Tree};

/// The number of ring partitions, and the number of buckets in each.
pub(crate) const PARTITIONS: u16 = 4;
pub(crate) const BUCKETS: u16 = 4;

/// Rows, each a set of numbers, by key.
pub(crate) type Rows = BTreeMap<[u8; 2], BTreeSet<u8>>;

/// One replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) rows: Rows,
    /// The keys of rows that exist but are unreadable.
    pub(crate) unreadable: BTreeSet<[u8; 2]>,
    /// A number that this replica adds to each row that it merges, like a fresh actor epoch.
    pub(crate) renews: Option<u8>,
    /// A number that concurrent clients write to every row just before a pull.
    pub(crate) written: Option<u8>,
    /// The maximum number of rows or row digests in one response.
    pub(crate) page_max: usize,
}

/// The traffic in both directions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) messages: usize,
    pub(crate) digests: usize,
    pub(crate) rows: usize,
}

fn encode(set: &BTreeSet<u8>) -> Bytes {
    set.iter().copied().collect::<Vec<_>>().into()
}

fn bucket_of(key: &[u8]) -> Bucket {
    let number = u16::from(key[0]) % (PARTITIONS * BUCKETS);
    Bucket { partition: number / BUCKETS, index: number % BUCKETS }
}

impl Model {
    pub(crate) fn new(rows: Rows) -> Self {
        Self { rows, page_max: 3, ..Self::default() }
    }

    fn readable(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let rows = self.rows.iter().filter(|(key, _)| !self.unreadable.contains(*key));
        rows.map(|(key, set)| (Bytes::copy_from_slice(key), encode(set)))
    }

    pub(crate) fn digest(&self, bucket: Bucket) -> Digest {
        let mut digest = BucketDigest::default();
        let inside = self.readable().filter(|(key, _)| bucket_of(key) == bucket);
        inside.for_each(|(key, value)| digest.push(Digest::of_row(&key, &value)));
        digest.finish()
    }

    pub(crate) fn trees(&self) -> BTreeMap<u16, Tree> {
        let digest = |partition, index| self.digest(Bucket { partition, index });
        let of = |partition| {
            let leaves: Vec<_> = (0..BUCKETS).map(|index| digest(partition, index)).collect();
            Tree::new(&leaves)
        };
        (0..PARTITIONS).map(|partition| (partition, of(partition))).collect()
    }

    fn part(&self, bucket_range: &BucketRange) -> Vec<(Bytes, Bytes)> {
        let inside = |key: &Bytes| {
            bucket_range.buckets.contains(&bucket_of(key))
                && bucket_range.after.as_ref().is_none_or(|after| key > after)
                && bucket_range.until.as_ref().is_none_or(|until| key <= until)
        };
        // Sort by key, which is also bucket order, as in a real store.
        let mut rows: Vec<_> = self.readable().filter(|(key, _)| inside(key)).collect();
        rows.sort();
        rows
    }

    /// Returns the first page of a range, and its last key if more rows follow.
    fn page(&self, bucket_range: &BucketRange) -> (Vec<(Bytes, Digest)>, Option<Bytes>) {
        let mut rows = self.part(bucket_range);
        let has_more = rows.len() > self.page_max;
        rows.truncate(self.page_max);
        let until = rows.last().filter(|_| has_more).map(|(key, _)| key.clone());
        let digest = |(key, value): (Bytes, Bytes)| (key.clone(), Digest::of_row(&key, &value));
        (rows.into_iter().map(digest).collect(), until)
    }

    fn merge(&mut self, rows: &[(Bytes, Bytes)]) {
        for (key, value) in rows {
            let key: [u8; 2] = key.as_ref().try_into().expect("keys have two bytes");
            self.unreadable.remove(&key);
            let row = self.rows.entry(key).or_default();
            row.extend(value.iter());
            row.extend(self.renews);
        }
    }

    pub(crate) fn answer(&self, question: ExchangeRequest) -> ExchangeReply {
        match question {
            ExchangeRequest::Roots { roots, .. } => {
                let trees = self.trees();
                let differ =
                    roots.iter().filter(|(partition, theirs)| trees[partition].root() != *theirs);
                let leaves = |partition| (partition, trees[&partition].leaves());
                ExchangeReply::Leaves(differ.map(|(partition, _)| leaves(*partition)).collect())
            }
            ExchangeRequest::Buckets(buckets) => {
                ExchangeReply::Digests(buckets.iter().map(|bucket| self.digest(*bucket)).collect())
            }
            ExchangeRequest::Page(bucket_range) => {
                let (rows, until) = self.page(&bucket_range);
                let digests = rows.into_iter().map(|(_, digest)| digest).collect();
                ExchangeReply::Page { digests, until }
            }
            ExchangeRequest::Pull { bucket_range, wanted, keys_only } => {
                let mut rows = self.part(&bucket_range);
                let len = rows.len();
                rows.truncate(self.page_max);
                let until = rows.last().filter(|_| rows.len() < len).map(|(key, _)| key.clone());
                rows.retain(|(key, value)| wanted.has(&Digest::of_row(key, value)));
                if keys_only {
                    for (_, value) in &mut rows {
                        *value = Bytes::new();
                    }
                }
                ExchangeReply::Rows { rows, until }
            }
        }
    }
}

/// Runs an exchange to its end.
pub(crate) fn talk(mode: Mode, mine: &mut Model, peer: &mut Model) -> (ExchangeStats, Traffic) {
    let (mut op, mut step) = ExchangeOp::compare(mode, mine.trees(), u64::MAX);
    let mut traffic = Traffic::default();
    loop {
        step = match step {
            Step::Ask(question) => {
                traffic.messages += 1;
                assert!(traffic.messages < 10_000, "the exchange does not terminate");
                if matches!(question, ExchangeRequest::Pull { .. }) {
                    peer.rows.values_mut().for_each(|row| row.extend(peer.written));
                }
                let reply = peer.answer(question);
                match &reply {
                    ExchangeReply::Page { digests, .. } => traffic.digests += digests.len(),
                    ExchangeReply::Rows { rows, .. } if mode != Mode::Preview => {
                        traffic.rows += rows.len();
                    }
                    _ => {}
                }
                op.on_reply(reply).expect("the response matches the request")
            }
            Step::Digest { buckets, .. } => {
                let digests: Vec<_> = buckets.iter().map(|bucket| mine.digest(*bucket)).collect();
                op.on_digests(&digests)
            }
            Step::Read(bucket_range) => {
                let (rows, until) = mine.page(&bucket_range);
                op.on_rows(rows, until)
            }
            Step::Merge(rows) => {
                mine.merge(&rows);
                op.on_merged()
            }
            Step::Push { keys, known } => {
                let held: BTreeMap<_, _> = mine.readable().collect();
                let rows = keys.into_iter().filter_map(|key| held.get_key_value(&key));
                let rows: Vec<_> = rows
                    .filter(|(key, value)| !known.contains(&Digest::of_row(key, value)))
                    .map(|(key, value)| (key.clone(), value.clone()))
                    .collect();
                peer.merge(&rows);
                traffic.rows += rows.len();
                op.on_pushed(rows.len() as u64)
            }
            Step::End => return (op.found(), traffic),
        };
    }
}
