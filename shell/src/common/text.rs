//! Turns the bytes of a file into text, for `COPY`, scripts and the configuration.
//!
//! A byte order mark decides the encoding. Without one, it is the encoding that the user named, or
//! else UTF-8. Nothing is guessed, and no invalid byte is replaced.

use std::path::Path;
use std::{fmt, fs, io};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The input has bytes that its encoding does not allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}: save the file as UTF-8")]
pub struct InvalidText {
    /// The line of the first such byte, counted from 1.
    pub line: u64,
    /// The name of the encoding.
    pub encoding: &'static str,
}

impl From<InvalidText> for io::Error {
    fn from(error: InvalidText) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Reads a whole file as text.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&fs::read(path)?)?)
}

/// Decodes the whole content of a file.
pub fn decode(bytes: &[u8]) -> Result<String, InvalidText> {
    let mut text = String::new();
    TextDecoder::new(None).decode(bytes, true, &mut text)?;
    Ok(text)
}

/// Decodes a stream, which may be cut into chunks anywhere.
pub struct TextDecoder {
    decoder: Decoder,
    /// The numbers of LF and of CR so far. The larger one is the number of lines.
    line_ends: [u64; 2],
}

impl TextDecoder {
    /// Creates a decoder for the start of a stream.
    pub fn new(encoding: Option<&'static Encoding>) -> Self {
        Self { decoder: encoding.unwrap_or(UTF_8).new_decoder(), line_ends: [0; 2] }
    }

    /// Creates a decoder for the rest of a UTF-8 stream, after this many lines.
    pub fn after_lines(lines: u64) -> Self {
        Self { decoder: UTF_8.new_decoder_without_bom_handling(), line_ends: [lines; 2] }
    }

    /// Appends the text of the next chunk. After an error, `text` ends before the invalid byte.
    ///
    /// The decoder must not be used after the last chunk, which may be empty.
    pub fn decode(
        &mut self,
        bytes: &[u8],
        is_last: bool,
        text: &mut String,
    ) -> Result<(), InvalidText> {
        let before = text.len();
        let room = self.decoder.max_utf8_buffer_length_without_replacement(bytes.len());
        text.reserve(room.expect("a chunk is far smaller than the address space"));
        let (result, _) = self.decoder.decode_to_string_without_replacement(bytes, text, is_last);
        let added = &text.as_bytes()[before..];
        self.line_ends[0] += count(added, b'\n');
        self.line_ends[1] += count(added, b'\r');
        if result == DecoderResult::InputEmpty {
            return Ok(());
        }
        let line = self.line_ends[0].max(self.line_ends[1]) + 1;
        Err(InvalidText { line, encoding: self.decoder.encoding().name() })
    }
}

impl fmt::Debug for TextDecoder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "TextDecoder({})", self.decoder.encoding().name())
    }
}

/// Counts the occurrences of a byte. Sums of one byte let the compiler use vector instructions.
fn count(bytes: &[u8], wanted: u8) -> u64 {
    let add = |sum: u8, byte: &u8| sum.wrapping_add(u8::from(*byte == wanted));
    bytes.chunks(128).map(|block| u64::from(block.iter().fold(0, add))).sum()
}

#[cfg(test)]
mod tests {
    use encoding_rs::WINDOWS_1252;

    use super::*;

    #[test]
    fn a_byte_order_mark_decides_wherever_the_chunks_end() {
        let marked = "\u{feff}a😀\né";
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [marked.as_bytes(), &little, &big] {
            for cut in 0..=bytes.len() {
                let mut decoder = TextDecoder::new(Some(WINDOWS_1252));
                let mut text = String::new();
                decoder.decode(&bytes[..cut], false, &mut text).unwrap();
                decoder.decode(&bytes[cut..], true, &mut text).unwrap();
                assert_eq!(text, "a😀\né", "{cut}");
            }
        }
    }

    #[test]
    fn text_without_a_mark_is_utf8() {
        assert_eq!(decode(b"a\0,\x001\0\n\0").unwrap(), "a\0,\x001\0\n\0");
    }

    #[test]
    fn invalid_bytes_are_reported_with_their_line() {
        for bytes in [&b"a\nb\n\xe9x\n"[..], b"a\r\nb\r\n\xe9x", b"a\rb\r\xc3"] {
            let error = decode(bytes).unwrap_err().to_string();
            assert_eq!(error, "line 3 is not valid UTF-8: save the file as UTF-8");
        }
        assert_eq!(decode(b"\xff\xfe\n\0b"), Err(InvalidText { line: 2, encoding: "UTF-16LE" }));
    }
}
