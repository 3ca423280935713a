//! Writes the parts of all nodes to standard output as one tar archive.
//!
//! The nodes offer their files under a lease. This command reads them in chunks through one node,
//! renews the lease meanwhile, and releases it at the end.
//!
//! Invariant: the archive gets its end marker only if it is complete.

use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Cursor, IsTerminal as _, Read, Write};
use std::mem::ManuallyDrop;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use api::{Export, ExportedPart, FilesRequest};
use serde_json::{Value, json};
use shell::Exit;
use shell::common::clock;
use shell::common::screen::note;
use tar::{Builder, EntryType, Header};

use super::super::http::{AdminError, Answer, Connection, retry};
use super::super::outcome::report_failure;
use super::super::{AdminArgs, ended, warn};
use super::LIMIT;

/// How often the lease is renewed. It lasts one minute.
const RENEW_EVERY: Duration = Duration::from_secs(10);

/// How long the output may accept nothing. Meanwhile, the nodes keep obsolete files for the export.
const STALL_MAX: Duration = Duration::from_hours(1);

/// How long a node may be unreachable before the command gives up.
const PATIENCE: Duration = Duration::from_secs(20);

/// The size of the output buffer.
const BUFFER_BYTES: usize = 1 << 20;

/// Reads one file of a part, chunk by chunk.
struct RemoteFile<'a> {
    connection: &'a Connection,
    /// The request for a chunk, without its offset.
    request: Value,
    bytes: u64,
    /// The end of `chunk` within the file.
    offset: u64,
    chunk: Cursor<Vec<u8>>,
}

/// An output that sets a flag whenever it has accepted bytes.
struct WatchedOutput {
    file: File,
    has_moved: Arc<AtomicBool>,
}

/// Exports an existing backup, or a new one if the request names no directory.
pub(super) fn export(admin: &AdminArgs, request: &FilesRequest) -> Exit {
    if io::stdout().is_terminal() {
        note("the backup is a tar archive: redirect standard output to a file or a program");
        return Exit::Usage;
    }
    let answer = Answer::post_within(admin, "/api/backup/export", request, LIMIT);
    let (export, raw): (Export, _) = match answer.and_then(Answer::read_as) {
        Ok(read) => read,
        Err(error) => return ended(Err(error)),
    };
    warn(&export.warnings);
    let export = Arc::new(export);
    let Err(error) = write_to_stdout(&export, admin) else {
        report_success(&export, admin);
        let files = export.parts.iter().flat_map(|part| &part.files);
        let (nodes, bytes) = (export.parts.len(), files.map(|(_, bytes)| bytes).sum::<u64>());
        let summary = format!("wrote {bytes} bytes from {nodes} node(s)");
        note(if admin.json { raw.trim_end() } else { &summary });
        return Exit::Done;
    };
    note(&format!("the archive is incomplete: {error}"));
    if request.folder.is_none() && !request.this_node {
        report_failure(admin, &error);
    }
    error.downcast::<AdminError>().map_or(Exit::Failed, |error| error.exit())
}

