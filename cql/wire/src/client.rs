//! Test helpers that play the client's side of a connection.

use bytes::{BufMut, BytesMut};
use tokio_util::codec::Decoder;

use crate::compress::Compression;
use crate::frame::{Frame, FrameCodec, FramingError};
use crate::request::{Request, RequestError};

/// The body size limit in tests.
pub(crate) const BODY_BYTES_MAX: usize = 1 << 20;

/// Parses hexadecimal bytes such as `04 00 00ff`.
pub(crate) fn hex(text: &str) -> Vec<u8> {
    hex::decode(text.split_whitespace().collect::<String>()).unwrap()
}

/// A request frame on stream 1 around `body`.
pub(crate) fn frame(opcode: u8, flags: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![4, flags, 0, 1, opcode];
    bytes.put_u32(u32::try_from(body.len()).unwrap());
    bytes.put_slice(body);
    bytes
}

/// A codec for a connection that has completed `STARTUP` and negotiated LZ4.
pub(crate) fn ready_codec() -> FrameCodec {
    let mut codec = FrameCodec::new(BODY_BYTES_MAX);
    codec.ready(Some(Compression::Lz4));
    codec
}

/// Decodes `bytes` on a ready connection. Returns all frames, and the framing error if any.
pub(crate) fn receive(bytes: &[u8]) -> (Vec<Frame>, Option<FramingError>) {
    let (mut codec, mut src) = (ready_codec(), BytesMut::from(bytes));
    let mut frames = Vec::new();
    loop {
        match codec.decode(&mut src) {
            Ok(Some(frame)) => frames.push(frame),
            Ok(None) => return (frames, None),
            Err(error) => return (frames, Some(error)),
        }
    }
}

/// Decodes `bytes`, which must contain exactly one frame.
pub(crate) fn receive_one(bytes: &[u8]) -> Frame {
    let (mut frames, error) = receive(bytes);
    assert_eq!(error, None);
    assert_eq!(frames.len(), 1);
    frames.remove(0)
}

/// Decodes a request with this opcode and hexadecimal body.
pub(crate) fn request(opcode: u8, body: &str) -> Result<Request, RequestError> {
    receive_one(&frame(opcode, 0, &hex(body))).request
}
