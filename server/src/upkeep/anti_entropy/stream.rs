//! Streams a span of which this node has few or no rows. The peer scans it once, and this node adds
//! the rows as sorted files.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use repair::compare::{ExchangeStats, Reply, Request, Span};
use repair::journal::Position;

use super::read_ahead::ReadAhead;
use super::session::{Session, SessionFailure, SessionOutcome};
use crate::peer::RowList;

/// The bounds of a file's size. The rows of one file are in memory at the same time.
const FILE_BYTES: (usize, usize) = (1 << 20, 64 << 20);

/// A file requests no rows after this time, so that the peer's journal still knows their position.
const FILL_MAX: Duration = Duration::from_secs(3);

/// The response to one request for rows.
struct Page {
    asked: Span,
    rows: Bytes,
    /// The part of `asked` that did not fit. It may be empty.
    rest: Span,
    position: Position,
    outcome: SessionOutcome,
}

impl Session<'_> {
    /// Merges all rows that the peer has in `span`.
    pub(super) async fn stream(&mut self, mut span: Span) -> Result<(), SessionFailure> {
        while !span.is_empty() {
            span.start = self.stream_file(&span).await?.end;
        }
        Ok(())
    }

    /// Merges the first rows of `span`, and returns the part that they cover.
    async fn stream_file(&mut self, span: &Span) -> Result<Span, SessionFailure> {
        let service = self.service;
        let begun = self.service.node.clock.now();
        let file_bytes = (service.options.memory_bytes / 2).clamp(FILE_BYTES.0, FILE_BYTES.1);
        let wait = service.node.cluster.wait_of_keys([&span.start]);
        let until = begun + FILL_MAX.min(wait.shortest(service.options.age_max * 2) / 8);
        let mut done = span.start.clone()..span.start.clone();
        let mut pages = Vec::new();
        let mut bytes = 0;
        let mut first_position = None;
        let mut plan = ReadAhead::new(span.clone());
        let mut in_flight = FuturesOrdered::new();
        let mut room = file_bytes;
        loop {
            while let Some(slice) = plan.next_slice(in_flight.len(), room) {
                in_flight.push_back(self.fork().scan(slice));
            }
            let Some(page) = in_flight.next().await else { break };
            let Page { asked, rows, rest, position, outcome } = page?;
            self.outcome.add(outcome);
            // The first request is sent alone, so its position precedes all reads of this file.
            first_position.get_or_insert(position);
            (done.end, bytes) = (rest.start.clone(), bytes + rows.len());
            room =
                if service.node.clock.now() < until { file_bytes.saturating_sub(bytes) } else { 0 };
            let gap = plan.note(&asked, rest, rows.len());
            pages.push(rows);
            match gap {
                Some(_) if room == 0 => break,
                Some(gap) => in_flight.push_front(self.fork().scan(gap)),
                None => {}
            }
        }
        drop(in_flight);
        let theirs = first_position.ok_or(SessionFailure::BadResponse)?;
        let mine = service.collect_changes();
        let was_empty = !service.node.replica.has_rows_in(&done)?;
        let count = pages.iter().map(|page| RowList::entries(page).count() as u64).sum();
        self.check_age(begun, [&span.start])?;
        let is_ingested =
            service.node.replica.load(&done, pages).await.map_err(SessionFailure::Merge)?;
        self.count(&done.start, ExchangeStats { differences: count, pulled: count, pushed: 0 });
        // The peer knows the hashes of its pages, but not those of rows that are merged one by one.
        if was_empty && is_ingested {
            service.trust(self.peer, self.store, std::slice::from_ref(&done), mine);
        }
        self.acknowledge(done.clone(), theirs).await?;
        self.spend(bytes).await;
        Ok(done)
    }

    async fn scan(mut self, asked: Span) -> Result<Page, SessionFailure> {
        let (reply, position) = self.ask(Request::Scan(asked.clone())).await?;
        let Reply::Rows { rows, rest } = reply else { return Err(SessionFailure::BadResponse) };
        let rest = rest.unwrap_or_else(|| asked.end.clone())..asked.end.clone();
        if rest.start <= asked.start || rest.start > asked.end {
            return Err(SessionFailure::BadResponse);
        }
        Ok(Page { asked, rows, rest, position, outcome: self.outcome })
    }
}
