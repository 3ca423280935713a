//! Compares stored rows with a peer, one piece at a time, and merges those that differ.
//!
//! [`repair::compare`] describes the protocol. A finished piece is recorded in the journals of both
//! nodes, so a failed session loses the work of one piece.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use repair::compare::{ExchangeStats, Mode, Reply, Request, Span, has_far_more, span_of_key};
use repair::journal::{Position, hash_of};
use repair::merkle::Digest;
use repair::pieces::pieces;
use ring::HostId;

use super::AntiEntropy;
use super::answer::take_turns;
use super::session::{Session, SessionFailure, SessionOutcome};
use crate::faults::plant;
use crate::peer::{Refusal, RowList};
use crate::replica::Piece;
use crate::row_list::chunked;

/// The maximum number of rows that one request names. The peer reads each of them separately.
const KEYS_TOGETHER: usize = 512;

/// The number of such requests in flight, so that a distant peer catches up as fast as a near one.
const CHUNKS_TOGETHER: usize = 8;

/// How often the rows that were sent are compared again. A replica that finds lost writes of its
/// own in a row adds an entry to that row.
const RECHECKS_MAX: usize = 2;

/// Keys whose rows differ, each with the peer's digest if the peer has the row.
type Differing = BTreeMap<Bytes, Option<Digest>>;

/// The rows that differ, and the key at which the peer stopped if it has too many rows.
type DifferingPage = (Differing, Option<Bytes>);

/// How rows were found to differ.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FoundBy {
    Piece,
    Recheck,
    /// The peer's row is usually just older, and its own journal covers what it has added. It is
    /// therefore fetched only if there is no readable local row.
    Journal,
}

/// The result of comparing one piece.
struct Compared {
    /// The keys before this one are compared.
    end: Bytes,
    /// The peer's journal position from before the comparison.
    position: Position,
}

