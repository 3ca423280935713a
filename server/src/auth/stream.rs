//! Adapters that make a TLS stream behave like any other [`Connection`].

use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use security::TLS_FIRST_BYTE;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};

use crate::network::{Connection, SocketInput};

/// Waits for the first byte of a connection, and returns whether it begins a TLS handshake. The
/// byte stays unread.
pub(super) async fn sniff(mut connection: Connection) -> io::Result<(Connection, bool)> {
    let first = connection.reader.read_u8().await?;
    let reader = Box::new(Cursor::new([first]).chain(connection.reader));
    Ok((Connection { reader, ..connection }, first == TLS_FIRST_BYTE))
}

/// Splits a TLS stream into the halves of a connection.
pub(super) fn split<S>(stream: S, peer: SocketAddr, input: SocketInput) -> Connection
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (reader, writer) = tokio::io::split(stream);
    Connection {
        reader: Box::new(reader),
        writer: Box::new(Flushing { writer, taken: None }),
        peer,
        input,
    }
}

/// A writer that reports bytes as written only once they are flushed.
///
/// rustls buffers what the socket does not take. Without a flush the last reply would stay there,
/// and backpressure would not see it. After `Pending`, the caller must offer the same bytes again,
/// and may add more.
struct Flushing<W> {
    writer: W,
    /// How many bytes the inner writer has taken but not flushed yet.
    taken: Option<usize>,
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Flushing<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let taken = match self.taken {
            Some(taken) => taken,
            None => ready!(Pin::new(&mut self.writer).poll_write(cx, bytes))?,
        };
        self.taken = Some(taken);
        let flushed = ready!(Pin::new(&mut self.writer).poll_flush(cx));
        self.taken = None;
        Poll::Ready(flushed.map(|()| taken))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncWriteExt as _, BufWriter, duplex};

    use super::*;

    #[tokio::test]
    async fn buffered_bytes_count_as_unwritten_and_are_sent_once() {
        let (near, mut far) = duplex(4);
        let mut writer = Flushing { writer: BufWriter::new(near), taken: None };
        assert!(writer.write(b"abcdef").now_or_never().is_none());
        let mut received = [0; 8];
        let (written, read) =
            tokio::join!(writer.write_all(b"abcdefgh"), far.read_exact(&mut received));
        written.and(read).unwrap();
        assert_eq!(&received, b"abcdefgh");
    }
}
