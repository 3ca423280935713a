//! `COPY t FROM`: imports a file into a table.
//!
//! ```text
//! file -> input (records) -> feed (units of one key) -> gather -> target (concurrent) -> ledger
//! ```
//!
//! Prepared statements are routed by token, so each row goes to one of its replicas. Rows complete
//! out of order. The ledger tracks the completed prefix, and limits how far beyond the saved
//! checkpoint a row may be sent.

use std::fmt::Write as _;

use futures::stream::{FuturesUnordered, StreamExt as _};
use types::CqlType;

use super::CopyError;
use super::dialect::Style;
use super::encoding::is_unmarked_utf16;
use super::feed::{Content, Feed, Line, Unit};
use super::form::CopyCommand;
use super::gather::{Batcher, Rows};
use super::header;
use super::input::Input;
use super::late::DuplicateCheck;
use super::ledger::{Ledger, Outcome};
use super::lookup::Lookup;
use super::options::{FileFormat, Options, Versions};
use super::record::Layout;
use super::records::Records;
use super::repeats::Repeats;
use super::target::Target;
use super::writer::{PriorWrites, UnitOutcome};
use crate::common::print::count_of_rows;
use crate::common::progress::{Progress, Rate};
use crate::common::retry::Retries;
use crate::common::screen::note;
use crate::common::table::Table;

/// How long to wait when the rate limit is reached or the input stalls.
const PAUSE: std::time::Duration = std::time::Duration::from_millis(10);

/// The hard limit on rows per second. Each row's timestamp is one microsecond after the previous
/// one, and timestamps must not run far ahead of the clock.
const RATE_MAX: u32 = 1_000_000;

/// The result of a COPY FROM.
#[derive(Debug, Clone)]
pub(super) struct Imported {
    /// The rows that were read.
    pub(super) rate: Rate,
    pub(super) outcome: Outcome,
    /// The timestamp after that of the last row.
    pub(super) next_us: i64,
    /// Whether a siblings table was empty when the import began.
    pub(super) was_empty: bool,
    /// The file that contains the failed rows.
    error_file: String,
    /// The options that are needed to import that file.
    error_options: String,
    /// The reason for the first failure.
    first_failure: Option<String>,
}

/// A source of rows to write: a file, or the query of `INSERT … SELECT`.
pub(super) trait Units {
    /// Returns the next unit, or `None` after the last one. This method is cancel-safe.
    async fn next_unit(&mut self) -> Result<Option<Unit>, CopyError>;

    /// Returns the layout of the units so far.
    fn layout(&self) -> &Layout;
}

impl Units for Feed {
    async fn next_unit(&mut self) -> Result<Option<Unit>, CopyError> {
        self.next().await
    }

    fn layout(&self) -> &Layout {
        &self.records().layout
    }
}

