//! Groups the rows of a file into units that are written independently.
//!
//! Adjacent rows with the same primary key form one unit, so no checkpoint separates them. In a
//! siblings table they are the versions of one row. Other tables get one of them: see [`Repeats`].
//!
//! In a last-write-wins table, a row has an explicit write timestamp: the start time of the COPY
//! plus one microsecond for each earlier row. So later units win regardless of write order, retries
//! are idempotent, and concurrent writes by other clients are not overwritten.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::time::timeout_at;

use super::CopyError;
use super::expiry::Expiries;
use super::frontier::FilePosition;
use super::input::{Record, line_ends};
use super::options::Options;
use super::record::Decoded;
use super::records::Records;
use super::repeats::Repeats;
use crate::common::clock::now;

/// The maximum number of rows in a unit. No table row has this many versions.
const UNIT_ROWS_MAX: usize = 10_000;
/// The maximum size of a unit. A table row is smaller, because all its versions fit in one
/// response.
const UNIT_BYTES_MAX: usize = 64 << 20;
/// How long a row of a pipe waits for the next one, which may have the same key.
const STALL: Duration = Duration::from_millis(200);

/// One row of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// The row's original text, for the error file.
    pub(super) text: Vec<u8>,
    /// Its values, in the order of the layout.
    pub(super) values: Vec<Option<Bytes>>,
    /// The indexes of the columns that the line lacks. They keep their values.
    pub(super) unset: Vec<usize>,
    pub(super) context: Option<Bytes>,
    /// When the row and its values expire, if each row has its own expiries.
    pub(super) expiries: Option<Arc<Expiries>>,
    /// Whether an earlier COPY reported the row as failed. It may have been written anyway.
    pub(super) was_refused: bool,
    /// Whether that COPY may have added the row's counters.
    pub(super) may_have_counted: bool,
    /// The write timestamp, for last-write-wins tables.
    pub(super) time_us: i64,
}

impl Line {
    /// Estimates the row's memory use.
    pub(super) fn bytes(&self) -> usize {
        self.text.len() + self.values.iter().flatten().map(Bytes::len).sum::<usize>()
    }
}

/// Where an import starts or resumes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Begin {
    pub(super) spot: FilePosition,
    /// Rows after `spot` that need no further processing.
    pub(super) settled: BTreeSet<u64>,
    /// When the COPY began, in microseconds since the Unix epoch.
    pub(super) time_us: i64,
}

/// Adjacent rows that are processed together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Unit {
    /// The number of the first row, counted from 0.
    pub(super) first: u64,
    /// Where the last one ends.
    pub(super) end: FilePosition,
    pub(super) content: Content,
}

/// The contents of a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Content {
    /// One or more rows with the same key, in file order, and their estimated memory use.
    Rows(Vec<Line>, usize),
    /// A malformed record.
    Refused { text: Vec<u8>, reason: String },
    /// Rows with the same key, of which the table can keep only one.
    Ambiguous { texts: Vec<Vec<u8>>, reason: String },
    /// A record that is skipped.
    Skipped,
}

/// Reads units from a file.
#[derive(Debug)]
pub(super) struct Feed {
    records: Records,
    is_pipe: bool,
    /// `None` if each row is a unit.
    repeats: Option<Repeats>,
    skip_rows: u64,
    rows_max: u64,
    begin: Begin,
    /// A unit to which more rows may belong.
    open: Option<Unit>,
    /// When that unit of a pipe is written without them.
    deadline: Option<Instant>,
}

impl Feed {
    /// Creates a feed that starts at the position in `begin`.
    pub(super) fn new(
        mut records: Records,
        repeats: Option<Repeats>,
        options: &Options,
        begin: Begin,
    ) -> Result<Self, CopyError> {
        if begin.spot != records.input.spot() {
            records.input.go_to(begin.spot)?;
        }
        let (skip_rows, rows_max) = (options.skip_rows, options.rows_max);
        let is_pipe = records.input.len().is_none();
        let open = None;
        let deadline = None;
        Ok(Self { records, is_pipe, repeats, skip_rows, rows_max, begin, open, deadline })
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    /// Returns the next unit, or `None` after the last one. This method is cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Unit>, CopyError> {
        let Some(repeats) = &self.repeats else { return self.one().await };
        let may_stall = self.is_pipe && !repeats.needs_whole_units();
        loop {
            let unit = if may_stall && self.open.is_some() {
                let deadline = *self.deadline.get_or_insert_with(|| now() + STALL);
                timeout_at(deadline.into(), self.one()).await.unwrap_or(Ok(None))?
            } else {
                self.one().await?
            };
            self.deadline = None;
            let Some(unit) = unit else { return self.close(None) };
            let Some(unit) = self.joined(unit) else { continue };
            if let Some(closed) = self.close(Some(unit))? {
                return Ok(Some(closed));
            }
        }
    }

