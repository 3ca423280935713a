//! The receiving end of an internode connection that duplicates and reorders messages.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use harness::reorder::FrameShuffler;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::TracedReader;

/// Maximum delay of a held message if no other message follows it.
const HELD_MAX: Duration = Duration::from_millis(400);

/// Size of the read buffer.
const READ_BYTES: usize = 8 << 10;

/// A reader that yields whole frames, some of them duplicated or out of order.
pub(super) struct MeddlingReader {
    inner: TracedReader,
    shuffler: FrameShuffler,
    /// Bytes that are released but not yet read.
    ready: Vec<u8>,
    /// Timer that releases the held frames if no other frame arrives.
    release_at: Option<Pin<Box<Sleep>>>,
    /// Whether the connection has begun with TLS, whose bytes are no frames and pass unchanged.
    is_tls: Option<bool>,
}

impl MeddlingReader {
    pub(super) fn new(inner: TracedReader) -> Self {
        let (shuffler, ready) = (FrameShuffler::default(), Vec::new());
        Self { inner, shuffler, ready, release_at: None, is_tls: None }
    }

    /// Reads until bytes are ready. Returns `false` at the end of the stream.
    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut bytes = [MaybeUninit::uninit(); READ_BYTES];
        while self.ready.is_empty() {
            let mut buffer = ReadBuf::uninit(&mut bytes);
            match Pin::new(&mut self.inner).poll_read(context, &mut buffer)? {
                Poll::Ready(()) if buffer.filled().is_empty() => return Poll::Ready(Ok(false)),
                Poll::Ready(()) => self.take_in(buffer.filled()),
                Poll::Pending => {
                    let Some(release_at) = &mut self.release_at else { return Poll::Pending };
                    ready!(release_at.as_mut().poll(context));
                    self.release_at = None;
                    self.ready = self.shuffler.release();
                }
            }
        }
        Poll::Ready(Ok(true))
    }

    fn take_in(&mut self, bytes: &[u8]) {
        if *self.is_tls.get_or_insert(bytes[0] == security::TLS_FIRST_BYTE) {
            self.ready = bytes.to_vec();
            return;
        }
        let end = &self.inner.end;
        let (from, to) = (end.remote, end.local);
        self.ready = self.shuffler.pass(bytes, || end.fabric.meddling(from, to));
        if !self.shuffler.is_holding() {
            self.release_at = None;
        } else if self.release_at.is_none() {
            self.release_at = Some(Box::pin(sleep(HELD_MAX)));
        }
    }
}

impl AsyncRead for MeddlingReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if ready!(self.poll_ready(context))? {
            let count = buffer.remaining().min(self.ready.len());
            buffer.put_slice(&self.ready[..count]);
            self.ready.drain(..count);
        }
        Poll::Ready(Ok(()))
    }
}
