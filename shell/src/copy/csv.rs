//! Reads and writes CSV in cqlsh's dialect.
//!
//! ```text
//! 1,"it, too",a\"b,      4 fields: the escape character makes a special character literal
//! C:\temp,"a\b"          2 fields: before an ordinary character, the escape is itself literal
//! 2,"",x,                "" is an empty string; an empty field (or the NULL marker) is null
//! ```
//!
//! No existing crate reads this dialect. Python's `csv` module, which cqlsh uses, also escapes
//! outside quotes, and only quotes distinguish an empty string from null.
//!
//! cqlsh can read the files written here, and its files can be read here. However, cqlsh escapes
//! backslashes and line breaks twice, so such text is imported the same way as cqlsh imports it.
//! Spreadsheets write paths with single backslashes, which cqlsh drops and this module keeps.

/// The maximum number of fields in a record. The rest of a longer record becomes one more field,
/// because an empty field takes 32 times its size in memory.
pub(super) const FIELDS_MAX: usize = 1 << 16;

/// The special characters and markers of a CSV file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    pub(super) quote: u8,
    /// The escape character. If it equals `quote`, quotes are escaped by doubling.
    pub(super) escape: u8,
    /// The unquoted marker for null.
    pub(super) null: String,
    /// The spellings of true and false.
    pub(super) booleans: [String; 2],
}

impl Default for Dialect {
    /// cqlsh's defaults.
    fn default() -> Self {
        Self {
            delimiter: b',',
            quote: b'"',
            escape: b'\\',
            null: String::new(),
            booleans: ["True".to_owned(), "False".to_owned()],
        }
    }
}

/// One unescaped field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Field {
    pub(super) bytes: Vec<u8>,
    /// Whether the field was quoted, which distinguishes it from null.
    pub(super) is_quoted: bool,
    /// Whether the file ends inside the field, because a quote or escape is unterminated.
    pub(super) is_open: bool,
}

/// The result of scanning for one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Scan {
    /// A record of `len` bytes. An empty line has no fields.
    Record { fields: Vec<Field>, len: usize },
    /// More input is needed.
    Incomplete,
}

/// The scanner's state within a field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum At {
    Start,
    Plain,
    Quoted,
    /// After the closing quote.
    Closed,
}

impl Dialect {
    /// Scans the first record. The last record of a file needs no line terminator.
    pub(super) fn scan(&self, bytes: &[u8], is_end: bool) -> Scan {
        let mut fields = Vec::new();
        let mut field = Field::default();
        let mut at = At::Start;
        let mut place = 0;
        while let Some(&byte) = bytes.get(place) {
            place += 1;
            let next = bytes.get(place).copied();
            if at == At::Quoted && byte == self.quote {
                if next.is_none() && !is_end {
                    return Scan::Incomplete; // It may be doubled.
                }
                if next == Some(self.quote) {
                    field.bytes.push(self.quote);
                    place += 1;
                } else {
                    at = At::Closed;
                }
            } else if byte == self.escape && next.is_none_or(|next| self.is_escaped(next)) {
                let Some(escaped) = next else {
                    field.is_open = true;
                    break;
                };
                field.bytes.push(escaped);
                place += 1;
                if at == At::Start {
                    at = At::Plain;
                }
            } else if at == At::Quoted {
                field.bytes.push(byte);
            } else if byte == self.delimiter {
                if fields.len() < FIELDS_MAX {
                    fields.push(std::mem::take(&mut field));
                } else {
                    field.bytes.push(byte);
                }
                at = At::Start;
            } else if byte == b'\r' && next.is_none() && !is_end {
                return Scan::Incomplete; // A line feed may follow.
            } else if matches!(byte, b'\n' | b'\r') {
                let is_pair = byte == b'\r' && next == Some(b'\n');
                return Self::record(fields, field, place + usize::from(is_pair));
            } else if byte == self.quote && at == At::Start {
                field.is_quoted = true;
                at = At::Quoted;
            } else {
                field.bytes.push(byte);
                if at == At::Start {
                    at = At::Plain;
                }
            }
        }
        if is_end && !bytes.is_empty() {
            field.is_open |= at == At::Quoted;
            return Self::record(fields, field, bytes.len());
        }
        Scan::Incomplete
    }

    /// Whether the escape character applies to `next`.
    fn is_escaped(&self, next: u8) -> bool {
        let is_sign = [self.delimiter, self.quote, self.escape].contains(&next);
        self.escape != self.quote && (is_sign || matches!(next, b'\n' | b'\r'))
    }

    fn record(mut fields: Vec<Field>, field: Field, len: usize) -> Scan {
        if !fields.is_empty() || !field.bytes.is_empty() || field.is_quoted || field.is_open {
            fields.push(field);
        }
        Scan::Record { fields, len }
    }

    /// Whether a record ends inside a field, so that any text written after it would become part of
    /// that field.
    pub(super) fn is_open(&self, record: &[u8]) -> bool {
        let Scan::Record { fields, .. } = self.scan(record, true) else { return false };
        fields.last().is_some_and(|field| field.is_open)
    }

    /// Writes one field (`None` for null), preceded by a delimiter unless it is the first.
    pub(super) fn put(&self, field: Option<&str>, is_first: bool, out: &mut Vec<u8>) {
        if !is_first {
            out.push(self.delimiter);
        }
        let Some(text) = field else { return out.extend_from_slice(self.null.as_bytes()) };
        let has_quotes = self.needs_quotes(text);
        if has_quotes {
            out.push(self.quote);
        }
        for byte in text.bytes() {
            if byte == self.escape || byte == self.quote {
                out.push(self.escape);
            }
            out.push(byte);
        }
        if has_quotes {
            out.push(self.quote);
        }
    }

