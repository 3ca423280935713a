//! Compares the rows of both sides, for `--verify` and `--mirror`.
//!
//! Both sides return a token range in the same order, and their pages are matched by key. That only
//! finds suspects: rows that differ or have no partner. A suspect is reported if it still differs
//! whenever its key is read again, because the application may be writing and cells may expire.
//! A mirror corrects each suspect instead, and reports it only if that fails.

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
use super::layout::{Layout, Purpose};
use super::mirror::Mirror;
use super::reader::{PAGE_BYTES, Reader, has_too_many_tombstones};
use super::row::{Row, difference};
use super::say;
use super::scan::{Page, Scan};
use super::state::Tally;
use super::throttle::Throttle;
use super::warnings::warn_of_losses;

/// How many differences of a table are listed. They end a comparison that corrects nothing.
const DIFFERENCES_MAX: usize = 1_000;

/// How many suspects a worker reads again at once.
const SUSPECTS_AT_ONCE: usize = 128;

/// The pause before each further read of a suspect. An imported cell can outlive its original by a
/// second or two.
const PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_secs(1), Duration::from_secs(2)];

type Key = Vec<Bytes>;

/// The keys that a worker must read again.
#[derive(Default)]
struct Suspects {
    /// Says for each key whether the scan of the source has returned it.
    keys: BTreeMap<Key, bool>,
    /// The size of their rows.
    bytes: usize,
}

/// Compares the rows or the static columns of a table. Prints the keys that differ, and returns
/// their number.
pub(super) async fn compare(
    (source, target): (&Reader<'_>, &Reader<'_>),
    mirror: Option<&Mirror<'_>>,
    throttle: &Throttle,
) -> Result<usize, ImportError> {
    let layout = source.layout;
    let comparison = Comparison {
        layout,
        source,
        target,
        mirror,
        throttle,
        ranges: RefCell::new(throttle.ranges(TokenRange::RING)),
        progress: Progress::new(Some(u64::MAX)),
        tokens_done: Cell::new(0),
        tally: Cell::default(),
        reported: RefCell::default(),
    };
    try_join_all((0..throttle.workers).map(|_| comparison.work())).await?;
    let rate = Rate { rows: comparison.tally.get().rows, took: comparison.progress.took() };
    drop(comparison.progress);
    let differences = comparison.reported.into_inner().len();
    let outcome = match differences {
        0 => "no difference".to_owned(),
        1 => "1 difference".to_owned(),
        DIFFERENCES_MAX.. if mirror.is_some() => format!("at least {differences} differences"),
        DIFFERENCES_MAX.. => format!("stopped after {differences} differences"),
        _ => format!("{differences} differences"),
    };
    let left = if mirror.is_some() { " left" } else { "" };
    say(&format!("{}: compared {rate}: {outcome}{left}", layout.shown()));
    if layout.purpose == Purpose::Mirror {
        warn_of_losses(layout, &comparison.tally.get());
    }
    Ok(differences)
}

struct Comparison<'a> {
    layout: &'a Layout,
    source: &'a Reader<'a>,
    target: &'a Reader<'a>,
    mirror: Option<&'a Mirror<'a>>,
    throttle: &'a Throttle,
    ranges: RefCell<TokenRanges>,
    progress: Progress,
    tokens_done: Cell<u64>,
    /// Counts the rows of the source.
    tally: Cell<Tally>,
    /// The keys that were listed. That of an unreadable CQL partition is its message.
    reported: RefCell<BTreeSet<Key>>,
}

/// The position of one side in a token range.
struct Cursor<'a> {
    scan: Scan<'a>,
    /// The rows of the last page that have no partner yet.
    unmatched: Vec<Row>,
}

