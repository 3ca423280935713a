//! Splits a file or standard input into records.
//!
//! Files are read on the shell's own thread, which runs the COPY. Standard input is read by a
//! separate thread, because it may block while the user types.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use encoding_rs::{Encoding, UTF_8};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::sync::mpsc;

use super::CopyError;
use super::csv::Field;
use super::encoding::{self, Reading};
use super::error::of_file;
use super::frontier::FilePosition;
use super::record::{Found, Layout};

/// How much is read at a time.
const CHUNK: usize = 256 << 10;
/// The maximum size of a record. It is larger than any request frame.
const RECORD_BYTES_MAX: usize = 32 << 20;
/// How many chunks of standard input may be queued.
const CHUNKS_MAX: usize = 16;
/// The UTF-8 byte order mark, which some programs write before the first record.
const MARK: &[u8] = b"\xef\xbb\xbf";
/// The line that ends the data on standard input.
const END: &[u8] = b"\\.";
/// How often the standard input thread checks whether it should exit.
const LOOK_EVERY: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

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
    name: String,
    from: From,
    /// Buffered input. The bytes from `at` onwards are not yet consumed.
    buffer: Vec<u8>,
    at: usize,
    /// The file position of `at`.
    spot: FilePosition,
    is_end: bool,
    /// The decoder, if the file is not UTF-8. Positions then refer to the decoded text.
    reading: Option<Reading>,
    /// How many decoded bytes remain to be skipped to reach the resume position.
    skipping: u64,
}

#[derive(Debug)]
enum From {
    File(File),
    Standard(Standard),
}

impl Input {
    /// Reads records from a file.
    pub(super) fn of_file(path: &Path) -> Result<Self, CopyError> {
        let file = File::open(path).map_err(of_file(path))?;
        Ok(Self::new(path.display().to_string(), From::File(file)))
    }

    /// Reads records from standard input.
    pub(super) fn standard() -> Result<Self, CopyError> {
        let standard = Standard::start().map_err(of_file(Path::new("standard input")))?;
        Ok(Self::new("standard input".to_owned(), From::Standard(standard)))
    }

    fn new(name: String, from: From) -> Self {
        let spot = FilePosition::default();
        let (buffer, reading) = (Vec::new(), None);
        Self { name, from, buffer, at: 0, spot, is_end: false, reading, skipping: 0 }
    }

    /// Determines the encoding from the first bytes, or else from `said`, and skips the byte order
    /// mark.
    pub(super) async fn begin(&mut self, said: Option<&'static Encoding>) -> Result<(), CopyError> {
        while self.buffer.len() < MARK.len() && !self.is_end {
            self.fill().await?;
        }
        if let Some(format) = encoding::binary_format(&self.buffer) {
            return Err(CopyError::Binary { file: self.name(), format });
        }
        let encoding = encoding::detect(&self.buffer).or(said).unwrap_or(UTF_8);
        if encoding != UTF_8 {
            let bytes = std::mem::take(&mut self.buffer);
            self.reading = Some(Reading::new(encoding));
            self.decode(&bytes)?;
        } else if self.buffer.starts_with(MARK) {
            self.skip(MARK.len());
        }
        Ok(())
    }

    /// The name of the input, for messages.
    pub(super) fn name(&self) -> String {
        self.name.clone()
    }

    /// Returns the length of a regular file. Other inputs cannot be resumed and return `None`.
    pub(super) fn len(&self) -> Option<u64> {
        let From::File(file) = &self.from else { return None };
        file.metadata().ok().filter(std::fs::Metadata::is_file).map(|file| file.len())
    }

    /// Returns the position of the next record, or of blank lines before it.
    pub(super) fn spot(&self) -> FilePosition {
        self.spot
    }

    /// Seeks to the start of a record.
    pub(super) fn go_to(&mut self, spot: FilePosition) -> Result<(), CopyError> {
        if let From::File(file) = &mut self.from {
            let begin = match &mut self.reading {
                Some(reading) => {
                    *reading = Reading::new(reading.encoding);
                    self.skipping = spot.bytes;
                    0
                }
                None => spot.bytes,
            };
            file.seek(SeekFrom::Start(begin)).map_err(of_file(Path::new(&self.name)))?;
            self.buffer.clear();
            (self.at, self.spot, self.is_end) = (0, spot, false);
        }
        Ok(())
    }