    /// Returns the open unit, and opens the next one.
    fn close(&mut self, next: Option<Unit>) -> Result<Option<Unit>, CopyError> {
        let has_next_row = matches!(next, Some(Unit { content: Content::Rows(..), .. }));
        let closed = mem::replace(&mut self.open, next);
        let Some((unit, repeats)) = closed.zip(self.repeats.as_mut()) else { return Ok(None) };
        let is_full =
            matches!(&unit.content, Content::Rows(rows, bytes) if !has_room(rows, *bytes));
        let mut unit = repeats.reduce(unit, has_next_row && !is_full)?;
        if self.begin.settled.contains(&unit.first) {
            unit.content = Content::Skipped;
        }
        Ok(Some(unit))
    }

    /// Reads the next record as a single-row unit.
    async fn one(&mut self) -> Result<Option<Unit>, CopyError> {
        let first = self.records.input.spot().rows;
        if first >= self.rows_max {
            return Ok(None);
        }
        let Some(record) = self.records.next().await? else { return Ok(None) };
        let end = record.end;
        // A unit that is reduced is skipped as a whole, or its next line would be chosen.
        let keeps_all = self.repeats.as_ref().is_none_or(Repeats::needs_whole_units);
        let is_skipped =
            first < self.skip_rows || (keeps_all && self.begin.settled.contains(&first));
        let content = if is_skipped { Content::Skipped } else { self.content(first, record) };
        Ok(Some(Unit { first, end, content }))
    }

    fn content(&mut self, row: u64, record: Record) -> Content {
        let Record { text, fields, end } = record;
        let line_number = || end.lines + 1 - line_ends(&text);
        match self.records.layout.decode(&text, fields) {
            Ok(Decoded { values, unset, context, was_refused, may_have_counted }) => {
                let time_us = self.begin.time_us.saturating_add_unsigned(row);
                let line = Line {
                    text,
                    values,
                    unset,
                    context,
                    expiries: None,
                    was_refused,
                    may_have_counted,
                    time_us,
                };
                let bytes = line.bytes();
                Content::Rows(vec![line], bytes)
            }
            Err(error) => {
                let reason = format!("line {}: {error}", line_number());
                Content::Refused { text, reason }
            }
        }
    }

    /// Appends the unit to the open one if they have the same key. Otherwise returns it.
    fn joined(&mut self, unit: Unit) -> Option<Unit> {
        let Some(Unit { end, content: Content::Rows(rows, bytes), .. }) = &mut self.open else {
            return Some(unit);
        };
        let is_same =
            |more: &Line| self.repeats.as_ref().is_some_and(|it| it.are_versions(&rows[0], more));
        let has_room = has_room(rows, *bytes);
        match unit.content {
            Content::Rows(more, more_bytes) if has_room && is_same(&more[0]) => {
                rows.extend(more);
                *bytes += more_bytes;
                *end = unit.end;
                None
            }
            content => Some(Unit { content, ..unit }),
        }
    }
}

