//! Handles spans without rows in bulk. A move has a span for each table and ring partition, and with
//! many small tables nearly all of them are empty.
//!
//! Invariant: a span counts as empty at a journal position only if it was read after that position.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::compare::{Reply, Request, Span};
use repair::journal::Position;
use schema::{KeyRange, Order, TableEpoch};

use super::session::{Session, SessionFailure};
use crate::faults::plant;
use crate::store::engine::{Engine, EngineError, Family};

/// An upper limit of the size of a ring partition's span in a request.
const SPAN_BYTES: usize = 64;

/// The most spans in one request.
const SPANS_TOGETHER: usize = 2_048;

/// The last range that was found to have no keys. One seek so serves many ascending spans.
#[derive(Default)]
pub(super) struct Gap(Span);

impl Gap {
    /// Whether the first of `spans` has no keys. A seek also covers the next ones of its table.
    pub(super) fn covers_first(
        &mut self,
        engine: &dyn Engine,
        spans: &[Span],
    ) -> Result<bool, EngineError> {
        let first = &spans[0];
        if !self.0.contains(&first.start) {
            let of_table = spans.iter().take_while(|it| is_same_table(first, it));
            let mut end = of_table.last().unwrap_or(first).end.clone();
            let range = KeyRange::between(first.start.clone(), end.clone());
            engine.scan_once(Family::Rows, &range, Order::Forward, &mut |key, _| {
                end = Bytes::copy_from_slice(key);
                ControlFlow::Break(())
            })?;
            self.0 = first.start.clone()..end;
        }
        Ok(first.end <= self.0.end)
    }
}

impl Session<'_> {
    /// Finishes the pull of the spans in which the peer has no rows, and returns the others.
    pub(super) async fn skip_empty(&mut self, spans: &[Span]) -> Result<Vec<Span>, SessionFailure> {
        let together = (self.service.page_bytes() / SPAN_BYTES).clamp(1, SPANS_TOGETHER);
        let mut rest = spans;
        let mut occupied = Vec::new();
        while !rest.is_empty() {
            let asked = &rest[..rest.len().min(together)];
            let (digests, theirs) = match self.ask(Request::Digests(asked.to_vec())).await? {
                (Reply::Digests(it), position) if (1..=asked.len()).contains(&it.len()) => {
                    (it, position)
                }
                _ => return Err(SessionFailure::BadResponse),
            };
            let mut empty = Vec::new();
            for (span, digest) in asked.iter().zip(&digests) {
                let mut is_empty = matches!(digest, Some((_, 0)));
                plant!(self.service.node.faults, SkipSparseSpan, {
                    is_empty |= matches!(digest, Some((_, 1)));
                });
                if is_empty { &mut empty } else { &mut occupied }.push(span.clone());
            }
            rest = &rest[digests.len()..];
            if digests.len() < asked.len() {
                // The peer has stopped in a table with many rows. It should read those only once.
                let last = &asked[digests.len() - 1];
                let count = rest.iter().take_while(|it| is_same_table(last, it)).count();
                occupied.extend_from_slice(&rest[..count]);
                rest = &rest[count..];
            }
            self.trust_where_empty(&empty, self.service.collect_changes()).await?;
            self.acknowledge_all(empty, theirs).await?;
        }
        Ok(occupied)
    }

    /// Trusts the peer in the spans in which this node has no rows, and returns the others.
    pub(super) async fn trust_where_empty(
        &self,
        spans: &[Span],
        since: Position,
    ) -> Result<Vec<Span>, EngineError> {
        let engine = self.service.node.replica.engine().as_ref();
        let mut occupied = Vec::new();
        for spans in spans.chunk_by(is_same_table) {
            let mut gap = Gap::default();
            let mut empty = Vec::new();
            for (index, span) in spans.iter().enumerate() {
                let is_empty = gap.covers_first(engine, &spans[index..])?;
                if is_empty { &mut empty } else { &mut occupied }.push(span.clone());
            }
            if !empty.is_empty() {
                self.service.trust(self.peer, self.store, &empty, since);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(occupied)
    }
}

pub(super) fn is_same_table(one: &Span, other: &Span) -> bool {
    TableEpoch::of_key(&one.start) == TableEpoch::of_key(&other.start)
}