impl Session<'_> {
    /// Compares all rows in `spans`, without pauses.
    pub(super) async fn compare_spans(&mut self, spans: Vec<Span>) -> Result<(), SessionFailure> {
        for mut span in spans {
            while !span.is_empty() {
                let position = self.service.collect_changes();
                let replica = &self.service.node.replica;
                let piece = replica.read_piece(&span, replica.piece_size())?;
                span.start = self.compare_and_record(&piece, position).await?;
            }
        }
        Ok(())
    }

    /// Compares the start of a piece that was read after `position`, and records the result in both
    /// journals. Returns the first key that is not compared.
    pub(super) async fn compare_and_record(
        &mut self,
        piece: &Piece,
        position: Position,
    ) -> Result<Bytes, SessionFailure> {
        let Some(compared) = self.compare_piece(piece).await? else {
            return self.stream(piece.span.clone()).await.map(|()| piece.span.end.clone());
        };
        let span = piece.span.start.clone()..compared.end.clone();
        if matches!(self.mode, Mode::Repair | Mode::Give) {
            self.service.trust(self.peer, self.store, std::slice::from_ref(&span), position);
        }
        if matches!(self.mode, Mode::Repair | Mode::Pull) {
            self.acknowledge(span, compared.position).await?;
        }
        Ok(compared.end)
    }

    /// Tells the peer that this node has everything that the peer had in a span at `position`.
    pub(super) async fn acknowledge(
        &mut self,
        span: Span,
        position: Position,
    ) -> Result<(), SessionFailure> {
        self.acknowledge_all(vec![span], position).await
    }

    /// Like [`Self::acknowledge`], for any number of spans.
    pub(super) async fn acknowledge_all(
        &mut self,
        spans: Vec<Span>,
        position: Position,
    ) -> Result<(), SessionFailure> {
        // A move must not rely on a peer that has lost rows, not even through the peer's journal.
        if self.outcome.is_peer_lacking || spans.is_empty() {
            return Ok(());
        }
        self.tell(Request::Acknowledge(spans, position)).await
    }

    /// Compares the rows with these keys, which are ascending.
    pub(super) async fn compare_keys(&mut self, keys: Vec<Bytes>) -> Result<(), SessionFailure> {
        let mut chunks = self.chunks(keys).into_iter();
        let mut running = FuturesUnordered::new();
        loop {
            for keys in chunks.by_ref().take(CHUNKS_TOGETHER - running.len()) {
                running.push(self.fork().compare_chunk(keys));
            }
            let Some(outcome) = running.next().await else { return Ok(()) };
            self.outcome.add(outcome?);
        }
    }

    async fn compare_chunk(mut self, keys: Vec<Bytes>) -> Result<SessionOutcome, SessionFailure> {
        let differing = self.differing_keys(&keys).await?;
        self.resolve(differing, FoundBy::Journal).await?;
        Ok(self.outcome)
    }

    /// Sends rows to the peer, each in as many parts as its size needs.
    pub(super) async fn push(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), SessionFailure> {
        self.service.note_sent(rows.iter().map(|(key, row)| hash_of(key, row)));
        let row_bytes_max = self.service.node.peers.pool.row_bytes_max();
        let parts = rows.into_iter().flat_map(|(key, row)| {
            pieces(&row, row_bytes_max).into_iter().map(move |part| (key.clone(), part))
        });
        let len = |(key, row): &(Bytes, Bytes)| key.len() + row.len();
        let read_at = self.service.node.clock.now();
        let mut bytes = 0;
        for rows in chunked(parts, (KEYS_TOGETHER, self.service.page_bytes()), len) {
            self.check_age(read_at, rows.iter().map(|(key, _)| key))?;
            let list = RowList::from_iter(rows).into_body();
            bytes += list.len();
            self.tell(Request::Merge(list)).await?;
        }
        self.spend(bytes).await;
        Ok(())
    }

    /// Descends the Merkle tree of a piece, and merges the rows that differ. Returns `None`, without
    /// comparing, if the peer's rows should be streamed instead.
    async fn compare_piece(&mut self, piece: &Piece) -> Result<Option<Compared>, SessionFailure> {
        if self.mode == Mode::Pull && piece.is_empty() {
            return Ok(None);
        }
        let digest = piece.digest();
        let rows = piece.len();
        let request = Request::Tree { span: piece.span.clone(), digest, rows };
        let (reply, position) = self.ask(request).await?;
        let found = match reply {
            Reply::Digests(theirs) => match theirs[..] {
                [Some((theirs, _))] if theirs == digest => Some((Differing::new(), None)),
                [theirs] if self.mode == Mode::Pull && has_far_more(theirs, rows) => {
                    return Ok(None);
                }
                _ => None,
            },
            Reply::Children { root, digests } => self.descend(piece, root, digests).await?,
            _ => return Err(SessionFailure::BadResponse),
        };
        let (differing, rest) = if let Some(found) = found {
            found
        } else {
            // The peer has no tree, so all rows are compared one by one.
            let listed: Vec<_> = piece.digests().collect();
            self.differences(std::slice::from_ref(&piece.span), &listed).await?
        };
        self.resolve_and_recheck(differing).await?;
        let end = rest.unwrap_or_else(|| piece.span.end.clone());
        self.outcome.rows += piece.count_before(&end) as u64;
        Ok(Some(Compared { end, position }))
    }

    /// Descends from `theirs`, the children of the peer's root, to the rows that differ. Returns
    /// `None` if the peer has dropped its tree.
    async fn descend(
        &mut self,
        piece: &Piece,
        root: Digest,
        mut theirs: Vec<Digest>,
    ) -> Result<Option<DifferingPage>, SessionFailure> {
        let tree = piece.tree();
        let mut nodes = tree.top();
        loop {
            nodes = tree.descend(&nodes, &theirs).ok_or(SessionFailure::BadResponse)?;
            plant!(self.service.node.faults, SkipSubtree, nodes.indexes.pop());
            if nodes.height == 0 {
                break;
            }
            theirs = match self.ask(Request::Children { root, parents: nodes.clone() }).await?.0 {
                Reply::Children { digests, .. } => digests,
                Reply::NoTree => return Ok(None),
                _ => return Err(SessionFailure::BadResponse),
            };
        }
        let listed = tree.rows(&nodes.indexes);
        let digests = listed.iter().map(|(_, digest)| *digest).collect();
        match self.ask(Request::Leaves { root, leaves: nodes.indexes, digests }).await?.0 {
            Reply::NoTree => Ok(None),
            reply => differing_in(reply, std::slice::from_ref(&piece.span), &listed).map(Some),
        }
    }

    async fn resolve_and_recheck(
        &mut self,
        mut differing: Differing,
    ) -> Result<(), SessionFailure> {
        while !differing.is_empty() {
            let later = differing.keys().nth(KEYS_TOGETHER).cloned();
            let later = later.map(|key| differing.split_off(&key)).unwrap_or_default();
            let mut sent =
                self.resolve(std::mem::replace(&mut differing, later), FoundBy::Piece).await?;
            for _ in 0..if self.mode == Mode::Repair { RECHECKS_MAX } else { 0 } {
                let differing = self.differing_keys(&sent).await?;
                sent = self.resolve(differing, FoundBy::Recheck).await?;
            }
        }
        Ok(())
    }

    /// Returns those of the ascending `keys` whose rows differ.
    async fn differing_keys(&mut self, keys: &[Bytes]) -> Result<Differing, SessionFailure> {
        let mut spans = Vec::new();
        let mut listed = Vec::new();
        for (number, key) in (1..).zip(keys) {
            take_turns(number).await;
            let row = self.service.node.replica.readable_row(key)?;
            if row.is_some() || self.mode != Mode::Give {
                spans.push(span_of_key(key));
                listed.extend(row.map(|row| (key.clone(), Digest::of_row(key, &row))));
            }
        }
        let mut all = Differing::new();
        while !spans.is_empty() {
            let (mut differing, rest) = self.differences(&spans, &listed).await?;
            all.append(&mut differing);
            spans.retain(|span| rest.as_ref().is_some_and(|rest| span.start >= *rest));
            listed.retain(|(key, _)| rest.as_ref().is_some_and(|rest| key >= rest));
        }
        Ok(all)
    }

    /// Asks how the peer's rows in `spans` differ from `listed`.
    async fn differences(
        &mut self,
        spans: &[Span],
        listed: &[(Bytes, Digest)],
    ) -> Result<DifferingPage, SessionFailure> {
        let digests = listed.iter().map(|(_, digest)| *digest).collect();
        let request = Request::Differences { spans: spans.to_vec(), digests };
        differing_in(self.ask(request).await?.0, spans, listed)
    }

    /// Pulls and pushes rows, as the mode allows. Returns the keys of those that were pushed.
    async fn resolve(
        &mut self,
        differing: Differing,
        found_by: FoundBy,
    ) -> Result<Vec<Bytes>, SessionFailure> {
        let mut open = Differing::new();
        let mut wanted = Vec::new();
        let are_new = found_by != FoundBy::Recheck;
        for (number, (key, theirs)) in (1..).zip(differing) {
            take_turns(number).await;
            // A write that was in flight may have arrived.
            let mine =
                self.service.node.replica.readable_row(&key)?.map(|row| Digest::of_row(&key, &row));
            if mine != theirs {
                self.count(
                    &key,
                    ExchangeStats { differences: are_new.into(), ..Default::default() },
                );
                if theirs.is_some() && (mine.is_none() || found_by != FoundBy::Journal) {
                    wanted.push(key.clone());
                }
                open.insert(key, theirs);
            }
        }
        if matches!(self.mode, Mode::Repair | Mode::Pull) {
            for keys in self.chunks(wanted) {
                self.fetch(keys, &mut open).await?;
            }
        }
        if matches!(self.mode, Mode::Pull | Mode::Preview) {
            return Ok(Vec::new());
        }
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut sent = Vec::new();
        let mut open = open.into_iter().peekable();
        while let Some((key, theirs)) = open.next() {
            take_turns(open.len() + 1).await;
            let row = self.service.node.replica.readable_row(&key)?;
            if let Some(row) = row.filter(|row| theirs != Some(Digest::of_row(&key, row))) {
                self.count(&key, ExchangeStats { pushed: 1, ..Default::default() });
                bytes += key.len() + row.len();
                sent.push(key.clone());
                rows.push((key, row));
            }
            if !rows.is_empty() && (bytes >= self.service.page_bytes() || open.peek().is_none()) {
                // The store may have been found to be rolled back, and fenced, meanwhile.
                if self.service.fence.is_up() {
                    return Err(SessionFailure::Refused(Refusal::Fenced));
                }
                self.push(std::mem::take(&mut rows)).await?;
                bytes = 0;
            }
        }
        Ok(sent)
    }

    /// Fetches and merges the rows with these ascending keys, and updates their digests in `open`.
    async fn fetch(
        &mut self,
        mut keys: Vec<Bytes>,
        open: &mut Differing,
    ) -> Result<(), SessionFailure> {
        while let Some(first) = keys.first().cloned() {
            let asked_at = self.service.node.clock.now();
            let (Reply::Rows { rows, rest }, _) = self.ask(Request::Fetch(keys.clone())).await?
            else {
                return Err(SessionFailure::BadResponse);
            };
            let bytes = rows.len();
            let rows = RowList::read(rows).ok_or(SessionFailure::BadResponse)?;
            let is_fit = rows.iter().all(|(key, _)| keys.binary_search(key).is_ok());
            if !is_fit || rest.as_ref().is_some_and(|rest| *rest <= first) {
                return Err(SessionFailure::BadResponse);
            }
            for (key, row) in &rows {
                self.count(key, ExchangeStats { pulled: 1, ..Default::default() });
                open.insert(Bytes::copy_from_slice(key), Some(Digest::of_row(key, row)));
            }
            self.check_age(asked_at, rows.iter().map(|(key, _)| key))?;
            let replica = &self.service.node.replica;
            replica.repair_readable_rows(rows).await.map_err(SessionFailure::Merge)?;
            self.spend(bytes).await;
            keys.retain(|key| rest.as_ref().is_some_and(|rest| key >= rest));
        }
        Ok(())
    }

    fn chunks(&self, keys: Vec<Bytes>) -> Vec<Vec<Bytes>> {
        chunked(keys, (KEYS_TOGETHER, self.service.page_bytes() / 2), Bytes::len)
    }
}

