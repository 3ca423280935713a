//! The checksummed segments that wrap frames in protocol v5.
//!
//! ```text
//! lengths, flag  header CRC24  payload: up to 131 071 bytes     payload CRC32    little-endian
//! 3 or 5 bytes   3 bytes       whole frames, or part of one     4 bytes
//!
//! 17 bits   payload length as sent
//! 17 bits   uncompressed length, only if compression was negotiated (0: not compressed)
//!  1 bit    self-contained: the payload consists of whole frames
//! ```
//!
//! Segments start after the response to `STARTUP`. Frames that are queued together share a segment,
//! and a frame that exceeds one segment is split over several. A checksum mismatch closes the
//! connection, because it is unknown which requests the segment contained.
//!
//! Invariant: a segment is decoded only when it is complete and all earlier frames have been read.
//! A connection therefore buffers at most one decoded and one undecoded segment.
//!
//! Specification: native protocol v5, §2.

use bytes::{Buf, BufMut, BytesMut};

use crate::compress::Compression;
use crate::frame::{FrameCodec, FramingError, HEADER_BYTES};

/// The longest payload of a segment.
const PAYLOAD_BYTES_MAX: usize = (1 << LENGTH_BITS) - 1;

/// The maximum uncompressed payload when compression is on. LZ4 expands incompressible data by
/// 1/255, and the result must still fit in a segment.
const PACKED_PAYLOAD_BYTES_MAX: usize = 130_000;

/// Shorter payloads are sent uncompressed, because compression would save little.
const PLAIN_BYTES_MAX: usize = 512;

/// The width of a length field in the header.
const LENGTH_BITS: u32 = 17;

const HEAD_CHECKSUM_BYTES: usize = 3;
const PAYLOAD_CHECKSUM_BYTES: usize = 4;

/// The fixed bytes that both sides prepend to a payload when they compute its checksum.
const PAYLOAD_CHECKSUM_BEGIN: [u8; 4] = [0xFA, 0x2D, 0x55, 0xCA];

/// Decodes the segments of one connection.
#[derive(Debug)]
pub struct SegmentReader {
    compression: Option<Compression>,
    received: BytesMut,
    /// Whether the last segment was marked as self-contained.
    is_whole: bool,
}

/// The header of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Head {
    /// The payload length as sent.
    sent_bytes: usize,
    /// The uncompressed length, or 0 if the payload is not compressed.
    plain_bytes: usize,
    is_whole: bool,
}

impl SegmentReader {
    /// Creates a reader for the bytes after `STARTUP`. `received` contains those already read.
    pub fn new(compression: Option<Compression>, received: BytesMut) -> Self {
        Self { compression, received, is_whole: false }
    }

    /// The buffer to append received bytes to.
    pub fn received(&mut self) -> &mut BytesMut {
        &mut self.received
    }

    /// Returns the number of bytes received but not yet decoded.
    pub fn waiting_bytes(&self) -> usize {
        self.received.len()
    }

    /// Appends the next segment's payload to `frames`, and returns whether a complete segment was
    /// available. Call this when `codec` finds no more complete frames in `frames`.
    ///
    /// # Errors
    /// [`FramingError::Checksum`], or another error after which frame boundaries are unknown.
    pub fn open(
        &mut self,
        codec: &FrameCodec,
        frames: &mut BytesMut,
    ) -> Result<bool, FramingError> {
        if self.is_whole && codec.is_within_frame(frames) {
            return Err(FramingError::CutFrame);
        }
        let Some(head) = self.head()? else { return Ok(false) };
        let head_bytes = head_bytes(self.compression) + HEAD_CHECKSUM_BYTES;
        if self.received.len() < head_bytes + head.sent_bytes + PAYLOAD_CHECKSUM_BYTES {
            return Ok(false);
        }
        self.received.advance(head_bytes);
        let payload = self.received.split_to(head.sent_bytes);
        let (sent, computed) = (self.received.get_u32_le(), payload_checksum(&payload));
        if sent != computed {
            return Err(FramingError::Checksum { part: "payload", sent, computed });
        }
        if self.received.is_empty() {
            // Let go of the buffer, so that it is freed together with its frames.
            self.received = BytesMut::new();
        }
        self.is_whole = head.is_whole;
        let payload = match self.compression {
            Some(compression) if head.plain_bytes > 0 => {
                compression.unpack_block(&payload, head.plain_bytes)?
            }
            _ => payload,
        };
        if frames.is_empty() {
            *frames = payload;
        } else {
            frames.extend_from_slice(&payload);
        }
        Ok(true)
    }

    /// Parses the header of the next segment, if it has arrived.
    fn head(&self) -> Result<Option<Head>, FramingError> {
        let bytes = head_bytes(self.compression);
        let Some(head) = self.received.get(..bytes + HEAD_CHECKSUM_BYTES) else { return Ok(None) };
        let (head, checksum) = head.split_at(bytes);
        let (sent, computed) = (little_endian(checksum), u64::from(head_checksum(head)));
        if sent != computed {
            // Neither has more than 24 bits.
            let [sent, computed] = [sent, computed].map(|it| u32::try_from(it).unwrap_or(u32::MAX));
            return Err(FramingError::Checksum { part: "head", sent, computed });
        }
        Ok(Some(Head::of(little_endian(head), self.compression.is_some())))
    }
}

