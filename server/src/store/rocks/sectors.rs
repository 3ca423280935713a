//! Turns bad sectors into wrong bytes, which the recovery and the salvage know how to handle.
//!
//! A running node only repeats a failed read, without a pause because a request may be waiting. If
//! that fails too, it records the error and restarts. The start then replaces the file by a copy in
//! which the unreadable blocks are `0xFF`. A failed read can take seconds, and the salvage would
//! read a bad sector hundreds of times.
//!
//! Invariant: a block is given up only if its read fails before and after a pause, and if the disk
//! syncs a new file in between. Otherwise the disk may be unreachable, and no file changes.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use rustix::io::Errno;

use super::leave_out::{is_table, list};
use crate::store::directory::{create_private, read_small, replace, sync_directory};
use crate::store::engine::EngineError;
use crate::store::{identity, os_cache, salvage};

/// How Linux reports a bad sector. With `O_DIRECT` it passes on medium and integrity errors.
const ERRORS: [Errno; 3] = [Errno::IO, Errno::NODATA, Errno::ILSEQ];

/// The file with the read error for which the node has restarted.
const NOTE: &str = "READ_ERROR";

/// The directory that keeps the originals of replaced files.
pub(in crate::store) const ORIGINALS: &str = "unreadable";

/// How long a read must fail before a start searches for bad sectors, and how much longer before a
/// block is given up.
const SEARCH_PAUSE: Duration = Duration::from_secs(2);
const DAMAGE_PAUSE: Duration = Duration::from_secs(5);

const BLOCK_BYTES: u64 = os_cache::BLOCK_BYTES as u64;

/// The size of a read, unless it fails.
const CHUNK_BYTES: u64 = 1 << 20;

/// Returns the file and the bytes that an error message reports as unreadable.
pub(super) fn failed_read(rows: &Path, message: &str) -> Option<(PathBuf, Range<u64>)> {
    // RocksDB passes on only the text of an error number.
    let is_named = |errno: &Errno| {
        errno.to_string().split(" (").next().is_some_and(|text| message.contains(text))
    };
    let (operation, rest) = message.split_once(&format!("{}/", rows.display()))?;
    let file = rows.join(rest.split(':').next()?);
    let number = |label| operation.split_once(label)?.1.split([' ', ':']).next()?.parse().ok();
    let bytes = match number("pread offset ").zip(number(" len ")) {
        Some((offset, len)) => offset..u64::saturating_add(offset, len),
        None if operation.contains("read") => 0..u64::MAX,
        None => return None,
    };
    ERRORS.iter().any(is_named).then_some((file, bytes))
}

/// Repeats the failed read of an error message. It uses the page cache, as RocksDB does, where a
/// bad sector also fails the reads of its neighbors.
pub(super) fn fails_now(rows: &Path, message: &str) -> bool {
    let Some((path, bytes)) = failed_read(rows, message) else { return false };
    // The scrub finds bad sectors beneath cached pages.
    os_cache::evict(&path);
    let read = || {
        let mut file = File::open(&path)?;
        file.seek(SeekFrom::Start(bytes.start))?;
        io::copy(&mut file.take(bytes.end - bytes.start), &mut io::sink())
    };
    read().is_err_and(|error| is_of_sector(&error))
}

/// Repeats the failed read of an error message, at once and after a pause.
pub(in crate::store) fn fails_again(rows: &Path, message: &str) -> bool {
    if !fails_now(rows, message) {
        return false;
    }
    sleep(SEARCH_PAUSE);
    fails_now(rows, message)
}

/// Makes the next start repeat the failed read of an error message.
pub(super) fn note_read_error(rows: &Path, message: &str) -> Result<(), EngineError> {
    replace(rows, NOTE, message.as_bytes())
}

/// Whether the read for which the node has restarted still fails. The note is then used up.
pub(in crate::store) fn confirm_read_error(rows: &Path) -> Result<bool, EngineError> {
    let Some(message) = read_small(&rows.join(NOTE))? else { return Ok(false) };
    // A note that stays only causes one more read.
    _ = fs::remove_file(rows.join(NOTE));
    Ok(fails_again(rows, &String::from_utf8_lossy(&message)))
}

/// Replaces each file that has bad sectors: among the SSTables, or else among all other files.
/// The replacement of an SSTable marks the store as damaged.
///
/// # Errors
/// The disk fails as a whole, or has no space for a copy.
pub(in crate::store) fn replace_unreadable(rows: &Path, tables: bool) -> Result<(), EngineError> {
    // If the directory cannot be listed, opening the database reports that.
    let mut files = list(rows).unwrap_or_default();
    files.push(rows.with_file_name(identity::NAME));
    files.retain(|file| is_table(file) == tables && file.is_file());
    let found = find_gaps(&files).or_else(|_| {
        sleep(DAMAGE_PAUSE);
        find_gaps(&files)
    })?;
    if !found.is_empty() {
        sleep(DAMAGE_PAUSE);
    }
    found.iter().try_for_each(|(file, gaps)| {
        let copy = file.with_file_name("readable.new");
        replace_file(rows, file, gaps, &copy).inspect_err(|_| _ = fs::remove_file(&copy))
    })
}

/// The unreadable parts of a file.
type Gaps = Vec<Range<u64>>;

