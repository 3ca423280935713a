//! Unpacks the tar archive of a backup.
//!
//! Invariant: only regular files of backup parts are written, only below the target directory, and
//! none twice. Memory use does not depend on the input. The content of the files is verified later,
//! like that of any backup.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write as _};
use std::path::{Component, Path, PathBuf};

use tar::{Archive, Entry, EntryType};

/// The limit on the headers of one entry. The `tar` crate reads long names into memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// The limit on the zeros that follow an archive's end marker.
const PADDING_BYTES_MAX: usize = 16 << 20;

/// The limit on the number of entries.
const ENTRIES_MAX: usize = 1_000_000;

/// Unpacking leaves this much space free, or a tenth of a smaller disk. A node may use that disk.
const RESERVE_BYTES_MAX: u64 = 1 << 30;

const BUFFER_BYTES: usize = 1 << 20;

/// The number of characters of an entry's name that an error shows.
const NAME_CHARS_MAX: usize = 200;

/// Why an archive cannot be unpacked.
#[derive(Debug, thiserror::Error)]
pub(super) enum ArchiveError {
    #[error("the archive is empty")]
    Empty,
    #[error("the archive is truncated {0}")]
    Truncated(Position),
    #[error(
        "the archive is damaged or is not an uncompressed tar archive: unreadable header {0} \
         ({why})", why = .1
    )]
    Header(Position, String),
    #[error("the entry {name:?} {why}")]
    Entry { name: String, why: &'static str },
    #[error("the archive has more than {ENTRIES_MAX} entries")]
    TooManyEntries,
    #[error(
        "the entry {name:?} has {bytes} bytes, but the work directory has room for only \
         {room_bytes}: use --work-dir to unpack it on another disk"
    )]
    NoRoom { name: String, bytes: u64, room_bytes: u64 },
    #[error("cannot unpack the entry {name:?}: {source}")]
    Unpack { name: String, source: io::Error },
    #[error("cannot read the archive: {0}")]
    Read(#[from] io::Error),
}

/// A place in an archive.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum Position {
    #[error("at its start")]
    Start,
    #[error("in the entry {0:?}")]
    In(String),
    #[error("after the entry {0:?}")]
    After(String),
}

/// Unpacks the parts in `input` into the existing directory `target`. The input may consist of
/// several archives, one after the other.
pub(super) fn unpack(input: impl Read, target: &Path) -> Result<(), ArchiveError> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    let mut unpacker = Unpacker { target, position: Position::Start, entries: 0 };
    while skip_padding(&mut input, &unpacker.position)? {
        unpacker.unpack_archive(&mut input)?;
    }
    if unpacker.entries == 0 { Err(ArchiveError::Empty) } else { Ok(()) }
}

struct Unpacker<'a> {
    target: &'a Path,
    position: Position,
    entries: usize,
}

/// Limits what the `tar` crate may read, and notices the end of the input.
struct Metered<'a, R> {
    input: R,
    allowed_bytes: &'a Cell<u64>,
    has_ended: &'a Cell<bool>,
}

