//! Follows the boundaries of the TLS records that a client sends (RFC 8446, section 5.1).
//!
//! The TLS library returns nothing of an incomplete record, so the layers above it cannot see
//! that one has begun.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use crate::network::{Reader, SocketInput};

/// A record's header has a type, a version, and the length of the body in its last two bytes.
const HEADER_BYTES: usize = 5;

/// Passes records through, and tells [`SocketInput`] whether a read ends inside one.
pub(super) struct RecordReader {
    reader: Reader,
    input: SocketInput,
    /// The received part of an incomplete header.
    header: Vec<u8>,
    /// The missing bytes of the current body.
    body_left: usize,
}

impl RecordReader {
    /// `reader` must be at the start of a record.
    pub(super) fn new(reader: Reader, input: SocketInput) -> Self {
        Self { reader, input, header: Vec::new(), body_left: 0 }
    }

    fn follow(&mut self, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.body_left > 0 {
                let skipped = self.body_left.min(bytes.len());
                (self.body_left, bytes) = (self.body_left - skipped, &bytes[skipped..]);
                continue;
            }
            self.header.push(*first);
            bytes = rest;
            if let Ok([.., high, low]) = <[u8; HEADER_BYTES]>::try_from(&self.header[..]) {
                self.body_left = u16::from_be_bytes([high, low]).into();
                self.header.clear();
            }
        }
    }
}

impl AsyncRead for RecordReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.reader).poll_read(cx, buffer))?;
        self.follow(&buffer.filled()[before..]);
        self.input.set_within_record(self.body_left > 0 || !self.header.is_empty());
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn only_a_read_that_ends_inside_a_record_requests_an_acknowledgement() {
        let mut sent = Vec::new();
        let mut ends = Vec::new();
        for len in [3_u16, 0, 300, 1] {
            sent.extend([23, 3, 3].into_iter().chain(len.to_be_bytes()));
            sent.extend(vec![7; len.into()]);
            ends.push(sent.len());
        }
        for step in 1..=sent.len() {
            let input = SocketInput::default();
            let mut end = 0;
            let socket = Box::new(io::Cursor::new(sent.clone()));
            let mut reader = RecordReader::new(socket, input.clone());
            for piece in sent.chunks(step) {
                let mut received = vec![0; piece.len()];
                end += reader.read_exact(&mut received).await.unwrap();
                assert_eq!(received, piece);
                assert_eq!(input.take_ack(), !ends.contains(&end), "at {end}, in steps of {step}");
                assert_eq!(input.has_unread(), !ends.contains(&end));
            }
        }
    }
}
