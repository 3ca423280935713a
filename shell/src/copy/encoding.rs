//! Detects and decodes the character encoding of an input file.
//!
//! A byte order mark (BOM) overrides the ENCODING option. Without either, the file is read as
//! UTF-8, because a code page cannot be detected from the bytes.

use encoding_rs::{Decoder, DecoderResult, Encoding, REPLACEMENT, UTF_8, UTF_16BE, UTF_16LE};

/// Looks up an encoding by its Python or WHATWG name.
pub(super) fn named(name: &str) -> Option<&'static Encoding> {
    let name = name.trim().to_ascii_lowercase().replace('_', "-");
    let tight = name.replace('-', "");
    match &*tight {
        "utf8sig" => Some(UTF_8),
        "utf16" | "utf16le" => Some(UTF_16LE),
        "utf16be" => Some(UTF_16BE),
        _ => Encoding::for_label(name.as_bytes()).or_else(|| Encoding::for_label(tight.as_bytes())),
    }
    .filter(|found| *found != REPLACEMENT)
}

/// Detects the encoding from a BOM, or from the zero bytes of UTF-16 text.
pub(super) fn detect(bytes: &[u8]) -> Option<&'static Encoding> {
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return Some(encoding);
    }
    let (encoding, ends) = match bytes {
        [0, low, ..] if *low != 0 => (UTF_16BE, [*b"\0\n", *b"\0\r"]),
        [low, 0, ..] if *low != 0 => (UTF_16LE, [*b"\n\0", *b"\r\0"]),
        _ => return None,
    };
    // UTF-8 text may begin with a NUL character too, but its line feeds have only one byte.
    let is_end = |unit: &[u8; 2]| ends.contains(unit);
    let is_utf8 = bytes.contains(&b'\n') && !bytes.as_chunks::<2>().0.iter().any(is_end);
    (!is_utf8).then_some(encoding)
}

/// Recognizes files that are often mistaken for CSV, and describes them.
pub(super) fn binary_format(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] => {
            Some("compressed: decompress it, or pipe it into COPY FROM STDIN")
        }
        [b'P', b'K', 3, 4, _, 0, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            Some("a workbook or an archive: save the data as CSV")
        }
        _ => None,
    }
}

/// An incremental decoder to UTF-8.
pub(super) struct Reading {
    pub(super) encoding: &'static Encoding,
    decoder: Decoder,
}

impl std::fmt::Debug for Reading {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Reading({})", self.encoding.name())
    }
}

impl Reading {
    /// Creates a decoder for the start of a file. It skips a BOM.
    pub(super) fn new(encoding: &'static Encoding) -> Self {
        Self { encoding, decoder: encoding.new_decoder_with_bom_removal() }
    }

    /// Decodes more bytes and appends the text. Returns `None` if they are invalid in this
    /// encoding.
    pub(super) fn put(&mut self, bytes: &[u8], is_last: bool, to: &mut Vec<u8>) -> Option<()> {
        let before = to.len();
        let room = self.decoder.max_utf8_buffer_length_without_replacement(bytes.len())?;
        to.resize(before + room, 0);
        let (result, _, len) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut to[before..], is_last);
        to.truncate(before + len);
        (result == DecoderResult::InputEmpty).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_have_the_names_of_python_and_of_browsers() {
        for (name, encoding) in [
            ("utf8", "UTF-8"),
            ("UTF-8-sig", "UTF-8"),
            ("latin-1", "windows-1252"),
            ("iso8859_15", "ISO-8859-15"),
            ("cp1252", "windows-1252"),
            ("utf_16", "UTF-16LE"),
            ("Shift_JIS", "Shift_JIS"),
        ] {
            assert_eq!(named(name).map(Encoding::name), Some(encoding), "{name}");
        }
        assert_eq!((named("klingon"), named("hz-gb-2312")), (None, None));
    }

    #[test]
    fn utf8_that_begins_with_a_nul_character_is_not_utf16() {
        assert_eq!(detect(b"a\0,1\nb,2\n"), None);
        assert_eq!(detect(b"a\0,\x001\0\n\0"), Some(UTF_16LE));
    }

    #[test]
    fn characters_split_across_chunks_are_decoded() {
        let bytes = [0xff, 0xfe, b'a', 0, 0x3d, 0xd8, 0, 0xde, b'b', 0];
        for cut in 0..bytes.len() {
            let (mut reading, mut text) = (Reading::new(UTF_16LE), Vec::new());
            reading.put(&bytes[..cut], false, &mut text).unwrap();
            reading.put(&bytes[cut..], true, &mut text).unwrap();
            assert_eq!(text, "a😀b".as_bytes(), "{cut}");
        }
        assert_eq!(Reading::new(UTF_16LE).put(&[b'a', 0, b'b'], true, &mut Vec::new()), None);
    }
}