impl Unpacker<'_> {
    /// Unpacks the entries up to the next end marker.
    fn unpack_archive(&mut self, input: impl Read) -> Result<(), ArchiveError> {
        let (allowed_bytes, has_ended) = (&Cell::new(0), &Cell::new(false));
        let mut archive = Archive::new(Metered { input, allowed_bytes, has_ended });
        let mut entries = archive.entries()?;
        loop {
            allowed_bytes.set(HEADER_BYTES_MAX);
            let entry = entries.next();
            // The crate does not report a missing end marker.
            if has_ended.get() {
                return Err(ArchiveError::Truncated(self.position.clone()));
            }
            let Some(entry) = entry else { return Ok(()) };
            let mut entry = entry.map_err(|error| {
                // The message may quote bytes of the input.
                let why = error.to_string().escape_debug().take(NAME_CHARS_MAX).collect();
                ArchiveError::Header(self.position.clone(), why)
            })?;
            self.entries += 1;
            if self.entries > ENTRIES_MAX {
                return Err(ArchiveError::TooManyEntries);
            }
            allowed_bytes.set(u64::MAX);
            self.unpack_entry(&mut entry)?;
        }
    }

    fn unpack_entry(&mut self, entry: &mut Entry<'_, impl Read>) -> Result<(), ArchiveError> {
        let path = entry.path()?.into_owned();
        let name: String = path.to_string_lossy().chars().take(NAME_CHARS_MAX).collect();
        self.position = Position::After(name.clone());
        let refused = |why| ArchiveError::Entry { name: name.clone(), why };
        let names = plain_names(&path).map_err(refused)?;
        match entry.header().entry_type() {
            EntryType::Regular => {}
            EntryType::Directory | EntryType::XGlobalHeader => return Ok(()),
            EntryType::Link | EntryType::Symlink => return Err(refused("is a link")),
            _ => return Err(refused("is not a regular file")),
        }
        let within = within_part(&names).ok_or_else(|| refused("is not a file of a backup"))?;
        let failed = |source| ArchiveError::Unpack { name: name.clone(), source };
        let (bytes, room_bytes) = (entry.size(), room_in(self.target).map_err(failed)?);
        if bytes > room_bytes {
            return Err(ArchiveError::NoRoom { name, bytes, room_bytes });
        }
        let mut file = match create(self.target, within) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                return Err(refused("is in the archive twice"));
            }
            file => BufWriter::with_capacity(BUFFER_BYTES, file.map_err(failed)?),
        };
        if io::copy(entry, &mut file).map_err(failed)? < bytes {
            return Err(ArchiveError::Truncated(Position::In(name)));
        }
        file.flush().map_err(failed)
    }
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        self.has_ended.set(read == 0 && !buffer.is_empty());
        let left = self.allowed_bytes.get().checked_sub(read as u64);
        self.allowed_bytes.set(left.ok_or_else(|| io::Error::other("it is too long"))?);
        Ok(read)
    }
}

/// Skips the zeros before an archive. Returns whether anything follows them.
fn skip_padding(input: &mut impl BufRead, position: &Position) -> Result<bool, ArchiveError> {
    let mut skipped = 0;
    while skipped <= PADDING_BYTES_MAX {
        let buffer = input.fill_buf()?;
        let zeros = buffer.iter().take_while(|byte| **byte == 0).count();
        if zeros == 0 {
            return Ok(!buffer.is_empty());
        }
        input.consume(zeros);
        skipped += zeros;
    }
    Err(ArchiveError::Header(position.clone(), "too many zeros".to_owned()))
}

/// Returns the components of a path that stays below its directory, or why it does not.
fn plain_names(path: &Path) -> Result<Vec<&OsStr>, &'static str> {
    let name = |component| match component {
        Component::Normal(name) => Some(Ok(name)),
        Component::CurDir => None,
        Component::ParentDir => Some(Err("has `..` in its path")),
        Component::RootDir | Component::Prefix(_) => Some(Err("has an absolute path")),
    };
    path.components().filter_map(name).collect()
}

/// Returns the end of a path that names a file of a part: `node-…/FILE` or `node-…/rows/FILE`. An
/// archive that `tar` has made of a backup directory has more directories before that.
fn within_part<'a>(names: &'a [&'a OsStr]) -> Option<&'a [&'a OsStr]> {
    let is_in_rows = names.iter().rev().nth(1).is_some_and(|folder| *folder == "rows");
    let within = &names[names.len().checked_sub(if is_in_rows { 3 } else { 2 })?..];
    within[0].to_str()?.starts_with("node-").then_some(within)
}

/// Creates a new file and the directories between `target` and it. `target` itself is never
/// created, so nothing is written once it has been removed.
fn create(target: &Path, names: &[&OsStr]) -> io::Result<File> {
    let mut path = PathBuf::from(target);
    for folder in &names[..names.len() - 1] {
        path.push(folder);
        if !path.is_dir() {
            fs::create_dir(&path)?;
        }
    }
    File::create_new(path.join(names[names.len() - 1]))
}

/// Returns the free space above the reserve.
fn room_in(folder: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(folder)?;
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|it| it.saturating_mul(disk.f_frsize));
    Ok(free.saturating_sub(RESERVE_BYTES_MAX.min(size / 10)))
}

