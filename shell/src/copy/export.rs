//! `COPY t TO`: exports a table in token order.
//!
//! Several token ranges are read concurrently but written in order, so a single token describes the
//! progress. Each waiting range buffers only a few pages.

use std::cell::RefCell;
use std::iter;
use std::pin::pin;

use driver::{Answer, ExecuteError, Pages, Prepared, Session};
use futures::stream::{self, StreamExt as _};
use types::Value;

use super::CopyError;
use super::dump::Dump;
use super::form::CopyCommand;
use super::progress::{Progress, Rate};
use super::ranges::{TokenRange, TokenRanges};
use super::record::Layout;
use super::retry::{Attempts, Retries};
use super::table::Table;

/// How many pages of a range are prefetched while it waits to be written.
const PAGES_AHEAD: usize = 4;
/// The target number of pages per range.
const PAGES_WANTED: u64 = 2;
/// The resolution of the progress bar.
const BAR_LEN: u64 = 10_000;

/// Exports the table, and returns the row count and elapsed time.
pub(super) async fn export(
    session: &Session,
    copy: &CopyCommand,
    table: &Table,
) -> Result<Rate, CopyError> {
    let options = &copy.options;
    let columns = table.named(&copy.columns)?;
    let text = table.select_range(&columns, options.siblings);
    let layout = Layout::new(options, columns);
    let source = Source {
        session,
        select: session.prepare(&text).await?.routed(),
        page_rows: options.page_rows,
        retries: Retries::new(options.attempts_max),
    };
    let mut dump = Dump::open(copy, table, layout)?;
    let whole = TokenRange { after: options.begin_token, last: options.end_token };
    let rest = TokenRange { after: dump.token(), last: options.end_token };
    let rows_wanted = PAGES_WANTED * u64::from(options.page_rows.get());
    let ranges = RefCell::new(TokenRanges::new(rest, rows_wanted));
    let ahead = iter::from_fn(|| ranges.borrow_mut().next());
    let read = |range| source.begin(range, &ranges);
    let mut parts = pin!(stream::iter(ahead).map(read).buffered(options.requests_max.get()));
    let progress = Progress::new(Some(BAR_LEN));
    let rows_before = dump.rows();
    while let Some(part) = parts.next().await {
        let mut part = part?;
        let mut rows = 0;
        while let Some(page) = part.next().await? {
            rows += page.rows.len() as u64;
            dump.put(&page.rows)?;
            progress.at(share(whole, dump.token()), dump.rows() - rows_before);
        }
        ranges.borrow_mut().learn(part.range.width(), rows);
        dump.reach(part.range.last)?;
        progress.at(share(whole, dump.token()), dump.rows() - rows_before);
    }
    let took = progress.took();
    drop(progress);
    Ok(Rate { rows: dump.finish()? - rows_before, took })
}

/// Returns the progress at `token`, on a scale from 0 to [`BAR_LEN`].
fn share(whole: TokenRange, token: i64) -> u64 {
    let done = TokenRange { after: whole.after, last: token }.width();
    let share = u128::from(done) * u128::from(BAR_LEN) / u128::from(whole.width().max(1));
    u64::try_from(share).unwrap_or(BAR_LEN)
}

/// Reads token ranges from the table.
struct Source<'a> {
    session: &'a Session,
    select: Prepared,
    page_rows: std::num::NonZeroU16,
    retries: Retries,
}

/// A range whose first pages have been prefetched.
struct Part<'a> {
    range: TokenRange,
    /// The prefetched pages, in order.
    ahead: std::vec::IntoIter<Answer>,
    /// The remaining pages, if there may be more.
    rest: Option<Pages<'a>>,
    retries: Retries,
}

impl<'a> Source<'a> {
    /// Reads the first pages of a range.
    async fn begin(
        &self,
        range: TokenRange,
        ranges: &RefCell<TokenRanges>,
    ) -> Result<Part<'a>, CopyError> {
        let bounds = [range.after, range.last].map(|token| Some(Value::Bigint(token)));
        let request = self.select.bind(&bounds)?.page_rows(self.page_rows).idempotent();
        let mut pages = self.session.pages(request);
        let mut ahead = Vec::new();
        let mut is_whole = false;
        while ahead.len() < PAGES_AHEAD && !is_whole {
            match next_page(&mut pages, self.retries.begin()).await? {
                Some(page) => ahead.push(page),
                None => is_whole = true,
            }
        }
        // Adjust the range width now, so that later ranges need not wait until this one is written.
        let rows = ahead.iter().map(|page| page.rows.len() as u64).sum();
        ranges.borrow_mut().learn(range.width(), rows);
        let rest = (!is_whole).then_some(pages);
        Ok(Part { range, ahead: ahead.into_iter(), rest, retries: self.retries })
    }
}

impl Part<'_> {
    async fn next(&mut self) -> Result<Option<Answer>, CopyError> {
        if let Some(page) = self.ahead.next() {
            return Ok(Some(page));
        }
        match &mut self.rest {
            Some(pages) => Ok(next_page(pages, self.retries.begin()).await?),
            None => Ok(None),
        }
    }
}

/// Fetches the next page, retrying transient errors. A failed fetch does not advance the paging
/// state.
async fn next_page(
    pages: &mut Pages<'_>,
    mut attempts: Attempts,
) -> Result<Option<Answer>, ExecuteError> {
    loop {
        match pages.next().await {
            Err(error) if attempts.again(&error).await => {}
            outcome => return outcome,
        }
    }
}
