//! Encodes and decodes internode frames.
//!
//! ```text
//! [length u32][crc32 of length][crc32 u32][head length u32][head: postcard][body]      big endian
//! ```
//! `length` counts everything after itself, and `crc32` covers everything after itself. The length
//! has its own checksum, because a flipped bit in it could make the reader wait for bytes that
//! never come. The buffer grows as bytes arrive, and is never allocated from the declared length.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio_util::codec::Decoder;

use super::message::{Body, Head};

/// A received frame.
#[derive(Debug, Clone, PartialEq)]
pub struct Frame {
    /// The kind of message and its fields.
    pub head: Head,
    /// Keys and rows, as a slice of the receive buffer.
    pub body: Bytes,
}

/// Why a frame cannot be read. Any such error closes the connection.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum CodecError {
    /// The declared length exceeds the limit.
    #[error("frame of {len} bytes exceeds internode.frame_bytes_max ({max} bytes)")]
    TooLong { len: usize, max: usize },
    #[error("frame checksum mismatch")]
    Checksum,
    #[error("malformed frame head")]
    Malformed,
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl CodecError {
    /// Whether the error indicates corrupted bytes rather than an I/O failure.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::TooLong { .. } | Self::Checksum | Self::Malformed)
    }
}

const LENGTH: usize = 4;
const CHECKSUM: usize = 4;
const HEAD_LENGTH: usize = 4;

/// Reads frames of at most `bytes_max` bytes.
#[derive(Debug, Clone)]
pub(super) struct FrameDecoder {
    pub(super) bytes_max: usize,
}

impl Decoder for FrameDecoder {
    type Item = Frame;
    type Error = CodecError;

    fn decode(&mut self, bytes: &mut BytesMut) -> Result<Option<Frame>, CodecError> {
        if bytes.len() < LENGTH + CHECKSUM {
            return Ok(None);
        }
        let len = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize;
        if bytes[LENGTH..LENGTH + CHECKSUM] != length_checksum(&bytes[..LENGTH]) {
            return Err(CodecError::Checksum);
        }
        if len > self.bytes_max {
            return Err(CodecError::TooLong { len, max: self.bytes_max });
        }
        if bytes.len() < LENGTH + len {
            return Ok(None);
        }
        let mut frame = bytes.split_to(LENGTH + len).freeze();
        if len < CHECKSUM {
            return Err(CodecError::Malformed);
        }
        frame.advance(LENGTH + CHECKSUM);
        read(frame).map(Some)
    }
}

fn length_checksum(length: &[u8]) -> [u8; CHECKSUM] {
    crc32fast::hash(length).to_be_bytes()
}

fn read(mut frame: Bytes) -> Result<Frame, CodecError> {
    if frame.len() < CHECKSUM + HEAD_LENGTH {
        return Err(CodecError::Malformed);
    }
    if frame.get_u32() != crc32fast::hash(&frame) {
        return Err(CodecError::Checksum);
    }
    let head_len = frame.get_u32() as usize;
    if head_len > frame.len() {
        return Err(CodecError::Malformed);
    }
    let head = frame.split_to(head_len);
    let (head, rest) = postcard::take_from_bytes(&head).map_err(|_| CodecError::Malformed)?;
    if rest.is_empty() { Ok(Frame { head, body: frame }) } else { Err(CodecError::Malformed) }
}

/// An upper bound on the encoded size of a head.
const HEAD_BYTES_MAX: usize = 1 << 10;

/// The total length of a body in bytes.
pub(super) fn body_len(body: &Body) -> usize {
    body.iter().map(Bytes::len).sum()
}

/// Whether a frame with this body is certain to be within `bytes_max`.
pub(super) fn fits(body: &Body, bytes_max: usize) -> bool {
    body_len(body).saturating_add(HEAD_BYTES_MAX) <= bytes_max
}

