//! The output file of `COPY TO`, and its checkpoints.
//!
//! Invariant: the previous file stays until the export is complete.
//!
//! A compressed file is a series of gzip members. Each checkpoint is at the end of one, so that a
//! resumed export can append the next.

use std::io::{self, IsTerminal as _, Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};

use super::CopyError;
use super::error::of_file;
use super::form::CopyCommand;
use super::options::{FileFormat, is_gzip};
use super::record::Layout;
use super::state::CopyState;
use crate::common::clock::now;
use crate::common::output_file::{OutputFile, partial_of};
use crate::common::print::{harmless_json, harmless_lines};
use crate::common::screen::note;
use crate::common::table::Table;

/// How often the checkpoint is saved.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The size of the write buffer.
const BUFFER: usize = 256 << 10;

/// A checkpoint: the first `bytes` bytes of the file contain exactly the rows up to `token`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Checkpoint {
    token: i64,
    bytes: u64,
    rows: u64,
}

/// An export in progress.
#[derive(Debug)]
pub(super) struct Dump {
    layout: Layout,
    format: FileFormat,
    /// Whether the rows are the elements of a JSON array.
    is_array: bool,
    is_compressed: bool,
    out: Out,
    buffer: Vec<u8>,
    /// The length of the file, without the buffer.
    bytes: u64,
    /// The number of rows written, including those still in the buffer.
    rows: u64,
    mark: Checkpoint,
    /// The last saved checkpoint and when it was saved.
    saved: (Instant, Checkpoint),
}

#[derive(Debug)]
enum Out {
    Standard,
    File {
        output: OutputFile,
        path: PathBuf,
        /// `None` if the output is not a regular file, such as a pipe, which cannot be resumed.
        state: Option<Box<CopyState<Checkpoint>>>,
    },
    /// The export has finished.
    Closed,
}

impl Dump {
    /// Creates the file, or reopens it at its checkpoint.
    pub(super) fn open(
        copy: &CopyCommand,
        table: &Table,
        layout: Layout,
    ) -> Result<Self, CopyError> {
        let begin = Checkpoint { token: copy.options.begin_token, bytes: 0, rows: 0 };
        let is_array = copy.options.writes_array(copy.file.as_deref());
        let is_compressed = copy.file.as_deref().is_some_and(is_gzip);
        let mut identity = copy.identity(table, &layout);
        identity.extend(is_array.then_some(", in an array"));
        identity.extend(is_compressed.then_some(", compressed"));
        let (out, mark) = match &copy.file {
            None => (Out::Standard, begin),
            Some(path) => Self::open_file(path.clone(), identity, copy, table, begin)?,
        };
        let format = copy.options.format;
        let mut dump = Self {
            layout,
            format,
            is_array,
            is_compressed,
            out,
            buffer: Vec::new(),
            bytes: mark.bytes,
            rows: mark.rows,
            mark,
            saved: (now(), mark),
        };
        if mark.bytes == 0 {
            dump.layout.put_start(copy.options.has_header, &mut dump.buffer);
            dump.buffer.extend(is_array.then_some(b'['));
        }
        Ok(dump)
    }

