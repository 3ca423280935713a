//! Undo files: a header, and then one JSON line for each row that a statement is about to write.
//!
//! Invariants:
//!
//! - A row's line is on the disk before its write is sent.
//! - A line is *pending* while its write may have been applied and has not been undone. Its flag is
//!   cleared in place, which needs no space and is atomic.
//! - A shell holds the lock of a file while it writes or undoes it.

use std::cell::{Cell, OnceCell};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::iter;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{self, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use chrono::DateTime;
use serde::{Deserialize, Serialize};
use sql::{Literal, Name, Qualified};
use uuid::Uuid;

use super::{BulkError, refuse};
use crate::common::clock::{wall_time, wall_us};
use crate::common::print::harmless_lines;
use crate::common::screen::note;
use crate::common::table::Table;

/// How long a file is kept after its last change.
const KEEP: Duration = Duration::from_hours(24);

const SUFFIX: &str = ".undo.jsonl";
const FORMAT: u32 = 1;

/// How a line begins. The last byte is its flag.
const PENDING: &[u8] = br#"{"pending":1"#;
const SETTLED: &[u8] = br#"{"pending":0"#;

/// How much of the statement the header has, and of the table's name the file's name.
const STATEMENT_CHARS_MAX: usize = 1_000;
const NAME_CHARS_MAX: usize = 64;

/// No header and no row has a longer line.
const HEADER_BYTES_MAX: u64 = 64 << 10;
const LINE_BYTES_MAX: u64 = 1 << 30;

/// The first line of a file.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    undo_format: u32,
    /// It is only for people who look for a file.
    statement: String,
    keyspace: String,
    table: String,
    id: Uuid,
    truncations: u32,
}

/// Saves the old rows of one statement. It prints the command that undoes them when it is dropped,
/// as Ctrl-C does too.
pub(crate) struct UndoLog<'a> {
    /// `None` if the shell has no history file.
    directory: Option<&'a Path>,
    statement: &'a str,
    file: OnceCell<LogFile>,
}

/// The file that a statement writes.
pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    len: Cell<u64>,
    pending: Cell<u64>,
}

/// The line of a row. Unless the row may have been written, dropping it clears the flag.
pub(super) struct Entry<'a> {
    file: &'a LogFile,
    offset: u64,
    pub(super) may_be_written: Cell<bool>,
}

/// A file that is being undone.
pub(crate) struct UndoFile {
    path: PathBuf,
    file: File,
    header: Header,
    header_len: u64,
}

/// A line that has not been undone.
pub(super) struct PendingLine {
    pub(super) number: u64,
    pub(super) text: Vec<u8>,
    offset: u64,
}

/// Deletes the files that no shell has changed for a day. After an error, a later call tries again.
pub(crate) fn remove_old_undo_files(directory: &Path) {
    let remove = |entry: &fs::DirEntry| -> io::Result<()> {
        let metadata = entry.metadata()?;
        let changed = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let is_own = metadata.is_file() && entry.file_name().to_string_lossy().ends_with(SUFFIX);
        if is_own && wall_time().saturating_sub(changed) > KEEP {
            let file = File::open(entry.path())?;
            file.try_lock()?;
            fs::remove_file(entry.path())?;
        }
        Ok(())
    };
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let _ = remove(&entry);
    }
}

impl<'a> UndoLog<'a> {
    pub(crate) fn new(directory: Option<&'a Path>, statement: &'a str) -> Self {
        Self { directory, statement, file: OnceCell::new() }
    }

    /// Creates the file, or returns why that is impossible.
    pub(super) fn begin(&self, table: &Table) -> Result<&LogFile, String> {
        let directory = self.directory.ok_or("the shell has no history file")?;
        remove_old_undo_files(directory);
        let file = LogFile::create(directory, table, self.statement);
        let file = file.map_err(|error| format!("{}: {error}", directory.display()))?;
        Ok(self.file.get_or_init(|| file))
    }
}

