//! The anti-entropy protocol of earlier releases: two replicas compare the Merkle trees of whole
//! ring partitions. It is used only with such peers; [`compare`](crate::compare) is the current one.
//!
//! [`ExchangeOp`] is the initiator's state machine for one peer and some ring partitions of one
//! table epoch. The peer is stateless and responds to each [`ExchangeRequest`] from its stored rows.
//!
//! Invariant: rows are only ever merged, whatever the peer sends. If there are no concurrent
//! writes, both sides hold the join of their rows at the end of a two-way exchange.
//!
//! Cost: traffic grows with the number of differences and partitions, not with the number of rows.
//!
//! ```text
//! roots of the partitions      -> leaves of the trees that differ
//! after a delay for writes in flight, both sides rehash the buckets that differ
//! buckets that still differ    -> row digests, one page at a time
//!     rows missing locally     -> pulled, and merged locally
//!     rows missing on the peer <- pushed in their current state, and merged by the peer
//! buckets with pushed rows     -> compared again: a peer that finds one of its own lost dots in
//!                                 a row adds a fresh actor epoch, which must be pulled back
//! ```
//!
//! Source: Dynamo §4.7, and Riak's two-round comparison. In the server, `upkeep/anti_entropy`
//! executes the steps.

mod message;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use crate::bucket::Bucket;
use crate::merkle::{Digest, Tree};

pub use message::{BucketRange, ExchangeReply, ExchangeRequest, Wanted};

/// The maximum number of row digests in one page.
pub const PAGE_ROWS_MAX: usize = 4_096;

/// The maximum number of buckets whose rows are compared together.
pub const RANGE_BUCKETS_MAX: usize = 64;

/// The maximum number of passes over the same buckets, if pushed rows keep changing them.
const PASSES_MAX: u32 = 3;

/// What the exchange does with the rows that differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Pull and push rows.
    Repair,
    /// Only pull rows. The local replica may have stale rows that must not spread.
    Pull,
    /// Only count the rows, and transfer none.
    Preview,
    /// Only push rows. This node no longer owns them and sends the peer those that it lacks.
    Give,
}

/// What the runtime must do next. Each variant names the method that takes its result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Send this request to the peer, then call [`ExchangeOp::on_reply`].
    Ask(ExchangeRequest),
    /// Rehash these local buckets, then call [`ExchangeOp::on_digests`] in the same order.
    Digest {
        /// The buckets to rehash.
        buckets: Vec<Bucket>,
        /// Whether to wait first for writes in flight to arrive.
        settles: bool,
    },
    /// Read the keys and digests of up to [`PAGE_ROWS_MAX`] local rows in the range, skipping
    /// unreadable rows. Then call [`ExchangeOp::on_rows`].
    Read(BucketRange),
    /// Merge these rows from the peer into the local replica, then call [`ExchangeOp::on_merged`].
    Merge(Vec<(Bytes, Bytes)>),
    /// Read the local rows with these keys and send the peer those whose digests are not in
    /// `known`. Then call [`ExchangeOp::on_pushed`].
    Push {
        /// The keys, ascending.
        keys: Vec<Bytes>,
        /// The digests of the rows that the peer already has.
        known: BTreeSet<Digest>,
    },
    /// The exchange is complete.
    End,
}

/// The statistics of an exchange so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ExchangeStats {
    /// Rows that differ or are missing on one side. Each is counted once, not once per pass.
    pub differences: u64,
    /// Rows that were merged locally.
    pub pulled: u64,
    /// Rows that were sent to the peer.
    pub pushed: u64,
}

/// The peer's response does not match the request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the peer's response does not match the request")]
pub struct ResponseMismatch;

