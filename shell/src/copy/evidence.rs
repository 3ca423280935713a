//! Decides how to read a value such as `03/04/1990` or `1,234` from the other values of its column.
//!
//! Invariant: a value with two readings is imported only if its column has values with one reading,
//! and they all agree.
//!
//! A regular file is examined from its start before any row is written, so a resumed import decides
//! alike. Its records are only parsed for this if a [quick search](signs) finds a reason. A pipe
//! can be read only once, so there each value is judged by the records up to it.

mod signs;

use std::fmt::Write as _;

use super::CopyError;
use super::input::{Input, Record, line_ends};
use super::options::{FileFormat, Options};
use super::record::Layout;
use super::spelling::{Clue, Convention};
use super::value::excerpt;
use crate::common::table::Column;
use signs::Signs;

/// How many records are examined between checks for Ctrl-C.
const YIELD_EVERY: u64 = 4_096;
/// How many JSON records of a pipe are examined without a reason. Each is parsed twice.
const PIPED_OBJECTS: u64 = 1_000;

/// What the records so far say about each column of a layout.
#[derive(Debug)]
pub(super) struct Evidence {
    columns: Vec<Findings>,
    signs: Signs,
    is_json: bool,
    is_pipe: bool,
    /// The rows that are imported.
    rows: std::ops::Range<u64>,
}

/// What the values of one column say.
#[derive(Debug, Clone, Default)]
struct Findings {
    /// The first value that speaks for each convention.
    witnesses: Vec<(Convention, Sample)>,
    /// The first value with two readings.
    doubtful: Option<Sample>,
    /// Whether some value cannot be read without a convention.
    needs_convention: bool,
}

#[derive(Debug, Clone)]
struct Sample {
    text: String,
    line: u64,
}

impl Evidence {
    pub(super) fn new(
        input: &Input,
        layout: &Layout,
        options: &Options,
    ) -> Result<Self, CopyError> {
        check_given(options, &layout.columns)?;
        if let Some(column) = layout.decoded_blob() {
            return Err(CopyError::DecodedBlob { column: column.to_owned() });
        }
        Ok(Self {
            columns: vec![Findings::default(); layout.columns.len()],
            signs: Signs::new(layout),
            is_json: options.format != FileFormat::Csv,
            is_pipe: input.len().is_none(),
            rows: options.skip_rows..options.rows_max,
        })
    }

    /// Examines the rest of a regular file, sets the conventions of `layout`, and returns to the
    /// current position.
    pub(super) async fn gather(
        &mut self,
        input: &mut Input,
        layout: &mut Layout,
    ) -> Result<(), CopyError> {
        if self.is_pipe || !self.signs.are_in_file(input).await? {
            return Ok(());
        }
        let start = input.spot();
        while input.spot().rows < self.rows.end
            && let Some(record) = input.next(layout).await?
        {
            self.observe(&record, layout);
            if record.end.rows.is_multiple_of(YIELD_EVERY) {
                tokio::task::yield_now().await;
            }
        }
        input.go_to(start)?;
        self.decide(input, layout)
    }

    /// Sets the conventions of `layout` for a record that is about to be imported.
    pub(super) fn follow(
        &mut self,
        record: &Record,
        input: &Input,
        layout: &mut Layout,
    ) -> Result<(), CopyError> {
        if !self.is_pipe {
            return Ok(());
        }
        if !self.is_json
            || record.end.rows <= PIPED_OBJECTS
            || self.columns.iter().any(|it| it.needs_convention)
            || self.signs.are_in(&record.text)
        {
            self.observe(record, layout);
        }
        self.decide(input, layout)
    }

    fn observe(&mut self, record: &Record, layout: &Layout) {
        if !self.rows.contains(&record.end.rows.saturating_sub(1)) {
            return;
        }
        layout.visit_texts(&record.text, &record.fields, |place, text| {
            let findings = &mut self.columns[place];
            let reader = layout.reader(place);
            // A convention that no value needed was given by SPELLING.
            if reader.convention.is_some() && !findings.needs_convention {
                return;
            }
            let Some(clue) = reader.clue(&layout.columns[place].kind, text) else { return };
            let line = || record.end.lines + 1 - line_ends(&record.text);
            findings.add(clue, || Sample { text: excerpt(text.trim()), line: line() });
        });
    }

    fn decide(&self, input: &Input, layout: &mut Layout) -> Result<(), CopyError> {
        for (place, findings) in self.columns.iter().enumerate() {
            match (&findings.witnesses[..], &findings.doubtful) {
                ([(convention, _)], _) if findings.needs_convention => {
                    layout.set_convention(place, *convention);
                }
                ([_], _) | (_, None) => {}
                (_, Some(doubtful)) => {
                    let why = self.refusal(findings, doubtful, &layout.columns[place]);
                    return Err(CopyError::Spelling { file: input.name(), why });
                }
            }
        }
        Ok(())
    }

    fn refusal(&self, findings: &Findings, doubtful: &Sample, column: &Column) -> String {
        let Sample { text, line } = doubtful;
        let name = &column.name;
        let cause = match &findings.witnesses[..] {
            [(_, one), (_, other)] => format!(
                "'{}' in line {} and '{}' in line {} disagree",
                one.text, one.line, other.text, other.line
            ),
            _ if self.is_pipe => "no earlier value of the column decides".to_owned(),
            _ => "no other value of the column decides".to_owned(),
        };
        let conventions = Convention::of(&column.kind).into_iter().flatten();
        let quoted = name.replace('\'', "''");
        let option =
            |it: Convention| format!("SPELLING = '{quoted}: {}' if {}", it.word(), it.meaning());
        let options = conventions.map(option).collect::<Vec<_>>().join(", or ");
        let general = match Convention::of(&column.kind) {
            Some([Convention::DayFirst, _]) => ", or set DATETIMEFORMAT",
            Some([Convention::DecimalPoint, _]) => ", or set DECIMALSEP and THOUSANDSSEP",
            _ => "",
        };
        let mut why = format!(
            "line {line}: {name}: '{text}' is ambiguous, and {cause}: use WITH {options}{general}"
        );
        if self.is_pipe && findings.witnesses.iter().any(|(_, it)| it.line > *line) {
            write!(why, "; the rows from line {line} on may have been imported with wrong values")
                .expect("writing to a String cannot fail");
        }
        why
    }
}

impl Findings {
    fn add(&mut self, clue: Clue, sample: impl Fn() -> Sample) {
        if let Clue::Proves(convention) | Clue::Suggests(convention) = clue
            && !self.witnesses.iter().any(|(known, _)| *known == convention)
        {
            self.witnesses.push((convention, sample()));
        }
        if !matches!(clue, Clue::Proves(_)) {
            self.doubtful.get_or_insert_with(sample);
        }
        // DuckDB writes a blob of printable bytes as plain text, which gives no clue.
        self.needs_convention |= matches!(clue, Clue::Open | Clue::Proves(Convention::Escaped));
    }
}

/// Checks that SPELLING names columns of the file, with conventions of their types.
fn check_given(options: &Options, columns: &[Column]) -> Result<(), CopyError> {
    for (name, convention) in &options.spelling.conventions {
        let kind = columns.iter().find(|column| column.name == *name).map(|column| &column.kind);
        if !kind.and_then(Convention::of).is_some_and(|both| both.contains(convention)) {
            return Err(CopyError::NoSpelling { column: name.clone(), word: convention.word() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
