//! Reads the pages of a query, with retries. An export prefetches the first ones of each range.

use std::collections::VecDeque;

use driver::{Answer, ExecuteError, Pages, Prepared, Request, Session};
use types::Value;

use crate::common::ranges::TokenRange;
use crate::common::retry::Retries;
use crate::copy::CopyError;
use crate::copy::options::Options;

/// How many pages of a range are prefetched while it waits to be written.
const PAGES_AHEAD: usize = 4;

/// The remaining pages of a query.
pub(super) struct Scan<'a> {
    /// The prefetched pages, in order.
    ahead: VecDeque<Answer>,
    /// The pages after those, if there may be more.
    rest: Option<Pages<'a>>,
    retries: Retries,
}

impl<'a> Scan<'a> {
    pub(super) fn new(session: &'a Session, request: Request, retries: Retries) -> Self {
        Self { ahead: VecDeque::new(), rest: Some(session.pages(request)), retries }
    }

    /// Reads the first pages of a range. The markers of `select` are the bounds of the range.
    pub(super) async fn begin(
        session: &'a Session,
        select: &Prepared,
        range: TokenRange,
        options: &Options,
    ) -> Result<Self, CopyError> {
        let bounds = [range.after, range.last].map(|token| Some(Value::Bigint(token)));
        let request = select.bind(&bounds)?.page_rows(options.page_rows).idempotent();
        let mut scan = Self::new(session, request, Retries::new(options.attempts_max));
        while scan.ahead.len() < PAGES_AHEAD {
            let Some(page) = scan.fetch().await? else { break };
            scan.ahead.push_back(page);
        }
        Ok(scan)
    }

    /// Returns the number of prefetched rows.
    pub(super) fn rows_ahead(&self) -> u64 {
        self.ahead.iter().map(|page| page.rows.len() as u64).sum()
    }

    pub(super) async fn next(&mut self) -> Result<Option<Answer>, ExecuteError> {
        match self.ahead.pop_front() {
            Some(page) => Ok(Some(page)),
            None => self.fetch().await,
        }
    }

    /// Fetches the next page, retrying transient errors. A failed fetch does not advance the paging
    /// state.
    async fn fetch(&mut self) -> Result<Option<Answer>, ExecuteError> {
        let mut attempts = self.retries.begin();
        while let Some(pages) = &mut self.rest {
            match pages.next().await {
                Err(error) if attempts.again(&error).await => {}
                Ok(None) => self.rest = None,
                outcome => return outcome,
            }
        }
        Ok(None)
    }
}
