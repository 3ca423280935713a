use bolero::check;
use cassandra_protocol::compression::Compression as OracleCompression;
use cassandra_protocol::frame::Envelope;
use cassandra_protocol::frame::frame_decoder::{
    FrameDecoder, Lz4FrameDecoder, UncompressedFrameDecoder,
};
use cassandra_protocol::frame::frame_encoder::{
    FrameEncoder, Lz4FrameEncoder, UncompressedFrameEncoder,
};
use proptest::prelude::*;
use tokio_util::codec::Decoder;

use super::*;
use crate::client::{BODY_BYTES_MAX, hex};
use crate::frame::Frame;
use crate::request::Request;

const LZ4: Option<Compression> = Some(Compression::Lz4);

/// `OPTIONS` on stream 7 as Python's driver wraps it, without and with compression.
const OPTIONS: [(Option<Compression>, &str); 2] = [
    (None, "090002 a4c8c1 05 00 0007 05 00000000 a8b62d50"),
    (LZ4, "0900000004 c2b895 05 00 0007 05 00000000 a8b62d50"),
];

/// A frame whose body is a token.
fn frame(direction: u8, stream: i16, opcode: u8, token: &[u8]) -> Vec<u8> {
    let mut bytes = vec![5 | direction, 0];
    bytes.put_i16(stream);
    bytes.put_u8(opcode);
    bytes.put_u32(u32::try_from(token.len() + 4).unwrap());
    bytes.put_u32(u32::try_from(token.len()).unwrap());
    bytes.put_slice(token);
    bytes
}

fn auth_response(stream: i16, token: &[u8]) -> Vec<u8> {
    frame(0, stream, 0x0F, token)
}

/// A version 5 connection after `STARTUP`.
struct Connection {
    codec: FrameCodec,
    segments: SegmentReader,
    frames: BytesMut,
}

impl Connection {
    fn new(compression: Option<Compression>) -> Self {
        let mut codec = FrameCodec::new(BODY_BYTES_MAX);
        codec.decode(&mut BytesMut::from(&hex("05 00 0000 05 00000000")[..])).unwrap().unwrap();
        codec.ready(compression);
        let segments = SegmentReader::new(compression, BytesMut::new());
        Self { codec, segments, frames: BytesMut::new() }
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<Vec<Frame>, FramingError> {
        self.segments.received().extend_from_slice(bytes);
        let mut all = Vec::new();
        loop {
            while let Some(frame) = self.codec.decode(&mut self.frames)? {
                all.push(frame);
            }
            if !self.segments.open(&self.codec, &mut self.frames)? {
                return Ok(all);
            }
        }
    }
}

fn seal(compression: Option<Compression>, mut frames: &[u8]) -> Vec<Vec<u8>> {
    let (mut writer, mut segments) = (SegmentWriter::new(compression), Vec::new());
    while !frames.is_empty() {
        let mut segment = BytesMut::new();
        let covered = writer.seal(frames, &mut segment);
        frames = &frames[covered..];
        segments.push(segment.to_vec());
    }
    segments
}

/// The frames that `cassandra-protocol` finds in our segments.
fn read_by_others(compression: Option<Compression>, mut segments: Vec<u8>) -> Vec<Envelope> {
    let none = OracleCompression::None;
    match compression {
        None => UncompressedFrameDecoder::default().consume(&mut segments, none).unwrap(),
        Some(_) => Lz4FrameDecoder::default().consume(&mut segments, none).unwrap(),
    }
}

/// Wraps each frame as `cassandra-protocol` does.
fn sealed_by_others(mut encoder: impl FrameEncoder, frames: &[Vec<u8>]) -> Vec<u8> {
    let mut all = Vec::new();
    for frame in frames {
        encoder.reset();
        if encoder.can_fit(frame.len()) {
            encoder.add_envelope(frame.clone());
            all.extend_from_slice(encoder.finalize_self_contained());
            continue;
        }
        let mut rest = &frame[..];
        while !rest.is_empty() {
            encoder.reset();
            let (taken, segment) = encoder.finalize_non_self_contained(rest);
            all.extend_from_slice(segment);
            rest = &rest[taken..];
        }
    }
    all
}

/// Tokens shorter and longer than a segment, both compressible and incompressible.
fn token() -> impl Strategy<Value = Vec<u8>> {
    let length =
        prop_oneof![8 => 0..2_000_usize, 1 => 129_900..131_100_usize, 1 => 0..400_000_usize];
    (length, any::<u64>(), any::<bool>()).prop_map(|(length, seed, is_random)| {
        let mut state = seed;
        let next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            if is_random { state.to_be_bytes()[0] } else { 7 }
        };
        std::iter::repeat_with(next).take(length).collect()
    })
}

