//! Splits a file or standard input into records.

mod source;
mod standard;

use std::path::Path;
use std::time::Duration;

use encoding_rs::Encoding;

use super::CopyError;
use super::csv::Field;
use super::frontier::FilePosition;
use super::record::{Found, Layout};
use source::Source;

/// How much is read at a time.
const CHUNK: usize = 256 << 10;
/// The maximum size of a record. It is larger than any request frame.
const RECORD_BYTES_MAX: usize = 32 << 20;
/// The line that ends the data on standard input.
const END: &[u8] = b"\\.";
/// How long a long record waits for more input before it is scanned again.
const PAUSE: Duration = Duration::from_millis(100);

/// One raw record of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) text: Vec<u8>,
    pub(super) fields: Vec<Field>,
    /// Where it ends.
    pub(super) end: FilePosition,
}

/// A source of records.
#[derive(Debug)]
pub(super) struct Input {
    source: Source,
    /// Buffered input. The bytes from `at` onwards are not yet consumed.
    buffer: Vec<u8>,
    at: usize,
    /// The file position of `at`.
    spot: FilePosition,
    /// How much text remains to be skipped to reach the resume position.
    skipping: u64,
    /// Whether the text is a JSON array, which is truncated unless it ends with a bracket.
    is_array: bool,
}

impl Input {
    /// Reads records from a file.
    pub(super) fn of_file(path: &Path) -> Result<Self, CopyError> {
        Source::of_file(path).map(Self::new)
    }

    /// Reads records from standard input.
    pub(super) fn standard() -> Result<Self, CopyError> {
        Source::standard().map(Self::new)
    }

    fn new(source: Source) -> Self {
        let spot = FilePosition::default();
        Self { source, buffer: Vec::new(), at: 0, spot, skipping: 0, is_array: false }
    }

    /// Reads the first text. A byte order mark overrides `encoding`.
    pub(super) async fn begin(
        &mut self,
        encoding: Option<&'static Encoding>,
    ) -> Result<(), CopyError> {
        self.source.set_encoding(encoding);
        while self.buffer.is_empty() && !self.source.is_end() {
            self.fill().await?;
        }
        self.spot.bytes = self.source.start();
        Ok(())
    }

    /// Declares that an unread input has raw blobs, so only its other fields must be UTF-8.
    pub(super) fn expect_blobs(&mut self) {
        self.source.has_blobs = true;
    }

    /// Declares that the input is JSON. If it is an array of objects, that must be closed.
    pub(super) fn expect_json(&mut self) {
        let signs = self.buffer.iter().filter(|byte| !byte.is_ascii_whitespace());
        self.is_array = signs.take(2).eq(b"[{");
    }

    /// Checks that a regular file is complete and has only valid text, so that such a fault stops
    /// the import before its first row. Returns the position of the file's end.
    pub(super) async fn verify(&self) -> Result<Option<u64>, CopyError> {
        let Some(mut source) = self.source.again()? else { return Ok(None) };
        let mut len = self.source.start();
        while !source.is_end() {
            len += source.read(CHUNK).await?.len() as u64;
            tokio::task::yield_now().await; // Lets Ctrl-C through.
        }
        self.check_end(&source)?;
        Ok(Some(len))
    }

    fn check_end(&self, source: &Source) -> Result<(), CopyError> {
        if self.is_array && source.last_sign().is_some_and(|sign| sign != b']') {
            return Err(CopyError::OpenArray { file: self.name() });
        }
        Ok(())
    }

    /// The name of the input, for messages.
    pub(super) fn name(&self) -> String {
        self.source.name()
    }

    /// Returns the length of a regular file. Other inputs cannot be resumed and return `None`.
    pub(super) fn len(&self) -> Option<u64> {
        self.source.len()
    }

    /// Returns the position of the next record, or of blank lines before it.
    pub(super) fn spot(&self) -> FilePosition {
        self.spot
    }

    /// Seeks to the start of a record.
    pub(super) fn go_to(&mut self, spot: FilePosition) -> Result<(), CopyError> {
        if !self.source.is_standard() {
            self.skipping = self.source.seek(spot)?;
            self.buffer.clear();
            (self.at, self.spot) = (0, spot);
        }
        Ok(())
    }

    /// Whether all of the input has been buffered.
    pub(super) fn is_end(&self) -> bool {
        self.source.is_end()
    }

    /// Whether this line ends the data on standard input.
    pub(super) fn ends_data(&self, line: &[u8]) -> bool {
        self.source.is_standard() && line.trim_ascii() == END
    }

    /// The next record, `None` after the last one.
    pub(super) async fn next(&mut self, layout: &Layout) -> Result<Option<Record>, CopyError> {
        let Some((len, fields)) = self.peek(layout).await? else { return Ok(None) };
        let text = self.ahead(len).to_vec();
        self.skip(len);
        self.spot.rows += 1;
        Ok(Some(Record { text, fields, end: self.spot }))
    }

