//! The watermark file, which detects a truncated WAL or manifest.
//!
//! A truncated WAL looks like a torn tail, which any crash may leave. A truncated manifest looks
//! like an older one, and RocksDB would delete the files that only the lost part lists. RocksDB
//! also treats a record whose length exceeds the file as the end of the file, so one flipped bit
//! has the same effect.
//!
//! After each fsync, the engine therefore records the durable sequence number and the manifest's
//! length and checksum. If the manifest has grown, it is synced first. The watermark is overwritten
//! in place without an fsync. An update survives a process crash immediately, and a power cut after
//! some seconds.
//!
//! Invariant: the watermark is never ahead of the durable data. So a WAL or manifest that is behind
//! the watermark has lost data.
//!
//! ```text
//! "SWM3", sequence u64, manifest (number u64, length u64, crc32 u32), crc32 u32 of the above
//! sequence u64::MAX: damaged    u64::MAX - 1: salvaged
//! ```

use std::cmp::Ordering;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use bytes::{Buf as _, BufMut as _};

use super::directory::{read_small, replace};
use super::engine::{EngineError, Recovery};
use super::legacy;

const NAME: &str = "WATERMARK";
const MAGIC: &[u8; 4] = b"SWM3";
const NOTE_BYTES: usize = 4 + 8 + 8 + 8 + 4 + 4;
const CONDEMNED: u64 = u64::MAX;
/// Marks the WAL of a store that was salvaged from a damaged one.
const SALVAGED: u64 = u64::MAX - 1;

/// The size of each read of the manifest.
const CHUNK: usize = 4096;

/// Records how far the WAL was synced.
#[derive(Debug)]
pub(super) struct Watermark {
    directory: PathBuf,
    file: File,
    synced: u64,
    manifest: ManifestMark,
    /// The manifest that RocksDB currently appends to.
    watched: Option<File>,
}

/// Identifies a manifest and a prefix of its content. All zeros if no manifest is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct ManifestMark {
    number: u64,
    len: u64,
    /// The CRC-32 of the first `len` bytes.
    checksum: u32,
}

impl Watermark {
    /// Reads the watermark in `directory`. `is_new` means that there is no WAL yet. An existing WAL
    /// without a readable watermark is marked as damaged.
    pub(super) fn open(directory: &Path, is_new: bool) -> Result<Self, EngineError> {
        let found = read_small(&directory.join(NAME))?;
        let (synced, manifest) = match found.as_deref().map(decode_any) {
            Some(Some(note)) => note,
            None if is_new => (0, ManifestMark::default()),
            None | Some(None) => (CONDEMNED, ManifestMark::default()),
        };
        // Rewrite the file even if it is unchanged: it must be complete and durable before the WAL
        // is written.
        replace(directory, NAME, &encode(synced, manifest))?;
        let file = OpenOptions::new()
            .write(true)
            .open(directory.join(NAME))
            .map_err(|error| EngineError::io(&error, "open the watermark"))?;
        Ok(Self { directory: directory.to_owned(), file, synced, manifest, watched: None })
    }

    /// Rejects a manifest that is older than the recorded one, or that does not start with the
    /// recorded content.
    pub(super) fn check_manifest(&self, directory: &Path) -> Result<(), EngineError> {
        let Some((file, number)) = current_manifest(directory)? else { return Ok(()) };
        let noted = self.manifest;
        let is_whole = match number.cmp(&noted.number) {
            Ordering::Less => false,
            Ordering::Equal => {
                let start = ManifestMark { number, ..ManifestMark::default() };
                start.grown(&file, noted.len)? == noted
            }
            Ordering::Greater => true,
        };
        if !is_whole {
            let reason = "the manifest was truncated or altered since the last sync".to_owned();
            return Err(EngineError::Corrupt { reason });
        }
        Ok(())
    }

    /// Starts tracking the current manifest.
    pub(super) fn watch_manifest(&mut self, directory: &Path) -> Result<(), EngineError> {
        if let Some((file, number)) = current_manifest(directory)? {
            self.watched = Some(file);
            self.manifest = ManifestMark { number, ..ManifestMark::default() };
            self.note_manifest()?;
            self.write()?;
        }
        Ok(())
    }

