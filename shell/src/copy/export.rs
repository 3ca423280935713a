//! `COPY t TO`: exports a table in token order.
//!
//! Several token ranges are read concurrently but written in order, so a single token describes the
//! progress. Each waiting range buffers only a few pages.
//!
//! The shell's node coordinates all reads, because another node may have another schema.

mod filter;
mod static_siblings;

use std::cell::RefCell;
use std::iter;
use std::pin::pin;

use bytes::Bytes;
use driver::{Prepared, Row, Session};
use futures::stream::{self, StreamExt as _};

use super::CopyError;
use super::dump::Dump;
use super::form::CopyCommand;
use super::options::Options;
use super::record::Layout;
use super::scan::Scan;
use crate::common::progress::{Progress, Rate};
use crate::common::ranges::{TokenRange, TokenRanges};
use crate::common::table::{Scope, Table};
use filter::RowFilter;
use static_siblings::{StaticQuery, StaticSiblings};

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
    let context = options.siblings.then_some("context()");
    let mut filter = RowFilter::new(table, &columns, options.versions);
    let statics = match filter {
        Some(_) => None,
        None => StaticQuery::new(session, table, &columns, context).await?,
    };
    let token = statics.as_ref().map(|_| table.token());
    let appended = token.or_else(|| filter.as_ref().map(RowFilter::selectors));
    let more: Vec<&str> = context.into_iter().chain(appended.as_deref()).collect();
    let select = session.prepare(&table.select_range(&columns, &more, Scope::Rows)).await?;
    let source = Source { session, select, statics, options };
    let layout = Layout::new(options, columns);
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
        while let Some(page) = part.rows.next().await? {
            rows += page.rows.len() as u64;
            for row in &page.rows {
                let mut row = cells(row);
                if filter.as_mut().is_some_and(|filter| !filter.admit(&mut row)) {
                    continue;
                }
                match &mut part.statics {
                    Some(statics) => statics.put_with(&row, &mut dump).await?,
                    None => dump.put(&row)?,
                }
            }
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
    /// The query for the versions of static columns, if the export needs it.
    statics: Option<StaticQuery>,
    options: &'a Options,
}

/// A range whose first pages have been prefetched.
struct Part<'a> {
    range: TokenRange,
    rows: Scan<'a>,
    statics: Option<StaticSiblings<'a>>,
}

impl Source<'_> {
    /// Reads the first pages of a range.
    async fn begin(
        &self,
        range: TokenRange,
        ranges: &RefCell<TokenRanges>,
    ) -> Result<Part<'_>, CopyError> {
        let scan = |select| Scan::begin(self.session, select, range, self.options);
        let rows = scan(&self.select).await?;
        // Adjust the range width now, so that later ranges need not wait until this one is written.
        ranges.borrow_mut().learn(range.width(), rows.rows_ahead());
        let statics = match &self.statics {
            Some(query) => Some(StaticSiblings::new(query, scan(&query.select).await?)),
            None => None,
        };
        Ok(Part { range, rows, statics })
    }
}

/// Returns the cells of a row.
fn cells(row: &Row) -> Vec<Option<&Bytes>> {
    (0..row.columns().len()).map(|place| row.raw(place)).collect()
}