/// Returns the files that have gaps. One bad sector can cover a small file, but not two.
fn find_gaps(files: &[PathBuf]) -> Result<Vec<(&Path, Gaps)>, EngineError> {
    let mut found = Vec::new();
    let mut lost_files = 0;
    for file in files {
        // Any other error is not damage. It is reported if the store needs that file.
        let gaps = copy_blocks(file, &mut io::sink()).unwrap_or_default();
        if gaps.is_empty() {
            continue;
        }
        let lost_bytes: u64 = gaps.iter().map(|gap| gap.end - gap.start).sum();
        lost_files +=
            usize::from(file.metadata().is_ok_and(|metadata| metadata.len() == lost_bytes));
        if lost_files > 1 {
            let doing = format!("no part of several files can be read, such as {}", file.display());
            return Err(EngineError::io(&Errno::IO.into(), &doing));
        }
        found.push((file.as_path(), gaps));
    }
    Ok(found)
}

/// Replaces `file` by `copy`, unless its `known` gaps have become readable.
fn replace_file(rows: &Path, file: &Path, known: &Gaps, copy: &Path) -> Result<(), EngineError> {
    let failed = |error| EngineError::io(&error, &format!("copy {}", file.display()));
    let target = File::create(copy).map_err(failed)?;
    target.sync_all().map_err(failed)?;
    let gaps = copy_blocks(file, &mut BufWriter::new(&target)).map_err(failed)?;
    if gaps.is_empty() {
        return fs::remove_file(copy).map_err(failed);
    }
    // A gap may shrink. If one is new or has grown, the disk may be failing as a whole.
    let was_bad =
        |gap: &Range<u64>| known.iter().any(|old| old.start <= gap.start && gap.end <= old.end);
    if !gaps.iter().all(was_bad) {
        return Err(failed(Errno::IO.into()));
    }
    target.sync_all().map_err(failed)?;
    let originals = rows.join(ORIGINALS);
    let original = originals.join(file.file_name().unwrap_or_default());
    create_private(&originals).map_err(failed)?;
    match fs::hard_link(file, &original).map_err(|error| (Errno::from_io_error(&error), error)) {
        // An earlier original stays. A file system without hard links keeps only the copy.
        Ok(()) | Err((Some(Errno::EXIST | Errno::PERM | Errno::NOTSUP), _)) => {}
        Err((_, error)) => return Err(failed(error)),
    }
    sync_directory(&originals)?;
    if is_table(file) {
        salvage::mark_damaged(rows, &format!("{} has bad sectors", file.display()))?;
    }
    tracing::error!(
        file = %file.display(), bytes = ?gaps, kept = %original.display(),
        "a file is damaged by bad sectors: continuing with a copy of its readable blocks"
    );
    fs::rename(copy, file).map_err(failed)?;
    sync_directory(file.parent().unwrap_or(rows))
}

fn is_of_sector(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| ERRORS.contains(&errno))
}

/// Copies a file, with `0xFF` for its gaps. Zeros would pass for the WAL's padding.
fn copy_blocks(path: &Path, target: &mut impl Write) -> io::Result<Gaps> {
    let file = File::open(path)?;
    let end = file.metadata()?.len();
    let clamp =
        |offset: u64, len: u64| usize::try_from(len.min(end - offset)).expect("it is small");
    let read_cached = |offset: u64, len: u64| {
        let mut part = vec![0; clamp(offset, len)];
        match file.read_exact_at(&mut part, offset) {
            Err(error) if is_of_sector(&error) => Ok(None),
            outcome => outcome.map(|()| Some(part)),
        }
    };
    // Linux fails a whole folio of the page cache, which can have megabytes. The cache is the
    // fallback, because it may still hold a bad block, and not every file system has direct reads.
    let read_block = |offset: u64| match os_cache::read_direct(path, offset) {
        Ok(block) if block.len() == clamp(offset, BLOCK_BYTES) => Ok(Some(block)),
        _ => read_cached(offset, BLOCK_BYTES),
    };
    let mut gaps = Gaps::new();
    let mut offset = 0;
    let mut blockwise_until = 0;
    while offset < end {
        let is_chunk = offset >= blockwise_until;
        let part = if is_chunk { read_cached(offset, CHUNK_BYTES) } else { read_block(offset) };
        match part? {
            Some(part) => {
                target.write_all(&part)?;
                offset += part.len() as u64;
            }
            None if is_chunk => blockwise_until = offset + CHUNK_BYTES,
            None => {
                let gap_end = end_of_gap(offset..end, |at| Ok(read_block(at)?.is_some()))?;
                io::copy(&mut io::repeat(u8::MAX).take(gap_end - offset), target)?;
                gaps.push(offset..gap_end);
                offset = gap_end;
            }
        }
    }
    target.flush().map(|()| gaps)
}

/// Returns the end of the gap with which `rest` begins. The steps double until a block is readable,
/// so that a large gap costs few failed reads. The search then walks back to the last bad block.
fn end_of_gap(rest: Range<u64>, is_readable: impl Fn(u64) -> io::Result<bool>) -> io::Result<u64> {
    let mut bad = rest.start;
    let mut step = BLOCK_BYTES;
    while bad + step < rest.end && !is_readable(bad + step)? {
        bad += step;
        step *= 2;
    }
    let mut good = (bad + step).min(rest.end.next_multiple_of(BLOCK_BYTES));
    while good - BLOCK_BYTES > bad && is_readable(good - BLOCK_BYTES)? {
        good -= BLOCK_BYTES;
    }
    Ok(good.min(rest.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_ends_with_its_last_bad_block() {
        let file_bytes = 40 * BLOCK_BYTES + 7;
        for bad_blocks in 1..=40 {
            let bad = BLOCK_BYTES..(1 + bad_blocks) * BLOCK_BYTES;
            let found = end_of_gap(bad.start..file_bytes, |at| Ok(!bad.contains(&at)));
            assert_eq!(found.unwrap(), bad.end.min(file_bytes));
        }
    }
}