impl LogFile {
    /// Appends these lines, and syncs them.
    pub(super) fn append(&self, lines: &[String]) -> io::Result<Vec<Entry<'_>>> {
        let mut offset = self.len.get();
        self.write(lines)?;
        self.pending.set(self.pending.get() + lines.len() as u64);
        let mut entries = Vec::new();
        for line in lines {
            entries.push(Entry { file: self, offset, may_be_written: Cell::new(false) });
            offset += line.len() as u64 + 1;
        }
        Ok(entries)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn create(directory: &Path, table: &Table, statement: &str) -> io::Result<Self> {
        let directory = path::absolute(directory)?;
        if directory.to_str().is_none_or(|text| text.contains(char::is_control)) {
            return Err(io::Error::other("its name cannot be typed in a command"));
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let time = DateTime::from_timestamp_micros(wall_us()).unwrap_or_default();
        let is_plain = |char: &char| char.is_ascii_alphanumeric() || matches!(char, '_' | '.');
        let name: String = table.shown().chars().filter(is_plain).take(NAME_CHARS_MAX).collect();
        let prefix = format!("{}-{name}-", time.format("%Y%m%d-%H%M%S"));
        // It gets a unique name, and only its owner can read it.
        let file = tempfile::Builder::new().prefix(&prefix).suffix(SUFFIX).tempfile_in(&directory);
        let (file, path) = file?.keep()?;
        let log = Self { path, file, len: Cell::new(0), pending: Cell::new(0) };
        log.file.try_lock()?;
        let header = Header {
            undo_format: FORMAT,
            statement: statement.chars().take(STATEMENT_CHARS_MAX).collect(),
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            id: table.id,
            truncations: table.truncations,
        };
        log.write(&[serde_json::to_string(&header)?])?;
        for parent in directory.ancestors().take(2) {
            File::open(parent)?.sync_all()?;
        }
        Ok(log)
    }

    fn write(&self, lines: &[String]) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let text = lines.join("\n") + "\n";
        let start = self.len.get();
        let end = start + text.len() as u64;
        // A node may have its store on this disk. Some file systems report no size.
        let disk = rustix::fs::fstatvfs(&self.file)?;
        let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
        if disk.f_blocks > 0 && end > free_bytes.saturating_sub(end - start) {
            return Err(io::Error::other("the file would take over half of the free space"));
        }
        let written = self.file.write_all_at(text.as_bytes(), start);
        if let Err(error) = written.and_then(|()| self.file.sync_data()) {
            // Whole lines among them would be pending, although their rows are not written.
            let _ = self.file.set_len(start);
            return Err(error);
        }
        self.len.set(end);
        Ok(())
    }
}

impl Drop for LogFile {
    fn drop(&mut self) {
        if self.pending.get() == 0 {
            // Otherwise it is deleted after a day.
            let _ = fs::remove_file(&self.path);
            return;
        }
        let name = Literal::Text(self.path.display().to_string());
        note(&format!("to undo this within a day: UNDO {name}"));
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        if !self.may_be_written.get() && settle(&self.file.file, self.offset).is_ok() {
            self.file.pending.set(self.file.pending.get() - 1);
        }
    }
}