#[cfg(test)]
mod tests {
    use tar::{Builder, Header};

    use super::*;

    /// A header with any name and size. The builder's own methods refuse bad names.
    fn header(name: &str, kind: EntryType, bytes: u64) -> Header {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(kind);
        header.set_size(bytes);
        header.set_cksum();
        header
    }

    fn archive(entries: &[(&str, EntryType)]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        for (name, kind) in entries {
            let content = if kind.is_file() { name.as_bytes() } else { b"" };
            builder.append(&header(name, *kind, content.len() as u64), content).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn refusal(input: impl Read) -> String {
        let home = tempfile::tempdir().unwrap();
        let target = home.path().join("target");
        fs::create_dir(&target).unwrap();
        let refusal = unpack(input, &target).unwrap_err().to_string();
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1, "a file is outside the target");
        refusal
    }

    #[test]
    fn the_parts_of_several_archives_are_unpacked_without_their_leading_directories() {
        let (first, second) = ("./monday/node-a/rows/7.sst", "node-b/MANIFEST");
        let input = [
            archive(&[("./monday/", EntryType::Directory), (first, EntryType::Regular)]),
            vec![0; 8192],
            archive(&[(second, EntryType::Regular)]),
        ];
        let home = tempfile::tempdir().unwrap();
        unpack(&input.concat()[..], home.path()).unwrap();
        for (path, content) in [("node-a/rows/7.sst", first), (second, second)] {
            assert_eq!(fs::read_to_string(home.path().join(path)).unwrap(), content);
        }
    }

    #[test]
    fn entries_that_are_not_files_of_a_part_are_refused_by_name() {
        for (name, kind, why) in [
            ("/node-a/MANIFEST", EntryType::Regular, "has an absolute path"),
            ("../node-a/MANIFEST", EntryType::Regular, "has `..` in its path"),
            ("node-a/../../up", EntryType::Directory, "has `..` in its path"),
            ("node-a/rows", EntryType::Symlink, "is a link"),
            ("node-a/metadata", EntryType::Link, "is a link"),
            ("node-a/metadata", EntryType::Fifo, "is not a regular file"),
            ("notes", EntryType::Regular, "is not a file of a backup"),
            ("node-a/a/b", EntryType::Regular, "is not a file of a backup"),
            ("node-a/MANIFEST", EntryType::Regular, "is in the archive twice"),
        ] {
            let input = archive(&[("node-a/MANIFEST", EntryType::Regular), (name, kind)]);
            assert_eq!(refusal(&input[..]), format!("the entry {name:?} {why}"));
        }
    }

    #[test]
    fn an_archive_that_ends_before_its_end_marker_is_truncated() {
        let whole =
            archive(&["node-a/metadata", "node-b/metadata"].map(|it| (it, EntryType::Regular)));
        for (len, position) in [
            (100, "at its start"),
            (520, "in the entry \"node-a/metadata\""),
            (600, "after the entry \"node-a/metadata\""),
            (1024, "after the entry \"node-a/metadata\""),
            (1100, "after the entry \"node-a/metadata\""),
            (2048, "after the entry \"node-b/metadata\""),
        ] {
            assert_eq!(refusal(&whole[..len]), format!("the archive is truncated {position}"));
        }
        assert_eq!(refusal(io::empty()), "the archive is empty");
    }

    #[test]
    fn damaged_and_endless_input_is_refused() {
        let mut damaged = archive(&[("node-a/metadata", EntryType::Regular)]);
        damaged[3] ^= 1;
        assert!(refusal(&damaged[..]).contains("checksum mismatch"));
        assert!(refusal(io::repeat(0)).contains("too many zeros"));
        assert!(refusal(io::repeat(0x1b)).chars().all(|it| !it.is_control()));
        let endless = |kind| {
            let header = header("node-a/metadata", kind, 1 << 60);
            refusal(header.as_bytes().chain(io::repeat(b'a')))
        };
        assert!(endless(EntryType::GNULongName).contains("it is too long"));
        assert!(endless(EntryType::XHeader).contains("it is too long"));
        assert!(endless(EntryType::Directory).contains("it is too long"));
        assert!(endless(EntryType::Regular).contains("use --work-dir"));
    }
}
