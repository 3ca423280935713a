//! LZ4 compression of frame bodies and segments.
//!
//! A compressed body is the uncompressed length (4 bytes, big-endian) followed by one raw LZ4 block
//! (native protocol v4, §5). After `STARTUP` has negotiated an algorithm, a flag in each frame says
//! whether that frame is compressed. Protocol v5 compresses segments instead, and the segment
//! header contains the lengths.
//!
//! Invariant: decompressing a block of n bytes allocates at most 255 × n bytes (LZ4's maximum
//! ratio) and never more than the body size limit. Memory use is therefore proportional to the
//! bytes received.

use bytes::{BufMut, Bytes, BytesMut};
use lz4_flex::block;

/// Shorter bodies are sent uncompressed, because compression would save little.
const PLAIN_BYTES_MAX: usize = 512;

/// The maximum number of uncompressed bytes per byte of an LZ4 block.
const LZ4_RATIO_MAX: usize = 255;

/// A compression algorithm that a client can request in `STARTUP`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Compression {
    /// LZ4 blocks.
    Lz4,
}

/// Why a body could not be decompressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum CompressionError {
    #[error("frame is compressed, but STARTUP named no compression")]
    NotNegotiated,
    #[error("compressed body of {bytes} bytes is too short for its length prefix")]
    NoLength { bytes: usize },
    #[error("compressed body declares {bytes} uncompressed bytes; the limit is {bytes_max}")]
    TooLong { bytes: usize, bytes_max: usize },
    /// The declared length exceeds what a block of this size can expand to.
    #[error("compressed body of {packed} bytes cannot hold the {bytes} that it declares")]
    Implausible { packed: usize, bytes: usize },
    /// The block is corrupt, or does not expand to the declared length.
    #[error("compressed body does not decompress to the {bytes} bytes that it declares")]
    Damaged { bytes: usize },
}

impl Compression {
    /// The algorithm's name in `SUPPORTED` and `STARTUP`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lz4 => "lz4",
        }
    }

    /// Looks up an algorithm by name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Lz4].into_iter().find(|known| known.name().eq_ignore_ascii_case(name))
    }

    /// Decompresses a body to at most `bytes_max` bytes.
    pub(crate) fn unpack(self, body: &[u8], bytes_max: usize) -> Result<Bytes, CompressionError> {
        let Some((length, packed)) = body.split_first_chunk() else {
            return Err(CompressionError::NoLength { bytes: body.len() });
        };
        let bytes = u32::from_be_bytes(*length) as usize;
        if bytes > bytes_max {
            return Err(CompressionError::TooLong { bytes, bytes_max });
        }
        Ok(self.unpack_block(packed, bytes)?.freeze())
    }

    /// Decompresses a block that must expand to exactly `bytes` bytes.
    pub fn unpack_block(self, packed: &[u8], bytes: usize) -> Result<BytesMut, CompressionError> {
        let Self::Lz4 = self;
        if bytes > packed.len().saturating_mul(LZ4_RATIO_MAX) {
            return Err(CompressionError::Implausible { packed: packed.len(), bytes });
        }
        let mut plain = BytesMut::zeroed(bytes);
        match block::decompress_into(packed, &mut plain) {
            Ok(unpacked) if unpacked == bytes => Ok(plain),
            _ => Err(CompressionError::Damaged { bytes }),
        }
    }

    /// Compresses `plain` into a block. Incompressible input grows by 1/255.
    pub fn pack_block(self, plain: &[u8]) -> Vec<u8> {
        let Self::Lz4 = self;
        block::compress(plain)
    }

    /// Replaces `out[begin..]` with its compressed form if that is shorter.
    ///
    /// Returns whether it did.
    pub(crate) fn pack(self, out: &mut BytesMut, begin: usize) -> bool {
        let plain = &out[begin..];
        if plain.len() < PLAIN_BYTES_MAX {
            return false;
        }
        let packed = self.pack_block(plain);
        let Ok(length) = u32::try_from(plain.len()) else {
            return false;
        };
        if packed.len() + size_of_val(&length) >= plain.len() {
            return false;
        }
        out.truncate(begin);
        out.put_u32(length);
        out.put_slice(&packed);
        true
    }
}

#[cfg(test)]
mod tests {
    use cassandra_protocol::compression::Compression as Oracle;
    use proptest::prelude::*;

    use super::*;

    const MAX: usize = 1 << 20;

    fn lz4(body: &[u8]) -> Result<Bytes, CompressionError> {
        Compression::Lz4.unpack(body, MAX)
    }

    #[test]
    fn declared_length_is_refused_before_memory_is_taken() {
        let huge = [0xFF, 0xFF, 0xFF, 0xFF, 0x10, b'x'];
        assert_eq!(
            lz4(&huge),
            Err(CompressionError::TooLong { bytes: 0xFFFF_FFFF, bytes_max: MAX })
        );
        let bomb = [0, 0x0F, 0xFF, 0xFF, 0x10, b'x'];
        assert_eq!(lz4(&bomb), Err(CompressionError::Implausible { packed: 2, bytes: 0xF_FFFF }));
        assert_eq!(lz4(&[0, 0, 0]), Err(CompressionError::NoLength { bytes: 3 }));
    }

    #[test]
    fn block_holds_exactly_what_it_declares() {
        let mut body = Oracle::Lz4.encode(b"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaa").unwrap();
        assert_eq!(lz4(&body).unwrap(), [b'a'; 30][..]);
        body[3] = 31;
        assert_eq!(lz4(&body), Err(CompressionError::Damaged { bytes: 31 }));
        body[3] = 29;
        assert_eq!(lz4(&body), Err(CompressionError::Damaged { bytes: 29 }));
    }

    #[test]
    fn the_maximum_compression_ratio_is_accepted() {
        let body = Oracle::Lz4.encode(&vec![0; MAX]).unwrap();
        assert!(body.len() < MAX / 250, "the block is near the greatest ratio");
        assert_eq!(lz4(&body).unwrap().len(), MAX);
    }

    #[test]
    fn short_or_random_bodies_stay_plain() {
        let mut out = BytesMut::from(&[7; PLAIN_BYTES_MAX - 1][..]);
        assert!(!Compression::Lz4.pack(&mut out, 0));
        let mut state = 1_u64;
        let noise = std::iter::repeat_with(|| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state.to_be_bytes()[0]
        });
        let mut out = noise.take(4_096).collect::<BytesMut>();
        let before = out.clone();
        assert!(!Compression::Lz4.pack(&mut out, 0));
        assert_eq!(out, before);
    }

    proptest! {
        #[test]
        fn other_implementations_packed_bytes_unpack(plain: Vec<u8>) {
            let body = Oracle::Lz4.encode(&plain).unwrap();
            prop_assert_eq!(lz4(&body).unwrap(), plain);
        }

        #[test]
        fn other_implementations_unpack_our_packed_bytes(pattern: [u8; 7], times in 100..5_000_usize) {
            let plain = pattern.repeat(times);
            let mut out = BytesMut::from(&b"head"[..]);
            out.extend_from_slice(&plain);
            prop_assert!(Compression::Lz4.pack(&mut out, 4));
            prop_assert_eq!(&out[..4], b"head");
            prop_assert_eq!(Oracle::Lz4.decode(out[4..].to_vec()).unwrap(), plain);
        }

        #[test]
        fn no_bytes_make_unpacking_panic(body: Vec<u8>) {
            if let Ok(plain) = lz4(&body) {
                prop_assert!(plain.len() <= body.len() * LZ4_RATIO_MAX);
            }
        }
    }
}