/// Runs `work` on its own thread, because the output may block, and calls `renew` at each `interval`.
/// Fails if the output accepts nothing for `stall_max`. That thread then ends with the process.
fn write_watched(
    file: File,
    work: impl FnOnce(WatchedOutput) -> io::Result<()> + Send + 'static,
    mut renew: impl FnMut(),
    interval: Duration,
    stall_max: Duration,
) -> io::Result<()> {
    let has_moved = Arc::new(AtomicBool::new(false));
    let output = WatchedOutput { file, has_moved: Arc::clone(&has_moved) };
    let (done, outcome) = mpsc::channel();
    thread::Builder::new().spawn(move || drop(done.send(work(output))))?;
    let mut moved_at = clock::now();
    loop {
        match outcome.recv_timeout(interval) {
            Ok(outcome) => return outcome,
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the writer panicked"));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        if has_moved.swap(false, Ordering::Relaxed) {
            moved_at = clock::now();
        } else if moved_at.elapsed() >= stall_max {
            let minutes = stall_max.as_secs() / 60;
            let why = format!("standard output has accepted nothing for {minutes} minutes");
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        renew();
    }
}

/// When the first node took its snapshot.
pub(super) fn taken_us(export: &Export) -> i64 {
    export.parts.iter().map(|part| part.taken_us).min().unwrap_or(0)
}

/// The number of members at the time of the backup.
pub(super) fn member_count(export: &Export) -> usize {
    export.parts.iter().map(|part| part.members.len()).max().unwrap_or(0)
}

/// The body of the requests that concern the leases.
fn lease(export: &Export) -> Value {
    let hosts: Vec<_> = export.parts.iter().map(|part| &part.node.host).collect();
    json!({ "export": export.export, "hosts": hosts })
}

/// Ends the leases. If this fails, they expire.
pub(super) fn release(export: &Export, admin: &AdminArgs) {
    let _ = Answer::post(admin, "/api/backup/export/release", &lease(export));
}

/// Reports a backup of all members for the nodes' metrics.
pub(super) fn report_success(export: &Export, admin: &AdminArgs) {
    if export.parts.len() >= member_count(export) {
        let success = json!({ "taken_us": taken_us(export) });
        let _ = Answer::post(admin, "/api/backup/export/succeeded", &success);
    }
}

/// Writes the archive, and holds the lease meanwhile.
fn write_to_stdout(export: &Arc<Export>, admin: &AdminArgs) -> io::Result<()> {
    let lease = &lease(export);
    // A lease that is lost fails the next read.
    let renew = || drop(Answer::post(admin, "/api/backup/export/renew", lease));
    let shared = Arc::clone(export);
    let reader = admin.clone();
    let work = move |output| write_synced(&shared, &reader, output);
    let stdout = io::stdout().as_fd().try_clone_to_owned();
    let outcome =
        stdout.and_then(|it| write_watched(it.into(), work, renew, RENEW_EVERY, STALL_MAX));
    release(export, admin);
    outcome
}

/// Closes an archive to other users. Its group keeps any access that the operator has arranged.
fn make_private(file: &File) -> io::Result<()> {
    let found = file.metadata()?;
    let is_open = found.mode() & 0o006 != 0;
    if !(found.is_file() && is_open) {
        return Ok(());
    }
    // The shell has just created or truncated the file.
    let age = found.created().ok().and_then(|at| found.modified().ok()?.duration_since(at).ok());
    let has_existed = age.is_some_and(|age| age.as_secs() > 0);
    let is_shared = has_existed || found.gid() != rustix::process::getegid().as_raw();
    let allowed = if is_shared { 0o770 } else { 0o700 };
    file.set_permissions(Permissions::from_mode(found.mode() & allowed))
}

fn write_synced(export: &Export, admin: &AdminArgs, output: WatchedOutput) -> io::Result<()> {
    if let Err(error) = make_private(&output.file) {
        warn(&[format!("cannot make the archive private: {error}")]);
    }
    let mut buffered = BufWriter::with_capacity(BUFFER_BYTES, output);
    write_archive(export, &Connection::new(admin).map_err(io::Error::other)?, &mut buffered)?;
    buffered.flush()?;
    let file = &buffered.get_ref().file;
    if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) }
}

fn write_archive(
    export: &Export,
    connection: &Connection,
    output: &mut dyn Write,
) -> io::Result<()> {
    // A builder writes the end marker when it is dropped, even after an error.
    let mut archive = ManuallyDrop::new(Builder::new(output));
    for part in &export.parts {
        let mut directory = header(part, EntryType::Directory, 0o700, 0);
        archive.append_data(&mut directory, &part.name, io::empty())?;
        for (file, (name, bytes)) in part.files.iter().enumerate() {
            let request = json!({ "export": export.export, "host": part.node.host, "file": file });
            let (bytes, chunk) = (*bytes, Cursor::default());
            let content = RemoteFile { connection, request, bytes, offset: 0, chunk };
            let mut header = header(part, EntryType::Regular, 0o600, bytes);
            archive.append_data(&mut header, format!("{}/{name}", part.name), content)?;
        }
    }
    archive.finish()
}

impl Write for WatchedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.has_moved.store(true, Ordering::Relaxed);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn header(part: &ExportedPart, kind: EntryType, mode: u32, bytes: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(bytes);
    header.set_mtime(u64::try_from(part.taken_us / 1_000_000).unwrap_or(0));
    header
}

impl Read for RemoteFile<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 && self.offset < self.bytes {
            self.request["offset"] = self.offset.into();
            let fetch = || self.connection.post("/api/backup/export/read", &self.request);
            let chunk = retry(PATIENCE, fetch).map_err(io::Error::other)?;
            self.offset += chunk.len() as u64;
            if chunk.is_empty() || self.offset > self.bytes {
                return Err(io::Error::other("a node sent a file of the wrong size"));
            }
            self.chunk = Cursor::new(chunk);
        }
        self.chunk.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn writing_stops_only_when_the_reader_takes_nothing() {
        let (mut reader, writer) = io::pipe().unwrap();
        let endless =
            |mut output: WatchedOutput| io::copy(&mut io::repeat(0), &mut output).map(drop);
        let (interval, stall_max) = (Duration::from_millis(10), Duration::from_millis(500));
        // The reader is slow for longer than the limit, and then hangs.
        let mut reads_left = 60;
        let read = || {
            if reads_left > 0 {
                reads_left -= 1;
                reader.read_exact(&mut [0; 8_192]).unwrap();
            }
        };
        let outcome =
            write_watched(OwnedFd::from(writer).into(), endless, read, interval, stall_max);
        assert_eq!((outcome.unwrap_err().kind(), reads_left), (io::ErrorKind::TimedOut, 0));
    }
}