fn compression() -> impl Strategy<Value = Option<Compression>> {
    prop::sample::select(vec![None, LZ4])
}

#[test]
fn segments_are_those_of_other_drivers_byte_by_byte() {
    for (compression, bytes) in OPTIONS {
        let frames = Connection::new(compression).receive(&hex(bytes)).unwrap();
        assert_eq!((frames.len(), frames[0].stream), (1, 7));
        assert_eq!((frames[0].version.number(), &frames[0].request), (5, &Ok(Request::Options)));
        assert_eq!(seal(compression, &hex("05 00 0007 05 00000000")), [hex(bytes)]);
    }
}

#[test]
fn frames_that_wait_together_leave_in_one_segment() {
    let frames = auth_response(1, &[7; 100]).repeat(1_000);
    assert_eq!(seal(None, &frames).len(), 1);
    let frames = auth_response(1, &[7; 100]).repeat(2_000);
    let segments = seal(None, &frames);
    assert_eq!(segments.len(), 2);
    assert!(segments[0].len() > PAYLOAD_BYTES_MAX - 113, "as many as there is room for");
}

#[test]
fn corrupt_bytes_get_a_protocol_error_on_stream_0() {
    let mut bytes = hex(OPTIONS[0].1);
    bytes[9] ^= 1;
    let error = Connection::new(None).receive(&bytes).unwrap_err();
    assert!(matches!(error, FramingError::Checksum { part: "payload", .. }), "{error}");
    let (stream, reply) = error.reply().unwrap();
    assert_eq!((stream, reply.kind), (0, crate::ErrorKind::Protocol));
    bytes[0] ^= 1;
    let error = Connection::new(None).receive(&bytes).unwrap_err();
    assert!(matches!(error, FramingError::Checksum { part: "head", .. }), "{error}");
}

#[test]
fn a_self_contained_segment_must_hold_whole_frames() {
    let frame = auth_response(1, &[7; 100]);
    let writer = SegmentWriter::new(None);
    let (mut cut, mut connection) = (BytesMut::new(), Connection::new(None));
    writer.put(&frame[..50], true, &mut cut);
    assert_eq!(connection.receive(&cut), Err(FramingError::CutFrame));
    cut.clear();
    writer.put(&frame[..50], false, &mut cut);
    writer.put(&frame[50..], false, &mut cut);
    assert_eq!(Connection::new(None).receive(&cut).unwrap().len(), 1);
}

#[test]
fn a_false_uncompressed_length_is_an_error() {
    let sent = Compression::Lz4.pack_block(&[7; 1_000]);
    for plain_bytes in [999, 1_001, PAYLOAD_BYTES_MAX] {
        let head = Head { sent_bytes: sent.len(), plain_bytes, is_whole: true };
        let head = &head.bits(true).to_le_bytes()[..5];
        let checksum = &head_checksum(head).to_le_bytes()[..3];
        let bytes = [head, checksum, &sent, &payload_checksum(&sent).to_le_bytes()].concat();
        let error = Connection::new(LZ4).receive(&bytes).unwrap_err();
        assert!(matches!(error, FramingError::Segment(_)), "{error}");
    }
}