impl Comparison<'_> {
    async fn work(&self) -> Result<(), ImportError> {
        let mut suspects = Suspects::default();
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
        self.mirror.is_none() && self.reported.borrow().len() >= DIFFERENCES_MAX
    }

    /// Returns how many rows the source has in the range.
    async fn compare_range(
        &self,
        range: TokenRange,
        suspects: &mut Suspects,
    ) -> Result<u64, ImportError> {
        let [mut source, mut target] = [self.source, self.target]
            .map(|side| Cursor { scan: Scan::new(side, range.into()), unmatched: Vec::new() });
        let (mut rows, mut skipped) = (0, BTreeSet::new());
        while !(self.is_full() || source.is_finished() && target.is_finished()) {
            let began = now();
            let (from, into) = futures::try_join!(source.next_page(), target.next_page())?;
            let read = from.rows.len();
            self.tally.set(self.tally.get().plus(Tally::of(&from.rows, self.layout)));
            for (cursor, page) in [(&mut source, from), (&mut target, into)] {
                cursor.unmatched.extend(page.rows);
                if let Some(unreadable) = page.unreadable {
                    skipped.insert(unreadable.token);
                    self.report(vec![unreadable.message.clone().into()], &unreadable.message)?;
                }
            }
            self.match_rows(&mut source, &mut target, suspects);
            // The side that is behind will find no partners for its rows.
            let is_source = source.reach() <= target.reach();
            let behind = if is_source { &mut source } else { &mut target };
            for row in
                behind.unmatched.drain(..).filter(|it| is_source || !skipped.contains(&it.token))
            {
                suspects.add(&row, is_source);
            }
            if suspects.keys.len() >= SUSPECTS_AT_ONCE || suspects.bytes >= PAGE_BYTES {
                self.confirm(suspects).await?;
            }
            rows += read as u64;
            self.progress.at(self.tokens_done.get(), self.tally.get().rows);
            self.throttle.pay(read, began).await;
        }
        Ok(rows)
    }

    /// Removes the rows that both sides have, and adds those that differ to the suspects.
    fn match_rows(
        &self,
        source: &mut Cursor<'_>,
        target: &mut Cursor<'_>,
        suspects: &mut Suspects,
    ) {
        let rows = target.unmatched.iter();
        let mut partners: BTreeMap<_, _> = rows.map(|row| ((row.token, &row.key), row)).collect();
        let (paired, single): (Vec<_>, _) = std::mem::take(&mut source.unmatched)
            .into_iter()
            .partition(|row| partners.contains_key(&(row.token, &row.key)));
        for row in &paired {
            let partner = partners.remove(&(row.token, &row.key));
            if partner.is_none_or(|it| row.difference(it, self.layout).is_some()) {
                suspects.add(row, true);
            }
        }
        (source.unmatched, target.unmatched) = (single, partners.into_values().cloned().collect());
    }

    /// Reads the suspects again, and reports those that keep differing.
    async fn confirm(&self, suspects: &mut Suspects) -> Result<(), ImportError> {
        for keys in Vec::from_iter(std::mem::take(suspects).keys).chunks(SUSPECTS_AT_ONCE) {
            if self.is_full() {
                break;
            }
            let began = now();
            let examined =
                keys.iter().map(|(key, is_from_source)| self.examine(key, *is_from_source));
            for ((key, _), what) in keys.iter().zip(try_join_all(examined).await?) {
                let Some(what) = what else { continue };
                let line =
                    format!("{}: {}: {what}", self.layout.shown(), self.layout.shown_key(key));
                self.report(key.clone(), &line)?;
            }
            self.throttle.pay(keys.len(), began).await;
        }
        Ok(())
    }

    fn report(&self, key: Key, line: &str) -> Result<(), ImportError> {
        let mut reported = self.reported.borrow_mut();
        if reported.len() < DIFFERENCES_MAX && reported.insert(key) {
            data(&harmless_lines(&format!("{line}\n")))?;
        }
        Ok(())
    }

    /// Returns what to report about a suspect, if anything.
    async fn examine(
        &self,
        key: &Key,
        is_from_source: bool,
    ) -> Result<Option<String>, ImportError> {
        if self.layout.is_partial(key) {
            return Ok(Some(
                "missing in the target, which needs all clustering columns".to_owned(),
            ));
        }
        let outcome = match self.mirror {
            Some(mirror) => mirror.correct(key, is_from_source).await,
            None => self.lasting(key).await,
        };
        match outcome {
            Err(ImportError::Source(error)) if has_too_many_tombstones(&error) => {
                Ok(Some(format!("unreadable: source: {error}")))
            }
            outcome => outcome,
        }
    }

    /// Returns the difference of a key, unless one of the reads finds none.
    async fn lasting(&self, key: &Key) -> Result<Option<String>, ImportError> {
        let mut found = None;
        for pause in PAUSES {
            tokio::time::sleep(pause).await;
            let (source, target) = futures::try_join!(self.source.row(key), self.target.row(key))?;
            found = difference(source.as_ref(), target.as_ref(), self.layout);
            if found.is_none() {
                break;
            }
        }
        Ok(found)
    }
}

impl Suspects {
    fn add(&mut self, row: &Row, is_from_source: bool) {
        // A slice would keep the whole response in memory.
        let key = row.key.iter().map(|part| Bytes::copy_from_slice(part)).collect();
        *self.keys.entry(key).or_default() |= is_from_source;
        self.bytes += row.bytes();
    }
}

impl Cursor<'_> {
    /// Reads the next page, unless rows are waiting for a partner.
    async fn next_page(&mut self) -> Result<Page, ImportError> {
        if self.unmatched.is_empty() { self.scan.next_page().await } else { Ok(Page::default()) }
    }

    fn is_finished(&self) -> bool {
        self.scan.is_finished() && self.unmatched.is_empty()
    }

    /// Orders the sides by how far they have read. Within one CQL partition it can only guess, and
    /// a wrong guess makes needless suspects.
    fn reach(&self) -> (i64, usize) {
        match self.unmatched.last() {
            Some(last) => (last.token, self.unmatched.len()),
            None if self.scan.is_finished() => (i64::MAX, usize::MAX),
            None => (i64::MIN, 0),
        }
    }
}