/// Whether a unit may get another row.
fn has_room(rows: &[Line], bytes: usize) -> bool {
    rows.len() < UNIT_ROWS_MAX && bytes < UNIT_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::common::table::example;
    use crate::copy::form::Direction;
    use crate::copy::input::Input;
    use crate::copy::record::Layout;

    async fn units(text: &str, given: &[(&str, &str)], begin: Begin) -> Vec<Unit> {
        units_by(Some(true), text, given, begin).await.unwrap()
    }

    /// Without `keeps_siblings`, each row is a unit.
    async fn units_by(
        keeps_siblings: Option<bool>,
        text: &str,
        given: &[(&str, &str)],
        begin: Begin,
    ) -> Result<Vec<Unit>, CopyError> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("t.csv");
        fs::write(&path, text).unwrap();
        let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let options = Options::new(Direction::From, Some(&path), given.collect()).unwrap();
        let layout = Layout::new(&options, example::table().columns);
        let input = Input::of_file(&path).unwrap();
        let records = Records::new(input, layout, &options).await.unwrap();
        let repeats = keeps_siblings.map(|it| Repeats::new(vec![0, 1], options.versions, it));
        let mut feed = Feed::new(records, repeats, &options, begin).unwrap();
        let mut units = Vec::new();
        while let Some(unit) = feed.next().await? {
            units.push(unit);
        }
        Ok(units)
    }

    /// Returns each unit's first row, its end, and its number of rows to write.
    fn shape(units: &[Unit]) -> Vec<(u64, u64, usize)> {
        let rows = |unit: &Unit| match &unit.content {
            Content::Rows(rows, _) => rows.len(),
            _ => 0,
        };
        units.iter().map(|unit| (unit.first, unit.end.rows, rows(unit))).collect()
    }

    const TEXT: &str = "1,a,x\n1,a,y\n1,b,x\nz\n1,b,y\n1,b,x\n";

    #[tokio::test]
    async fn neighbours_of_one_key_are_one_unit() {
        let all = units(TEXT, &[], Begin::default()).await;
        assert_eq!(shape(&all), [(0, 2, 2), (2, 3, 1), (3, 4, 0), (4, 6, 2)]);
        let Content::Refused { text, reason } = &all[2].content else { panic!() };
        assert_eq!((&text[..], &**reason), (&b"z\n"[..], "line 4: 1 field instead of 3"));
    }

    #[tokio::test]
    async fn in_lww_tables_each_row_is_a_unit_with_a_later_timestamp() {
        let begin = Begin { time_us: 100, ..Begin::default() };
        let all = units_by(None, TEXT, &[], begin).await.unwrap();
        let times = all.iter().map(|unit| match &unit.content {
            Content::Rows(rows, _) => rows[0].time_us,
            _ => 0,
        });
        assert_eq!(times.collect::<Vec<_>>(), [100, 101, 102, 0, 104, 105]);
    }

    /// Returns what a table without siblings gets of a file, or why the import stops.
    async fn kept(text: &str, given: &[(&str, &str)]) -> String {
        let shown = |unit: Unit| match unit.content {
            Content::Rows(rows, _) => rows.into_iter().flat_map(|row| row.text).collect(),
            Content::Ambiguous { texts, .. } => format!("{} ambiguous\n", texts.len()).into(),
            Content::Refused { .. } | Content::Skipped => Vec::new(),
        };
        match units_by(Some(false), text, given, Begin::default()).await {
            Ok(units) => String::from_utf8(units.into_iter().flat_map(shown).collect()).unwrap(),
            Err(error) => error.to_string(),
        }
    }

    #[tokio::test]
    async fn a_table_without_siblings_gets_one_of_differing_neighbours_only_by_choice() {
        let text = "1,a,x\n1,a,y\n1,b,x\n1,b,x\n1,a,z\n";
        assert_eq!(kept(text, &[]).await, "2 ambiguous\n1,b,x\n1,a,z\n");
        assert_eq!(kept(text, &[("VERSIONS", "newest")]).await, "1,a,x\n1,b,x\n1,a,z\n");
        assert_eq!(kept(text, &[("VERSIONS", "last")]).await, "1,a,y\n1,b,x\n1,a,z\n");
        let parts = "{\"a\": 1, \"b\": \"x\"}\n{\"a\": 1, \"b\": \"x\", \"V w\": \"y\"}\n";
        assert_eq!(kept(parts, &[("FORMAT", "jsonl")]).await, parts.replace('\n', ""));
    }

    #[tokio::test]
    async fn an_older_sibling_does_not_win_after_a_malformed_line_or_a_full_unit() {
        for newer in ["1,a,x\nz\n".to_owned(), "1,a,x\n".repeat(UNIT_ROWS_MAX)] {
            let text = format!("{newer}1,a,y\n");
            let error = kept(&text, &[]).await;
            assert!(error.starts_with(&format!("line {} has", text.lines().count())), "{error}");
            assert_eq!(kept(&text, &[("VERSIONS", "newest")]).await, "1,a,x\n");
            assert_eq!(kept(&text, &[("VERSIONS", "last")]).await, "1,a,x\n1,a,y\n");
        }
    }

    #[tokio::test]
    async fn skiprows_maxrows_and_settled_rows_are_skipped() {
        let given = [("SKIPROWS", "1"), ("MAXROWS", "5")];
        let begin = Begin { settled: [2].into(), ..Begin::default() };
        let some = units(TEXT, &given, begin).await;
        assert_eq!(shape(&some), [(0, 1, 0), (1, 2, 1), (2, 3, 0), (3, 4, 0), (4, 5, 1)]);
    }

    #[tokio::test]
    async fn an_older_sibling_does_not_replace_a_failed_line_after_a_resume() {
        for versions in ["newest", "last"] {
            let begin = Begin { settled: [0, 3].into(), ..Begin::default() };
            let some = units_by(Some(false), TEXT, &[("VERSIONS", versions)], begin).await.unwrap();
            assert_eq!(shape(&some)[..3], [(0, 2, 0), (2, 3, 1), (3, 4, 0)]);
            assert_eq!(some[2].content, Content::Skipped);
        }
    }

    #[tokio::test]
    async fn objects_with_different_columns_are_no_versions_of_one_row() {
        let parts = "{\"a\": 1, \"b\": \"x\"}\n{\"a\": 1, \"b\": \"x\", \"V w\": \"y\"}\n";
        let all = units(parts, &[("FORMAT", "jsonl")], Begin::default()).await;
        assert_eq!(shape(&all), [(0, 1, 1), (1, 2, 1)]);
    }

    #[tokio::test]
    async fn a_file_is_resumed_at_the_end_of_a_unit() {
        let all = units(TEXT, &[], Begin::default()).await;
        for place in 0..all.len() {
            let begin = Begin { spot: all[place].end, ..Begin::default() };
            let rest = units(TEXT, &[], begin).await;
            assert_eq!(rest, all[place + 1..]);
        }
    }
}
