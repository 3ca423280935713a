//! Splits a connection's byte stream into frames, for all supported protocol versions.
//!
//! ```text
//! 0         1       2        4        5        9
//! +---------+-------+--------+--------+--------+------+
//! | version | flags | stream | opcode | length | body |    big-endian
//! +---------+-------+--------+--------+--------+------+
//! ```
//!
//! A malformed frame whose end is known becomes a [`Frame`] with a [`RequestError`]. The client
//! gets an error response and the connection stays open. A body that exceeds the configured limit
//! but not the protocol's is handled this way, and is discarded as it arrives.
//!
//! If the end of a frame is unknown or its version is unsupported, the result is a
//! [`FramingError`]. The client gets at most one more response, and the connection is closed.
//!
//! Invariant: no memory is reserved for the length that a header declares. The caller owns the
//! buffer, which grows only as bytes arrive. All frames from one buffer share its memory. After a
//! long frame the remaining bytes move to a new buffer, so that an idle connection does not keep
//! the large one.
//!
//! Specification: native protocol v4, §2, and v5, §2.4. In v5 the segments have already been
//! unwrapped.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio_util::codec::Decoder;

use crate::compress::{Compression, CompressionError};
use crate::error::ErrorReply;
use crate::notation::Reader;
use crate::request::{Request, RequestError, skip_payload};
use crate::version::Version;

/// The bit of the version byte that marks a reply.
pub(crate) const REPLY: u8 = 0x80;

/// Length of a header.
pub(crate) const HEADER_BYTES: usize = 9;

/// The longest body that the protocol allows, in either direction.
pub(crate) const PROTOCOL_BODY_BYTES_MAX: usize = 256 << 20;

/// The longest body accepted before a client is admitted. It fits the longest `[string]`.
const STRANGER_BODY_BYTES_MAX: usize = 64 << 10;

/// After a longer body, the receive buffer is replaced to release its memory.
const KEPT_BODY_BYTES_MAX: usize = 64 << 10;

/// The bits of a header's second byte.
pub(crate) mod flag {
    pub(crate) const COMPRESSED: u8 = 0x01;
    pub(crate) const TRACED: u8 = 0x02;
    pub(crate) const PAYLOAD: u8 = 0x04;
    pub(crate) const WARNED: u8 = 0x08;
}

/// The opcodes, which identify the message in a frame's body.
pub(crate) mod opcode {
    pub(crate) const ERROR: u8 = 0x00;
    pub(crate) const STARTUP: u8 = 0x01;
    pub(crate) const READY: u8 = 0x02;
    pub(crate) const AUTHENTICATE: u8 = 0x03;
    pub(crate) const OPTIONS: u8 = 0x05;
    pub(crate) const SUPPORTED: u8 = 0x06;
    pub(crate) const QUERY: u8 = 0x07;
    pub(crate) const RESULT: u8 = 0x08;
    pub(crate) const PREPARE: u8 = 0x09;
    pub(crate) const EXECUTE: u8 = 0x0A;
    pub(crate) const REGISTER: u8 = 0x0B;
    pub(crate) const EVENT: u8 = 0x0C;
    pub(crate) const BATCH: u8 = 0x0D;
    pub(crate) const AUTH_RESPONSE: u8 = 0x0F;
    pub(crate) const AUTH_SUCCESS: u8 = 0x10;
}

/// One decoded frame from a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The stream id that the client chose. The response repeats it.
    pub stream: i16,
    /// The protocol version of the request, which the response must use too.
    pub version: Version,
    /// Whether the client requested tracing.
    pub is_traced: bool,
    /// The request, or why it could not be decoded. The connection stays usable in both cases.
    pub request: Result<Request, RequestError>,
}

