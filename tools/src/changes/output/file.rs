//! `--output`: appends lines to a file.
//!
//! Invariant: only an incomplete last line is ever removed, and only if it lies beyond the size
//! that the position file records. That line is written again.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use shell::common::screen::warn;

use super::Output;

/// A file that this process has locked.
pub(in crate::changes) struct FileOutput {
    path: PathBuf,
    file: BufWriter<File>,
    size_bytes: u64,
}

impl FileOutput {
    /// Opens a file that had `stored_bytes` at the stored position.
    pub(in crate::changes) fn open(path: &Path, stored_bytes: Option<u64>) -> io::Result<Self> {
        if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut file = File::options().read(true).append(true).create(true).open(path)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another command is writing it"),
            TryLockError::Error(error) => error,
        })?;
        if let Some(directory) = path.canonicalize()?.parent() {
            File::open(directory)?.sync_all()?;
        }
        let found = file.metadata()?.len();
        match stored_bytes {
            Some(stored) if stored <= found && is_line_start(&file, stored)? => {
                file.set_len(end_of_lines(&file, stored)?)?;
            }
            Some(stored) => warn(&format!(
                "{} no longer has the {stored} bytes of earlier runs, which are not written again",
                path.display()
            )),
            None => {}
        }
        if !is_line_start(&file, file.metadata()?.len())? {
            warn("the output file ends with an incomplete line, which readers must skip");
            file.write_all(b"\n")?;
        }
        let size_bytes = file.metadata()?.len();
        Ok(Self { path: path.to_owned(), file: BufWriter::new(file), size_bytes })
    }
}

impl Output for FileOutput {
    fn write(&mut self, lines: &str) -> io::Result<()> {
        self.size_bytes += lines.len() as u64;
        self.file.write_all(lines.as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }

    fn commit(&mut self) -> io::Result<()> {
        self.flush()?;
        self.file.get_ref().sync_data()?;
        let expected = (self.file.get_ref().metadata()?.ino(), self.size_bytes);
        if fs::metadata(&self.path).is_ok_and(|found| (found.ino(), found.len()) == expected) {
            Ok(())
        } else {
            Err(io::Error::other("another program has moved, removed or changed it"))
        }
    }

    fn size_bytes(&self) -> Option<u64> {
        Some(self.size_bytes)
    }
}

fn is_line_start(file: &File, offset: u64) -> io::Result<bool> {
    let mut before = *b"\n";
    if offset > 0 {
        file.read_exact_at(&mut before, offset - 1)?;
    }
    Ok(before == *b"\n")
}

/// Returns the end of the last complete line from `offset` on.
fn end_of_lines(mut file: &File, mut offset: u64) -> io::Result<u64> {
    file.seek(SeekFrom::Start(offset))?;
    let (mut reader, mut line) = (BufReader::new(file), Vec::new());
    while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
        offset += line.len() as u64;
        line.clear();
    }
    Ok(offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cut_line_of_an_earlier_run_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lines");
        for (stored, cut) in [(Some(2), ""), (None, "c\n"), (Some(9), "c\n"), (Some(1), "c\n")] {
            fs::write(&path, "a\nb\nc").unwrap();
            let mut output = FileOutput::open(&path, stored).unwrap();
            output.write("d\n").unwrap();
            output.commit().unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), format!("a\nb\n{cut}d\n"));
        }
    }

    #[test]
    fn a_file_that_others_use_or_change_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lines");
        for is_removed in [true, false] {
            let mut output = FileOutput::open(&path, None).unwrap();
            assert!(FileOutput::open(&path, None).is_err());
            output.write("a\n").unwrap();
            output.flush().unwrap();
            if is_removed { fs::remove_file(&path) } else { fs::write(&path, "") }.unwrap();
            assert!(output.commit().is_err());
        }
    }
}
