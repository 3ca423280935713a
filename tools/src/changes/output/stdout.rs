//! Writes whole lines to standard output, and makes them durable on request.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shell::common::print::harmless_json;
use shell::common::screen::warn;

use super::Output;

/// A write to a pipe of up to this size is atomic, so a kill cannot cut such a line.
const ATOMIC_BYTES: usize = 4_096;

/// Standard output.
#[derive(Debug)]
pub(in crate::changes) struct StandardOutput {
    file: File,
    is_regular: bool,
    is_terminal: bool,
    buffer: Vec<u8>,
}

impl StandardOutput {
    /// Whether standard output is a pipe or a socket, whose reader cannot acknowledge lines.
    pub(in crate::changes) fn is_pipe() -> io::Result<bool> {
        let kind = File::from(io::stdout().as_fd().try_clone_to_owned()?).metadata()?.file_type();
        Ok(kind.is_fifo() || kind.is_socket())
    }

    /// If a file ends inside a line, ends that line, so that the next one stays readable.
    pub(in crate::changes) fn open() -> io::Result<Self> {
        let mut file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let metadata = file.metadata()?;
        let is_regular = metadata.is_file();
        if is_regular && last_byte(metadata.len()).is_some_and(|byte| byte != b'\n') {
            warn("the output file ends with an incomplete line, which readers must skip");
            file.write_all(b"\n")?;
        }
        let is_terminal = file.is_terminal();
        Ok(Self { file, is_regular, is_terminal, buffer: Vec::new() })
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        self.file.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}

impl Output for StandardOutput {
    fn write(&mut self, lines: &str) -> io::Result<()> {
        let lines = if self.is_terminal { harmless_json(lines) } else { lines.into() };
        if self.buffer.len() + lines.len() > ATOMIC_BYTES {
            self.write_buffer()?;
        }
        self.buffer.extend_from_slice(lines.as_bytes());
        Ok(())
    }

    /// Writes the buffered lines. Fails if the reader of a pipe has left, because it may not have
    /// read the earlier ones.
    fn flush(&mut self) -> io::Result<()> {
        self.write_buffer()?;
        let mut state = [PollFd::new(&self.file, PollFlags::empty())];
        rustix::io::retry_on_intr(|| poll(&mut state, Some(&Timespec::default())))?;
        let is_closed = state[0].revents().intersects(PollFlags::ERR | PollFlags::HUP);
        if is_closed { Err(ErrorKind::BrokenPipe.into()) } else { Ok(()) }
    }

    fn commit(&mut self) -> io::Result<()> {
        self.flush()?;
        if self.is_regular { self.file.sync_data() } else { Ok(()) }
    }
}

/// Returns the last byte of the output file, unless the file is empty or unreadable. The file is
/// opened again, because standard output is open only for writing.
fn last_byte(len: u64) -> Option<u8> {
    let (offset, mut byte) = (len.checked_sub(1)?, [0]);
    File::open("/dev/stdout").ok()?.read_exact_at(&mut byte, offset).ok()?;
    Some(byte[0])
}
