//! `--verify`: compares the rows of both sides.
//!
//! Both sides return a token range in the same order, and their pages are matched by key. That only
//! finds suspects: rows that differ or have no partner. A suspect is reported if it still differs
//! whenever its key is read again, because the application may be writing and cells may expire.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use shell::common::clock::now;
use shell::common::print::harmless_lines;
use shell::common::progress::{Progress, Rate};
use shell::common::ranges::{TokenRange, TokenRanges};
use shell::common::screen::data;

use super::error::ImportError;
use super::layout::Layout;
use super::reader::Reader;
use super::row::Row;
use super::say;
use super::throttle::Throttle;

/// How many differences end the comparison of a table.
const DIFFERENCES_MAX: usize = 1_000;

/// How many suspects a worker reads again at once.
const SUSPECTS_AT_ONCE: usize = 128;

/// The pause before each further read of a suspect. An imported cell can outlive its original by a
/// second or two.
const PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_secs(1), Duration::from_secs(2)];

type Key = Vec<Bytes>;

/// Compares the rows or the static columns of a table. Prints the keys that differ, and returns
/// their number.
pub(super) async fn compare(
    layout: &Layout,
    (source, target): (&Reader<'_>, &Reader<'_>),
    throttle: &Throttle,
) -> Result<usize, ImportError> {
    let comparison = Comparison {
        layout,
        source,
        target,
        throttle,
        ranges: RefCell::new(throttle.ranges(TokenRange::RING)),
        progress: Progress::new(Some(u64::MAX)),
        tokens_done: Cell::new(0),
        rows: Cell::new(0),
        reported: RefCell::default(),
    };
    try_join_all((0..throttle.workers).map(|_| comparison.work())).await?;
    let rate = Rate { rows: comparison.rows.get(), took: comparison.progress.took() };
    drop(comparison.progress);
    let differences = comparison.reported.into_inner().len();
    let outcome = match differences {
        0 => "no difference".to_owned(),
        1 => "1 difference".to_owned(),
        DIFFERENCES_MAX.. => format!("stopped after {differences} differences"),
        _ => format!("{differences} differences"),
    };
    say(&format!("{}: compared {rate}: {outcome}", layout.shown()));
    Ok(differences)
}

struct Comparison<'a> {
    layout: &'a Layout,
    source: &'a Reader<'a>,
    target: &'a Reader<'a>,
    throttle: &'a Throttle,
    ranges: RefCell<TokenRanges>,
    progress: Progress,
    tokens_done: Cell<u64>,
    /// How many rows of the source were read.
    rows: Cell<u64>,
    reported: RefCell<BTreeSet<Key>>,
}

/// The position of one side in a token range.
#[derive(Default)]
struct Cursor {
    /// The rows of the last page that have no partner yet.
    unmatched: Vec<Row>,
    paging_state: Option<Vec<u8>>,
    is_at_end: bool,
}