/// Appends a frame to `out`. The caller must have checked that the body [`fits`].
pub(super) fn write(head: &Head, body: &Body, out: &mut BytesMut) {
    let start = out.len();
    out.put_bytes(0, LENGTH + CHECKSUM + CHECKSUM + HEAD_LENGTH);
    let head_start = out.len();
    postcard::to_io(head, out.writer()).expect("writing to memory does not fail");
    let head_len = out.len() - head_start;
    for piece in body {
        out.put_slice(piece);
    }
    let frame = &mut out[start..];
    let len = frame.len() - LENGTH;
    put_u32(frame, len);
    let (length, rest) = frame.split_at_mut(LENGTH);
    rest[..CHECKSUM].copy_from_slice(&length_checksum(length));
    let rest = &mut rest[CHECKSUM..];
    put_u32(&mut rest[CHECKSUM..], head_len);
    let checksum = crc32fast::hash(&rest[CHECKSUM..]);
    rest[..CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
}

fn put_u32(out: &mut [u8], value: usize) {
    let value = u32::try_from(value).expect("senders keep frames below 4 GiB");
    out[..4].copy_from_slice(&value.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::message::{PeerAnswer, PeerRequest};
    use super::*;

    fn decoder() -> FrameDecoder {
        FrameDecoder { bytes_max: 1 << 20 }
    }

    fn frame(id: u64, body: &[u8]) -> (Head, BytesMut) {
        let request = PeerRequest::Apply { created_us: -5, missed: Vec::new(), as_stand_in: true };
        let head = Head::Request { id, epoch: 9, wait_ms: 100, request };
        let mut out = BytesMut::new();
        write(&head, &Body::from_iter([Bytes::copy_from_slice(body)]), &mut out);
        (head, out)
    }

    #[test]
    fn a_response_frame_keeps_its_bytes() {
        let head = Head::Answer { id: 1, epoch: 2, answer: PeerAnswer::Applied };
        let mut out = BytesMut::new();
        write(&head, &Body::new(), &mut out);
        assert_eq!(
            out[..],
            [0, 0, 0, 16, 0x3c, 0xf3, 0xcf, 0x78, 0xc1, 0x89, 0x2a, 0x7d, 0, 0, 0, 4, 3, 1, 2, 5]
        );
    }

    #[test]
    fn the_heads_of_traced_requests_keep_their_bytes() {
        let request = PeerRequest::ReadRow { as_stand_in: false, digest: true };
        let asked = Head::Traced { id: 1, epoch: 2, wait_ms: 3, request };
        assert_eq!(postcard::to_stdvec(&asked).unwrap(), [4, 1, 2, 3, 8, 0, 1]);
        let traced =
            Head::TracedAnswer { id: 1, epoch: 2, answer: PeerAnswer::Applied, part_len: 7 };
        assert_eq!(postcard::to_stdvec(&traced).unwrap(), [5, 1, 2, 5, 7]);
    }

    #[test]
    fn a_length_over_the_limit_is_rejected() {
        let len = [255; 4];
        let bytes = [len, crc32fast::hash(&len).to_be_bytes()].concat();
        let mut bytes = BytesMut::from(&bytes[..]);
        assert!(matches!(decoder().decode(&mut bytes), Err(CodecError::TooLong { .. })));
    }

    proptest! {
        #[test]
        fn frames_round_trip_with_any_fragmentation(
            ids in prop::collection::vec(any::<u64>(), 1..5),
            body in prop::collection::vec(any::<u8>(), 0..50),
            cut in 1_usize..40,
        ) {
            let written: Vec<_> = ids.iter().map(|id| frame(*id, &body)).collect();
            let stream: Vec<u8> = written.iter().flat_map(|(_, bytes)| bytes.to_vec()).collect();
            let mut arrived = BytesMut::new();
            let mut heads = Vec::new();
            for piece in stream.chunks(cut) {
                arrived.extend_from_slice(piece);
                while let Some(frame) = decoder().decode(&mut arrived).unwrap() {
                    prop_assert_eq!(&frame.body[..], &body[..]);
                    heads.push(frame.head);
                }
            }
            prop_assert_eq!(heads, written.into_iter().map(|(head, _)| head).collect::<Vec<_>>());
        }

        #[test]
        fn a_flipped_bit_is_noticed(at in 0_usize..40, bit in 0_u8..8) {
            let (_, mut bytes) = frame(7, b"0123456789");
            prop_assume!(at < bytes.len());
            bytes[at] ^= 1 << bit;
            prop_assert!(decoder().decode(&mut bytes).is_err());
        }
    }
}