/// Wraps replies in segments.
#[derive(Debug)]
pub struct SegmentWriter {
    compression: Option<Compression>,
    /// The bytes still to send of a frame that spans several segments.
    rest_of_long: usize,
}

impl SegmentWriter {
    /// Creates a writer that uses the negotiated compression.
    pub fn new(compression: Option<Compression>) -> Self {
        Self { compression, rest_of_long: 0 }
    }

    /// Appends one segment with as much of `frames` as fits to `out`, and returns the number of
    /// bytes consumed. `frames` must start where the last segment ended, and must end with a
    /// complete frame.
    pub fn seal(&mut self, frames: &[u8], out: &mut BytesMut) -> usize {
        let payload_bytes_max = match self.compression {
            Some(_) => PACKED_PAYLOAD_BYTES_MAX,
            None => PAYLOAD_BYTES_MAX,
        };
        if self.rest_of_long == 0 {
            let whole = whole_frames(frames, payload_bytes_max);
            if whole > 0 {
                self.put(&frames[..whole], true, out);
                return whole;
            }
            self.rest_of_long = frame_bytes(frames).unwrap_or(0);
        }
        let part = self.rest_of_long.min(payload_bytes_max).min(frames.len());
        self.put(&frames[..part], false, out);
        self.rest_of_long -= part;
        part
    }

    fn put(&self, payload: &[u8], is_whole: bool, out: &mut BytesMut) {
        // Compress even if the payload grows. When compression is negotiated, the Python driver
        // underestimates the length of an uncompressed segment by two bytes, and fails if exactly
        // those two have not arrived yet.
        let compression = self.compression.filter(|_| payload.len() >= PLAIN_BYTES_MAX);
        let packed = compression.map(|compression| compression.pack_block(payload));
        let (sent, plain_bytes) = match &packed {
            Some(packed) => (packed.as_slice(), payload.len()),
            None => (payload, 0),
        };
        let head = Head { sent_bytes: sent.len(), plain_bytes, is_whole };
        let bytes = head_bytes(self.compression);
        out.reserve(bytes + HEAD_CHECKSUM_BYTES + sent.len() + PAYLOAD_CHECKSUM_BYTES);
        let head = &head.bits(self.compression.is_some()).to_le_bytes()[..bytes];
        out.put_slice(head);
        out.put_slice(&head_checksum(head).to_le_bytes()[..HEAD_CHECKSUM_BYTES]);
        out.put_slice(sent);
        out.put_u32_le(payload_checksum(sent));
    }
}

impl Head {
    fn of(bits: u64, has_compression: bool) -> Self {
        let length = |bits: u64| {
            usize::try_from(bits & ((1 << LENGTH_BITS) - 1)).expect("17 bits fit into any length")
        };
        let behind = bits >> LENGTH_BITS;
        let (plain_bytes, flags) =
            if has_compression { (length(behind), behind >> LENGTH_BITS) } else { (0, behind) };
        Self { sent_bytes: length(bits), plain_bytes, is_whole: flags & 1 == 1 }
    }

    fn bits(self, has_compression: bool) -> u64 {
        let (sent, plain, flags) =
            (self.sent_bytes as u64, self.plain_bytes as u64, u64::from(self.is_whole));
        let behind = if has_compression { plain | (flags << LENGTH_BITS) } else { flags };
        sent | (behind << LENGTH_BITS)
    }
}

/// Returns the length of a segment header, without its checksum.
fn head_bytes(compression: Option<Compression>) -> usize {
    if compression.is_some() { 5 } else { 3 }
}

/// Returns the total length of the leading frames that fit in `bytes_max`.
fn whole_frames(frames: &[u8], bytes_max: usize) -> usize {
    let mut whole = 0;
    while let Some(bytes) = frame_bytes(&frames[whole..])
        && whole + bytes <= bytes_max
    {
        whole += bytes;
    }
    whole
}

/// Returns the length of the first frame, including its header.
fn frame_bytes(frames: &[u8]) -> Option<usize> {
    let header = frames.first_chunk::<HEADER_BYTES>()?;
    let length = u32::from_be_bytes([header[5], header[6], header[7], header[8]]);
    Some(HEADER_BYTES + length as usize)
}

/// Decodes a little-endian integer of at most eight bytes.
fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

fn payload_checksum(payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&PAYLOAD_CHECKSUM_BEGIN);
    hasher.update(payload);
    hasher.finalize()
}

/// Computes the CRC24 of a header, most significant bit first.
fn head_checksum(head: &[u8]) -> u32 {
    const BEGIN: u32 = 0x87_5060;
    head.iter().fold(BEGIN, |crc, byte| {
        let [_, high, ..] = crc.to_be_bytes();
        ((crc << 8) & 0xFF_FFFF) ^ CRC24[usize::from(high ^ byte)]
    })
}

/// The CRC24 lookup table.
const CRC24: [u32; 256] = {
    const POLYNOMIAL: u32 = 0x197_4F0B;
    let mut table = [0; 256];
    let mut byte = 0_u32;
    while byte < 256 {
        let mut crc = byte << 16;
        let mut bit = 0;
        while bit < 8 {
            crc <<= 1;
            if crc & 0x100_0000 != 0 {
                crc ^= POLYNOMIAL;
            }
            bit += 1;
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
};

#[cfg(test)]
mod tests;
