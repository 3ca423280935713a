//! Streams a span of which this node has few or no rows. The peer scans it once, and this node adds
//! the rows as sorted files.

use std::time::Duration;

use repair::compare::{ExchangeStats, Reply, Request, Span};

use super::session::{Session, SessionFailure};
use crate::peer::RowList;

/// The bounds of a file's size. The rows of one file are in memory at the same time.
const FILE_BYTES: (usize, usize) = (1 << 20, 64 << 20);

/// A file takes no rows after this time, so that the peer's journal still knows their position.
const FILL_MAX: Duration = Duration::from_secs(3);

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
        let (service, begun) = (self.service, self.service.clock.now());
        let file_bytes = (service.options.journal_bytes / 2).clamp(FILE_BYTES.0, FILE_BYTES.1);
        let until = begun + FILL_MAX.min(service.options.age_max / 4);
        let (mut done, mut pages) = (span.start.clone()..span.start.clone(), Vec::new());
        let (mut bytes, mut first_position) = (0, None);
        let theirs = loop {
            let asked = done.end.clone()..span.end.clone();
            let (Reply::Rows { rows, rest }, position) = self.ask(Request::Scan(asked)).await?
            else {
                return Err(SessionFailure::BadResponse);
            };
            let end = rest.unwrap_or_else(|| span.end.clone());
            if end <= done.end || end > span.end {
                return Err(SessionFailure::BadResponse);
            }
            let position = *first_position.get_or_insert(position);
            (done.end, bytes) = (end, bytes + rows.len());
            pages.push(rows);
            if done.end == span.end || bytes >= file_bytes || service.clock.now() >= until {
                break position;
            }
        };
        let mine = service.seal();
        let was_empty = !service.replica.has_rows_in(&done)?;
        let count = pages.iter().map(|page| RowList::entries(page).count() as u64).sum();
        self.check_age(begun)?;
        let is_ingested =
            service.replica.load(&done, pages).await.map_err(SessionFailure::Merge)?;
        self.count(&done.start, ExchangeStats { differences: count, pulled: count, pushed: 0 });
        // The peer knows the hashes of its pages, but not those of rows that are merged one by one.
        if was_empty && is_ingested {
            service.trust(self.peer, self.store, std::slice::from_ref(&done), mine);
        }
        self.acknowledge(done.clone(), theirs).await?;
        self.spend(bytes).await;
        Ok(done)
    }
}