/// The initiator's state for one anti-entropy exchange. See the module documentation.
#[derive(Debug)]
pub struct ExchangeOp {
    mode: Mode,
    /// The local Merkle trees of the partitions being compared.
    trees: BTreeMap<u16, Tree>,
    /// The differing buckets whose rows have not been compared yet.
    queue: VecDeque<Bucket>,
    /// The buckets whose rows are being compared.
    current: Vec<Bucket>,
    passes: u32,
    has_pushed: bool,
    state: State,
    found: ExchangeStats,
    /// The number of rows that were requested by digest and have not arrived.
    outstanding: usize,
}

/// What the operation waits for.
#[derive(Debug)]
enum State {
    /// The leaves of partitions whose roots differ.
    Roots,
    /// The local digests of these buckets, on the first pass or after rows were pushed.
    Digests { buckets: Vec<Bucket>, is_again: bool },
    /// The peer's digests of these buckets, to compare with the local ones.
    Compared { mine: Vec<(Bucket, Digest)>, is_again: bool },
    /// A page of local row digests.
    Rows { after: Option<Bytes> },
    /// The peer's row digests for the same page.
    Page { after: Option<Bytes>, until: Option<Bytes>, mine: Vec<(Bytes, Digest)> },
    /// The rows pulled from the peer.
    Pulled { page: Page, wanted: Wanted, after: Option<Bytes> },
    /// The completion of the local merge.
    Merged { page: Page, wanted: Wanted, rest: Option<Bytes> },
    /// The completion of the push.
    Pushed { until: Option<Bytes> },
    /// Nothing, because the exchange has ended.
    Ended,
}

/// The comparison state of one page.
#[derive(Debug)]
struct Page {
    after: Option<Bytes>,
    until: Option<Bytes>,
    theirs: BTreeSet<Digest>,
    /// The differing keys found so far.
    keys: BTreeSet<Bytes>,
}

impl ExchangeOp {
    /// Starts comparing the partitions in `trees`. The peer must recompute any of its cached
    /// digests that are older than `age_max_ms`.
    pub fn compare(mode: Mode, trees: BTreeMap<u16, Tree>, age_max_ms: u64) -> (Self, Step) {
        let roots = trees.iter().map(|(partition, tree)| (*partition, tree.root()));
        let ask = Step::Ask(ExchangeRequest::Roots { age_max_ms, roots: roots.collect() });
        let op = Self {
            mode,
            trees,
            queue: VecDeque::new(),
            current: Vec::new(),
            passes: 0,
            has_pushed: false,
            state: State::Roots,
            found: ExchangeStats::default(),
            outstanding: 0,
        };
        (op, ask)
    }

    /// Returns the statistics so far.
    pub fn found(&self) -> ExchangeStats {
        self.found
    }

    /// Whether the peer has not returned a requested row. That happens if the row was overwritten
    /// after the peer had sent its digest. The next exchange compares the row again.
    pub fn has_skipped_rows(&self) -> bool {
        self.outstanding > 0
    }

    /// Handles the peer's response.
    ///
    /// # Errors
    /// [`ResponseMismatch`] if the response does not match the request. This ends the exchange.
    pub fn on_reply(&mut self, reply: ExchangeReply) -> Result<Step, ResponseMismatch> {
        match (self.take_state(), reply) {
            (State::Roots, ExchangeReply::Leaves(theirs)) => self.compare_leaves(&theirs),
            (State::Compared { mine, is_again }, ExchangeReply::Digests(theirs))
                if mine.len() == theirs.len() =>
            {
                let differ = mine.into_iter().zip(theirs).filter(|((_, mine), it)| mine != it);
                let differing = differ.map(|((bucket, _), _)| bucket).collect();
                Ok(self.look_into(differing, is_again))
            }
            (
                State::Page { after, until, mine },
                ExchangeReply::Page { digests, until: theirs },
            ) => {
                let advances = theirs.is_none() || theirs > after;
                if digests.len() > PAGE_ROWS_MAX || !advances {
                    return Err(ResponseMismatch);
                }
                let until = theirs.or(until);
                let theirs = digests.into_iter().collect();
                let page = Page { after, until, theirs, keys: BTreeSet::new() };
                Ok(self.compare_rows(page, mine))
            }
            (State::Pulled { page, wanted, after }, ExchangeReply::Rows { rows, until: rest }) => {
                if rest.is_some() && rest <= after {
                    return Err(ResponseMismatch);
                }
                Ok(self.take_rows(page, wanted, rows, rest))
            }
            _ => Err(ResponseMismatch),
        }
    }

