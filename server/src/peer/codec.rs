//! Encodes and decodes internode frames.
//!
//! ```text
//! [length u32][crc32 of length][crc32 u32][head length u32][head: postcard][body]      big endian
//! [length u32][crc32 of length][crc32 u32][2^31 + plain length u32][LZ4 block]         compressed
//! ```
//! `length` counts everything after itself, and `crc32` covers everything after itself. The length
//! has its own checksum, because a flipped bit in it could make the reader wait for bytes that
//! never come. The buffer grows as bytes arrive, and is never allocated from the declared length.
//!
//! The LZ4 block holds everything that `crc32` covers in the plain frame, and `crc32` stays the
//! same. The size limit applies to the plain frame, and is checked before the decompression.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio_util::codec::Decoder;
use wire::Compression;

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

/// This bit, in the place of the head's length, marks a compressed frame.
const COMPRESSED: usize = 1 << 31;

/// The compression of shorter frames would save little.
const COMPRESSED_BYTES_MIN: usize = 512;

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
        let len = peek_u32(bytes);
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
        read(frame, self.bytes_max).map(Some)
    }
}

fn length_checksum(length: &[u8]) -> [u8; CHECKSUM] {
    crc32fast::hash(length).to_be_bytes()
}

fn read(mut frame: Bytes, bytes_max: usize) -> Result<Frame, CodecError> {
    if frame.len() < CHECKSUM + HEAD_LENGTH {
        return Err(CodecError::Malformed);
    }
    let checksum = frame.get_u32();
    if let Some(plain_len) = peek_u32(&frame).checked_sub(COMPRESSED) {
        frame = decompress(&frame[HEAD_LENGTH..], plain_len, bytes_max)?;
    }
    if checksum != crc32fast::hash(&frame) {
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

fn decompress(block: &[u8], plain_len: usize, bytes_max: usize) -> Result<Bytes, CodecError> {
    let len = CHECKSUM + CHECKSUM + plain_len;
    if len > bytes_max {
        return Err(CodecError::TooLong { len, max: bytes_max });
    }
    if plain_len < HEAD_LENGTH {
        return Err(CodecError::Malformed);
    }
    let plain = Compression::Lz4.unpack_block(block, plain_len);
    plain.map(BytesMut::freeze).map_err(|_| CodecError::Checksum)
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
    put_length(frame);
    let rest = &mut frame[LENGTH + CHECKSUM..];
    put_u32(&mut rest[CHECKSUM..], head_len);
    let checksum = crc32fast::hash(&rest[CHECKSUM..]);
    rest[..CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
}

/// Compresses the large frames in `out[start..]`, which must consist of whole plain frames.
pub(super) fn compress(out: &mut BytesMut, start: usize) {
    let mut source = start;
    let mut target = start;
    while source < out.len() {
        let end = source + LENGTH + peek_u32(&out[source..]);
        let len = compress_frame(&mut out[source..end]);
        out.copy_within(source..source + len, target);
        source = end;
        target += len;
    }
    out.truncate(target);
}

/// Compresses a frame in place, if that shortens it. Returns its new size.
fn compress_frame(frame: &mut [u8]) -> usize {
    let plain = &mut frame[LENGTH + CHECKSUM + CHECKSUM..];
    let plain_len = plain.len();
    if !(COMPRESSED_BYTES_MIN..COMPRESSED).contains(&plain_len) {
        return frame.len();
    }
    let block = Compression::Lz4.pack_block(plain);
    let packed_len = HEAD_LENGTH + block.len();
    if packed_len >= plain_len {
        return frame.len();
    }
    put_u32(plain, COMPRESSED + plain_len);
    plain[HEAD_LENGTH..packed_len].copy_from_slice(&block);
    let len = frame.len() - plain_len + packed_len;
    put_length(&mut frame[..len]);
    len
}

/// Fills in the length of a frame, and the checksum of that length.
fn put_length(frame: &mut [u8]) {
    let (length, rest) = frame.split_at_mut(LENGTH);
    put_u32(length, rest.len());
    rest[..CHECKSUM].copy_from_slice(&length_checksum(length));
}

fn peek_u32(mut bytes: &[u8]) -> usize {
    bytes.get_u32() as usize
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

    #[test]
    fn a_compressed_frame_keeps_its_format() {
        let bytes: &[u8] = &[
            0, 0, 0, 32, 26, 42, 255, 212, 185, 42, 114, 17, 128, 0, 2, 96, 143, 0, 0, 0, 4, 3, 1,
            2, 5, 1, 0, 255, 255, 66, 80, 5, 5, 5, 5, 5,
        ];
        let mut bytes = BytesMut::from(bytes);
        let head = Head::Answer { id: 1, epoch: 2, answer: PeerAnswer::Applied };
        let body = Bytes::from(vec![5; 600]);
        assert_eq!(decoder().decode(&mut bytes).unwrap(), Some(Frame { head, body }));
    }

    #[test]
    fn the_limit_applies_to_the_decompressed_frame() {
        let (_, mut bytes) = frame(1, &vec![7; 100_000]);
        let len = bytes.len() - LENGTH;
        compress(&mut bytes, 0);
        assert!(bytes.len() < 1_000);
        let decode = |bytes_max| FrameDecoder { bytes_max }.decode(&mut bytes.clone());
        assert_eq!(decode(len).unwrap().unwrap().body.len(), 100_000);
        assert!(matches!(decode(len - 1), Err(CodecError::TooLong { .. })));
    }

    #[test]
    fn no_flipped_bit_changes_a_compressed_message() {
        let (_, mut intact) = frame(1, &b"0123456789".repeat(99));
        compress(&mut intact, 0);
        let sent = decoder().decode(&mut intact.clone()).unwrap();
        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            match decoder().decode(&mut bytes) {
                // An LZ4 block has a few unused bits.
                Ok(received) => assert_eq!(received, sent),
                Err(error) => assert!(error.is_corruption()),
            }
        }
    }

    proptest! {
        #[test]
        fn compression_keeps_all_frames_and_never_adds_bytes(
            parts in prop::collection::vec(
                (prop::collection::vec(any::<u8>(), 0..700), 1_usize..4),
                1..5,
            ),
        ) {
            let bodies: Vec<_> = parts.iter().map(|(part, times)| part.repeat(*times)).collect();
            let mut bytes = BytesMut::from("unsent");
            bytes.extend(bodies.iter().flat_map(|body| frame(1, body).1));
            let plain_len = bytes.len();
            compress(&mut bytes, 6);
            prop_assert!(bytes.len() <= plain_len);
            prop_assert_eq!(bytes.split_to(6), "unsent");
            for body in bodies {
                prop_assert_eq!(decoder().decode(&mut bytes).unwrap().unwrap().body, body);
            }
            prop_assert!(bytes.is_empty());
        }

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
