//! The responder side of a repair session. It keeps no state of the session but a piece's Merkle
//! tree. Its work for one request is bounded, except when it is asked to verify its own journal.

use bytes::Bytes;
use repair::compare::{Differences, Header, Mode, Reply, Request, Span, has_far_more, span_of_key};
use repair::journal::hash_of;
use repair::merkle::{Digest, PieceTree};
use ring::{HostId, PartitionId, Placement};
use schema::{EpochState, Snapshot, TableEpoch, TableId};

use super::AntiEntropy;
use super::empty::Gap;
use super::session::SessionFailure;
use super::spans::parts_where;
use crate::peer::{Refusal, RowList};
use crate::replica::{Piece, PieceSize, WriteFailure};
use crate::store::engine::EngineError;

/// The other tasks of the thread get a turn after this many separate reads.
const READS_PER_TURN: usize = 16;

/// What a response needs for a row in addition to its key.
const LISTED_ROW_BYTES: usize = 24;

/// The state of one request.
struct Responder<'a> {
    service: &'a AntiEntropy,
    snapshot: &'a Snapshot,
    from: HostId,
    header: Header,
    /// Whether some of the requested rows may be lost.
    is_lacking: bool,
}

impl AntiEntropy {
    /// Handles an encoded request. Returns a flag and the encoded response. The flag is set if this
    /// node may have lost rows, because it is fenced or cannot read some of the requested rows. It
    /// is also set for a fenced store that may have lost the same rows as this one.
    ///
    /// # Errors
    /// A [`Refusal`]. In particular, a fenced node serves only other fenced nodes.
    pub async fn answer(
        &self,
        from: HostId,
        created_us: i64,
        body: &[u8],
    ) -> Result<(bool, Vec<u8>), Refusal> {
        self.check_request(created_us, &[])?;
        let (header, request): (Header, _) = match self.decode_placed(from, body) {
            Err(SessionFailure::Restarted) => return Err(Refusal::NotReady),
            decoded => decoded.map_err(|_| Refusal::Damaged)?,
        };
        if let Request::Merge(rows) = &request {
            self.check_request(created_us, rows)?;
        }
        let snapshot = self.follow().ok_or(Refusal::NotReady)?;
        if snapshot.member(from).is_none_or(|member| member.store != header.from)
            || self.node.replica.store_identity().store != header.to
        {
            return Err(Refusal::NotReady);
        }
        let is_lacking = self.fence.is_up();
        // An empty request asks only for the flag.
        let reads_nothing = matches!(&request, Request::Digests(spans) if spans.is_empty())
            || matches!(request, Request::Merge(_));
        if is_lacking && !header.is_fenced && !reads_nothing {
            return Err(Refusal::Fenced);
        }
        let is_lacking =
            is_lacking || (header.is_fenced && self.losses.is_shared_with(header.from));
        let position = self.collect_changes();
        let mut responder =
            Responder { service: self, snapshot: &snapshot, from, header, is_lacking };
        let reply = responder.reply(request).await?;
        let reply = postcard::to_stdvec(&(position, reply, self.node.replica.place_report()))
            .expect("memory accepts any value");
        Ok((responder.is_lacking || self.fence.is_up(), reply))
    }

    /// Refuses a request that is too old for its `rows`, or that arrives before this node knows
    /// whether its store was rolled back.
    fn check_request(&self, created_us: i64, rows: &[u8]) -> Result<(), Refusal> {
        let wait = self.node.cluster.wait_of_keys(RowList::keys(rows));
        let now_us = self.node.clock.wall_us();
        if wait.is_stale(created_us, now_us, self.options.age_max) {
            return Err(Refusal::Stale { age_us: now_us.saturating_sub(created_us) });
        }
        let is_in_doubt = self.fence.is_unasked() || self.node.replica.may_predate_purge();
        if is_in_doubt { Err(Refusal::NotReady) } else { Ok(()) }
    }
}