    /// Reads a header line, which does not count as a row.
    pub(super) async fn header(&mut self, layout: &Layout) -> Result<Record, CopyError> {
        let header = self.next(layout).await?;
        let mut header = header.ok_or(CopyError::NoHeader { file: self.name.clone() })?;
        self.spot.rows -= 1;
        header.end.rows -= 1;
        Ok(header)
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
            match layout.scan(&self.buffer[self.at..], self.is_end) {
                Found::Blank { len } => self.skip(len),
                Found::Record { len, fields } => {
                    let is_standard = matches!(self.from, From::Standard(_));
                    let is_end = is_standard && self.ahead(len).trim_ascii() == END;
                    return Ok((!is_end).then_some((len, fields)));
                }
                Found::Incomplete if self.is_end => return Ok(None),
                Found::Incomplete => self.extend().await?,
            }
        }
    }

    /// Whether the next record of standard input is still incomplete at the line that ends the data.
    pub(super) async fn is_cut_off(&mut self, layout: &Layout) -> bool {
        while matches!(self.from, From::Standard(_))
            && !self.is_end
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

    /// Whether a byte occurs anywhere in a regular file, before decoding.
    pub(super) async fn contains(&self, byte: u8) -> Result<bool, CopyError> {
        let From::File(file) = &self.from else { return Ok(false) };
        let (mut chunk, mut offset) = (vec![0; CHUNK], 0);
        loop {
            let len = file.read_at(&mut chunk, offset).map_err(of_file(Path::new(&self.name)))?;
            if len == 0 || chunk[..len].contains(&byte) {
                return Ok(len > 0);
            }
            offset += len as u64;
            tokio::task::yield_now().await; // Lets Ctrl-C through.
        }
    }

    /// Reads more of an incomplete record. A pipe delivers small chunks, so a long record is
    /// doubled before it is scanned again, unless the input pauses.
    async fn extend(&mut self) -> Result<(), CopyError> {
        let scanned = self.buffer.len() - self.at;
        self.fill().await?;
        let wanted = if scanned > CHUNK { RECORD_BYTES_MAX.min(2 * scanned) } else { 0 };
        while self.buffer.len() < wanted && !self.is_end {
            let Ok(filled) = tokio::time::timeout(PAUSE, self.fill()).await else { break };
            filled?;
        }
        Ok(())
    }

    async fn fill(&mut self) -> Result<(), CopyError> {
        self.buffer.drain(..self.at);
        self.at = 0;
        if self.buffer.len() > RECORD_BYTES_MAX {
            let (file, line) = (self.name.clone(), self.spot.lines + 1);
            return Err(CopyError::TooLong { file, line, max: RECORD_BYTES_MAX });
        }
        // Read at least as much as is buffered, so that a long record is not rescanned many times.
        let wanted = CHUNK.max(self.buffer.len());
        let before = self.buffer.len();
        let read = match &mut self.from {
            From::File(file) => {
                let mut part = file.take(wanted as u64);
                part.read_to_end(&mut self.buffer)
            }
            From::Standard(standard) => standard.read(&mut self.buffer).await,
        };
        self.is_end = read.map_err(of_file(Path::new(&self.name)))? == 0;
        if self.reading.is_some() {
            let bytes = self.buffer.split_off(before);
            self.decode(&bytes)?;
        }
        Ok(())
    }

    /// Decodes bytes that are not UTF-8 and appends the text to the buffer.
    fn decode(&mut self, bytes: &[u8]) -> Result<(), CopyError> {
        let Some(reading) = &mut self.reading else { return Ok(()) };
        reading.put(bytes, self.is_end, &mut self.buffer).ok_or_else(|| CopyError::Encoding {
            file: self.name.clone(),
            encoding: reading.encoding.name(),
        })?;
        let skipped = self.buffer.len().min(usize::try_from(self.skipping).unwrap_or(usize::MAX));
        self.buffer.drain(..skipped);
        self.skipping -= skipped as u64;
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

/// Standard input, read by a thread that exits when this value is dropped.
#[derive(Debug)]
struct Standard {
    chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    is_over: Arc<AtomicBool>,
}

impl Standard {
    fn start() -> io::Result<Self> {
        let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
        let is_over = Arc::new(AtomicBool::new(false));
        let over = Arc::clone(&is_over);
        let read = move || {
            while let Some(chunk) = chunk(&over).transpose() {
                let is_last = chunk.as_ref().map_or(true, Vec::is_empty);
                if sender.blocking_send(chunk).is_err() || is_last {
                    break;
                }
            }
        };
        thread::Builder::new().name("copy-stdin".to_owned()).spawn(read)?;
        Ok(Self { chunks, is_over })
    }

    async fn read(&mut self, to: &mut Vec<u8>) -> io::Result<usize> {
        let Some(chunk) = self.chunks.recv().await else { return Ok(0) };
        let chunk = chunk?;
        to.extend_from_slice(&chunk);
        Ok(chunk.len())
    }
}

impl Drop for Standard {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

/// Reads the next chunk, which is empty at end of input. Returns `None` once `is_over` is set.
///
/// It polls before reading, so that input that arrives after the COPY is left for the shell.
fn chunk(is_over: &AtomicBool) -> io::Result<Option<Vec<u8>>> {
    let stdin = rustix::stdio::stdin();
    while !is_over.load(Ordering::Relaxed) {
        let mut ready = [PollFd::new(&stdin, PollFlags::IN)];
        if poll(&mut ready, Some(&LOOK_EVERY))? > 0 {
            let mut chunk = vec![0; CHUNK];
            let len = rustix::io::read(stdin, &mut chunk[..])?;
            chunk.truncate(len);
            return Ok(Some(chunk));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