    /// Handles the result of [`Step::Digest`].
    pub fn on_digests(&mut self, mine: &[Digest]) -> Step {
        let State::Digests { buckets, is_again } = self.take_state() else {
            return Step::End;
        };
        let mine = buckets.iter().copied().zip(mine.iter().copied()).collect();
        self.state = State::Compared { mine, is_again };
        Step::Ask(ExchangeRequest::Buckets(buckets))
    }

    /// Handles the result of [`Step::Read`]. `until` is the page's last key if more rows may
    /// follow.
    pub fn on_rows(&mut self, mine: Vec<(Bytes, Digest)>, until: Option<Bytes>) -> Step {
        let State::Rows { after } = self.take_state() else {
            return Step::End;
        };
        if self.mode == Mode::Pull && mine.is_empty() {
            // There are no local rows to compare, so skip the digests and save the peer one read.
            let page = Page { after, until, theirs: BTreeSet::new(), keys: BTreeSet::new() };
            return self.pull(page, Wanted::AllBut(BTreeSet::new()), None);
        }
        let ask = ExchangeRequest::Page(self.part(after.clone(), until.clone()));
        self.state = State::Page { after, until, mine };
        Step::Ask(ask)
    }

    /// Continues after [`Step::Merge`], once all readable rows are merged.
    pub fn on_merged(&mut self) -> Step {
        let State::Merged { page, wanted, rest } = self.take_state() else {
            return Step::End;
        };
        match rest {
            None => self.push(page),
            rest => self.pull(page, wanted, rest),
        }
    }

    /// Continues after [`Step::Push`]. `count` is the number of rows that the peer merged.
    pub fn on_pushed(&mut self, count: u64) -> Step {
        let State::Pushed { until } = self.take_state() else {
            return Step::End;
        };
        self.found.pushed += count;
        self.has_pushed |= count > 0;
        self.next_page(until)
    }

    fn compare_leaves(&mut self, theirs: &[(u16, Vec<Digest>)]) -> Result<Step, ResponseMismatch> {
        let mut differing = Vec::new();
        for (partition, theirs) in theirs {
            let mine = self.trees.get(partition).filter(|mine| mine.buckets() == theirs.len());
            let mine = mine.ok_or(ResponseMismatch)?;
            for (index, theirs) in theirs.iter().enumerate() {
                if mine.leaf(index) != Some(*theirs) {
                    let index = u16::try_from(index).map_err(|_| ResponseMismatch)?;
                    differing.push(Bucket { partition: *partition, index });
                }
            }
        }
        if differing.is_empty() {
            return Ok(Step::End);
        }
        differing.sort_unstable();
        differing.dedup();
        Ok(self.digest(differing, false))
    }

    fn take_state(&mut self) -> State {
        std::mem::replace(&mut self.state, State::Ended)
    }

    fn digest(&mut self, buckets: Vec<Bucket>, is_again: bool) -> Step {
        self.state = State::Digests { buckets: buckets.clone(), is_again };
        // One-way modes skip the delay: at worst they merge a write in flight a second time.
        let is_mutual = matches!(self.mode, Mode::Repair | Mode::Preview);
        Step::Digest { buckets, settles: is_mutual && !is_again }
    }

    /// Compares the rows of the buckets that still differ after both sides rehashed them.
    fn look_into(&mut self, differing: Vec<Bucket>, is_again: bool) -> Step {
        if !is_again {
            self.queue = differing.into();
            return self.next_range();
        }
        if differing.is_empty() {
            return self.next_range();
        }
        self.current = differing;
        self.passes += 1;
        self.has_pushed = false;
        self.read_page(None)
    }

