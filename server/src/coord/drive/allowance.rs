//! Gives a read the memory that it turns out to need.
//!
//! ```text
//! read within the limit ── a replica reports OverLimit ──> wait for a permit ──> read again
//! ```
//!
//! A page is never cut to fit the limit, because the rows of one round are read at one instant.
//! [`crate::memory`] describes the budget.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use schema::TableId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::Coordinator;
use crate::coord::error::ReadError;
use crate::memory::{Memory, Permit, Share, SharePermit};

/// The second limit of a page is this many times the first, unless its client's last large page was
/// larger.
const PAGE_GROWTH: usize = 8;

/// The third limit, as a multiple of the first. It fits a full page with a last row of 1 MiB.
const FULL_PAGE: usize = 160;

/// A limit exceeds the size that was found by one part in this many, because rows grow.
const MARGIN_DIVISOR: usize = 8;

/// What the requests of one connection have in common.
#[derive(Debug)]
pub struct ClientShare {
    share: Share,
    /// Whether the client has yet to take earlier replies. No large read begins meanwhile.
    is_backed_up: watch::Sender<bool>,
    /// The table and the size of the last page that it has read with a permit.
    last_page: Mutex<Option<(TableId, usize)>>,
}

/// What the reads of one request have in common.
#[derive(Debug)]
pub(in crate::coord) struct Demand {
    client: Option<Arc<ClientShare>>,
    /// The size of its last read.
    expected: AtomicUsize,
    /// A request keeps its client's share between two rounds. Otherwise every round would queue behind
    /// all other requests of that client, and under overload none would finish.
    kept: Mutex<Option<SharePermit>>,
    /// A request that runs for longer takes turns with the others.
    keeps_until: Instant,
    /// Whether the share of a row is kept, like that of a page.
    keeps_row: AtomicBool,
}

/// The coordinator of one request. Dropping it releases the request's share, even if background work
/// still has a clone.
#[derive(Debug)]
pub struct RequestCoordinator(Coordinator);

/// What is read.
#[derive(Debug, Clone, Copy)]
pub(in crate::coord) enum Reading {
    Page,
    Row,
}

/// The memory of one read.
pub(in crate::coord) struct Allowance<'a> {
    base: &'a Coordinator,
    table: TableId,
    reading: Reading,
    deadline: Instant,
    large: Option<Box<(Coordinator, Permit)>>,
}

impl ClientShare {
    /// Creates the share of a new connection.
    pub fn new(memory: &Memory) -> Self {
        Self {
            share: memory.coordinator.share(),
            is_backed_up: watch::Sender::default(),
            last_page: Mutex::default(),
        }
    }

    /// Records whether the client has yet to take earlier replies.
    pub fn set_backed_up(&self, is_backed_up: bool) {
        self.is_backed_up.send_replace(is_backed_up);
    }
}

impl Coordinator {
    /// Returns a clone for the reads of one request. Its first read is expected to have `expected`
    /// bytes, or is small if that is 0.
    #[must_use]
    pub fn for_request(
        &self,
        client: Option<Arc<ClientShare>>,
        expected: usize,
    ) -> RequestCoordinator {
        let demand = Demand {
            client,
            expected: expected.into(),
            kept: Mutex::default(),
            keeps_until: self.read_deadline(),
            keeps_row: false.into(),
        };
        RequestCoordinator(Self { demand: Some(Arc::new(demand)), ..self.clone() })
    }

    /// Returns a clone for one of several concurrent parts of a request. A share that they kept
    /// together would make them wait for each other.
    pub(in crate::coord) fn for_part(&self) -> RequestCoordinator {
        self.release_share();
        self.for_request(self.demand.as_ref().and_then(|demand| demand.client.clone()), 0)
    }

    /// Returns a clone whose reads use the connections and threads for large rows, even if they are
    /// small. Many reads at once would otherwise delay those of other clients.
    pub(in crate::coord) fn in_bulk(&self) -> Self {
        Self { limit: Some(self.bytes_max()), ..self.clone() }
    }

    /// The node's memory for requests.
    pub fn memory(&self) -> &Memory {
        self.replica.memory()
    }

    /// Waits for the store and then for the memory that a write of large rows needs, each for at
    /// most half of the time that is left. Only a lack of memory refuses the write.
    pub async fn reserve_for_write(
        &self,
        table: TableId,
        bytes: usize,
        deadline: Instant,
    ) -> Option<Permit> {
        // A write that held memory during this wait would make the next ones fail.
        _ = timeout_at(self.halfway_to(deadline), self.replica.wait_for_flushes()).await;
        let memory = self.memory();
        let until = self.halfway_to(deadline);
        let bytes = with_margin(bytes);
        let of_share = async { Some(self.take_share(memory.share_of(table), bytes).await) };
        memory.coordinator.reserve(of_share, bytes, until).await
    }

    /// The limit of the reads of this clone.
    pub(in crate::coord) fn bytes_max(&self) -> usize {
        self.limit.unwrap_or(self.memory().large_bytes)
    }

    /// The size of the request's last read.
    pub(in crate::coord) fn expected_bytes(&self) -> usize {
        self.demand.as_ref().map_or(0, |demand| demand.expected.load(Ordering::Relaxed))
    }

    pub(in crate::coord) fn expect_bytes(&self, bytes: usize) {
        self.demand.as_ref().inspect(|demand| demand.expected.store(bytes, Ordering::Relaxed));
    }

