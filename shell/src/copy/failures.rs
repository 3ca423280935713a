//! The error file: rows that were not imported, each with its reason.
//!
//! The file is created when the first row fails. It has the format of the input file, so that
//! importing it retries those rows. Only its owner may read it, because the input may be private.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::iter;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use super::CopyError;
use super::error::of_file;
use super::options::Options;
use super::record::Layout;
use crate::common::file_name::{directory_of, with_suffix};
use crate::common::output_file::regular_target;
use crate::common::table::Table;

/// How much of a reason is shown on screen. The error file has the full text.
const REASON_CHARS_MAX: usize = 200;

/// The error file of one COPY.
#[derive(Debug)]
pub(super) struct Failures {
    path: PathBuf,
    file: Option<File>,
    bytes: u64,
    /// Why the first row of this run failed.
    first: Option<String>,
}

impl Failures {
    /// Starts with no failed rows.
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, file: None, bytes: 0, first: None }
    }

    /// Reopens an error file, truncating it to the checkpointed length.
    pub(super) fn resume(path: PathBuf, bytes: u64) -> Result<Self, CopyError> {
        if bytes == 0 {
            return Ok(Self::new(path));
        }
        let open = || {
            let mut file = OpenOptions::new().write(true).open(&path)?;
            file.set_len(bytes)?;
            file.seek(SeekFrom::End(0))?;
            Ok(file)
        };
        let file = open().map_err(of_file(&path))?;
        Ok(Self { path, file: Some(file), bytes, first: None })
    }

    /// Returns the file's length in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the reason for the first failure in this run, truncated for display.
    pub(super) fn first(&self) -> Option<String> {
        self.first.clone()
    }

    /// The name of the file.
    pub(super) fn shown(&self) -> String {
        self.path.display().to_string()
    }

    /// Appends a failed row.
    pub(super) fn put(
        &mut self,
        layout: &Layout,
        text: &[u8],
        reason: &str,
    ) -> Result<(), CopyError> {
        let mut out = Vec::new();
        let shortened = || reason.chars().take(REASON_CHARS_MAX).collect();
        self.first.get_or_insert_with(shortened);
        if self.file.is_none() {
            let refusal =
                |error| CopyError::NoErrorFile { reason: shortened(), file: self.shown(), error };
            self.file = Some(self.create().map_err(refusal)?);
            layout.put_error_header(&mut out);
        }
        layout.put_refused(text, reason, &mut out);
        self.bytes += out.len() as u64;
        let file = self.file.as_mut().expect("it was created above");
        file.write_all(&out).map_err(of_file(&self.path))
    }

    /// Creates the file. An error file from an earlier COPY is first renamed to an unused name.
    fn create(&self) -> io::Result<File> {
        if regular_target(&self.path)?.is_none() {
            return File::options().append(true).open(&self.path);
        }
        if self.path.symlink_metadata().is_ok() {
            let ends = iter::once(String::new()).chain((2..).map(|number: u32| number.to_string()));
            let mut names = ends.map(|end| with_suffix(&self.path, &format!(".old{end}")));
            let old = names.find(|name| !name.exists()).expect("there are more numbers than files");
            fs::rename(&self.path, old)?;
        }
        let file = File::options().write(true).create_new(true).mode(0o600).open(&self.path)?;
        // In a container, root may write to the directory of a user, who must be able to read the
        // file. Other users cannot give a file away, and keep it.
        let directory = directory_of(&self.path).metadata()?;
        _ = fchown(&file, Some(directory.uid()), Some(directory.gid()));
        Ok(file)
    }

    /// Syncs the file to disk.
    pub(super) fn sync(&self) -> Result<(), CopyError> {
        let regular = self.file.as_ref().filter(|it| it.metadata().is_ok_and(|it| it.is_file()));
        regular.map_or(Ok(()), File::sync_data).map_err(of_file(&self.path))
    }
}

/// Returns the value of ERRFILE, or its default.
pub(super) fn wanted(options: &Options, table: &Table) -> PathBuf {
    let default =
        || with_suffix(format!("import_{}_{}", table.keyspace, table.name).as_ref(), ".err");
    options.error_file.clone().unwrap_or_else(default)
}

/// Chooses the name of the error file. It is `wanted`, unless that is the input file, as happens
/// when an error file is imported.
pub(super) fn name(wanted: PathBuf, copied: Option<&Path>) -> PathBuf {
    let whole = |path: &Path| path.canonicalize().ok();
    let is_copied = copied.and_then(whole).is_some_and(|copied| whole(&wanted) == Some(copied));
    if is_copied { with_suffix(&wanted, ".again") } else { wanted }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::table::example;
    use crate::copy::form::Direction;

    fn layout() -> Layout {
        Layout::new(&Options::new(Direction::From, None, vec![]).unwrap(), example::table().columns)
    }

    fn read(path: &Path) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn failed_rows_are_written_under_a_header_and_an_older_file_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("e");
        fs::write(&path, "older").unwrap();
        let mut failures = Failures::new(path.clone());
        assert_eq!(read(&path), "older");
        failures.put(&layout(), b"1,x\n", "why").unwrap();
        let whole = failures.bytes();
        failures.put(&layout(), b"2,y", "so").unwrap();
        assert_eq!(read(&path), "a,b,V w,error()\n1,x,why\n2,y,so\n");
        assert_eq!(read(&directory.path().join("e.old")), "older");
        let mut failures = Failures::resume(path.clone(), whole).unwrap();
        failures.put(&layout(), b"3,z", "so").unwrap();
        assert_eq!(read(&path), "a,b,V w,error()\n1,x,why\n3,z,so\n");
        for _ in 0..2 {
            Failures::new(path.clone()).put(&layout(), b"4,z", "so").unwrap();
        }
        assert_eq!(read(&directory.path().join("e.old")), "older");
        assert!(read(&directory.path().join("e.old2")).contains("3,z"));
        assert!(read(&directory.path().join("e.old3")).contains("4,z"));
    }

    #[test]
    fn an_error_file_is_private_and_belongs_to_the_owner_of_its_directory() {
        let directory = tempfile::tempdir().unwrap();
        // Only root can give the directory to another user.
        _ = std::os::unix::fs::chown(directory.path(), Some(1_234), Some(1_235));
        let path = directory.path().join("e");
        fs::write(&path, "older").unwrap();
        Failures::new(path.clone()).put(&layout(), b"1,x\n", "why").unwrap();
        let [file, owner] = [&*path, directory.path()].map(|it| it.metadata().unwrap());
        assert_eq!(
            (file.mode() & 0o777, file.uid(), file.gid()),
            (0o600, owner.uid(), owner.gid())
        );
    }

    #[test]
    fn the_input_file_cannot_be_the_error_file() {
        let directory = tempfile::tempdir().unwrap();
        let [one, two] = ["one", "two"].map(|file| directory.path().join(file));
        assert_eq!(name(one.clone(), Some(&one)), one); // The file does not exist yet.
        fs::write(&one, "").unwrap();
        let other_way = directory.path().join(".").join("one");
        assert_eq!(name(one.clone(), Some(&other_way)), directory.path().join("one.again"));
        assert_eq!(name(two.clone(), Some(&one)), two);
        assert_eq!(name(one.clone(), None), one);
    }
}
