//! Groups the rows of a file into units that are written independently.
//!
//! For a siblings table, adjacent rows with the same primary key form one unit: they are the
//! versions of one row.
//!
//! For other tables, each row is a unit. In a last-write-wins table it has an explicit write
//! timestamp: the start time of the COPY plus one microsecond for each earlier row. So later rows
//! win regardless of write order, retries are idempotent, and concurrent writes by other clients
//! are not overwritten.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::CopyError;
use super::expiry::Expiries;
use super::frontier::FilePosition;
use super::input::{Record, line_ends};
use super::options::Options;
use super::record::Decoded;
use super::records::Records;

/// The maximum number of rows in a unit. No table row has this many versions.
const UNIT_ROWS_MAX: usize = 10_000;
/// The maximum size of a unit. A table row is smaller, because all its versions fit in one
/// response.
const UNIT_BYTES_MAX: usize = 64 << 20;

/// One row of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// The row's original text, for the error file.
    pub(super) text: Vec<u8>,
    /// Its values, in the order of the layout.
    pub(super) values: Vec<Option<Bytes>>,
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
    /// A record that is skipped.
    Skipped,
}

/// Reads units from a file.
#[derive(Debug)]
pub(super) struct Feed {
    records: Records,
    /// The indexes of the primary key columns in the layout, or `None` if each row is a unit.
    key: Option<Vec<usize>>,
    skip_rows: u64,
    rows_max: u64,
    begin: Begin,
    /// A unit to which more rows may belong.
    open: Option<Unit>,
}

impl Feed {
    /// Creates a feed that starts at the position in `begin`.
    pub(super) fn new(
        mut records: Records,
        key: Option<Vec<usize>>,
        options: &Options,
        begin: Begin,
    ) -> Result<Self, CopyError> {
        if begin.spot != records.input.spot() {
            records.input.go_to(begin.spot)?;
        }
        let (skip_rows, rows_max) = (options.skip_rows, options.rows_max);
        Ok(Self { records, key, skip_rows, rows_max, begin, open: None })
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    /// Returns the next unit, or `None` after the last one. This method is cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Unit>, CopyError> {
        loop {
            let Some(unit) = self.one().await? else { return Ok(self.open.take()) };
            if self.key.is_none() {
                return Ok(Some(unit));
            }
            let Some(unit) = self.joined(unit) else { continue };
            if let Some(whole) = self.open.replace(unit) {
                return Ok(Some(whole));
            }
        }
    }

    /// Reads the next record as a single-row unit.
    async fn one(&mut self) -> Result<Option<Unit>, CopyError> {
        let first = self.records.input.spot().rows;
        if first >= self.rows_max {
            return Ok(None);
        }
        let Some(record) = self.records.next().await? else { return Ok(None) };
        let end = record.end;
        let is_skipped = first < self.skip_rows || self.begin.settled.contains(&first);
        let content = if is_skipped { Content::Skipped } else { self.content(first, record) };
        Ok(Some(Unit { first, end, content }))
    }

    fn content(&mut self, row: u64, record: Record) -> Content {
        let Record { text, fields, end } = record;
        let line_number = || end.lines + 1 - line_ends(&text);
        match self.records.layout.decode(&text, fields) {
            Ok(Decoded { values, context, was_refused, may_have_counted }) => {
                let time_us = self.begin.time_us.saturating_add_unsigned(row);
                let line = Line {
                    text,
                    values,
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
        let is_same = |more: &Line| {
            let mut key = self.key.iter().flatten();
            key.all(|place| rows[0].values[*place] == more.values[*place])
        };
        let has_room = rows.len() < UNIT_ROWS_MAX && *bytes < UNIT_BYTES_MAX;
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

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::common::table::example;
    use crate::copy::form::Direction;
    use crate::copy::input::Input;
    use crate::copy::record::Layout;

    async fn units(text: &str, given: &[(&str, &str)], begin: Begin) -> Vec<Unit> {
        units_by(Some(vec![0, 1]), text, given, begin).await
    }

    async fn units_by(
        key: Option<Vec<usize>>,
        text: &str,
        given: &[(&str, &str)],
        begin: Begin,
    ) -> Vec<Unit> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("t.csv");
        fs::write(&path, text).unwrap();
        let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let options = Options::new(Direction::From, Some(&path), given.collect()).unwrap();
        let layout = Layout::new(&options, example::table().columns);
        let input = Input::of_file(&path).unwrap();
        let records = Records::new(input, layout, &options).await.unwrap();
        let mut feed = Feed::new(records, key, &options, begin).unwrap();
        let mut units = Vec::new();
        while let Some(unit) = feed.next().await.unwrap() {
            units.push(unit);
        }
        units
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
        let all = units_by(None, TEXT, &[], begin).await;
        let times = all.iter().map(|unit| match &unit.content {
            Content::Rows(rows, _) => rows[0].time_us,
            _ => 0,
        });
        assert_eq!(times.collect::<Vec<_>>(), [100, 101, 102, 0, 104, 105]);
    }

    #[tokio::test]
    async fn skiprows_maxrows_and_settled_rows_are_skipped() {
        let given = [("SKIPROWS", "1"), ("MAXROWS", "5")];
        let begin = Begin { settled: [2].into(), ..Begin::default() };
        let some = units(TEXT, &given, begin).await;
        assert_eq!(shape(&some), [(0, 1, 0), (1, 2, 1), (2, 3, 0), (3, 4, 0), (4, 5, 1)]);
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
