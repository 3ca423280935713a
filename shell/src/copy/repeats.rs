//! Decides which of several adjacent lines with one key a table gets.
//!
//! An export lists the siblings of a row newest first, whereas a log lists its changes oldest
//! first. Nothing in a file says which of the two it is.
//!
//! Invariant: a table that keeps one version gets none of adjacent lines that differ, unless
//! VERSIONS says which.

use bytes::Bytes;

use super::CopyError;
use super::feed::{Content, Line, Unit};
use super::input::line_ends;
use super::options::Versions;

/// The two ways to import such lines.
pub(super) const CHOICES: &str = "VERSIONS = 'newest' keeps the first, which is the newest in an \
                                  export of siblings, and VERSIONS = 'last' keeps the last";

/// The rule for adjacent lines with one key.
#[derive(Debug)]
pub(super) struct Repeats {
    /// The indexes of the key columns in a row.
    key: Vec<usize>,
    versions: Versions,
    /// Whether the table can store all of the lines.
    keeps_all: bool,
    /// The first line of the latest unit, if further lines of its key may follow. That is so after
    /// a malformed line, or after a pause of a pipe.
    unfinished: Option<Line>,
}

impl Repeats {
    pub(super) fn new(key: Vec<usize>, versions: Versions, keeps_siblings: bool) -> Self {
        let keeps_all = keeps_siblings && versions == Versions::All;
        Self { key, versions, keeps_all, unfinished: None }
    }

    /// Whether a unit has to be complete before it is written.
    pub(super) fn needs_whole_units(&self) -> bool {
        self.keeps_all
    }

    /// Whether two lines can be versions of one row. Those of an export have the same columns.
    pub(super) fn are_versions(&self, one: &Line, other: &Line) -> bool {
        self.key.iter().all(|at| one.values[*at] == other.values[*at]) && one.unset == other.unset
    }

    /// Reduces a unit to the lines that are written. It `is_whole` if another key follows it.
    pub(super) fn reduce(&mut self, mut unit: Unit, is_whole: bool) -> Result<Unit, CopyError> {
        let Content::Rows(lines, _) = &mut unit.content else { return Ok(unit) };
        if self.keeps_all {
            return Ok(unit);
        }
        let earlier = self.unfinished.take().filter(|it| self.are_versions(it, &lines[0]));
        let first = earlier.as_ref().unwrap_or(&lines[0]);
        let is_repeated = earlier.is_some() || lines.len() > 1;
        let differs = is_repeated && differ(&first.values, lines);
        self.unfinished = (!is_whole).then(|| first.clone());
        if !is_repeated {
            return Ok(unit);
        }
        let line = unit.end.lines + 1 - line_ends(&lines[lines.len() - 1].text);
        match self.versions {
            Versions::Last => _ = lines.drain(..lines.len() - 1),
            Versions::All if differs && earlier.is_some() => {
                return Err(CopyError::Repeated { line });
            }
            Versions::All if differs => {
                let count = lines.len();
                let reason = format!("line {line}: {count} lines with one key differ: {CHOICES}");
                let texts = lines.drain(..).map(|it| it.text).collect();
                unit.content = Content::Ambiguous { texts, reason };
            }
            Versions::All | Versions::Newest if earlier.is_some() => {
                unit.content = Content::Skipped;
            }
            Versions::All | Versions::Newest => lines.truncate(1),
        }
        Ok(unit)
    }
}

fn differ(values: &[Option<Bytes>], lines: &[Line]) -> bool {
    lines.iter().any(|line| line.values != values)
}
