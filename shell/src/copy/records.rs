//! The records of an input file, read in the dialect that the command names or the file has.

use super::CopyError;
use super::detect::{Detected, Detector};
use super::dialect::Style;
use super::evidence::Evidence;
use super::header;
use super::input::{Input, Record};
use super::options::{FileFormat, Options};
use super::record::Layout;
use crate::common::screen::note;

/// An input whose header has been read.
#[derive(Debug)]
pub(super) struct Records {
    pub(super) input: Input,
    /// The layout of the latest record.
    pub(super) layout: Layout,
    /// The dialect, if it was detected and matters for some record.
    pub(super) detected: Option<Style>,
    /// The detector of a pipe, and the layout without a detected dialect.
    pipe: Option<(Detector, Layout)>,
    has_remarked: bool,
    evidence: Evidence,
}

impl Records {
    /// Detects the dialect of a regular file and the conventions of its columns.
    pub(super) async fn new(
        input: Input,
        layout: Layout,
        options: &Options,
    ) -> Result<Self, CopyError> {
        let mut records = Self::in_dialect(input, layout, options).await?;
        records.evidence.gather(&mut records.input, &mut records.layout).await?;
        Ok(records)
    }

    /// Detects the dialect of a regular file, unless the options name one.
    async fn in_dialect(
        input: Input,
        layout: Layout,
        options: &Options,
    ) -> Result<Self, CopyError> {
        let evidence = Evidence::new(&input, &layout, options)?;
        let mut records =
            Self { input, layout, detected: None, pipe: None, has_remarked: false, evidence };
        if records.layout.dialect().style == Style::Mysql {
            records.input.peek(&records.layout).await?; // Waits for the first record of a pipe.
            let start = records.input.ahead(usize::MAX);
            let texts = records.layout.texts();
            let dialect = records.layout.dialect().fitted(start, &texts);
            records.layout = records.layout.with_dialect(dialect);
        }
        if options.format != FileFormat::Csv || options.is_given("DIALECT") {
            return Ok(records);
        }
        let detector = Detector::new(&records.layout, options);
        if records.input.len().is_none() {
            records.pipe = Some((detector, records.layout.clone()));
        } else if let Some(detected) = detector.of_file(&mut records.input).await? {
            records.adopt(detected);
        }
        Ok(records)
    }

    /// Returns the next record, or `None` after the last one. This method is cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Record>, CopyError> {
        // After the detector has seen a record, that record is buffered and `next` does not wait.
        if let Some((detector, _)) = &mut self.pipe
            && let Some(detected) = detector.of_next(&mut self.input).await?
        {
            self.adopt(detected);
        }
        let Some(record) = self.input.next(&self.layout).await? else { return Ok(None) };
        header::check(&self.layout, &record, &self.input)?;
        self.evidence.follow(&record, &self.input, &mut self.layout)?;
        Ok(Some(record))
    }

    /// Returns the option that makes a MySQL error file read its quotes as this file did. Its few
    /// rows may not show that.
    pub(super) fn quote_option(&self, options: &Options) -> &'static str {
        let dialect = self.layout.dialect();
        match dialect.style {
            Style::Mysql if options.is_given("QUOTE") => "",
            Style::Mysql if dialect.is_enclosed() => " AND QUOTE = '\"'",
            Style::Mysql => " AND QUOTE = ''",
            _ => "",
        }
    }

    fn adopt(&mut self, Detected { style, remark }: Detected) {
        if self.detected.replace(style) != Some(style) {
            self.layout = self.pipe.as_ref().map_or(&self.layout, |(_, plain)| plain).styled(style);
        }
        if let Some(remark) = remark.filter(|_| !self.has_remarked) {
            self.has_remarked = true;
            note(&remark);
        }
    }
}