impl UndoFile {
    /// Opens and locks a file, and reads its header.
    pub(crate) fn open(path: &Path) -> Result<Self, BulkError> {
        let name = path.to_string_lossy();
        let name = harmless_lines(&name);
        let file = File::options().read(true).write(true).open(path).or_else(|error| {
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            let why = "; the shell deletes an undo file after its undo, or after a day";
            refuse(format!("{name}: {error}{}", if is_missing { why } else { "" }))
        })?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                return refuse(format!("another shell is writing or undoing {name}"));
            }
            locked => locked.map_err(io::Error::from)?,
        }
        let mut line = Vec::new();
        if file.metadata()?.is_file() {
            BufReader::new((&file).take(HEADER_BYTES_MAX)).read_until(b'\n', &mut line)?;
        }
        match serde_json::from_slice::<Header>(&line) {
            Ok(header) if header.undo_format == FORMAT => {
                Ok(Self { path: path.to_owned(), file, header, header_len: line.len() as u64 })
            }
            _ => refuse(format!("{name} is not an undo file of this version of the shell")),
        }
    }

    /// Returns the table that the statement has changed.
    pub(crate) fn table(&self) -> Qualified {
        let keyspace = Some(Name::new(&self.header.keyspace));
        Qualified { keyspace, name: Name::new(&self.header.table) }
    }

    /// Whether this is still that table, and has not been truncated.
    pub(super) fn is_of(&self, table: &Table) -> bool {
        (table.id, table.truncations) == (self.header.id, self.header.truncations)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the pending lines from the beginning. A crash can leave the last one incomplete, and
    /// its row was not written then.
    pub(super) fn pending(&self) -> io::Result<impl Iterator<Item = io::Result<PendingLine>>> {
        let mut reader = BufReader::new(&self.file);
        let mut end = reader.seek(SeekFrom::Start(self.header_len))?;
        let mut number = 1;
        let mut next = move || -> io::Result<Option<PendingLine>> {
            loop {
                let mut text = Vec::new();
                let len = reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut text)? as u64;
                let offset = end;
                end += len;
                number += 1;
                if !text.ends_with(b"\n") && len < LINE_BYTES_MAX {
                    return Ok(None);
                } else if text.starts_with(PENDING) {
                    return Ok(Some(PendingLine { number, text, offset }));
                } else if !text.starts_with(SETTLED) {
                    return Err(io::Error::other(format!("line {number} is damaged")));
                }
            }
        };
        Ok(iter::from_fn(move || next().transpose()))
    }

    /// Records that a line is undone.
    pub(super) fn settle(&self, line: &PendingLine) -> io::Result<()> {
        settle(&self.file, line.offset)
    }
}

/// Clears the flag of the line that begins at an offset.
fn settle(file: &File, offset: u64) -> io::Result<()> {
    file.write_all_at(b"0", offset + PENDING.len() as u64 - 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::table::example;

    fn lines(count: usize) -> Vec<String> {
        (0..count).map(|row| format!(r#"{{"pending":1,"row":{row}}}"#)).collect()
    }

    /// Saves three rows, of which the first and the last are written.
    fn save(log: &UndoLog<'_>) -> PathBuf {
        let file = log.begin(&example::table()).unwrap();
        for entry in file.append(&lines(3)).unwrap().iter().step_by(2) {
            entry.may_be_written.set(true);
        }
        file.path.clone()
    }

    #[test]
    fn only_whole_lines_of_rows_that_may_be_written_are_pending() {
        let directory = tempfile::tempdir().unwrap();
        let log = UndoLog::new(Some(directory.path()), "DELETE");
        let path = save(&log);
        let refusal = UndoFile::open(&path).err().unwrap().to_string();
        assert!(refusal.starts_with("another shell"), "{refusal}");
        drop(log);
        fs::write(&path, fs::read_to_string(&path).unwrap() + r#"{"pending":1,"ro"#).unwrap();
        let file = UndoFile::open(&path).unwrap();
        let pending = || file.pending().unwrap().map(Result::unwrap);
        assert_eq!(pending().map(|line| line.number).collect::<Vec<_>>(), [2, 4]);
        file.settle(&pending().next().unwrap()).unwrap();
        assert_eq!(pending().map(|line| line.number).collect::<Vec<_>>(), [4]);
    }

    #[test]
    fn only_undo_files_that_are_old_and_unused_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let log = || UndoLog::new(Some(directory.path()), "DELETE");
        let running = log();
        let other = directory.path().join("other.jsonl");
        fs::write(&other, "").unwrap();
        let paths = [save(&log()), save(&log()), save(&running), other];
        for (path, age_h) in paths.iter().zip([25, 23, 25, 25]) {
            let changed = UNIX_EPOCH + wall_time() - Duration::from_hours(age_h);
            File::open(path).unwrap().set_modified(changed).unwrap();
        }
        remove_old_undo_files(directory.path());
        assert_eq!(paths.map(|path| path.exists()), [false, true, true, true]);
    }
}
