//! The driver of queries on materialized views. `coord/search/view` has the rule of a round.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring::Token;
use schema::{Order, RangeRead, RowCopy, RowKey, TermRange, ViewKey, ViewSearch, ViewSource};
use tokio::time::{Instant, sleep};

use super::ROUND_KEYS_MAX;
use crate::coord::Coordinator;
use crate::coord::error::ReadError;
use crate::coord::range::drive::table_epoch;
use crate::coord::range::page::MergedPage;
use crate::coord::search::view::ViewRound;
use crate::faults::plant;
use crate::replica::{Candidates, SearchQuery};

/// The first and the longest pause of a query that waits for the build of its view.
const BUILD_PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(320));

impl Coordinator {
    /// Like [`Self::read_range`], for the table that is derived from `source`. A page may be empty
    /// and still have a next one. A value that has expired at `now_us` gives no row. With
    /// `keeps_siblings`, a row has all its siblings under each of its keys.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_view(
        &self,
        read: &RangeRead,
        source: &ViewSource,
        now_us: i64,
        keeps_siblings: bool,
        deadline: Instant,
    ) -> Result<MergedPage, ReadError> {
        let view_key = ViewKey::new(&source.base, &source.view.key).ok_or(ReadError::Outdated)?;
        let table_epoch = table_epoch(read);
        let keys_max = read.rows_max.min(ROUND_KEYS_MAX);
        let base = RangeRead {
            table: Arc::clone(&source.base),
            tokens: view_key
                .base_token(&read.range)
                .map_or(Token::MIN..=Token::MAX, |token| token..=token),
            range: table_epoch.range(),
            rows_max: keys_max,
            order: Order::Forward,
            level: read.level,
        };
        let terms = read.range.strip_prefix(base.range.start());
        let search = ViewSearch {
            index: source.view.id,
            terms: TermRange { start: terms.start().clone(), end: terms.end().cloned() },
            is_reverse: read.order == Order::Reverse,
        };
        let found = self.search_built(&base, &search, deadline).await?;
        let offered = found.view_and_row_keys(table_epoch);
        let frontier = found.frontier;
        let range = read.range.clone();
        let mut round =
            ViewRound::new(range, read.order, offered, frontier, keys_max as usize, self.faults);
        while let Some(selection) = round.next_read() {
            let page = self.read_selected(&base, &selection, deadline).await?;
            let view_rows = |(key, row): (Bytes, RowCopy)| {
                let whole = keeps_siblings.then(|| row.clone());
                let rows = RowKey::read(key).map(|key| view_key.rows(&key, row, now_us));
                let rows = rows.into_iter().flatten();
                rows.map(move |(key, own)| (Bytes::from(key), whole.clone().unwrap_or(own)))
            };
            plant!(self.faults, AllSiblingsAtKey, {
                let rows = page.rows.into_iter().flat_map(|(key, whole)| {
                    view_rows((key, whole.clone())).map(move |(key, _)| (key, whole.clone()))
                });
                round.on_rows(rows, page.resume_after);
                continue;
            });
            round.on_rows(page.rows.into_iter().flat_map(view_rows), page.resume_after);
        }
        let page = round.finish();
        if page.rows.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return Err(ReadError::SameViewKey);
        }
        Ok(page)
    }

    /// Searches until enough replicas have built the view, because no scan has the view's order.
    async fn search_built(
        &self,
        base: &RangeRead,
        search: &ViewSearch,
        deadline: Instant,
    ) -> Result<Candidates, ReadError> {
        let mut pause = BUILD_PAUSES.0;
        loop {
            let query = SearchQuery::View(search.clone());
            if let Some(found) = self.search(base, query, base.rows_max, deadline).await? {
                return Ok(found);
            }
            let snapshot = self.metadata();
            if snapshot
                .table_by_id(base.table.id)
                .and_then(|entry| entry.view(search.index))
                .is_none()
            {
                return Err(ReadError::Outdated);
            }
            if self.clock.now() + 2 * pause >= deadline {
                let progress =
                    self.replica.indexes().state(table_epoch(base), search.index).progress;
                let percent = (0..=100_u8).rfind(|percent| f64::from(*percent) <= 100.0 * progress);
                return Err(ReadError::Building {
                    level: base.level,
                    percent: percent.unwrap_or(0),
                });
            }
            sleep(pause).await;
            pause = (2 * pause).min(BUILD_PAUSES.1);
        }
    }
}