impl AntiEntropy {
    /// Compares a piece that the caller has read with each of `peers`, for the daily pass.
    pub async fn check_piece(&self, piece: &Piece, peers: &[HostId]) {
        for peer in peers {
            let Ok(mut session) = self.session(*peer, Mode::Repair) else { continue };
            let result = match session.compare_piece(piece).await {
                Ok(compared) => {
                    let rest = compared.map(|it| it.end..piece.span.end.clone());
                    session.compare_spans(Vec::from_iter(rest)).await
                }
                Err(failure) => Err(failure),
            };
            self.log(*peer, &session.end(result));
        }
    }
}

/// Checks and decodes the response to the digests of `listed`, which are rows in `spans`.
fn differing_in(
    reply: Reply,
    spans: &[Span],
    listed: &[(Bytes, Digest)],
) -> Result<DifferingPage, SessionFailure> {
    let Reply::Differences(found) = reply else {
        return Err(SessionFailure::BadResponse);
    };
    let is_inside = |key: &Bytes| {
        let index = spans.partition_point(|span| span.end <= *key);
        spans.get(index).is_some_and(|span| span.contains(key))
    };
    let rest = found.rest.clone();
    let is_fit = found.unlisted.iter().all(|(key, _)| is_inside(key))
        && rest.as_ref().is_none_or(|rest| is_inside(rest) && *rest > spans[0].start);
    if !is_fit {
        return Err(SessionFailure::BadResponse);
    }
    Ok((found.keys(listed).ok_or(SessionFailure::BadResponse)?, rest))
}
