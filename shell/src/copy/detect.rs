//! Detects the [dialect](super::dialect) of a CSV file, if the command names none.
//!
//! Each record is read in every candidate dialect. A candidate is dropped if a record is malformed
//! only in its reading. It is demoted if its own program would have written a record differently.
//! The best remaining candidates decide:
//!
//! - If they all read the same values, the file is imported.
//! - If they differ and the file is byte for byte what COPY TO writes, it is read as an export. No
//!   other program [writes backslashes that way](super::csv).
//! - Otherwise the file is refused, and the error names the option for each candidate.
//!
//! The formats of PostgreSQL and MySQL fit too many files to be chosen. They only make a file
//! ambiguous, and so does their null, unless the NULL option names it.
//!
//! A regular file is examined completely before its first row is written. A pipe can be read only
//! once, so there each record is judged by the records up to it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::CopyError;
use super::csv::{Field, FieldForm};
use super::dialect::{SQL_NULL, Style};
use super::input::Input;
use super::options::Options;
use super::record::{Layout, REASON};

/// The detectable dialects, in order of preference.
const STYLES: [Style; 6] =
    [Style::Starling, Style::Rfc4180, Style::Cqlsh, Style::Dsbulk, Style::Postgresql, Style::Mysql];
/// How many records are examined between checks for Ctrl-C.
const YIELD_EVERY: u64 = 4_096;

/// The evidence from the records so far.
#[derive(Debug)]
pub(super) struct Detector {
    /// The dialects that remain possible. There is always at least one.
    candidates: Vec<Candidate>,
    /// The dialects that remain possible, but are no longer followed, because they end some record
    /// at another place than the candidates do.
    diverged: Vec<Style>,
    /// Whether some record has a backslash outside its null markers.
    has_backslash: bool,
    /// Whether COPY TO would have written all records exactly so.
    is_export: bool,
    /// Whether no option says what a field `\N` means.
    is_null_open: bool,
    /// The first line that two dialects read differently, for each ordered pair.
    disputes: BTreeMap<(Style, Style), u64>,
    /// The digest of the readings that a pipe's records were imported with.
    imported: u64,
}

/// The result of a detection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Detected {
    pub(super) style: Style,
    /// What the user should know about the choice.
    pub(super) remark: Option<String>,
}

#[derive(Debug)]
struct Candidate {
    layout: Layout,
    is_irregular: bool,
    /// A digest of the values of all records that have a backslash.
    digest: u64,
    /// A digest of the values of the latest record, if it has a backslash.
    latest: Option<u64>,
}

/// One candidate's reading of a record.
struct Reading {
    style: Style,
    len: usize,
    fit: Fit,
    /// A digest of the values.
    values: u64,
    /// How many of the record's backslashes belong to null markers.
    null_backslashes: usize,
}

/// How well a record fits a dialect, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Regular,
    Irregular,
    Malformed,
}

impl Detector {
    pub(super) fn new(layout: &Layout, options: &Options) -> Self {
        let dialect = layout.dialect();
        let is_escape_known = options.is_given("ESCAPE") || dialect.escape == dialect.quote;
        let is_possible = |style: &Style| match style {
            Style::Starling => true,
            _ if is_escape_known => false,
            Style::Postgresql => dialect.delimiter == b'\t' || dialect.null == SQL_NULL,
            _ => true,
        };
        let candidate = |style| Candidate {
            layout: layout.styled(style),
            is_irregular: false,
            digest: 0,
            latest: None,
        };
        Self {
            candidates: STYLES.into_iter().filter(is_possible).map(candidate).collect(),
            diverged: Vec::new(),
            has_backslash: false,
            is_export: true,
            is_null_open: !options.is_given("NULL"),
            disputes: BTreeMap::new(),
            imported: 0,
        }
    }

    /// Examines the rest of a regular file, and returns to the current position. Returns `None` if
    /// the file has no backslash outside null markers, because it is then plain CSV.
    pub(super) async fn of_file(
        mut self,
        input: &mut Input,
    ) -> Result<Option<Detected>, CopyError> {
        if !input.contains(b'\\').await? {
            return Ok(None);
        }
        let start = input.spot();
        for count in 1_u64.. {
            let Some(len) = self.observe(input).await? else { break };
            input.skip(len);
            let is_settled = self.candidates.len() + self.diverged.len() == 1;
            if self.has_backslash && is_settled && !self.is_null_open {
                break;
            }
            if count.is_multiple_of(YIELD_EVERY) {
                tokio::task::yield_now().await;
            }
        }
        input.go_to(start)?;
        self.has_backslash.then(|| self.choose(input).map(|(_, found)| found)).transpose()
    }