/// Imports one file. In a last-write-wins table, its first row gets the timestamp `start_us`.
/// `was_empty` says that the table was empty before an earlier file of the same command.
pub(super) async fn import(
    lookup: &Lookup<'_>,
    copy: &CopyCommand,
    table: &Table,
    start_us: i64,
    was_empty: bool,
) -> Result<Imported, CopyError> {
    let mut copy = copy.clone();
    let mut input = match &copy.file {
        Some(path) => Input::of_file(path)?,
        None => Input::standard()?,
    };
    let file_len = input.len();
    if copy.options.encoding.is_none()
        && copy.options.dialect.style == Style::Mysql
        && table.columns.iter().any(|it| it.kind == CqlType::Blob)
    {
        input.expect_blobs();
    }
    input.begin(copy.options.encoding).await?;
    if !copy.options.is_given("ENCODING") && is_unmarked_utf16(input.ahead(usize::MAX)) {
        let format = "not UTF-8, because each line end has a NUL beside it: set ENCODING = \
                      'utf-16le' or 'utf-16be', or 'utf-8' if the NULs are data";
        return Err(CopyError::Binary { file: input.name(), format });
    }
    if let Some(path) = &copy.file {
        copy.options.detect_format(path, input.ahead(usize::MAX));
    }
    if copy.options.format == FileFormat::Jsonl {
        input.expect_json();
    }
    // MAXROWS may need only the start of a large file.
    let text_len = if copy.options.is_given("MAXROWS") { None } else { input.verify().await? };
    let (layout, skip_rows) = header::layout(&copy, table, &mut input).await?;
    let mut options = copy.options.clone();
    options.skip_rows = skip_rows;
    let mut target = Target::new(lookup, table, &layout, &options).await?;
    let records = Records::new(input, layout, &options).await?;
    let retries = Retries::new(options.attempts_max);
    // Another import may have begun while this one checked its file, or waited for its input.
    if target.has_counters() && !options.adds && !lookup.is_empty(table, retries).await? {
        return Err(CopyError::CountersExist { table: table.shown() });
    }
    let is_empty = !table.keeps_siblings() || lookup.is_empty(table, retries).await?;
    let extent = (records.input.spot(), file_len);
    let ledger = Ledger::open(&copy, table, records.layout.clone(), extent, is_empty, start_us)?;
    if !(was_empty || ledger.was_empty() || options.replaces || options.siblings) {
        target.refuse_changes();
    }
    let repeats = Repeats::new(target.key().to_vec(), options.versions, table.keeps_siblings());
    let is_every_line_added = target.has_counters() && options.versions == Versions::All;
    let repeats = (!is_every_line_added).then_some(repeats);
    let mut feed = Feed::new(records, repeats, &options, ledger.begin())?;
    let progress = Progress::new(text_len);
    let imported = write_units(&target, &mut feed, ledger, &options, progress).await?;
    let conflicts = imported.outcome.conflicts;
    if conflicts > 0 && !options.siblings {
        note(&format!(
            "COPY left siblings in {}: the file repeats their keys, or another client wrote them",
            count_of_rows(conflicts)
        ));
    }
    let records = feed.records();
    let error_options = options.again(records.detected)
        + records.quote_option(&options)
        + &header::delimiter_option(&records.layout, &options)
        + &records.layout.spelling().again();
    Ok(Imported { error_options, ..imported })
}

/// Writes all units, and finishes the ledger.
pub(super) async fn write_units(
    target: &Target<'_>,
    feed: &mut impl Units,
    mut ledger: Ledger,
    options: &Options,
    progress: Progress,
) -> Result<Imported, CopyError> {
    let outcome = run(target, feed, &mut ledger, options, &progress).await;
    if matches!(outcome, Err(CopyError::Repeated { .. })) {
        // A resumed import would not see the earlier line, and would write the later one.
        ledger.remove_checkpoint()?;
    }
    let (rows, late) = outcome?;
    let rate = Rate { rows, took: progress.took() };
    drop(progress);
    late.look(target, &mut ledger.outcome).await;
    Ok(Imported {
        rate,
        next_us: ledger.begin().time_us.saturating_add_unsigned(ledger.spot().rows),
        was_empty: ledger.was_empty(),
        error_file: ledger.error_file(),
        error_options: options.again(None),
        first_failure: ledger.first_failure(),
        outcome: ledger.finish()?,
    })
}

impl Imported {
    /// Returns the summary. If rows failed, prints it and returns the error instead.
    pub(super) fn summary(&self, table: &Table) -> Result<String, CopyError> {
        let outcome = &self.outcome;
        let failed = outcome.malformed + outcome.failed;
        let parts = [
            (outcome.there, "already present"),
            (outcome.beside, "keys now have siblings, because their contexts were rejected"),
            (outcome.doubled, "duplicated, because an unacknowledged write was applied late"),
            (outcome.again, "rewritten after an unacknowledged write: they may be duplicated"),
            (failed, "failed"),
        ];
        let mut text = self.rate.to_string();
        for (count, what) in parts.iter().filter(|(count, _)| *count > 0) {
            write!(text, "; {count} {what}").expect("writing to a String cannot fail");
        }
        if failed == 0 {
            return Ok(text);
        }
        note(&text);
        let (file, first) = (self.error_file.clone(), self.first_failure.clone());
        let options = self.error_options.clone();
        Err(CopyError::SomeFailed { failed, file, options, table: table.shown(), first })
    }
}

