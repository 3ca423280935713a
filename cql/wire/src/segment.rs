//! What frames are wrapped in from version 5 on: segments with checksums.
//!
//! ```text
//! lengths, flag  CRC24 of them  payload: up to 131 071 bytes       CRC32 of it    little-endian
//! 3 or 5 bytes   3 bytes        whole frames, or a part of one     4 bytes
//!
//! lengths: 17 bits of the payload as it is sent, 17 bits of the plain one if compression was agreed
//!          on (0: it is sent plain); the next bit says that the frames in it are whole
//! ```
//!
//! Segments begin behind the answer to `STARTUP`. Frames that wait together leave in one segment; a
//! frame that is longer than a segment has some of its own. A checksum that does not match ends the
//! connection: nobody knows which requests were in the segment.
//!
//! The law: a segment is opened once all of it is there, and only when the frames before it are read;
//! so a client holds at most one that is unpacked, and one that is not.
//!
//! Source: native protocol v5, §2. Callers: `front` in `server`. Pure.

use bytes::{Buf, BufMut, BytesMut};

use crate::compress::Compression;
use crate::frame::{FrameCodec, FramingError, HEADER_BYTES};

/// The longest payload of a segment.
const PAYLOAD_BYTES_MAX: usize = (1 << LENGTH_BITS) - 1;

/// The longest plain payload of a segment that is compressed: what LZ4 cannot make shorter grows by
/// a 255th, and has to fit still.
const PACKED_PAYLOAD_BYTES_MAX: usize = 130_000;

/// A shorter payload is sent as it is: there is little to win.
const PLAIN_BYTES_MAX: usize = 512;

/// How many bits of a head hold a length.
const LENGTH_BITS: u32 = 17;

const HEAD_CHECKSUM_BYTES: usize = 3;
const PAYLOAD_CHECKSUM_BYTES: usize = 4;

/// What both sides put before a payload when they compute its checksum.
const PAYLOAD_CHECKSUM_BEGIN: [u8; 4] = [0xFA, 0x2D, 0x55, 0xCA];

/// Opens the segments of one client.
#[derive(Debug)]
pub struct SegmentReader {
    compression: Option<Compression>,
    received: BytesMut,
    /// Whether the last segment has said that its frames are whole.
    is_whole: bool,
}

/// The head of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Head {
    /// How long the payload is.
    sent_bytes: usize,
    /// How long it is unpacked; 0 where it was not packed.
    plain_bytes: usize,
    is_whole: bool,
}

impl SegmentReader {
    /// A reader of what follows `STARTUP`, of which `received` has come already.
    pub fn new(compression: Option<Compression>, received: BytesMut) -> Self {
        Self { compression, received, is_whole: false }
    }

    /// Where the bytes of the connection go.
    pub fn received(&mut self) -> &mut BytesMut {
        &mut self.received
    }

    /// How many bytes are not opened yet.
    pub fn waiting_bytes(&self) -> usize {
        self.received.len()
    }

    /// Moves the payload of the next segment behind `frames`, which `codec` reads from and finds no
    /// whole frame in any more. Returns whether there was one.
    ///
    /// # Errors
    /// [`FramingError::Checksum`], and what else makes frames unfindable.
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
            // What was received lives for as long as its frames do.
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

    /// The head of the next segment, if it is there.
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
    /// What is still to be sent of a frame that is longer than a segment.
    rest_of_long: usize,
}

impl SegmentWriter {
    /// A writer of segments that are compressed in this way.
    pub fn new(compression: Option<Compression>) -> Self {
        Self { compression, rest_of_long: 0 }
    }

    /// Appends one segment to `out`, with as much as it can hold of what `frames` begins with, and
    /// returns how many bytes that is. `frames` ends with a whole frame, and begins where the last
    /// segment has ended.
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
        // Also where that makes it longer: Python's driver takes a plain segment for two bytes
        // shorter than it is where compression was agreed on, and fails if it has just these not yet.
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

/// How long the head of a segment is, without its checksum.
fn head_bytes(compression: Option<Compression>) -> usize {
    if compression.is_some() { 5 } else { 3 }
}

/// How many bytes the frames have that `frames` begins with and that fit into `bytes_max` together.
fn whole_frames(frames: &[u8], bytes_max: usize) -> usize {
    let mut whole = 0;
    while let Some(bytes) = frame_bytes(&frames[whole..])
        && whole + bytes <= bytes_max
    {
        whole += bytes;
    }
    whole
}

/// How long the first frame is.
fn frame_bytes(frames: &[u8]) -> Option<usize> {
    let header = frames.first_chunk::<HEADER_BYTES>()?;
    let length = u32::from_be_bytes([header[5], header[6], header[7], header[8]]);
    Some(HEADER_BYTES + length as usize)
}

/// The number that at most eight bytes stand for.
fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

fn payload_checksum(payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&PAYLOAD_CHECKSUM_BEGIN);
    hasher.update(payload);
    hasher.finalize()
}

/// The CRC24 of a head: 24 bits, the highest first.
fn head_checksum(head: &[u8]) -> u32 {
    const BEGIN: u32 = 0x87_5060;
    head.iter().fold(BEGIN, |crc, byte| {
        let [_, high, ..] = crc.to_be_bytes();
        ((crc << 8) & 0xFF_FFFF) ^ CRC24[usize::from(high ^ byte)]
    })
}

/// What each byte adds to a CRC24.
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
