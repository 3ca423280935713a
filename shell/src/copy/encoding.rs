//! The names of character encodings, and the formats that are not text.

use encoding_rs::{Encoding, REPLACEMENT, UTF_8, UTF_16BE, UTF_16LE};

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

/// Recognizes files that are often mistaken for CSV, and describes them.
pub(super) fn binary_format(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0x28, 0xb5, 0x2f, 0xfd, ..] => {
            Some("compressed: decompress it, or pipe it into COPY FROM STDIN")
        }
        [b'P', b'K', 3, 4, _, 0, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            Some("a workbook or an archive: save the data as CSV")
        }
        [b'P', b'A', b'R', b'1', 0x15, ..] => Some(
            "Parquet: convert it to JSON or CSV with DuckDB, see docs/how-to/duckdb.md#parquet",
        ),
        _ => None,
    }
}

/// Whether the start of an input looks like UTF-16, which may be valid UTF-8 with NUL characters.
/// No record of COPY TO begins with a NUL.
pub(super) fn is_unmarked_utf16(text: &[u8]) -> bool {
    let has_only = |wide: &[u8], place: usize| {
        let mut ends = text.windows(2).filter(|it| it[place] == b'\n').peekable();
        ends.peek().is_some() && ends.all(|it| it == wide)
    };
    // In an export, only the last line end has no next character.
    (has_only(b"\n\0", 0) && !text.ends_with(b"\n"))
        || (text.starts_with(b"\0") && has_only(b"\0\n", 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf16_without_a_mark_differs_from_text_with_nul_characters() {
        for text in ["a,b\n", "a,b\r\nc,d", "a,b\nc,d\n"] {
            for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                let wide: Vec<u8> = text.encode_utf16().flat_map(bytes).collect();
                assert!(is_unmarked_utf16(&wide), "{wide:?}");
            }
        }
        for text in ["", "a,b\n", "a,b\0\nc,d\0\n", "a,\"\0\n\0\"\n"] {
            assert!(!is_unmarked_utf16(text.as_bytes()), "{text:?}");
        }
    }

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
}