    /// Whether a field needs quotes: it is empty, equals the null marker, or has a special
    /// character.
    fn needs_quotes(&self, text: &str) -> bool {
        let is_special =
            |byte| byte == self.delimiter || byte == self.quote || matches!(byte, b'\n' | b'\r');
        text.is_empty() || text == self.null || text.bytes().any(is_special)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fields(text: &str) -> Vec<(String, bool)> {
        let Scan::Record { fields, .. } = Dialect::default().scan(text.as_bytes(), true) else {
            panic!("{text:?} is not a record")
        };
        let shown = |it: Field| (String::from_utf8(it.bytes).unwrap(), it.is_quoted);
        fields.into_iter().map(shown).collect()
    }

    fn plain(text: &str) -> (String, bool) {
        (text.to_owned(), false)
    }

    fn quoted(text: &str) -> (String, bool) {
        (text.to_owned(), true)
    }

    #[test]
    fn records_are_read_as_python_reads_them() {
        assert_eq!(fields("a,b\r\nc"), [plain("a"), plain("b")]);
        assert_eq!(fields("a,b\rc"), [plain("a"), plain("b")]);
        assert_eq!(fields("a\\\"b,c\\,d"), [plain("a\"b"), plain("c,d")]);
        assert_eq!(fields("\"a,\nb\",\"x\\\"y\""), [quoted("a,\nb"), quoted("x\"y")]);
        assert_eq!(fields("a\"b,"), [plain("a\"b"), plain("")]);
        assert_eq!(fields("\"ab\"c"), [quoted("abc")]);
    }

    #[test]
    fn surplus_fields_are_joined_and_their_quotes_still_hide_line_ends() {
        let text = format!("{}a,\"\n\",b\nnext", ",".repeat(FIELDS_MAX));
        let fields = fields(&text);
        assert_eq!((fields.len(), &*fields[FIELDS_MAX].0), (FIELDS_MAX + 1, "a,\n,b"));
    }

    #[test]
    fn a_backslash_before_a_letter_is_literal() {
        assert_eq!(fields("C:\\temp,\"C:\\new\""), [plain("C:\\temp"), quoted("C:\\new")]);
    }

    #[test]
    fn doubled_quotes_inside_quotes_are_one_and_an_empty_text_is_not_null() {
        assert_eq!(fields("\"a\"\"b\",\"\",,"), [quoted("a\"b"), quoted(""), plain(""), plain("")]);
        assert_eq!(fields("\n"), []);
        assert_eq!(fields("\"\"\n"), [quoted("")]);
    }

    #[test]
    fn a_record_without_its_last_quote_is_open() {
        let dialect = Dialect::default();
        for (text, is_open) in [
            ("1,\"a\n2,b\n3,c\n", true),
            ("1,a\\", true),
            ("\\", true),
            ("1,\"a\n\"", false),
            ("1,a", false),
            ("", false),
        ] {
            assert_eq!(dialect.is_open(text.as_bytes()), is_open, "{text:?}");
        }
    }

    #[test]
    fn a_record_is_whole_only_with_its_end() {
        let dialect = Dialect::default();
        for text in ["a,b", "\"a\n", "\"a\"", "a\r", "a\\"] {
            assert_eq!(dialect.scan(text.as_bytes(), false), Scan::Incomplete, "{text:?}");
        }
        assert!(matches!(dialect.scan(b"a\nb", false), Scan::Record { len: 2, .. }));
        assert!(matches!(dialect.scan(b"\"a\n\"\r\nb", false), Scan::Record { len: 6, .. }));
        assert_eq!(dialect.scan(b"", true), Scan::Incomplete);
    }

    fn dialects() -> impl Strategy<Value = Dialect> {
        let sign = |signs: &'static [u8]| prop::sample::select(signs);
        let null = prop::sample::select(vec!["", "NULL", "-"]);
        (sign(b",;|\t"), sign(b"\"'"), sign(b"\\\"'^"), null).prop_map(
            |(delimiter, quote, escape, null)| Dialect {
                delimiter,
                quote,
                escape,
                null: null.to_owned(),
                ..Dialect::default()
            },
        )
    }

    proptest! {
        #[test]
        fn written_records_round_trip(
            dialect in dialects(),
            texts in prop::collection::vec(prop::option::of("[ab,;|\t\"'\\\\^\r\n.NUL-]{0,6}"), 1..5),
        ) {
            let mut out = Vec::new();
            for (place, text) in texts.iter().enumerate() {
                dialect.put(text.as_deref(), place == 0, &mut out);
            }
            out.push(b'\n');
            let is_blank = out == b"\n";
            let len = out.len();
            out.extend_from_slice(b"next");
            let Scan::Record { fields, len: read } = dialect.scan(&out, false) else {
                return Err(TestCaseError::fail("no record"));
            };
            prop_assert_eq!(read, len);
            let read: Vec<_> = fields
                .into_iter()
                .map(|it| (it.is_quoted || it.bytes != dialect.null.as_bytes()).then_some(it.bytes))
                .collect();
            let written: Vec<_> = texts.into_iter().map(|it| it.map(String::into_bytes)).collect();
            prop_assert!(is_blank && read.is_empty() || read == written, "{:?} of {:?}", read, out);
        }

        #[test]
        fn any_bytes_are_scanned(bytes: Vec<u8>, is_end: bool) {
            if let Scan::Record { len, .. } = Dialect::default().scan(&bytes, is_end) {
                prop_assert!(len > 0 && len <= bytes.len());
            }
        }
    }
}