    fn next_range(&mut self) -> Step {
        if self.queue.is_empty() {
            return Step::End;
        }
        let count = self.queue.len().min(RANGE_BUCKETS_MAX);
        self.current = self.queue.drain(..count).collect();
        self.passes = 1;
        self.has_pushed = false;
        self.read_page(None)
    }

    fn read_page(&mut self, after: Option<Bytes>) -> Step {
        self.state = State::Rows { after: after.clone() };
        Step::Read(self.part(after, None))
    }

    fn compare_rows(&mut self, mut page: Page, mut mine: Vec<(Bytes, Digest)>) -> Step {
        mine.retain(|(key, _)| page.until.as_ref().is_none_or(|until| key <= until));
        let known: BTreeSet<Digest> = mine.iter().map(|(_, digest)| *digest).collect();
        let missing: BTreeSet<Digest> = page.theirs.difference(&known).copied().collect();
        let surplus = mine.into_iter().filter(|(_, digest)| !page.theirs.contains(digest));
        page.keys.extend(surplus.map(|(key, _)| key));
        if missing.is_empty() || self.mode == Mode::Give {
            return self.push(page);
        }
        // A pull-only exchange makes a single pass, so it requests all unknown rows. A concurrent
        // write changes a row's digest, and a request by digest would then miss that row's earlier
        // writes too.
        let wanted = if self.mode == Mode::Pull {
            Wanted::AllBut(known)
        } else {
            self.outstanding += missing.len();
            Wanted::These(missing)
        };
        self.pull(page, wanted, None)
    }

    fn part(&self, after: Option<Bytes>, until: Option<Bytes>) -> BucketRange {
        BucketRange { buckets: self.current.clone(), after, until }
    }

    fn pull(&mut self, page: Page, wanted: Wanted, rest: Option<Bytes>) -> Step {
        let after = rest.or_else(|| page.after.clone());
        let ask = ExchangeRequest::Pull {
            bucket_range: self.part(after.clone(), page.until.clone()),
            wanted: wanted.clone(),
            keys_only: self.mode == Mode::Preview,
        };
        self.state = State::Pulled { page, wanted, after };
        Step::Ask(ask)
    }

    fn take_rows(
        &mut self,
        mut page: Page,
        wanted: Wanted,
        rows: Vec<(Bytes, Bytes)>,
        rest: Option<Bytes>,
    ) -> Step {
        if wanted.is_all() {
            // The number of these rows is not bounded by a page, so their keys are not kept.
            self.found.differences += rows.len() as u64;
        } else {
            page.keys.extend(rows.iter().map(|(key, _)| key.clone()));
            self.outstanding = self.outstanding.saturating_sub(rows.len());
        }
        let is_merged = self.mode != Mode::Preview && !rows.is_empty();
        if is_merged {
            self.found.pulled += rows.len() as u64;
        }
        self.state = State::Merged { page, wanted, rest };
        if is_merged { Step::Merge(rows) } else { self.on_merged() }
    }

    fn push(&mut self, page: Page) -> Step {
        if self.passes == 1 {
            self.found.differences += page.keys.len() as u64;
        }
        let gives = matches!(self.mode, Mode::Repair | Mode::Give);
        if !gives || page.keys.is_empty() {
            return self.next_page(page.until);
        }
        self.state = State::Pushed { until: page.until };
        Step::Push { keys: page.keys.into_iter().collect(), known: page.theirs }
    }

    fn next_page(&mut self, until: Option<Bytes>) -> Step {
        if until.is_some() {
            return self.read_page(until);
        }
        if self.has_pushed && self.passes < PASSES_MAX {
            return self.digest(self.current.clone(), true);
        }
        self.next_range()
    }
}
