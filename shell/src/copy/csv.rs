//! Splits CSV into records and fields, and writes fields, in any [`Dialect`].
//!
//! ```text
//! 1,"it, too",a\"b,      4 fields: the escape character makes a special character literal
//! C:\temp,"a\b"          2 fields: before an ordinary character, the escape is itself literal
//! 2,"",x,                "" is an empty string; an empty field (or the NULL marker) is null
//! "\=1+1"                an escape keeps a spreadsheet from running a formula
//! "a\\b","a\\b\, c"      how COPY TO writes backslashes
//! ```
//!
//! An export must differ from a file whose backslashes are data. So it quotes each field that has
//! one, which other programs do only for a reason. If a delimiter or a line break gives them that
//! reason, the export escapes the first one.
//!
//! The `csv-core` crate cannot do this, for three reasons:
//!
//! - It applies the escape character only inside quotes. cqlsh and COPY TO escape outside too.
//! - It does not report whether a field was quoted. Only quotes distinguish an empty string from
//!   null.
//! - It accepts any input silently. COPY must reject an unclosed quote or text after a closing
//!   quote, and [detects the dialect](super::detect) from irregular fields.

mod sql;

use super::dialect::{Dialect, FORMULA_SIGNS, Style, is_formula};

/// The maximum number of fields in a record. The rest of a longer record becomes one more field,
/// because an empty field takes 32 times its size in memory.
pub(super) const FIELDS_MAX: usize = 1 << 16;

/// One unescaped field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Field {
    pub(super) bytes: Vec<u8>,
    /// Whether the field was quoted, which distinguishes it from null.
    pub(super) is_quoted: bool,
    /// Whether an escape was resolved, which distinguishes the text `\\N` from the marker `\N`.
    has_escape: bool,
    has_escaped_quote: bool,
    /// Whether the first delimiter or line break in its quotes was escaped, as in an export.
    has_mark: bool,
    /// Whether it begins with an escape character that escapes nothing.
    has_prefix: bool,
    /// Whether the dialect expects a space before the field, and the file has none.
    pub(super) lacks_space: bool,
    pub(super) form: FieldForm,
}

/// How well a field conforms to its dialect, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum FieldForm {
    #[default]
    Regular,
    /// The field can be read, but the dialect's own program would have written it differently.
    Irregular,
    /// Text follows the closing quote.
    Trailing,
    /// The file ends inside the field, because a quote or escape is unterminated.
    Open,
}

impl Field {
    /// Whether the file has exactly this marker, without quotes or escapes.
    pub(super) fn is_marker(&self, marker: &str) -> bool {
        !self.is_quoted && !self.has_escape && self.bytes == marker.as_bytes()
    }

    fn mark(&mut self, form: FieldForm) {
        self.form = self.form.max(form);
    }