impl Comparison<'_> {
    async fn work(&self) -> Result<(), ImportError> {
        let mut suspects = Vec::new();
        while let Some(range) = self.next_range() {
            let rows = self.compare_range(range, &mut suspects).await?;
            self.ranges.borrow_mut().learn(range.width(), rows);
            self.tokens_done.set(self.tokens_done.get() + range.width());
        }
        self.confirm(&mut suspects).await
    }

    fn next_range(&self) -> Option<TokenRange> {
        self.ranges.borrow_mut().next().filter(|_| !self.is_full())
    }

    fn is_full(&self) -> bool {
        self.reported.borrow().len() >= DIFFERENCES_MAX
    }

    /// Returns how many rows the source has in the range.
    async fn compare_range(
        &self,
        range: TokenRange,
        suspects: &mut Vec<Key>,
    ) -> Result<u64, ImportError> {
        let (mut source, mut target, mut rows) = (Cursor::default(), Cursor::default(), 0);
        while !(self.is_full() || source.is_finished() && target.is_finished()) {
            let began = now();
            let (read, _) = futures::try_join!(
                source.refill(self.source, range),
                target.refill(self.target, range)
            )?;
            self.match_rows(&mut source, &mut target, suspects);
            // The side that is behind will find no partners for its rows.
            let behind = if source.reach() <= target.reach() { &mut source } else { &mut target };
            suspects.extend(behind.unmatched.drain(..).map(|row| row.key));
            if suspects.len() >= SUSPECTS_AT_ONCE {
                self.confirm(suspects).await?;
            }
            rows += read as u64;
            self.rows.set(self.rows.get() + read as u64);
            self.progress.at(self.tokens_done.get(), self.rows.get());
            self.throttle.pay(read, began).await;
        }
        Ok(rows)
    }

    /// Removes the rows that both sides have, and adds those that differ to the suspects.
    fn match_rows(&self, source: &mut Cursor, target: &mut Cursor, suspects: &mut Vec<Key>) {
        let rows = target.unmatched.iter();
        let mut partners: BTreeMap<_, _> = rows.map(|row| ((row.token, &row.key), row)).collect();
        let (paired, single): (Vec<_>, _) = std::mem::take(&mut source.unmatched)
            .into_iter()
            .partition(|row| partners.contains_key(&(row.token, &row.key)));
        for row in &paired {
            let partner = partners.remove(&(row.token, &row.key));
            if partner.is_none_or(|it| row.difference(it, self.layout).is_some()) {
                suspects.push(row.key.clone());
            }
        }
        (source.unmatched, target.unmatched) = (single, partners.into_values().cloned().collect());
    }

    /// Reads the suspects again, and reports those that keep differing.
    async fn confirm(&self, suspects: &mut Vec<Key>) -> Result<(), ImportError> {
        for keys in std::mem::take(suspects).chunks(SUSPECTS_AT_ONCE) {
            if self.is_full() {
                break;
            }
            let differences = try_join_all(keys.iter().map(|key| self.lasting(key))).await?;
            for (key, what) in keys.iter().zip(differences) {
                let Some(what) = what.filter(|_| !self.is_full()) else { continue };
                if self.reported.borrow_mut().insert(key.clone()) {
                    let (table, key) = (self.layout.shown(), self.layout.shown_key(key));
                    data(&harmless_lines(&format!("{table}: {key}: {what}\n")))?;
                }
            }
        }
        Ok(())
    }

    /// Returns the difference of a key, unless one of the reads finds none.
    async fn lasting(&self, key: &Key) -> Result<Option<String>, ImportError> {
        let mut difference = None;
        for pause in PAUSES {
            tokio::time::sleep(pause).await;
            difference = match futures::try_join!(self.source.row(key), self.target.row(key))? {
                (Some(source), Some(target)) => source.difference(&target, self.layout),
                (Some(_), None) => Some("missing in the target".to_owned()),
                (None, Some(_)) => Some("only in the target".to_owned()),
                (None, None) => None,
            };
            if difference.is_none() {
                break;
            }
        }
        Ok(difference)
    }
}

impl Cursor {
    /// Reads the next page if no row is waiting. Returns how many rows it has read.
    async fn refill(&mut self, side: &Reader<'_>, range: TokenRange) -> Result<usize, ImportError> {
        if self.is_at_end || !self.unmatched.is_empty() {
            return Ok(0);
        }
        let page = side.page(range, self.paging_state.as_deref()).await?;
        *self =
            Self { unmatched: page.rows, is_at_end: page.next.is_none(), paging_state: page.next };
        Ok(self.unmatched.len())
    }

    fn is_finished(&self) -> bool {
        self.is_at_end && self.unmatched.is_empty()
    }

    /// Orders the sides by how far they have read. Within one CQL partition it can only guess, and
    /// a wrong guess makes needless suspects.
    fn reach(&self) -> (i64, usize) {
        match self.unmatched.last() {
            Some(last) => (last.token, self.unmatched.len()),
            None if self.is_at_end => (i64::MAX, usize::MAX),
            None => (i64::MIN, 0),
        }
    }
}
