//! The text formats of PostgreSQL's `COPY` and of MySQL's `SELECT … INTO OUTFILE`.
//!
//! Both escape special characters with a backslash, and write null as `\N`. PostgreSQL writes a
//! line feed as `\n`, and MySQL as a backslash and the line feed itself. Only MySQL may quote fields.

use super::{At, FIELDS_MAX, Field, FieldForm, Scan};
use crate::copy::dialect::{Dialect, Style};

/// How many records show which clauses a MySQL export had.
const SAMPLE_RECORDS: usize = 1_000;

impl Dialect {
    /// Returns this MySQL dialect with the `ENCLOSED BY` and `LINES TERMINATED BY` that the first
    /// records show. `is_text` tells which fields belong to text columns.
    ///
    /// `ENCLOSED BY` quotes all values of a column, so other quotes are data.
    pub(in crate::copy) fn fitted(&self, mut start: &[u8], is_text: &[bool]) -> Self {
        let enclosed = Self { has_quotes: self.has_quotes.or(Some(true)), ..self.clone() };
        let mut fitted = self.clone();
        let mut has_quoted = false;
        let mut has_bare_text = false;
        for _ in 0..SAMPLE_RECORDS {
            let Scan::Record { fields, len } = enclosed.scan(start, true) else { break };
            let (record, rest) = start.split_at(len);
            let is_last = rest.is_empty();
            start = rest;
            fitted.ends_at_crlf &= record.ends_with(b"\r\n") || !record.ends_with(b"\n");
            // The last field of the sample may be cut off.
            let is_whole = |it: &(&Field, &bool)| !is_last || it.0.form != FieldForm::Open;
            for (field, is_text) in fields.iter().zip(is_text).filter(is_whole) {
                let is_quoted = field.is_quoted && field.form <= FieldForm::Irregular;
                let is_cut = is_last && self.null.as_bytes().starts_with(&field.bytes);
                has_quoted |= is_quoted;
                has_bare_text |= *is_text && !is_quoted && !is_cut && !field.is_marker(&self.null);
            }
        }
        let shown = (has_quoted || has_bare_text).then_some(!has_bare_text);
        Self { has_quotes: self.has_quotes.or(shown), ..fitted }
    }

    /// Whether fields of an SQL format may be quoted.
    pub(in crate::copy) fn is_enclosed(&self) -> bool {
        self.style == Style::Mysql && self.has_quotes.unwrap_or(self.delimiter != b'\t')
    }

    pub(super) fn scan_sql(&self, bytes: &[u8], is_end: bool) -> Scan {
        let is_enclosed = self.is_enclosed();
        let mut fields = Vec::new();
        let mut field = Field::default();
        let mut at = At::Start;
        let mut place = 0;
        while let Some(&byte) = bytes.get(place) {
            place += 1;
            let next = bytes.get(place).copied();
            if byte == self.escape {
                let Some(next) = next else {
                    field.mark(FieldForm::Open);
                    break;
                };
                place += 1;
                if let Some((value, is_usual)) = self.sql_escape(next, at) {
                    // A file does not end inside its last line.
                    field.mark_irregular_if(!is_usual || (next == b'\n' && place == bytes.len()));
                    field.has_escape = true;
                    at = Self::push(&mut field, value, at);
                } else {
                    field.mark_irregular_if(next != b'N' || at != At::Start);
                    at = Self::push(&mut field, byte, at);
                    field.bytes.push(next);
                }
            } else if at == At::Quoted && byte == self.quote && next != Some(byte) {
                at = At::Closed;
            } else if at == At::Quoted {
                let is_doubled = byte == self.quote;
                let is_bare_end = byte == b'\n' && field.bytes.last() != Some(&b'\r');
                field.mark_irregular_if(is_doubled || is_bare_end);
                field.bytes.push(byte);
                place += usize::from(is_doubled);
            } else if byte == self.delimiter && fields.len() < FIELDS_MAX {
                fields.push(std::mem::take(&mut field));
                at = At::Start;
            } else if byte == b'\n' {
                return self.sql_record(fields, field, place);
            } else if byte == b'\r' && next == Some(b'\n') && self.ends_at_crlf {
                return self.sql_record(fields, field, place + 1);
            } else if byte == self.quote && at == At::Start && is_enclosed {
                field.is_quoted = true;
                at = At::Quoted;
            } else if at == At::Plain || !self.is_trimmed(byte) {
                field.mark_irregular_if(!field.has_escape && field.bytes == b"\\N");
                at = Self::push(&mut field, byte, at);
            }
        }
        if !is_end || bytes.is_empty() {
            return Scan::Incomplete;
        }
        if at == At::Quoted {
            field.mark(FieldForm::Open);
        }
        self.sql_record(fields, field, bytes.len())
    }