    fn mark_irregular_if(&mut self, is_irregular: bool) {
        if is_irregular {
            self.mark(FieldForm::Irregular);
        }
    }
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
        if self.style.is_sql() {
            return self.scan_sql(bytes, is_end);
        }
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
                    field.mark_irregular_if(self.escape != self.quote);
                    place += 1;
                } else {
                    at = At::Closed;
                }
            } else if self.is_escape(byte, at) && next.is_none_or(|next| self.is_escaped(next)) {
                let Some(escaped) = next else {
                    field.mark(FieldForm::Open);
                    break;
                };
                let may_be_quote = at == At::Quoted || self.style == Style::Cqlsh;
                let is_usual = escaped == self.escape || (escaped == self.quote && may_be_quote);
                let is_mark = !is_usual
                    && at == At::Quoted
                    && self.style == Style::Starling
                    && !field.bytes.iter().rev().any(|byte| self.ends_field(*byte));
                field.has_mark |= is_mark;
                field.has_escaped_quote |= escaped == self.quote;
                field.mark_irregular_if(!is_usual && !is_mark);
                field.has_escape = true;
                at = Self::push(&mut field, escaped, at);
                place += 1;
            } else if self.is_escape(byte, at)
                && self.style == Style::Starling
                && field.bytes.is_empty()
            {
                field.has_prefix = true;
                at = Self::push(&mut field, byte, at);
            } else if at == At::Quoted && self.is_inner_guard(byte, next, &field) {
                // The escape is dropped.
            } else if at == At::Quoted {
                field.mark_irregular_if(self.is_escape(byte, at));
                field.bytes.push(byte);
            } else if byte == self.delimiter {
                if fields.len() < FIELDS_MAX {
                    fields.push(std::mem::take(&mut field));
                } else {
                    field.bytes.push(byte);
                }
                if self.is_spaced {
                    let is_text = |next| next != byte && !matches!(next, b' ' | b'\n' | b'\r');
                    field.lacks_space = next.is_some_and(is_text);
                    place += usize::from(next == Some(b' '));
                }
                at = At::Start;
            } else if byte == b'\r' && next.is_none() && !is_end {
                return Scan::Incomplete; // A line feed may follow.
            } else if matches!(byte, b'\n' | b'\r') {
                let is_pair = byte == b'\r' && next == Some(b'\n');
                return self.record(fields, field, place + usize::from(is_pair));
            } else if byte == self.quote && at == At::Start {
                field.is_quoted = true;
                at = At::Quoted;
            } else if at == At::Plain || !self.is_trimmed(byte) {
                // DSBulk leaves quotes bare. After an escape character, they point to cqlsh.
                let may_be_bare =
                    self.style == Style::Dsbulk && field.bytes.last() != Some(&self.escape);
                field.mark_irregular_if(
                    self.is_escape(byte, at) || (byte == self.quote && !may_be_bare),
                );
                at = Self::push(&mut field, byte, at);
            }
        }
        if is_end && !bytes.is_empty() {
            if at == At::Quoted {
                field.mark(FieldForm::Open);
            }
            return self.record(fields, field, bytes.len());
        }
        Scan::Incomplete
    }

    /// Whether `byte` is the escape character, in a place where the dialect has escapes.
    fn is_escape(&self, byte: u8, at: At) -> bool {
        let has_escapes = at == At::Quoted || self.style != Style::Dsbulk;
        byte == self.escape && self.escape != self.quote && has_escapes
    }

    /// Whether `byte` is the escape before a formula that follows an escaped quote and a delimiter.
    /// A spreadsheet takes that quote for the closing one, and would begin a new cell here.
    fn is_inner_guard(&self, byte: u8, next: Option<u8>, field: &Field) -> bool {
        self.is_escape(byte, At::Quoted)
            && self.style == Style::Starling
            && field.has_escaped_quote
            && field.bytes.last().is_some_and(|last| self.ends_field(*last))
            && next.is_some_and(|next| FORMULA_SIGNS.contains(&char::from(next)))
    }

    /// Whether `byte` is the delimiter or a line break.
    fn ends_field(&self, byte: u8) -> bool {
        byte == self.delimiter || matches!(byte, b'\n' | b'\r')
    }

    /// Whether the escape character applies to `next`.
    fn is_escaped(&self, next: u8) -> bool {
        let is_end = self.ends_field(next);
        next == self.quote || next == self.escape || (is_end && self.style != Style::Dsbulk)
    }

    /// Adds a byte of the value to a field, and returns the next state.
    fn push(field: &mut Field, byte: u8, at: At) -> At {
        field.bytes.push(byte);
        if at == At::Closed && !byte.is_ascii_whitespace() {
            field.mark(FieldForm::Trailing);
        }
        if at == At::Start { At::Plain } else { at }
    }

    fn record(&self, mut fields: Vec<Field>, field: Field, len: usize) -> Scan {
        if !fields.is_empty()
            || !field.bytes.is_empty()
            || field.is_quoted
            || field.form == FieldForm::Open
        {
            fields.push(field);
        }
        for field in &mut fields {
            if field.has_prefix && is_formula(&field.bytes[1..]) {
                field.bytes.remove(0);
                field.has_escape = true;
            } else if field.has_prefix || (field.has_mark && !field.bytes.contains(&self.escape)) {
                field.mark(FieldForm::Irregular);
            }
            if field.is_quoted {
                continue;
            }
            while field.bytes.pop_if(|byte| self.is_trimmed(*byte)).is_some() {}
            // Every dialect writes the backslash of a null marker as it is.
            if field.form == FieldForm::Irregular && field.is_marker(&self.null) {
                field.form = FieldForm::Regular;
            }
        }
        Scan::Record { fields, len }
    }

    /// Whether `byte` is dropped before and after a field.
    fn is_trimmed(&self, byte: u8) -> bool {
        self.trims && matches!(byte, b' ' | b'\t') && byte != self.delimiter
    }

    /// Whether a record ends inside a field, so that any text written after it would become part of
    /// that field.
    pub(super) fn is_open(&self, record: &[u8]) -> bool {
        let Scan::Record { fields, .. } = self.scan(record, true) else { return false };
        fields.last().is_some_and(|field| field.form == FieldForm::Open)
    }

    /// Writes one field (`None` for null), preceded by a delimiter unless it is the first.
    pub(super) fn put(&self, field: Option<&str>, is_first: bool, out: &mut Vec<u8>) {
        if !is_first {
            out.push(self.delimiter);
            out.extend(self.is_spaced.then_some(b' '));
        }
        let Some(text) = field else { return out.extend_from_slice(self.null.as_bytes()) };
        if self.style.is_sql() {
            return self.put_sql(text, out);
        }
        let bytes = text.as_bytes();
        let is_guarded = self.is_guarded(bytes);
        if !is_guarded && !self.needs_quotes(text) {
            return out.extend_from_slice(bytes);
        }
        out.push(self.quote);
        if is_guarded {
            out.push(self.escape);
        }
        let mut needs_mark = self.style == Style::Starling
            && bytes.contains(&self.escape)
            && !bytes.contains(&self.quote);
        let mut is_after_quote = false;
        for cell in bytes.split_inclusive(|byte| self.ends_field(*byte)) {
            if is_after_quote && self.is_guarded(cell) {
                out.push(self.escape); // See `is_inner_guard`.
            }
            for &byte in cell {
                let is_mark = self.ends_field(byte) && std::mem::take(&mut needs_mark);
                if is_mark || byte == self.escape || byte == self.quote {
                    out.push(self.escape);
                }
                is_after_quote |= byte == self.quote;
                out.push(byte);
            }
        }
        out.push(self.quote);
    }

    /// Whether a text gets a leading escape, so that a spreadsheet does not run it.
    fn is_guarded(&self, text: &[u8]) -> bool {
        is_formula(text)
            && self.style == Style::Starling
            && self.escape != self.quote
            && !self.is_escaped(text[0])
    }

    /// Whether a field needs quotes: it is empty, equals the null marker, or has a special
    /// character.
    fn needs_quotes(&self, text: &str) -> bool {
        let is_special = |byte| self.ends_field(byte) || byte == self.quote || byte == self.escape;
        let is_digit = |sign: char| sign.is_ascii_digit();
        let has_digit_at_edge = text.starts_with(is_digit) || text.ends_with(is_digit);
        text.is_empty()
            || text == self.null
            || (has_digit_at_edge && text.bytes().any(|it| b";\t|".contains(&it))) // As in `a;1,5`.
            || text.bytes().any(is_special)
            || text.trim_matches([' ', '\t']).len() < text.len() // An import could trim it.
            || text.starts_with(['\u{feff}', '\0']) // It could be taken for a sign of an encoding.
            || text == "sep=" // With the next delimiter, it could be taken for a declaration.
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fields(text: &str) -> Vec<(String, bool)> {
        fields_in(&Dialect::default(), text)
    }

    fn fields_in(dialect: &Dialect, text: &str) -> Vec<(String, bool)> {
        let Scan::Record { fields, .. } = dialect.scan(text.as_bytes(), true) else {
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
    }

    #[test]
    fn trimming_keeps_delimiters_and_quoted_spaces() {
        let dialect = Dialect { trims: true, ..Dialect::default() };
        let wanted = [plain("a b"), plain(""), quoted(" c, ")];
        assert_eq!(fields_in(&dialect, " a b\t, , \" c, \" \r\n"), wanted);
        assert_eq!(
            fields_in(&Dialect { delimiter: b'\t', ..dialect }, "a b \t\t \" c, \""),
            wanted
        );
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
    fn formulas_get_a_backslash_and_other_texts_do_not() {
        let written = |text| {
            let mut out = Vec::new();
            Dialect::default().put(Some(text), true, &mut out);
            String::from_utf8(out).unwrap()
        };
        for text in ["=1+1", "=", "@SUM(A1)", "-2+LOG10 (3)", "+cmd|x", "-a!b"] {
            assert_eq!(written(text), format!("\"\\{text}\""));
            assert_eq!(fields(&written(text)), [quoted(text)]);
        }
        assert_eq!(written("a,=1\",=2,-3"), r#""a,=1\",\=2,-3""#);
        assert_eq!(fields(r#""a,=1\",\=2,-3""#), [quoted("a,=1\",=2,-3")]);
        for text in ["-5", "-Infinity", "+1 (555) 0100", "@ada", "a=f(x)!"] {
            assert_eq!(written(text), text);
        }
        assert_eq!(fields("\\-5,\\\\=1,\\=1"), [plain("\\-5"), plain("\\=1"), plain("=1")]);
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
        let null = prop::sample::select(vec!["", "NULL", "-", "\\N"]);
        let style = prop::sample::select(&Style::ALL[..5]);
        (sign(b",;|\t"), sign(b"\"'"), sign(b"\\\"'^"), null, style).prop_map(
            |(delimiter, quote, escape, null, style)| {
                let null = null.to_owned();
                Dialect { delimiter, quote, escape, null, ..Dialect::default() }.styled(style)
            },
        )
    }

    proptest! {
        #[test]
        fn written_records_round_trip(
            dialect in (dialects(), any::<bool>()).prop_map(|(it, trims)| Dialect { trims, ..it }),
            texts in prop::collection::vec(
                prop::option::of("[a ,;|\t\"'\\\\^\r\n.NUL=(!-]{0,8}"),
                1..5,
            ),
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
            prop_assert!(fields.iter().all(|field| field.form == FieldForm::Regular));
            let read: Vec<_> = fields
                .into_iter()
                .map(|it| (!it.is_marker(&dialect.null)).then_some(it.bytes))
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
