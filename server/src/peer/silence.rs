//! Detects connections that are open but no longer carry responses.
//!
//! ```text
//! write ── 3 checks without input ──> send a ping ── 7 more without input ──> close
//! ```
//!
//! The connection may be half-open, or the network may be dropping all packets. Any received byte
//! resets the count. A peer that is only slow to execute a request still responds to the ping.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::network::Reader;

/// The link sends a ping after this many checks without input.
const LOOKS_TO_ASK: u32 = 3;

/// The link closes the connection after this many checks without input. Counting checks instead of
/// time keeps a pause of the local process from causing a timeout.
const LOOKS_TO_GIVE_UP: u32 = 10;

/// Tracks whether a connection receives anything after it has been written to.
pub(super) struct Keepalive {
    /// The number of completed reads.
    heard: Arc<AtomicU64>,
    /// The number of completed writes.
    written: AtomicU64,
    /// Notified when the link should send a ping.
    pub(super) ping_due: Notify,
}

impl Keepalive {
    pub(super) fn new(heard: Arc<AtomicU64>) -> Self {
        Self { heard, written: AtomicU64::new(0), ping_due: Notify::new() }
    }

    /// Records a write.
    pub(super) fn note_written(&self) {
        self.written.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns when input is overdue and a ping has got no response either. Input is expected while
    /// a caller is waiting, and after any write.
    pub(super) async fn wait_for_timeout(
        &self,
        check_interval: Duration,
        is_awaited: impl Fn() -> bool,
    ) {
        let now = || (self.heard.load(Ordering::Relaxed), self.written.load(Ordering::Relaxed));
        let ((mut heard, _), mut written, mut looks) = (now(), 0, 0);
        while looks < LOOKS_TO_GIVE_UP {
            sleep(check_interval).await;
            let (heard_now, written_now) = now();
            // Gossip has no responses, so only a ping shows that it arrives.
            let is_due = written_now != written || is_awaited();
            if heard_now != heard || !is_due {
                (heard, written, looks) = (heard_now, written_now, 0);
                continue;
            }
            looks += 1;
            if looks == LOOKS_TO_ASK {
                self.ping_due.notify_one();
            }
        }
    }
}

/// A reader that counts its completed reads.
pub(super) struct CountingReader {
    pub(super) reader: Reader,
    pub(super) heard: Arc<AtomicU64>,
}

impl AsyncRead for CountingReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let read = Pin::new(&mut self.reader).poll_read(cx, buf);
        if read.is_ready() {
            self.heard.fetch_add(1, Ordering::Relaxed);
        }
        read
    }
}
