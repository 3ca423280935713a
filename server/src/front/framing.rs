//! Writes a connection's output: plain frames in protocol v4, frames wrapped in segments in v5.
//!
//! ```text
//! replies ──> `out` ── seal ──> one segment ──> the socket
//! ```
//!
//! Replies that are waiting together share one segment.
//!
//! Invariant: bytes stay in `out` until their segment is fully written. In both versions, the
//! length of `out` is therefore the amount that the client has yet to receive.

use std::io;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use wire::{Compression, SegmentWriter};

/// The buffer of a larger segment is freed instead of reused.
const KEPT_BYTES_MAX: usize = 4 << 10;

/// Wraps a connection's output in segments.
#[derive(Debug)]
pub(super) struct SegmentedOutput {
    writer: SegmentWriter,
    /// How many bytes are still sent unwrapped: the reply to STARTUP and any replies before it.
    unsealed: usize,
    /// The unwritten rest of the current segment.
    segment: BytesMut,
    /// How many bytes of `out` the current segment contains.
    covered: usize,
}

impl SegmentedOutput {
    /// Creates a writer that wraps everything after the first `unsealed` bytes.
    pub(super) fn after(unsealed: usize, compression: Option<Compression>) -> Self {
        let writer = SegmentWriter::new(compression);
        Self { writer, unsealed, segment: BytesMut::new(), covered: 0 }
    }

    async fn write(
        &mut self,
        to: &mut (impl AsyncWrite + Unpin),
        out: &mut BytesMut,
    ) -> io::Result<usize> {
        if self.unsealed > 0 {
            let written = to.write(&out[..self.unsealed]).await?;
            self.unsealed -= written;
            out.advance(written);
            return Ok(written);
        }
        if self.segment.is_empty() {
            self.covered = self.writer.seal(out, &mut self.segment);
        }
        let written = to.write_buf(&mut self.segment).await?;
        if self.segment.is_empty() {
            out.advance(self.covered);
            if self.covered > KEPT_BYTES_MAX {
                self.segment = BytesMut::new();
            }
        }
        Ok(written)
    }
}

/// Writes a part of `out`, in segments if `sealed` is set. `out` must not be empty. This is
/// cancel-safe.
pub(super) async fn write_some(
    to: &mut (impl AsyncWrite + Unpin),
    sealed: &mut Option<Box<SegmentedOutput>>,
    out: &mut BytesMut,
) -> io::Result<usize> {
    match sealed {
        None => to.write_buf(out).await,
        Some(sealed) => sealed.write(to, out).await,
    }
}