    /// Chooses the dialect for the next record of a pipe. Returns `None` if the choice does not
    /// matter for that record. This method is cancel-safe.
    pub(super) async fn of_next(
        &mut self,
        input: &mut Input,
    ) -> Result<Option<Detected>, CopyError> {
        if self.observe(input).await?.is_none() {
            return Ok(None);
        }
        if self.candidates[0].latest.is_none() {
            // Even a record without backslashes can show that the earlier ones were no export.
            let is_in_doubt = self.imported != 0 && !self.is_export;
            return if is_in_doubt { self.choose(input).map(|_| None) } else { Ok(None) };
        }
        let (chosen, detected) = self.choose(input)?;
        let imported = digest(&(self.imported, chosen.latest));
        if imported != chosen.digest {
            let line = self.disputed_line(chosen.style(), &STYLES);
            return Err(CopyError::Misread {
                file: input.name(),
                line,
                advice: detected.style.advice(),
            });
        }
        self.imported = imported;
        Ok(Some(detected))
    }

    /// Reads the next record in each dialect without consuming it, and returns its length.
    async fn observe(&mut self, input: &mut Input) -> Result<Option<usize>, CopyError> {
        let mut readings = Vec::new();
        let mut is_export = false;
        for candidate in &self.candidates {
            // A quote that only this dialect leaves open must not swallow the end of the data.
            let has_fit = readings.iter().any(|it: &Reading| it.fit == Fit::Regular);
            if has_fit && input.is_cut_off(&candidate.layout).await {
                readings.push(candidate.reading(usize::MAX, &[]));
                continue;
            }
            let (len, fields) = match input.peek(&candidate.layout).await {
                Ok(Some(record)) => record,
                Ok(None) => return Ok(None),
                // In the wrong dialect, a quote may seem unclosed.
                Err(CopyError::TooLong { .. }) => (usize::MAX, Vec::new()),
                Err(error) => return Err(error),
            };
            if self.is_null_open && fields.iter().any(|field| field.is_marker(SQL_NULL)) {
                let is_whole = fields.len() == candidate.layout.width();
                // After an export's escaped quote, another dialect may split a text.
                if is_whole && !is_export {
                    let line = input.spot().lines + 1;
                    return Err(CopyError::NullMarker { file: input.name(), line });
                }
            }
            let reading = candidate.reading(len, &fields);
            if self.is_export && candidate.style() == Style::Starling {
                is_export = reading.fit == Fit::Regular
                    && candidate.layout.is_exported(&fields, input.ahead(len));
            }
            let is_plain = reading.fit == Fit::Regular && !input.ahead(len).contains(&b'\\');
            readings.push(reading);
            if is_plain && candidate.style() == Style::Starling {
                break; // All dialects read this record alike, and all could have written it.
            }
        }
        // A malformed record is skipped by its longest reading, so that no text is scanned often.
        let rank = |it: &&Reading| (it.fit, Reverse((it.fit == Fit::Malformed).then_some(it.len)));
        let best = readings.iter().filter(|it| it.len != usize::MAX).min_by_key(rank);
        let Some(best) = best else { return Ok(None) };
        let text = input.ahead(best.len);
        self.is_export &= is_export || best.fit == Fit::Malformed;
        // The first candidate decides what is null, because it reads the record if none is chosen.
        let first = readings.first().filter(|first| first.len == best.len);
        let has_backslash = backslashes(text) > first.map_or(0, |first| first.null_backslashes);
        self.has_backslash |= has_backslash;
        for one in readings.iter().filter(|_| has_backslash && best.fit != Fit::Malformed) {
            for other in readings.iter().filter(|other| other.values != one.values) {
                self.disputes.entry((one.style, other.style)).or_insert(input.spot().lines + 1);
            }
        }
        self.weigh(&readings, best, has_backslash);
        Ok(Some(best.len))
    }