    fn open_file(
        path: PathBuf,
        identity: String,
        copy: &CopyCommand,
        table: &Table,
        begin: Checkpoint,
    ) -> Result<(Out, Checkpoint), CopyError> {
        let name = path.clone();
        let of_file = of_file(&name);
        let of_target = CopyState::beside(&path, identity.clone());
        let state = CopyState::beside(&partial_of(&path), identity).of_data(table, &[]);
        let resumes = copy.options.resume == Some(true);
        let load = |state: &CopyState<Checkpoint>| if resumes { state.load() } else { Ok(None) };
        let Some(mark) = load(&state)? else {
            // Only an old release has kept the checkpoint of an export beside the target.
            if load(&of_target)?.is_some() {
                return Err(of_target.too_old());
            }
            let output = OutputFile::create(&path).map_err(&of_file)?;
            let state = output.is_partial().then(|| Box::new(state));
            state.as_deref().map_or(Ok(()), CopyState::remove)?;
            return Ok((Out::File { output, path, state }, begin));
        };
        let mut output = OutputFile::reopen(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => state.other("the unfinished file is missing".to_owned()),
            _ => of_file(error),
        })?;
        let file = &mut output.file;
        if file.metadata().map_err(&of_file)?.len() < mark.bytes {
            return Err(state.other(format!("the file is shorter than {} bytes", mark.bytes)));
        }
        file.set_len(mark.bytes).map_err(&of_file)?;
        file.seek(SeekFrom::End(0)).map_err(&of_file)?;
        note(&format!("continuing after row {}", mark.rows));
        Ok((Out::File { output, path, state: Some(Box::new(state)) }, mark))
    }

    /// Returns the token up to which all rows are written.
    pub(super) fn token(&self) -> i64 {
        self.mark.token
    }

    /// Returns the number of rows written.
    pub(super) fn rows(&self) -> u64 {
        self.rows
    }

    /// Writes a row that has a cell for each column of the file.
    pub(super) fn put(&mut self, row: &[Option<&Bytes>]) -> Result<(), CopyError> {
        if self.is_array {
            self.buffer.extend_from_slice(if self.rows == 0 { b"\n" } else { b",\n" });
        }
        self.layout.put_row(row, &mut self.buffer)?;
        if self.is_array {
            self.buffer.pop(); // A comma may precede the line feed.
        }
        self.rows += 1;
        if self.buffer.len() >= BUFFER { self.flush() } else { Ok(()) }
    }

    /// Records that all rows up to `token` are written.
    pub(super) fn reach(&mut self, token: i64) -> Result<(), CopyError> {
        if self.is_compressed {
            self.flush()?;
        }
        let bytes = self.bytes + self.buffer.len() as u64;
        self.mark = Checkpoint { token, bytes, rows: self.rows };
        if self.saved.0.elapsed() >= SAVE_EVERY { self.save() } else { Ok(()) }
    }

    /// Syncs the file and then saves the checkpoint.
    fn save(&mut self) -> Result<(), CopyError> {
        self.flush()?;
        if let Out::File { output, path, state: Some(state) } = &self.out {
            output.file.sync_data().map_err(of_file(path))?;
            state.save(self.mark)?;
        }
        self.saved = (now(), self.mark);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), CopyError> {
        if self.buffer.is_empty() { Ok(()) } else { self.write_buffer() }
    }

    fn write_buffer(&mut self) -> Result<(), CopyError> {
        match &mut self.out {
            Out::Standard => {
                let mut stdout = io::stdout().lock();
                if stdout.is_terminal() {
                    let text = String::from_utf8_lossy(&self.buffer).replace("\r\n", "\n");
                    let is_csv = self.format == FileFormat::Csv;
                    let text = if is_csv { harmless_lines(&text) } else { harmless_json(&text) };
                    self.buffer = text.into_owned().into_bytes();
                }
                let written = stdout.write_all(&self.buffer).and_then(|()| stdout.flush());
                written.map_err(CopyError::Output)?;
            }
            Out::File { output, path, .. } => {
                if self.is_compressed {
                    self.buffer = compressed(&self.buffer).map_err(of_file(path))?;
                }
                output.file.write_all(&self.buffer).map_err(of_file(path))?;
            }
            Out::Closed => {}
        }
        self.bytes += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Finishes the file and returns its row count.
    pub(super) fn finish(mut self) -> Result<u64, CopyError> {
        if self.is_array {
            self.buffer.extend_from_slice(b"\n]\n");
        }
        self.flush()?;
        if self.bytes == 0 {
            self.write_buffer()?; // Even an empty gzip file has one member.
        }
        let out = std::mem::replace(&mut self.out, Out::Closed);
        if let Out::File { output, path, state } = out {
            // The checkpoint must not outlive the partial file.
            state.as_deref().map_or(Ok(()), CopyState::remove)?;
            output.finish().map_err(of_file(&path))?;
            // The checkpoint of an interrupted import is about the previous content.
            if state.is_some() {
                CopyState::<Checkpoint>::beside(&path, String::new()).remove()?;
            }
        }
        Ok(self.rows)
    }
}

impl Drop for Dump {
    /// Tries to save a checkpoint, so that an unfinished export can be resumed. An export without
    /// saved rows leaves no file.
    fn drop(&mut self) {
        let Out::File { state: Some(_), .. } = &self.out else { return };
        if self.saved.1 != self.mark
            && let Err(error) = self.save()
        {
            note(&error.to_string());
        }
        let rows = self.saved.1.rows;
        if rows > 0 {
            note(&format!("stopped; the same COPY WITH RESUME = true continues after row {rows}"));
        } else if let Out::File { output, path, state: Some(state) } =
            std::mem::replace(&mut self.out, Out::Closed)
            && let Err(error) =
                state.remove().and_then(|()| output.discard().map_err(of_file(&path)))
        {
            note(&error.to_string());
        }
    }
}

/// Returns one gzip member.
fn compressed(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes)?;
    encoder.finish()
}
