//! Reads one token range page by page, and splits it where the replicas fail.
//!
//! Cassandra refuses a request that passes too many tombstones or expired cells, whatever its page
//! size. A narrower range passes fewer, so a range that fails is halved down to a single token.
//!
//! Invariant: every token of the range is read to its end, or reported as unreadable.

use driver::{ExecuteError, ServerErrorKind};
use shell::common::ranges::TokenRange;
use shell::common::retry::is_transient;

use super::RETRIES;
use super::error::ImportError;
use super::reader::{PAGE_BYTES, Reader, has_too_many_tombstones};
use super::row::Row;
use super::state::OpenRange;

/// The position of one side in a token range.
pub(super) struct Scan<'a> {
    reader: &'a Reader<'a>,
    /// What is left to read.
    pub(super) rest: OpenRange,
    /// The tokens after which the range is split. The nearest comes last.
    splits: Vec<i64>,
    /// The token of the paging state, if it is known.
    paging_token: Option<i64>,
    /// Whether the paging state is from an earlier run or a wider range, and so may be refused.
    is_state_borrowed: bool,
}

/// Some rows in token order.
#[derive(Default)]
pub(super) struct Page {
    pub(super) rows: Vec<Row>,
    /// The token at which the page ends, if its remaining rows were skipped.
    pub(super) unreadable: Option<Unreadable>,
}

/// A CQL partition that one side cannot read to its end.
pub(super) struct Unreadable {
    pub(super) token: i64,
    /// Names the partition and the cause.
    pub(super) message: String,
}

impl<'a> Scan<'a> {
    pub(super) fn new(reader: &'a Reader<'a>, rest: OpenRange) -> Self {
        let is_state_borrowed = rest.paging_state.is_some();
        Self { reader, rest, splits: Vec::new(), paging_token: None, is_state_borrowed }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.rest.tokens.width() == 0
    }

    /// Reads the next page, which may be empty. It joins responses up to about [`PAGE_BYTES`].
    pub(super) async fn next_page(&mut self) -> Result<Page, ImportError> {
        let (mut page, mut bytes) = (Page::default(), 0);
        while !self.is_finished() && bytes < PAGE_BYTES / 2 && self.reader.has_room(&page.rows) {
            let Page { rows, unreadable } = self.next_response().await?;
            if rows.is_empty() {
                return Ok(Page { unreadable, ..page });
            }
            bytes += rows.iter().map(Row::bytes).sum::<usize>();
            page.rows.extend(rows);
        }
        Ok(page)
    }

    /// Reads a page with one successful request. The scan must not be finished.
    pub(super) async fn next_response(&mut self) -> Result<Page, ImportError> {
        let (mut attempts, mut size) = (RETRIES.begin(), self.reader.request_rows());
        loop {
            let last = self.splits.last().copied().unwrap_or(self.rest.tokens.last);
            let part = TokenRange { last, ..self.rest.tokens };
            let error = match self.reader.fetch(part, self.rest.paging_state.as_deref(), size).await
            {
                Ok(response) => {
                    let token = response.tokens.last().copied();
                    self.advance(response.end, response.paging_state, token);
                    return Ok(Page { rows: response.rows, unreadable: None });
                }
                Err(ImportError::Source(error) | ImportError::Target(error)) => error,
                Err(error) => return Err(error),
            };
            let is_retried = if self.is_state_borrowed && !is_transient(&error) {
                (self.rest.paging_state, self.is_state_borrowed) = (None, false);
                true
            } else if is_from_replicas(&error) && part.width() > 1 {
                self.split(part);
                true
            } else if has_too_many_tombstones(&error) {
                size > 1
            } else {
                attempts.again(&error).await
            };
            if !is_retried {
                return self.skip(last, error).await;
            }
            size = self.reader.shrink(size);
        }
    }

    /// Moves to a paging state, or without one past the token `last`.
    fn advance(&mut self, last: i64, paging_state: Option<Vec<u8>>, token: Option<i64>) {
        if paging_state.is_none() {
            self.rest.tokens.after = last;
            self.splits.retain(|split| *split > last);
        }
        self.paging_token = token.filter(|_| paging_state.is_some());
        (self.rest.paging_state, self.is_state_borrowed) = (paging_state, false);
    }

    /// Narrows the next request to the rest of the current CQL partition, or to half of `part`.
    fn split(&mut self, part: TokenRange) {
        if let Some(token) = self.paging_token.take() {
            self.rest.tokens.after = token.saturating_sub(1);
            self.splits.push(token);
        } else {
            self.rest.paging_state = None;
            self.splits.push(part.after.midpoint(part.last));
        }
        self.is_state_borrowed = self.rest.paging_state.is_some();
    }

    /// Skips a token after its last attempt. If its neighbor fails too, the cause is not the data
    /// of this token, and the scan fails.
    async fn skip(&mut self, token: i64, error: ExecuteError) -> Result<Page, ImportError> {
        let after = if token == i64::MAX { token - 2 } else { token };
        let neighbor = TokenRange { after, last: after + 1 };
        if !is_from_replicas(&error) || self.reader.fetch(neighbor, None, 1).await.is_err() {
            return Err(self.reader.endpoint.failure(error));
        }
        self.advance(token, None, None);
        let (layout, error) = (self.reader.layout, self.reader.endpoint.failure(error));
        let message =
            format!("{}: {} = {token}: unreadable: {error}", layout.shown(), layout.source.token());
        Ok(Page { rows: Vec::new(), unreadable: Some(Unreadable { token, message }) })
    }
}

/// Whether live replicas have failed to execute a read, possibly because of the data in its range.
fn is_from_replicas(error: &ExecuteError) -> bool {
    use ServerErrorKind::{ReadFailure, ReadTimeout};
    matches!(error, ExecuteError::Server(error)
        if matches!(error.kind, ReadFailure { .. } | ReadTimeout { .. }))
}