    fn note_manifest(&mut self) -> Result<(), EngineError> {
        let Some(manifest) = &self.watched else { return Ok(()) };
        let metadata = manifest.metadata().map_err(|error| manifest_failed(&error))?;
        // RocksDB deletes a manifest only after its successor and `CURRENT` are durable.
        if metadata.nlink() == 0
            && let Some((file, number)) = current_manifest(&self.directory)?
            && number > self.manifest.number
        {
            self.watched = Some(file);
            self.manifest = ManifestMark { number, ..ManifestMark::default() };
            return self.note_manifest();
        }
        let len = metadata.len();
        if len > self.manifest.len {
            // Sync first. Otherwise a power cut could lose the manifest's tail but keep the
            // watermark.
            manifest.sync_data().map_err(|error| EngineError::SyncFailed {
                reason: format!("sync of the manifest: {error}"),
            })?;
            self.manifest = self.manifest.grown(manifest, len)?;
        }
        Ok(())
    }

    /// Whether a WAL that ends at `sequence` lacks synced writes.
    pub(super) fn is_above(&self, sequence: u64) -> bool {
        self.synced > sequence
    }

    /// Returns the recovery state of a WAL that ends at `sequence`.
    pub(super) fn judge(&self, sequence: u64) -> Recovery {
        match self.synced {
            SALVAGED => Recovery::Salvaged,
            _ if self.is_above(sequence) => Recovery::Damaged,
            _ => Recovery::Whole,
        }
    }

    /// Records that the WAL is synced up to `sequence`, and the manifest's current state. A WAL
    /// that is marked as damaged stays marked.
    pub(super) fn raise(&mut self, sequence: u64) -> Result<(), EngineError> {
        let before = (self.synced, self.manifest);
        self.note_manifest()?;
        self.synced = self.synced.max(sequence);
        if (self.synced, self.manifest) == before { Ok(()) } else { self.write() }
    }

    /// Durably marks the WAL as damaged, until [`Watermark::settle`] is called.
    pub(super) fn mark_damaged(&mut self) -> Result<(), EngineError> {
        self.synced = CONDEMNED;
        self.write()?;
        self.sync()
    }

    /// Durably marks the store as salvaged, until [`Watermark::settle`] is called.
    pub(super) fn mark_salvaged(&mut self) -> Result<(), EngineError> {
        self.synced = SALVAGED;
        self.write()?;
        self.sync()
    }

    /// Clears these marks and resets the watermark to `sequence`.
    pub(super) fn settle(&mut self, sequence: u64) -> Result<(), EngineError> {
        self.synced = sequence;
        self.write()?;
        self.sync()
    }

    fn write(&self) -> Result<(), EngineError> {
        self.file
            .write_all_at(&encode(self.synced, self.manifest), 0)
            .map_err(|error| EngineError::io(&error, "write the watermark"))
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.file.sync_data().map_err(|error| EngineError::SyncFailed {
            reason: format!("sync of the watermark: {error}"),
        })
    }
}

impl ManifestMark {
    /// Extends the mark to the first `len` bytes of the manifest, or to the end of `file` if that
    /// is shorter.
    fn grown(mut self, file: &File, len: u64) -> Result<Self, EngineError> {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.checksum);
        let mut chunk = [0; CHUNK];
        while self.len < len {
            let wanted = usize::try_from(len - self.len).map_or(CHUNK, |rest| rest.min(CHUNK));
            let read = file
                .read_at(&mut chunk[..wanted], self.len)
                .map_err(|error| manifest_failed(&error))?;
            if read == 0 {
                break;
            }
            hasher.update(&chunk[..read]);
            self.len += read as u64;
        }
        Ok(Self { checksum: hasher.finalize(), ..self })
    }
}

fn manifest_failed(error: &std::io::Error) -> EngineError {
    EngineError::io(error, "read the manifest")
}

/// Opens the current manifest and returns its number. Returns `None` if there is none yet, or if
/// `CURRENT` does not name a readable one.
fn current_manifest(directory: &Path) -> Result<Option<(File, u64)>, EngineError> {
    let Some(current) = read_small(&directory.join("CURRENT"))? else { return Ok(None) };
    let name = std::str::from_utf8(&current).unwrap_or_default().trim_end();
    let number = name.strip_prefix("MANIFEST-").and_then(|number| number.parse().ok());
    let (Some(number), Ok(file)) = (number, File::open(directory.join(name))) else {
        return Ok(None); // RocksDB reports the problem when it opens the database.
    };
    Ok(Some((file, number)))
}

fn encode(synced: u64, manifest: ManifestMark) -> Vec<u8> {
    let mut note = Vec::with_capacity(NOTE_BYTES);
    note.put_slice(MAGIC);
    note.put_u64(synced);
    note.put_u64(manifest.number);
    note.put_u64(manifest.len);
    note.put_u32(manifest.checksum);
    repair::seal(&mut note);
    note
}

fn decode_any(note: &[u8]) -> Option<(u64, ManifestMark)> {
    decode(note).or_else(|| Some((legacy::watermark_sequence(note)?, ManifestMark::default())))
}