#[test]
fn frame_beyond_the_limit_is_thrown_away_over_all_its_segments() {
    let long = auth_response(3, &vec![7; BODY_BYTES_MAX]);
    let next = auth_response(4, b"x");
    let mut connection = Connection::new(None);
    let mut frames = Vec::new();
    for segment in seal(None, &[long, next].concat()) {
        frames.extend(connection.receive(&segment).unwrap());
        assert!(connection.frames.len() < PAYLOAD_BYTES_MAX, "nothing of it is kept");
    }
    let streams: Vec<_> =
        frames.iter().map(|frame| (frame.stream, frame.request.is_ok())).collect();
    assert_eq!(streams, [(3, false), (4, true)]);
}

#[test]
fn any_bytes_in_the_place_of_segments() {
    check!().with_iterations(100_000).for_each(|bytes: &[u8]| {
        for compression in [None, LZ4] {
            // A valid header checksum lets the random input reach the code after that check.
            let mut head = [0; 5];
            let length = bytes.len().min(5);
            head[..length].copy_from_slice(&bytes[..length]);
            let head = &head[..head_bytes(compression)];
            let checksum = &head_checksum(head).to_le_bytes()[..3];
            let rest = bytes.get(5..).unwrap_or_default();
            for all in [bytes, &[head, checksum, rest].concat()] {
                drop(Connection::new(compression).receive(all));
            }
        }
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn other_implementations_decode_our_segments(
        tokens in prop::collection::vec(token(), 0..12),
        compression in compression(),
    ) {
        let frames = (1..).zip(&tokens).map(|(stream, token)| frame(0x80, stream, 0x10, token));
        let segments = seal(compression, &frames.collect::<Vec<_>>().concat());
        for segment in &segments {
            prop_assert!(segment.len() <= PAYLOAD_BYTES_MAX + 12);
        }
        let read = read_by_others(compression, segments.concat());
        prop_assert_eq!(read.len(), tokens.len());
        for (stream, (envelope, token)) in (1..).zip(read.iter().zip(&tokens)) {
            prop_assert_eq!(envelope.stream_id, stream);
            prop_assert!(envelope.body[4..] == token[..]);
        }
    }

    #[test]
    fn segments_of_other_implementations_are_decoded(
        tokens in prop::collection::vec(token(), 0..12),
        compression in compression(),
        cuts in prop::collection::vec(1..100_000_usize, 1..20),
    ) {
        let frames = (1..).zip(&tokens).map(|(stream, token)| auth_response(stream, token));
        let frames = frames.collect::<Vec<_>>();
        let sealed = match compression {
            None => sealed_by_others(UncompressedFrameEncoder::default(), &frames),
            Some(_) => sealed_by_others(Lz4FrameEncoder::default(), &frames),
        };
        let (mut connection, mut found, mut rest) = (Connection::new(compression), Vec::new(), &sealed[..]);
        for cut in cuts.iter().cycle() {
            let (now, later) = rest.split_at((*cut).min(rest.len()));
            found.extend(connection.receive(now).unwrap());
            rest = later;
            if rest.is_empty() {
                break;
            }
        }
        prop_assert_eq!(found.len(), tokens.len());
        for (stream, (frame, token)) in (1..).zip(found.into_iter().zip(&tokens)) {
            prop_assert_eq!(frame.stream, stream);
            let Ok(Request::AuthResponse { token: crate::AuthToken(Some(sent)) }) = frame.request else { panic!() };
            prop_assert!(sent[..] == token[..]);
        }
    }

    #[test]
    fn a_flipped_bit_is_detected_before_a_request_is_decoded(
        tokens in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..600), 1..4),
        compression in compression(),
        at: prop::sample::Index,
        bit in 0..8,
    ) {
        let frames = tokens.iter().map(|token| auth_response(1, token)).collect::<Vec<_>>();
        let mut segment = seal(compression, &frames.concat()).concat();
        let at = at.index(segment.len());
        segment[at] ^= 1_u8 << bit;
        let error = Connection::new(compression).receive(&segment).unwrap_err();
        let is_checksum = matches!(error, FramingError::Checksum { .. });
        prop_assert!(is_checksum, "{}", error);
    }
}
