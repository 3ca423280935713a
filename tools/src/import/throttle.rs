//! Limits the load on the source: the ranges that are read at once, and the rows per second.

use std::cell::Cell;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use shell::common::clock::now;
use shell::common::ranges::{TokenRange, TokenRanges};

/// The most rows that a page has.
const PAGE_ROWS_MAX: u16 = 2_000;
/// How many of the largest pages a token range should have.
const RANGE_PAGES: u64 = 4;

/// The limits, which all workers and tables share.
pub(super) struct Throttle {
    rate: Option<NonZeroU64>,
    pub(super) workers: u16,
    /// The time by which the rows that were read so far are within the rate.
    paid_at: Cell<Instant>,
}

impl Throttle {
    pub(super) fn new(rate: Option<NonZeroU64>, workers: u16) -> Self {
        Self { rate, workers, paid_at: Cell::new(now()) }
    }

    /// Returns the page size at which one page of each worker is at most half a second's rows.
    pub(super) fn page_rows_max(&self) -> u16 {
        let rows = self.rate.map_or(u64::MAX, |rate| rate.get() / 2 / u64::from(self.workers));
        u16::try_from(rows).unwrap_or(u16::MAX).clamp(1, PAGE_ROWS_MAX)
    }

    /// Splits tokens into ranges of a few pages.
    pub(super) fn ranges(&self, tokens: TokenRange) -> TokenRanges {
        TokenRanges::new(tokens, RANGE_PAGES * u64::from(self.page_rows_max()))
    }

    /// Waits until the rate allows the rows that the caller has begun to read at `began`.
    pub(super) async fn pay(&self, rows: usize, began: Instant) {
        let Some(rate) = self.rate else { return };
        let cost = Duration::from_nanos(rows as u64 * 1_000_000_000 / rate);
        self.paid_at.set(self.paid_at.get().max(began) + cost);
        tokio::time::sleep_until(self.paid_at.get().into()).await;
    }
}