    /// Returns the length and the fields of the next record, without consuming it.
    pub(super) async fn peek(
        &mut self,
        layout: &Layout,
    ) -> Result<Option<(usize, Vec<Field>)>, CopyError> {
        loop {
            match layout.scan(&self.buffer[self.at..], self.source.is_end()) {
                Found::Blank { len } | Found::Record { len, .. }
                    if self.ends_data(self.ahead(len)) =>
                {
                    return Ok(None);
                }
                Found::Blank { len } => self.skip(len),
                Found::Record { len, fields } => return Ok(Some((len, fields))),
                Found::Incomplete if self.source.is_end() => {
                    return self.check_end(&self.source).map(|()| None);
                }
                Found::Incomplete => self.extend().await?,
            }
        }
    }

    /// Whether the next record of standard input is still incomplete at the line that ends the data.
    pub(super) async fn is_cut_off(&mut self, layout: &Layout) -> bool {
        while self.source.is_standard()
            && !self.source.is_end()
            && matches!(layout.scan(&self.buffer[self.at..], false), Found::Incomplete)
        {
            let mut lines = self.buffer[self.at..].split_inclusive(|byte| *byte == b'\n');
            if lines.any(|line| line.ends_with(b"\n") && line.trim_ascii() == END) {
                return true;
            }
            if self.extend().await.is_err() {
                break; // `peek` reports the error.
            }
        }
        false
    }

    /// Returns the next buffered bytes, at most `len` of them.
    pub(super) fn ahead(&self, len: usize) -> &[u8] {
        let rest = &self.buffer[self.at..];
        &rest[..len.min(rest.len())]
    }

    /// Consumes buffered bytes.
    pub(super) fn skip(&mut self, len: usize) {
        self.spot.lines += line_ends(self.ahead(len));
        self.spot.bytes += len as u64;
        self.at += len;
    }

    /// Whether a byte occurs anywhere in a regular file.
    pub(super) async fn contains(&self, byte: u8) -> Result<bool, CopyError> {
        let Some(mut source) = self.source.again()? else { return Ok(false) };
        while !source.is_end() {
            if source.read(CHUNK).await?.contains(&byte) {
                return Ok(true);
            }
            tokio::task::yield_now().await; // Lets Ctrl-C through.
        }
        Ok(false)
    }

    /// Whether any part of the rest of a regular file passes a test. The position does not change.
    pub(super) async fn any_chunk(
        &mut self,
        mut test: impl FnMut(&[u8]) -> bool,
    ) -> Result<bool, CopyError> {
        let start = self.spot;
        let mut is_found = test(self.ahead(usize::MAX));
        while !is_found && !self.source.is_end() {
            self.at = self.buffer.len();
            self.fill().await?;
            is_found = test(&self.buffer);
            tokio::task::yield_now().await; // Lets Ctrl-C through.
        }
        self.go_to(start)?;
        Ok(is_found)
    }

    /// Reads more of an incomplete record. A pipe delivers small chunks, so a long record is
    /// doubled before it is scanned again, unless the input pauses.
    pub(super) async fn extend(&mut self) -> Result<(), CopyError> {
        let scanned = self.buffer.len() - self.at;
        self.fill().await?;
        let wanted = if scanned > CHUNK { RECORD_BYTES_MAX.min(2 * scanned) } else { 0 };
        while self.buffer.len() < wanted && !self.source.is_end() {
            let Ok(filled) = tokio::time::timeout(PAUSE, self.fill()).await else { break };
            filled?;
        }
        Ok(())
    }

    async fn fill(&mut self) -> Result<(), CopyError> {
        self.buffer.drain(..self.at);
        self.at = 0;
        if self.buffer.len() > RECORD_BYTES_MAX {
            let file = self.name();
            let line = self.spot.lines + 1;
            return Err(CopyError::TooLong { file, line, max: RECORD_BYTES_MAX });
        }
        // Read at least as much as is buffered, so that a long record is not rescanned many times.
        let wanted = CHUNK.max(self.buffer.len());
        let text = self.source.read(wanted).await?;
        let skipped = text.len().min(usize::try_from(self.skipping).unwrap_or(usize::MAX));
        self.buffer.extend_from_slice(&text[skipped..]);
        self.skipping -= skipped as u64;
        if self.skipping > 0 {
            tokio::task::yield_now().await; // Lets Ctrl-C through.
        }
        Ok(())
    }
}

/// Counts line terminators: LF, CR or CRLF.
pub(super) fn line_ends(text: &[u8]) -> u64 {
    let is_end = |(place, byte): (usize, &u8)| match byte {
        b'\n' => true,
        b'\r' => text.get(place + 1) != Some(&b'\n'),
        _ => false,
    };
    text.iter().enumerate().filter(|it| is_end(*it)).count() as u64
}

#[cfg(test)]
mod tests;