/// Writes all units of the feed. Returns the row count and the rows to check for duplicates.
async fn run(
    target: &Target<'_>,
    feed: &mut impl Units,
    ledger: &mut Ledger,
    options: &Options,
    progress: &Progress,
) -> Result<(u64, DuplicateCheck), CopyError> {
    let mut gather =
        Batcher::new(if target.takes_batches() { options.batch_rows.get() } else { 1 });
    let mut under_way = FuturesUnordered::new();
    let mut late = DuplicateCheck::default();
    let (mut fed, mut rows, mut is_fed) = (ledger.spot().rows, 0, false);
    loop {
        let has_room = under_way.len() < options.requests_max.get();
        let is_held_up =
            gather.is_full() || !ledger.allows(fed) || is_paced(options, rows, progress);
        let may_feed = has_room && !is_fed && !is_held_up;
        let waiting = if has_room && !may_feed { gather.largest() } else { None };
        let batch = match waiting {
            None if is_fed && under_way.is_empty() => return Ok((rows, late)),
            None => tokio::select! {
                biased;
                Some(done) = under_way.next() => {
                    settle(ledger, &mut gather, &mut late, done)?;
                    None
                }
                unit = feed.next_unit(), if may_feed => if let Some(unit) = unit? {
                    rows += unit.end.rows - unit.first;
                    fed = unit.end.rows;
                    ledger.follow(feed.layout());
                    take(target, ledger, &mut gather, unit)?
                } else {
                    is_fed = true;
                    None
                },
                // Flush a partial batch, so that rows do not wait for input that the user has yet
                // to type.
                () = tokio::time::sleep(PAUSE) => if has_room { gather.largest() } else { None },
            },
            batch => batch,
        };
        if let Some(batch) = batch {
            let doubt = batch.iter().map(|rows| ledger.doubt(rows)).max();
            under_way.push(write(target, batch, doubt.unwrap_or(PriorWrites::None)));
        }
        progress.at(ledger.spot().bytes, rows);
    }
}

/// Whether `rows` exceeds the rate limit so far. A burst of one second's worth is allowed, to catch
/// up after a short stall.
fn is_paced(options: &Options, rows: u64, progress: &Progress) -> bool {
    let rate = u128::from(options.rate_max.get().min(RATE_MAX));
    u128::from(rows) > rate + progress.took().as_millis() * rate / 1_000
}

/// Queues a unit for writing, or records it in the ledger if it has no rows. Returns a batch if one
/// is full.
fn take(
    target: &Target<'_>,
    ledger: &mut Ledger,
    gather: &mut Batcher,
    unit: Unit,
) -> Result<Option<Vec<Rows>>, CopyError> {
    let Unit { first, end, content } = unit;
    match content {
        Content::Rows(lines, bytes) => {
            let replicas =
                if target.takes_batches() { target.replicas(&lines[0]) } else { Vec::new() };
            Ok(gather.put(&replicas, Rows { first, end, lines, bytes }))
        }
        Content::Refused { text, reason } => {
            ledger.refused(first, end, &text, &reason).map(|()| None)
        }
        Content::Ambiguous { texts, reason } => {
            for (text, row) in texts.iter().zip(first..) {
                ledger.failed(row, text, &reason)?;
            }
            ledger.done(first, end).map(|()| None)
        }
        Content::Skipped => ledger.done(first, end).map(|()| None),
    }
}

async fn write(
    target: &Target<'_>,
    batch: Vec<Rows>,
    doubt: PriorWrites,
) -> Vec<(Rows, UnitOutcome)> {
    let written = if target.takes_batches() {
        let units: Vec<&[Line]> = batch.iter().map(|rows| &*rows.lines).collect();
        target.write_all(&units).await
    } else {
        vec![target.write(&batch[0].lines, doubt).await]
    };
    batch.into_iter().zip(written).collect()
}

fn settle(
    ledger: &mut Ledger,
    gather: &mut Batcher,
    late: &mut DuplicateCheck,
    done: Vec<(Rows, UnitOutcome)>,
) -> Result<(), CopyError> {
    for (rows, written) in done {
        if let Some(error) = written.fatal {
            return Err(error.into());
        }
        for (place, reason) in &written.failed {
            ledger.failed(rows.first + *place as u64, &rows.lines[*place].text, reason)?;
        }
        ledger.written(&written);
        ledger.done(rows.first, rows.end)?;
        gather.done(&rows);
        if written.is_again {
            late.put(rows);
        }
    }
    Ok(())
}