fn decode(note: &[u8]) -> Option<(u64, ManifestMark)> {
    let body = repair::unseal(note).ok()?;
    let (magic, mut numbers) = body.split_first_chunk::<4>()?;
    let synced = numbers.try_get_u64().ok()?;
    let number = numbers.try_get_u64().ok()?;
    let len = numbers.try_get_u64().ok()?;
    let manifest = ManifestMark { number, len, checksum: numbers.try_get_u32().ok()? };
    (magic == MAGIC && numbers.is_empty()).then_some((synced, manifest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watermark_format_is_stable() {
        let old = [0x53, 0x57, 0x4d, 0x31, 0, 0, 0, 0, 0, 0, 1, 2, 0xc4, 0xae, 0x8e, 0xd8];
        assert_eq!(decode_any(&old), Some((0x102, ManifestMark::default())));
        let manifest = ManifestMark { number: 0x304, len: 0x506, checksum: 0x708 };
        let note = encode(0x102, manifest);
        let numbers = b"\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\x03\x04\0\0\0\0\0\0\x05\x06\0\0\x07\x08";
        assert_eq!(note[..32], [MAGIC.as_slice(), numbers].concat());
        assert_eq!(decode(&note), Some((0x102, manifest)));
    }

    #[test]
    fn truncated_or_older_manifest_is_rejected() {
        let home = tempfile::tempdir().unwrap();
        let write = |name: &str, content: &str| std::fs::write(home.path().join(name), content);
        let mut note = Watermark::open(home.path(), true).unwrap();
        write("CURRENT", "MANIFEST-000007\n").unwrap();
        write("MANIFEST-000007", "some records").unwrap();
        note.watch_manifest(home.path()).unwrap();
        let check = || {
            // Opening the watermark replaces its file, so the first instance must not be used
            // again.
            let note = Watermark::open(home.path(), false).unwrap();
            note.check_manifest(home.path())
        };
        let raise = |to: u64| {
            let mut note = Watermark::open(home.path(), false).unwrap();
            note.watch_manifest(home.path()).unwrap();
            note.raise(to).unwrap();
        };
        assert_eq!(check(), Ok(()));
        write("MANIFEST-000007", "some records and more").unwrap();
        assert_eq!(check(), Ok(()), "nothing was synced since");
        raise(1);
        assert_eq!(check(), Ok(()));
        write("MANIFEST-000007", "some records").unwrap();
        assert!(check().is_err(), "it was longer when the log was synced");
        write("CURRENT", "MANIFEST-000006\n").unwrap();
        write("MANIFEST-000006", "an older one, and a longer one").unwrap();
        assert!(check().is_err());
        write("CURRENT", "MANIFEST-000008\n").unwrap();
        write("MANIFEST-000008", "").unwrap();
        assert_eq!(check(), Ok(()), "a newer one");
    }

    #[test]
    fn unreadable_watermark_marks_the_wal_as_damaged() {
        let home = tempfile::tempdir().unwrap();
        Watermark::open(home.path(), true).unwrap().raise(7).unwrap();
        let good = std::fs::read(home.path().join(NAME)).unwrap();
        for index in 0..good.len() {
            let mut bad = good.clone();
            bad[index] ^= 1;
            std::fs::write(home.path().join(NAME), bad).unwrap();
            assert!(Watermark::open(home.path(), false).unwrap().is_above(u64::MAX - 1));
        }
        std::fs::remove_file(home.path().join(NAME)).unwrap();
        assert!(Watermark::open(home.path(), false).unwrap().is_above(7));
    }

    #[test]
    fn salvaged_mark_persists_until_it_is_settled() {
        let home = tempfile::tempdir().unwrap();
        Watermark::open(home.path(), true).unwrap().mark_salvaged().unwrap();
        let mut note = Watermark::open(home.path(), false).unwrap();
        note.raise(12).unwrap();
        assert_eq!(note.judge(12), Recovery::Salvaged);
        note.settle(12).unwrap();
        assert_eq!((note.judge(12), note.judge(11)), (Recovery::Whole, Recovery::Damaged));
    }

    #[test]
    fn damaged_mark_persists_until_it_is_settled() {
        let home = tempfile::tempdir().unwrap();
        let mut note = Watermark::open(home.path(), true).unwrap();
        note.mark_damaged().unwrap();
        note.raise(12).unwrap();
        let mut note = Watermark::open(home.path(), false).unwrap();
        assert!(note.is_above(12));
        note.settle(3).unwrap();
        let note = Watermark::open(home.path(), false).unwrap();
        assert!(note.is_above(2) && !note.is_above(3));
    }
}
