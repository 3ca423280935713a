//! Reads standard input on a separate thread, because it may block while the user types.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::sync::mpsc;

use super::CHUNK;
use super::source::decompressed;

/// How many chunks may be queued.
const CHUNKS_MAX: usize = 16;
/// How often the thread checks whether it should exit.
const LOOK_EVERY: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// Standard input, read by a thread that exits when this value is dropped.
#[derive(Debug)]
pub(super) struct Standard {
    chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    is_over: Arc<AtomicBool>,
}

impl Standard {
    pub(super) fn start() -> io::Result<Self> {
        let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
        let is_over = Arc::new(AtomicBool::new(false));
        let stdin = Polled { is_over: Arc::clone(&is_over) };
        let read = move || {
            if let Err(error) = forward(stdin, &sender) {
                let _ = sender.blocking_send(Err(error)); // The COPY may be over.
            }
        };
        thread::Builder::new().name("copy-stdin".to_owned()).spawn(read)?;
        Ok(Self { chunks, is_over })
    }

    /// Appends the next chunk and returns its length, which is 0 at the end of the input.
    pub(super) async fn read(&mut self, to: &mut Vec<u8>) -> io::Result<usize> {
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

/// Sends chunks until the input ends or the COPY is over.
fn forward(stdin: Polled, sender: &mpsc::Sender<io::Result<Vec<u8>>>) -> io::Result<()> {
    let (mut content, _) = decompressed(stdin)?;
    let mut chunk = vec![0; CHUNK];
    loop {
        let len = content.read(&mut chunk)?;
        if len == 0 || sender.blocking_send(Ok(chunk[..len].to_vec())).is_err() {
            return Ok(());
        }
    }
}

/// Standard input, which ends once `is_over` is set.
///
/// It polls before reading, so that input that arrives after the COPY is left for the shell.
struct Polled {
    is_over: Arc<AtomicBool>,
}

impl Read for Polled {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let stdin = rustix::stdio::stdin();
        while !self.is_over.load(Ordering::Relaxed) {
            let mut ready = [PollFd::new(&stdin, PollFlags::IN)];
            if poll(&mut ready, Some(&LOOK_EVERY))? > 0 {
                return Ok(rustix::io::read(stdin, to)?);
            }
        }
        Ok(0)
    }
}