    /// Drops and demotes candidates by their readings of one record.
    fn weigh(&mut self, readings: &[Reading], best: &Reading, has_backslash: bool) {
        let mut readings = readings.iter();
        self.candidates.retain_mut(|candidate| {
            candidate.latest = None;
            let Some(reading) = readings.next().filter(|_| best.fit != Fit::Malformed) else {
                return true;
            };
            if has_backslash {
                candidate.latest = Some(reading.values);
                candidate.digest = digest(&(candidate.digest, candidate.latest));
            }
            candidate.is_irregular |= reading.fit == Fit::Irregular;
            // PostgreSQL has no quotes, so the first line of any quoted text would fit it.
            let is_first_line = reading.style.is_sql() && reading.len < best.len;
            if reading.len != best.len
                && reading.fit == Fit::Regular
                && !candidate.is_irregular
                && !is_first_line
            {
                self.diverged.push(reading.style);
            }
            reading.len == best.len && reading.fit != Fit::Malformed
        });
        // Handwritten files are irregular, but they do not imitate other programs.
        let is_plausible = |it: &Candidate| {
            !it.is_irregular || matches!(it.style(), Style::Starling | Style::Rfc4180)
        };
        if self.candidates.iter().any(is_plausible) {
            self.candidates.retain(is_plausible);
        }
    }

    fn choose(&self, input: &Input) -> Result<(&Candidate, Detected), CopyError> {
        let is_regular_csv = |it: &Candidate| !it.is_irregular && !it.style().is_sql();
        let has_regular = self.candidates.iter().any(is_regular_csv);
        let best = || self.candidates.iter().filter(|it| !(has_regular && it.is_irregular));
        let mut chosen = best().next().expect("a candidate always remains");
        let file = input.name();
        let is_disputed = !self.diverged.is_empty() || best().any(|it| it.digest != chosen.digest);
        if chosen.style().is_sql() || (is_disputed && !self.is_export) {
            let rivals: BTreeSet<_> =
                best().map(Candidate::style).chain(self.diverged.clone()).collect();
            let mut rivals = Vec::from_iter(rivals);
            if chosen.style().is_sql() && !rivals.contains(&Style::Rfc4180) {
                rivals.push(Style::Rfc4180); // The file may just have a malformed record.
            }
            let line = self.disputed_line(chosen.style(), &rivals);
            let advice = rivals.iter().map(|it| it.advice()).collect::<Vec<_>>().join(", or ");
            return Err(CopyError::Dialect { file, line, advice });
        }
        // DSBulk's dialect also changes how blobs are read, so it is the last resort.
        if chosen.style() == Style::Dsbulk {
            chosen = self.candidates.iter().find(|it| it.digest == chosen.digest).unwrap_or(chosen);
        }
        let first = &self.candidates[0];
        let is_as_default = first.style() == Style::Starling && first.digest == chosen.digest;
        let style = chosen.style();
        let remark = (!is_as_default).then(|| format!("{file}: using {}", style.advice()));
        Ok((chosen, Detected { style, remark }))
    }

    /// Returns the first line that `style` reads differently from one of its rivals.
    fn disputed_line(&self, style: Style, rivals: &[Style]) -> u64 {
        let lines = rivals.iter().filter_map(|rival| self.disputes.get(&(style, *rival)));
        lines.min().copied().unwrap_or(1)
    }
}

impl Candidate {
    fn style(&self) -> Style {
        self.layout.dialect().style
    }

    fn reading(&self, len: usize, fields: &[Field]) -> Reading {
        let mut fit = match fields.iter().map(|field| field.form).max() {
            _ if fields.len() != self.layout.width() => Fit::Malformed,
            Some(FieldForm::Regular) => Fit::Regular,
            Some(FieldForm::Irregular) => Fit::Irregular,
            _ => Fit::Malformed,
        };
        let mut values = DefaultHasher::new();
        // In an error file, the backslashes of a reason are not data.
        let reason = self.layout.names().position(|name| name == REASON);
        for (_, field) in fields.iter().enumerate().filter(|(place, _)| Some(*place) != reason) {
            let text = String::from_utf8_lossy(&field.bytes);
            match self.layout.dialect().unwrapped(&text) {
                _ if field.is_marker(&self.layout.dialect().null) => "".hash(&mut values),
                Some(value) => value.hash(&mut values),
                None => fit = Fit::Malformed,
            }
        }
        let nulls = fields.iter().filter(|field| field.is_marker(&self.layout.dialect().null));
        let null_backslashes = nulls.map(|field| backslashes(&field.bytes)).sum();
        Reading { style: self.style(), len, fit, values: values.finish(), null_backslashes }
    }
}

fn backslashes(text: &[u8]) -> usize {
    text.split(|byte| *byte == b'\\').count() - 1
}

fn digest(value: &impl std::hash::Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests;