/// An error after which the connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum FramingError {
    /// The protocol version is unsupported. Drivers match this message and retry with a lower
    /// version.
    #[error(
        "Invalid or unsupported protocol version ({version}); supported versions are ({})",
        Version::NAMES.join(", ")
    )]
    UnsupportedVersion { version: u8, stream: i16 },
    #[error(
        "a frame of protocol version {} on a connection of version {}",
        version.number(),
        connection.number()
    )]
    OtherVersion { version: Version, connection: Version, stream: i16 },
    #[error(
        "the checksum of a segment's {part} does not match: {sent:08x} was sent, {computed:08x} computed"
    )]
    Checksum { part: &'static str, sent: u32, computed: u32 },
    #[error("a segment is marked as self-contained, but ends inside a frame")]
    CutFrame,
    #[error("a segment is damaged: {0}")]
    Segment(#[from] CompressionError),
    #[error("frame is a reply, but only requests are expected")]
    NotARequest { stream: i16 },
    /// The frame exceeds the protocol's size limit, or the lower limit that applies before
    /// the client is admitted.
    #[error("frame declares a body of {bytes} bytes; the limit is {bytes_max}")]
    TooLong { bytes: usize, bytes_max: usize, stream: i16 },
    #[error("connection failed: {kind}")]
    Io { kind: io::ErrorKind },
}

impl FramingError {
    /// Returns the stream and the error to send before closing the connection, or `None` if the
    /// connection is already gone.
    pub fn reply(&self) -> Option<(i16, ErrorReply)> {
        match self {
            // In an unsupported version the position of the stream id is unknown, and drivers that
            // offer a newer version expect the rejection on stream 0. For a damaged segment, the
            // streams of the lost requests are unknown.
            Self::UnsupportedVersion { .. }
            | Self::Checksum { .. }
            | Self::CutFrame
            | Self::Segment(_) => Some((0, self.into())),
            Self::NotARequest { stream }
            | Self::OtherVersion { stream, .. }
            | Self::TooLong { stream, .. } => Some((*stream, self.into())),
            Self::Io { .. } => None,
        }
    }
}

impl From<io::Error> for FramingError {
    fn from(error: io::Error) -> Self {
        Self::Io { kind: error.kind() }
    }
}

/// Decodes the bytes of one connection into [`Frame`]s, and passes encoded responses through.
#[derive(Debug)]
pub struct FrameCodec {
    body_bytes_max: usize,
    is_started: bool,
    is_ready: bool,
    /// The version of the last frame. It is fixed once `STARTUP` has succeeded.
    version: Version,
    compression: Option<Compression>,
    /// How many bytes of a discarded frame have yet to arrive.
    unwanted_bytes: usize,
}

impl FrameCodec {
    /// Creates a codec for a new connection. It accepts bodies up to `body_bytes_max` after
    /// [`Self::ready`], and only short ones before.
    pub fn new(body_bytes_max: usize) -> Self {
        Self {
            body_bytes_max,
            is_started: false,
            is_ready: false,
            version: Version::default(),
            compression: None,
            unwanted_bytes: 0,
        }
    }

    /// Fixes the protocol version and enables compressed bodies.
    ///
    /// Call this when `STARTUP` succeeds, before the next frame is decoded.
    pub fn start(&mut self, compression: Option<Compression>) {
        self.is_started = true;
        self.compression = compression;
    }

    /// Like [`Self::start`], and also enables long bodies. Call this when the client is admitted.
    pub fn ready(&mut self, compression: Option<Compression>) {
        self.start(compression);
        self.is_ready = true;
    }

    /// Discards the partly received frame, including the bytes that have yet to arrive. Returns its
    /// stream id, or `None` if `src` does not begin with a complete, valid header.
    pub fn give_up(&mut self, src: &mut BytesMut) -> Option<i16> {
        let header = Header::read(src).ok()??;
        self.unwanted_bytes = HEADER_BYTES + header.length;
        self.throw_away(src);
        Some(header.stream)
    }

    /// Returns whether a frame has been only partly received.
    pub fn is_within_frame(&self, src: &BytesMut) -> bool {
        !src.is_empty() || self.unwanted_bytes > 0
    }

    fn speak(&mut self, header: &Header) -> Result<(), FramingError> {
        let (version, connection, stream) = (header.version, self.version, header.stream);
        if self.is_started {
            return Err(FramingError::OtherVersion { version, connection, stream });
        }
        self.version = version;
        Ok(())
    }

    fn body_bytes_max(&self) -> usize {
        let bytes_max =
            if self.is_ready { PROTOCOL_BODY_BYTES_MAX } else { STRANGER_BODY_BYTES_MAX };
        self.body_bytes_max.min(bytes_max)
    }

    fn throw_away(&mut self, src: &mut BytesMut) {
        let bytes = self.unwanted_bytes.min(src.len());
        src.advance(bytes);
        self.unwanted_bytes -= bytes;
    }

    fn refuse_long(&mut self, header: &Header, src: &mut BytesMut) -> Result<Frame, FramingError> {
        let (bytes, bytes_max, stream) = (header.length, self.body_bytes_max(), header.stream);
        if !self.is_ready || bytes > PROTOCOL_BODY_BYTES_MAX {
            return Err(FramingError::TooLong { bytes, bytes_max, stream });
        }
        self.unwanted_bytes = HEADER_BYTES + bytes;
        self.throw_away(src);
        Ok(header.frame(Err(RequestError::TooLong { bytes, bytes_max })))
    }

    fn read(&self, header: &Header, body: Bytes) -> Frame {
        let request = self.unpack(header, body).and_then(|body| {
            let mut reader = Reader::new(&body);
            if header.has(flag::PAYLOAD) {
                skip_payload(&mut reader)?;
            }
            Request::read(header.opcode, header.version, &mut reader)
        });
        header.frame(request)
    }

    fn unpack(&self, header: &Header, body: Bytes) -> Result<Bytes, RequestError> {
        // Protocol v5 ignores the flag, because it compresses segments instead.
        if !header.has(flag::COMPRESSED) || header.version > Version::V4 {
            return Ok(body);
        }
        let compression = self.compression.ok_or(CompressionError::NotNegotiated)?;
        Ok(compression.unpack(&body, self.body_bytes_max())?)
    }
}

impl Decoder for FrameCodec {
    type Item = Frame;
    type Error = FramingError;

    fn decode(&mut self, src: &mut BytesMut) -> Result<Option<Frame>, FramingError> {
        self.throw_away(src);
        let Some(header) = Header::read(src)? else {
            return Ok(None);
        };
        if header.version != self.version {
            self.speak(&header)?;
        }
        if header.length > self.body_bytes_max() {
            return self.refuse_long(&header, src).map(Some);
        }
        if src.len() < HEADER_BYTES + header.length {
            return Ok(None);
        }
        src.advance(HEADER_BYTES);
        let body = src.split_to(header.length).freeze();
        leave_buffer_of_long_body(src, body.len());
        Ok(Some(self.read(&header, body)))
    }
}

/// Moves the bytes after a long body to a new buffer, so that the large one can be freed.
///
/// It copies only if the remainder is shorter than that body, so the total number of bytes copied
/// never exceeds the number received.
fn leave_buffer_of_long_body(src: &mut BytesMut, body_bytes: usize) {
    if body_bytes > KEPT_BODY_BYTES_MAX && src.len() < body_bytes {
        *src = BytesMut::from(&src[..]);
    }
}

/// The header of a request in a supported protocol version.
#[derive(Debug)]
struct Header {
    version: Version,
    flags: u8,
    stream: i16,
    opcode: u8,
    length: usize,
}

impl Header {
    /// Parses a header, or returns `None` if it is incomplete. For an unsupported version it reads
    /// only what the error needs. Before version 3 the stream id was one byte.
    fn read(src: &[u8]) -> Result<Option<Self>, FramingError> {
        let Some(&[version_byte, flags, high, low, opcode]) = src.first_chunk() else {
            return Ok(None);
        };
        let stream = i16::from_be_bytes([high, low]);
        let number = version_byte & !REPLY;
        let Some(version) = Version::of(number) else {
            let stream = if matches!(number, 1 | 2) { high.cast_signed().into() } else { stream };
            return Err(FramingError::UnsupportedVersion { version: number, stream });
        };
        if version_byte & REPLY != 0 {
            return Err(FramingError::NotARequest { stream });
        }
        let Some(&length) = src[5..].first_chunk() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(length) as usize;
        Ok(Some(Self { version, flags, stream, opcode, length }))
    }

    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    fn frame(&self, request: Result<Request, RequestError>) -> Frame {
        Frame {
            stream: self.stream,
            version: self.version,
            is_traced: self.has(flag::TRACED),
            request,
        }
    }
}

#[cfg(test)]
mod tests;