impl Responder<'_> {
    async fn reply(&mut self, request: Request) -> Result<Reply, Refusal> {
        let service = self.service;
        match request {
            Request::Hashes(hashes) => return Ok(Reply::Unknown(service.unknown_of(&hashes))),
            Request::Digests(spans) => return self.digests(&spans).await,
            Request::Differences { spans, digests } => {
                return self.differences(&spans, &digests).await;
            }
            Request::Tree { span, digest, rows } => return self.tree(&span, digest, rows),
            Request::Children { root, parents } => {
                let digests = service.trees.children(root, &parents);
                return Ok(
                    digests.map_or(Reply::NoTree, |digests| Reply::Children { root, digests })
                );
            }
            Request::Leaves { root, leaves, digests } => {
                let Some(tree) = service.trees.take(root) else { return Ok(Reply::NoTree) };
                return Ok(self.compare_page(&digests, tree.rows(&leaves), None));
            }
            Request::Fetch(keys) => return self.fetch(keys).await,
            Request::Scan(span) => return self.scan(&span).await,
            Request::Verify { to, spans, via } => {
                spans.iter().try_for_each(|span| self.check_held(span))?;
                let unreadable = service.node.replica.unreadable_rows();
                self.is_lacking |= unreadable.iter().any(|it| spans.iter().any(|s| s.contains(it)));
                let untrusted = service.verify_with(to, spans, via).await.map_err(|failure| {
                    tracing::debug!(%failure, "could not verify recent writes for a peer");
                    Refusal::NotReady
                });
                return untrusted.map(Reply::Untrusted);
            }
            Request::Merge(rows) => self.merge(rows).await?,
            Request::Acknowledge(spans, since) => {
                service.note_acknowledged(self.from, self.header.from, &spans, since);
            }
            Request::Complete { at_us, epoch } => {
                service.note_received(self.snapshot, self.from, at_us, epoch);
            }
            Request::Scrub(age_max_ms) => {
                let now = service.node.clock.now();
                let age_max = std::time::Duration::from_millis(age_max_ms);
                service.scrub.ask(now.checked_sub(age_max).unwrap_or(now));
            }
        }
        Ok(Reply::Done)
    }

    /// Returns the digests of the first spans. It reads twice as much as the sender's piece has.
    async fn digests(&mut self, spans: &[Span]) -> Result<Reply, Refusal> {
        let mut left = self.reading_max();
        let mut digests = Vec::new();
        let engine = self.service.node.replica.engine().as_ref();
        let mut gap = Gap::default();
        let no_rows = Some((Digest::of_row(&[], &[]), 0));
        for (index, span) in spans.iter().enumerate() {
            self.check_held(span)?;
            if spans.len() > 1 && gap.covers_first(engine, &spans[index..]).map_err(unreadable)? {
                digests.push(no_rows);
                continue;
            }
            let piece = self.read(span, left)?;
            digests.push(summary(&piece));
            let Some(rest) = left.without(&piece) else { break };
            left = rest;
            take_turns(digests.len()).await;
        }
        Ok(Reply::Digests(digests))
    }

    /// Reads a piece. If it differs from the sender's, builds and keeps its tree.
    fn tree(&mut self, span: &Span, theirs: Digest, rows: usize) -> Result<Reply, Refusal> {
        let piece = self.read(span, self.reading_max())?;
        let mine = summary(&piece);
        if has_far_more(mine, rows) || mine.is_some_and(|(digest, _)| digest == theirs) {
            return Ok(Reply::Digests(vec![mine]));
        }
        let tree = PieceTree::new(piece.digests(), rows);
        let digests = tree.children(&tree.top()).expect("the root has children");
        let root = tree.root();
        self.service.trees.keep(tree, self.service.node.clock.now());
        Ok(Reply::Children { root, digests })
    }

    async fn differences(&mut self, spans: &[Span], listed: &[Digest]) -> Result<Reply, Refusal> {
        let mut left = Some(self.reading_max());
        let mut rows = Vec::new();
        let mut rest = None;
        for (number, span) in (1..).zip(spans) {
            let Some(size) = left else {
                rest = Some(span.start.clone());
                break;
            };
            let piece = self.read(span, size)?;
            rows.extend(piece.digests());
            if let Some(unread) = piece.rest {
                rest = Some(unread.start);
                break;
            }
            left = size.without(&piece);
            take_turns(number).await;
        }
        Ok(self.compare_page(listed, rows, rest))
    }

    /// Compares `listed` with as many of the ascending `rows` as fit in a response.
    fn compare_page(
        &self,
        listed: &[Digest],
        mut rows: Vec<(Bytes, Digest)>,
        rest: Option<Bytes>,
    ) -> Reply {
        let mut count = 0;
        let mut bytes = 0;
        while count < rows.len() && bytes < self.service.page_bytes() {
            bytes += rows[count].0.len() + LISTED_ROW_BYTES;
            count += 1;
        }
        let rest = rows.drain(count..).next().map(|(key, _)| key).or(rest);
        Reply::Differences(Differences::between(listed, rows, rest))
    }

    async fn fetch(&mut self, keys: Vec<Bytes>) -> Result<Reply, Refusal> {
        let mut list = RowList::default();
        let mut rest = None;
        let mut hashes = Vec::new();
        for (number, key) in (1..).zip(keys) {
            self.check_held(&span_of_key(&key))?;
            if list.len() >= self.service.page_bytes() {
                rest = Some(key);
                break;
            }
            match self.service.node.replica.readable_row(&key).map_err(unreadable)? {
                Some(row)
                    if list.len() + row.len() > self.service.node.peers.pool.row_bytes_max() =>
                {
                    self.push_long((key, row)).await?;
                }
                Some(row) => {
                    hashes.push(hash_of(&key, &row));
                    list.push(&key, &row);
                }
                None => {}
            }
            take_turns(number).await;
        }
        self.service.note_sent(hashes.into_iter());
        Ok(Reply::Rows { rows: list.into_body(), rest })
    }

    async fn scan(&mut self, span: &Span) -> Result<Reply, Refusal> {
        let size = PieceSize { bytes: self.service.page_bytes(), ..self.reading_max() };
        let piece = self.read(span, size)?;
        let mut count = piece.len();
        if piece.bytes() > self.service.node.peers.pool.row_bytes_max() {
            count -= 1;
            self.push_long(piece.row(count)).await?;
        }
        let rows = piece.list(&(0..count));
        self.service.note_sent([hash_of(&[], &rows)].into_iter());
        Ok(Reply::Rows { rows, rest: piece.rest.map(|rest| rest.start) })
    }

    /// Sends a row that is too large for a response, in separate requests.
    async fn push_long(&self, row: (Bytes, Bytes)) -> Result<(), Refusal> {
        let pushed = async { self.service.session(self.from, Mode::Give)?.push(vec![row]).await };
        pushed.await.map_err(|error| {
            tracing::warn!(%error, "could not send a large row to a peer");
            Refusal::NotReady
        })
    }

    async fn merge(&self, list: Bytes) -> Result<(), Refusal> {
        let rows = RowList::read(list).ok_or(Refusal::Damaged)?;
        rows.iter().try_for_each(|(key, _)| self.check_held(&span_of_key(key)))?;
        self.service.node.replica.repair_readable_rows(rows).await.map_err(
            |failure| match failure {
                WriteFailure::NoSpace => Refusal::NoSpace,
                WriteFailure::Overloaded => Refusal::Overloaded,
                WriteFailure::Epoch(_) => Refusal::NotReady,
                _ => Refusal::StoreFailed,
            },
        )
    }

    fn read(&mut self, span: &Span, size: PieceSize) -> Result<Piece, Refusal> {
        self.check_held(span)?;
        let piece = self.service.node.replica.read_piece(span, size).map_err(unreadable)?;
        self.is_lacking |= piece.has_unreadable;
        Ok(piece)
    }

    fn reading_max(&self) -> PieceSize {
        let PieceSize { rows, bytes } = self.service.node.replica.piece_size();
        PieceSize { rows: 2 * rows, bytes: 2 * bytes }
    }

    /// Fails unless this node is a replica of all of `span`. A future replica may be given rows.
    fn check_held(&self, span: &Span) -> Result<(), Refusal> {
        let me = self.service.node.cluster.me();
        let only_gives = self.header.only_gives;
        let is_held = |placement: &Placement, partition: PartitionId| {
            placement.replicas(partition).contains(&me)
                || (only_gives && placement.is_kept_by(partition, me))
        };
        if parts_where(self.snapshot, span, is_held) == std::slice::from_ref(span) {
            return Ok(());
        }
        let TableEpoch { table, epoch } =
            TableEpoch::of_key(&span.start).ok_or(Refusal::Damaged)?;
        Err(match self.snapshot.epoch_state(TableId(table), epoch) {
            EpochState::Current => Refusal::NotReplica { epoch: self.snapshot.epoch() },
            EpochState::Ended => Refusal::TableEnded { epoch: self.snapshot.epoch() },
            EpochState::Future => Refusal::UnknownTable { table },
        })
    }
}

/// Returns the digest and the number of a span's rows, unless the piece has only some of them.
fn summary(piece: &Piece) -> Option<(Digest, u32)> {
    let count = u32::try_from(piece.len()).ok()?;
    piece.rest.is_none().then(|| (piece.digest(), count))
}

pub(super) async fn take_turns(reads: usize) {
    if reads.is_multiple_of(READS_PER_TURN) {
        tokio::task::yield_now().await;
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn unreadable(error: EngineError) -> Refusal {
    tracing::error!(%error, "a range of rows cannot be read completely");
    Refusal::StoreFailed
}