    /// Returns the byte that an escape means, and whether the dialect's program writes it so. Any
    /// other backslash is literal.
    fn sql_escape(&self, sign: u8, at: At) -> Option<(u8, bool)> {
        let is_mysql = self.style == Style::Mysql;
        // MySQL's client writes letters in its batch mode, which has tabs.
        let has_letters = !is_mysql || self.delimiter == b'\t';
        Some(match sign {
            _ if sign == self.escape => (sign, true),
            _ if sign == self.delimiter => (sign, sign != b'\t' || is_mysql),
            _ if sign == self.quote => (sign, at == At::Quoted),
            b'\n' | b'\r' => (sign, is_mysql),
            b'n' => (b'\n', has_letters),
            b't' => (b'\t', has_letters),
            b'r' => (b'\r', !is_mysql),
            b'b' => (0x08, !is_mysql),
            b'v' if !is_mysql => (0x0b, true),
            b'f' if !is_mysql => (0x0c, true),
            b'0' if is_mysql => (0, true),
            b'Z' if is_mysql => (0x1a, false),
            _ => return None,
        })
    }

    fn sql_record(&self, fields: Vec<Field>, field: Field, len: usize) -> Scan {
        // pg_dump ends the data with this line.
        if fields.is_empty() && field.is_marker("\\.") {
            return Scan::Record { fields, len };
        }
        self.record(fields, field, len)
    }

    /// Writes a text without quotes, which every variant of the formats reads.
    pub(super) fn put_sql(&self, text: &str, out: &mut Vec<u8>) {
        for byte in text.bytes() {
            if byte == self.escape || byte == self.quote || self.ends_field(byte) {
                out.push(self.escape);
            }
            out.push(byte);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads records of a number and a text.
    fn texts(style: Style, delimiter: u8, file: &str) -> Vec<Option<String>> {
        let dialect = Dialect { style, delimiter, null: "\\N".to_owned(), ..Dialect::default() };
        let mut rest = file.as_bytes();
        let dialect =
            if style == Style::Mysql { dialect.fitted(rest, &[false, true]) } else { dialect };
        let mut texts = Vec::new();
        while let Scan::Record { fields, len } = dialect.scan(rest, true) {
            rest = &rest[len..];
            let Some(field) = fields.last() else { continue };
            assert!(fields.len() == 2 && field.form == FieldForm::Regular, "{fields:?}");
            let text = String::from_utf8(field.bytes.clone()).unwrap();
            texts.push((!field.is_marker("\\N")).then_some(text));
        }
        texts
    }

    #[test]
    fn each_form_of_export_gives_the_same_texts() {
        let wanted = [Some("\"a\""), None, Some("\\N"), Some(""), Some("b,\t\n\\c\r")];
        let wanted = wanted.map(|text| text.map(str::to_owned));
        let postgresql = "1\t\"a\"\n2\t\\N\n3\t\\\\N\n4\t\n5\tb,\\t\\n\\\\c\\r\n\\.\n";
        let tabs = "1\t\"a\"\n2\t\\N\n3\t\\\\N\n4\t\n5\tb,\\\t\\\n\\\\c\r\n";
        let commas = "1,\"a\"\n2,\\N\n3,\\\\N\n4,\n5,b\\,\t\\\n\\\\c\r\n";
        let enclosed = "1,\"\\\"a\\\"\"\n2,\\N\n3,\"\\\\N\"\n4,\"\"\n5,\"b,\t\\\n\\\\c\r\"\n";
        for (style, delimiter, file) in [
            (Style::Postgresql, b'\t', postgresql),
            (Style::Postgresql, b'\t', &postgresql.replace('\n', "\r\n")),
            (Style::Mysql, b'\t', tabs),
            (Style::Mysql, b',', commas),
            (Style::Mysql, b',', enclosed),
            (Style::Mysql, b'\t', &enclosed.replace(",\"", "\t\"").replace(",\\N", "\t\\N")),
        ] {
            assert_eq!(texts(style, delimiter, file), wanted, "{file:?}");
        }
    }

    #[test]
    fn a_mysql_file_may_end_its_lines_with_crlf() {
        let wanted = [Some("a".to_owned()), None, Some("b\0".to_owned())];
        for file in ["1,\"a\"\r\n2,\\N\r\n3,\"b\\0\"\r\n", "1,a\r\n2,\\N\r\n3,b\\0"] {
            assert_eq!(texts(Style::Mysql, b',', file), wanted, "{file:?}");
        }
    }
}