    /// Begins a read. It waits for a permit at once if the read will probably be large.
    pub(in crate::coord) async fn allowance(
        &self,
        table: TableId,
        reading: Reading,
        deadline: Instant,
    ) -> Result<Allowance<'_>, ReadError> {
        let mut allowance = Allowance { base: self, table, reading, deadline, large: None };
        if self.expected_bytes() > self.bytes_max() {
            Box::pin(allowance.reserve(with_margin(self.expected_bytes()))).await?;
        } else if allowance.expects_medium_page() {
            Box::pin(allowance.reserve(PAGE_GROWTH * self.bytes_max())).await?;
        } else {
            self.release_share();
        }
        Ok(allowance)
    }

    /// Returns the share that the request has kept if it is enough, or else waits for one.
    async fn take_share(&self, share: &Share, bytes: usize) -> SharePermit {
        let kept = self.demand.as_ref().and_then(|demand| demand.swap_kept(None));
        match kept.filter(|kept| with_margin(kept.bytes()) >= bytes) {
            Some(kept) => kept,
            None => share.take(bytes).await,
        }
    }

    /// Lets the next step of the request have the share of a row that it reads.
    pub(in crate::coord) fn keep_share_of_row(&self) {
        self.demand.as_ref().inspect(|demand| demand.keeps_row.store(true, Ordering::Relaxed));
    }

    fn release_share(&self) {
        drop(self.demand.as_ref().and_then(|demand| demand.swap_kept(None)));
    }

    /// Waiting for memory must leave time for the work.
    pub(in crate::coord) fn halfway_to(&self, deadline: Instant) -> Instant {
        let now = self.clock.now();
        now + deadline.saturating_duration_since(now) / 2
    }
}

impl Allowance<'_> {
    /// The coordinator that reads within the allowance.
    pub(in crate::coord) fn coordinator(&self) -> &Coordinator {
        self.large.as_ref().map_or(self.base, |large| &large.0)
    }

    /// Replaces the allowance by a larger one, after a read has stopped at `bytes`.
    ///
    /// # Errors
    /// [`ReadError::Overloaded`] if the memory is not free in time.
    pub(in crate::coord) async fn raise(&mut self, bytes: usize) -> Result<(), ReadError> {
        if bytes <= self.coordinator().bytes_max() {
            // The replica's own limit is lower, so the same request would fail again.
            return Err(ReadError::Overloaded);
        }
        let base = self.base;
        let mut bytes_max = with_margin(bytes);
        if matches!(self.reading, Reading::Page) {
            let last = self.last_page().map_or(0, |(_, bytes)| bytes);
            let guess = match self.large {
                None => with_margin(last).max(PAGE_GROWTH * base.bytes_max()),
                Some(_) => FULL_PAGE * base.bytes_max(),
            };
            bytes_max = bytes_max.max(guess);
        }
        if self.client().is_none() {
            base.replica.note_large_row(self.table);
        }
        base.expect_bytes(bytes);
        self.large = None;
        Box::pin(self.reserve(bytes_max)).await
    }

    /// Whether this is a request's first page, and the client's last page of the table was a little
    /// over the first limit. Stopping at that limit would read most of its rows twice.
    fn expects_medium_page(&self) -> bool {
        let medium = self.base.bytes_max() + 1..=PAGE_GROWTH * self.base.bytes_max();
        matches!(self.reading, Reading::Page)
            && self.base.expected_bytes() == 0
            && self
                .last_page()
                .is_some_and(|(of, bytes)| of == self.table && medium.contains(&bytes))
    }

    fn last_page(&self) -> Option<(TableId, usize)> {
        *self.client()?.last_page.lock()
    }

    fn client(&self) -> Option<&ClientShare> {
        self.base.demand.as_ref()?.client.as_deref()
    }

    async fn reserve(&mut self, bytes_max: usize) -> Result<(), ReadError> {
        let base = self.base;
        let client = self.client();
        let memory = base.memory();
        let of_share = async {
            let share = client.map_or(memory.share_of(self.table), |client| &client.share);
            let permit = base.take_share(share, bytes_max).await;
            if let Some(client) = client {
                _ = client.is_backed_up.subscribe().wait_for(|is_backed_up| !is_backed_up).await;
            }
            Some(permit)
        };
        let permit =
            memory.coordinator.reserve(of_share, bytes_max, base.halfway_to(self.deadline));
        let permit = permit.await.ok_or(ReadError::Overloaded)?;
        let limit = Some(bytes_max);
        self.large = Some(Box::new((Coordinator { limit, ..base.clone() }, permit)));
        Ok(())
    }
}

impl Drop for Allowance<'_> {
    fn drop(&mut self) {
        let (Some(mut large), Some(demand)) = (self.large.take(), &self.base.demand) else {
            return;
        };
        let is_page = matches!(self.reading, Reading::Page);
        if let Some(client) = self.client()
            && is_page
        {
            *client.last_page.lock() = Some((self.table, self.base.expected_bytes()));
        }
        let keeps = is_page || demand.keeps_row.load(Ordering::Relaxed);
        if keeps && self.base.clock.now() < demand.keeps_until {
            demand.swap_kept(large.1.of_share.take());
        }
    }
}

impl Deref for RequestCoordinator {
    type Target = Coordinator;

    fn deref(&self) -> &Coordinator {
        &self.0
    }
}

impl Drop for RequestCoordinator {
    fn drop(&mut self) {
        self.0.release_share();
    }
}

impl Demand {
    fn swap_kept(&self, permit: Option<SharePermit>) -> Option<SharePermit> {
        std::mem::replace(&mut self.kept.lock(), permit)
    }
}

fn with_margin(bytes: usize) -> usize {
    bytes.saturating_add(bytes / MARGIN_DIVISOR)
}
