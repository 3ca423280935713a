//! Splits input lines into commands and statements.
//!
//! A statement ends at a semicolon, anywhere in a line. A command ends at the end of its line. The
//! CQL grammar's [`split_at_most`] decides which semicolons count.
//!
//! A line ends with LF, CRLF or CR. Inside quotes, a CR without LF is part of the value.

use std::borrow::Cow;
use std::io::{self, BufRead};

use sql::{LineScanner, STATEMENT_BYTES_MAX, split_at_most};

use crate::command::Command;
use crate::common::text::{InvalidText, TextDecoder};
use crate::copy::is_copy;

/// The maximum number of statements that end in one line.
const LINE_STATEMENTS_MAX: usize = 1_000_000;

/// The text of one command or statement, without its semicolon.
pub(crate) type Item = String;

/// Buffered input that is not yet a complete statement.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pending {
    text: String,
    /// Has scanned `text`.
    scanner: LineScanner,
    /// Whether the last line of `text` ended with a CR alone.
    ends_in_cr: bool,
}

/// The input exceeds a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TooLong {
    #[error(
        "statement longer than {STATEMENT_BYTES_MAX} bytes: check for an unclosed quote or a \
         missing semicolon"
    )]
    Statement,
    #[error("more than {LINE_STATEMENTS_MAX} statements in one line: add line breaks")]
    Statements,
    #[error(
        "line {number} is longer than {STATEMENT_BYTES_MAX} bytes: add line breaks between \
         statements, and load data with COPY"
    )]
    Line { number: u64 },
}

/// Whether a text has a password, so that it must not be stored or repeated.
pub(crate) fn has_password(text: &str) -> bool {
    matches!(sql::mask_passwords(text), Cow::Owned(_))
}

/// Returns the lines of a script, like [`BufRead::lines`]. It stops reading at the first error,
/// which may be a line that is longer than any statement. A line that ends with a CR alone keeps
/// it.
pub(crate) fn lines(reader: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    let decoder = Some(TextDecoder::new(None));
    let mut script = Some(Script { reader, decoder, text: String::new(), at: 0, invalid: None });
    (1..).map_while(move |number| {
        let line = script.as_mut()?.read_line(number).transpose()?;
        script.take_if(|_| line.is_err());
        Some(line)
    })
}

/// A script that is decoded while it is read.
struct Script<R> {
    reader: R,
    /// `None` after the last chunk or an invalid one.
    decoder: Option<TextDecoder>,
    /// The text of the current chunk, and the offset of its unread part.
    text: String,
    at: usize,
    /// The error that follows `text`.
    invalid: Option<InvalidText>,
}

impl<R: BufRead> Script<R> {
    fn read_line(&mut self, number: u64) -> io::Result<Option<String>> {
        let mut line = String::new();
        let mut end = None;
        while end.is_none() {
            let unread = self.unread()?;
            if unread.is_empty() {
                break;
            }
            let len = unread.bytes().take_while(|byte| !matches!(byte, b'\n' | b'\r')).count();
            if line.len() + len > STATEMENT_BYTES_MAX {
                return Err(io::Error::other(TooLong::Line { number }));
            }
            line.push_str(&unread[..len]);
            end = unread.as_bytes().get(len).copied();
            self.at += len + usize::from(end.is_some());
        }
        match end {
            None if line.is_empty() => return Ok(None),
            Some(b'\r') if self.unread()?.starts_with('\n') => self.at += 1,
            Some(b'\r') => line.push('\r'),
            _ => {}
        }
        Ok(Some(line))
    }

    /// Returns the next text, which is empty only at the end of the script.
    fn unread(&mut self) -> io::Result<&str> {
        while self.at == self.text.len() {
            let Some(decoder) = &mut self.decoder else {
                return self.invalid.map_or(Ok(""), |error| Err(error.into()));
            };
            let bytes = buffered(&mut self.reader)?;
            let len = bytes.len();
            self.text.clear();
            self.at = 0;
            self.invalid = decoder.decode(bytes, len == 0, &mut self.text).err();
            self.reader.consume(len);
            if len == 0 || self.invalid.is_some() {
                self.decoder = None;
            }
        }
        Ok(&self.text[self.at..])
    }
}

/// Like [`BufRead::fill_buf`], but retries a read that a signal interrupted.
fn buffered(reader: &mut impl BufRead) -> io::Result<&[u8]> {
    loop {
        match reader.fill_buf() {
            Ok([]) => return Ok(&[]),
            Ok(_) => return reader.fill_buf(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

impl Pending {
    /// Adds one or more lines, and returns the items that are now complete.
    pub(crate) fn push(&mut self, lines: &str) -> Result<Vec<Item>, TooLong> {
        let mut items = Vec::new();
        // Process lines separately, because a command ends at the end of its line.
        let mut rest = Some(lines);
        while let Some(text) = rest {
            let is_end =
                |(at, end): &(usize, &str)| *end == "\n" || !text[at + 1..].starts_with('\n');
            let end = text.match_indices(['\n', '\r']).find(is_end);
            items.append(&mut self.push_line(end.map_or(text, |(at, _)| &text[..at]))?);
            self.ends_in_cr = matches!(end, Some((_, "\r")));
            rest = end.map(|(at, _)| &text[at + 1..]);
            rest.take_if(|rest| rest.is_empty() && self.ends_in_cr);
        }
        Ok(items)
    }

    fn push_line(&mut self, line: &str) -> Result<Vec<Item>, TooLong> {
        let is_begun = !self.is_empty();
        if is_begun && line.trim_start().starts_with('\\') && self.scanner.is_in_code() {
            return Ok(vec![line.trim().to_owned()]); // As in psql, the statement stays open.
        }
        if is_begun {
            self.text.push(if self.ends_in_cr && !self.scanner.is_in_code() { '\r' } else { '\n' });
        }
        self.text.push_str(line);
        if is_begun && !self.scanner.ends_in(line) && self.text.len() <= STATEMENT_BYTES_MAX {
            return Ok(Vec::new());
        }
        let Self { text, .. } = std::mem::take(self);
        let split = split_at_most(&text, LINE_STATEMENTS_MAX).ok_or(TooLong::Statements)?;
        let mut items: Vec<Item> =
            split.statements.iter().map(|fragment| fragment.text.to_owned()).collect();
        match split.rest {
            Some(rest) if is_command(rest.text) => items.push(rest.text.trim().to_owned()),
            Some(rest) if rest.text.len() > STATEMENT_BYTES_MAX => return Err(TooLong::Statement),
            Some(rest) => {
                rest.text.clone_into(&mut self.text);
                self.scanner.ends_in(rest.text);
            }
            None => {}
        }
        Ok(items)
    }

    /// Whether this line was probably meant to exit, but continues a statement outside its quotes.
    pub(crate) fn swallows_exit(&self, line: &str) -> bool {
        let is_exit = ["quit", "exit"].iter().any(|word| line.trim().eq_ignore_ascii_case(word));
        is_exit && !self.is_empty() && self.scanner.is_in_code()
    }

    /// Returns the incomplete statement.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Whether there is no incomplete statement.
    pub(crate) fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Returns the remaining text at the end of the input, where the semicolon is optional.
    pub(crate) fn finish(self) -> Option<Item> {
        (!self.is_empty()).then_some(self.text)
    }
}

/// Whether a text without a semicolon is a one-line command. COPY is not, since it may span lines.
fn is_command(text: &str) -> bool {
    !text.trim_end().contains('\n') && !is_copy(text) && Command::parse(text).is_some()
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    /// Returns the items produced by these lines, and the remaining text.
    fn cut(lines: &[&str]) -> (Vec<Item>, String) {
        let mut pending = Pending::default();
        let items = lines.iter().flat_map(|line| pending.push(line).unwrap()).collect();
        (items, pending.finish().unwrap_or_default())
    }

    #[test]
    fn statements_span_lines_and_share_them() {
        let lines = ["SELECT *", "FROM t; USE k; SELECT ';", "' ;", "  -- done"];
        let items = ["SELECT *\nFROM t", "USE k", "SELECT ';\n'"].map(str::to_owned);
        assert_eq!(cut(&lines), (items.to_vec(), String::new()));
    }

    #[test]
    fn commands_end_with_their_line_or_a_semicolon() {
        let lines =
            ["CONSISTENCY ALL", "CAUSAL OFF; SELECT 1; causal on; USE k;", "SELECT 1; EXIT"];
        let items =
            ["CONSISTENCY ALL", "CAUSAL OFF", "SELECT 1", "causal on", "USE k", "SELECT 1", "EXIT"];
        assert_eq!(cut(&lines), (items.map(str::to_owned).to_vec(), String::new()));
    }

    #[test]
    fn a_backslash_command_may_appear_within_a_statement_but_not_within_a_string() {
        let (items, rest) =
            cut(&["SELECT *", " \\x ", "\\nope", "FROM t;", "SELECT '", "\\d", "'; --"]);
        assert_eq!(items, ["\\x", "\\nope", "SELECT *\nFROM t", "SELECT '\n\\d\n'"]);
        assert_eq!(rest, "");
        assert_eq!(cut(&["SELECT /* x", "\\d", "*/ 1;"]).0, ["SELECT /* x\n\\d\n*/ 1"]);
    }

    #[test]
    fn lines_that_come_together_are_as_good_as_one_by_one() {
        let lines = ["CONSISTENCY ALL -- for once", "SELECT *", "FROM t; causal on", "SELECT 1"];
        assert_eq!(cut(&[&lines.join("\n")]), cut(&lines));
        assert_eq!(cut(&lines).0[1..], ["SELECT *\nFROM t", "causal on"]);
    }

    #[test]
    fn every_line_ending_ends_comments_and_commands() {
        for end in ["\n", "\r\n", "\r"] {
            let script = ["\u{feff}-- a", "CAUSAL ON", "SELECT 1 // b", "FROM t;", "EXIT", ""];
            let script = script.join(end);
            let read: Vec<_> = lines(script.as_bytes()).map(Result::unwrap).collect();
            assert_eq!(read.len(), 5, "{end:?}");
            let items = ["CAUSAL ON", "SELECT 1 // b\nFROM t", "EXIT"].map(str::to_owned).to_vec();
            let read: Vec<_> = read.iter().map(String::as_str).collect();
            assert_eq!(cut(&read), (items, String::new()), "{end:?}");
        }
        assert_eq!(cut(&["-- a\rCAUSAL ON\rUSE k;"]).0, ["CAUSAL ON", "USE k"]);
    }

    #[test]
    fn a_script_with_a_byte_order_mark_may_be_utf16() {
        let units = "\u{feff}-- Größe\r\nUSE k;".encode_utf16();
        let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
        let reader = io::BufReader::with_capacity(1, &bytes[..]);
        let read: Vec<_> = lines(reader).map(Result::unwrap).collect();
        assert_eq!(read, ["-- Größe", "USE k;"]);
    }

    #[test]
    fn a_script_ends_before_its_first_invalid_line() {
        let read = lines(&b"USE k;\nUSE l; -- Gr\xf6\xdfe\nUSE m;"[..]);
        let read: Vec<_> = read.map(|line| line.unwrap_or_else(|it| it.to_string())).collect();
        assert_eq!(read, ["USE k;", "line 2 is not valid UTF-8: save the file as UTF-8"]);
    }

    #[test]
    fn a_carriage_return_inside_quotes_is_part_of_the_value() {
        let script = "SELECT 'a\rb\r\rc\nd';\r";
        let reader = io::BufReader::with_capacity(1, script.as_bytes());
        let read: Vec<_> = lines(reader).map(Result::unwrap).collect();
        let read: Vec<_> = read.iter().map(String::as_str).collect();
        assert_eq!(cut(&read).0, ["SELECT 'a\rb\r\rc\nd'"]);
        assert_eq!(cut(&["SELECT 'a\rb\r\nc';"]).0, ["SELECT 'a\rb\r\nc'"]);
    }

    #[test]
    fn a_word_inside_a_statement_is_not_a_command() {
        let (items, rest) = cut(&["SELECT", "help", "FROM t"]);
        assert_eq!((items, rest.as_str()), (vec![], "SELECT\nhelp\nFROM t"));
    }

    #[test]
    fn an_unterminated_statement_is_bounded() {
        let mut pending = Pending::default();
        let line = "x".repeat(STATEMENT_BYTES_MAX / 2);
        assert_eq!(pending.push(&line), Ok(vec![]));
        assert_eq!(pending.push(&line), Err(TooLong::Statement));
        assert!(pending.is_empty());
    }

    #[test]
    fn a_line_of_too_many_statements_is_refused() {
        let line = "a;".repeat(LINE_STATEMENTS_MAX + 1);
        assert_eq!(Pending::default().push(&line), Err(TooLong::Statements));
    }

    #[test]
    fn a_command_may_follow_a_comment_of_several_lines() {
        assert_eq!(cut(&["/* a", "b */", "EXIT"]), (vec!["EXIT".to_owned()], String::new()));
    }

    #[test]
    fn an_endless_line_is_read_only_up_to_the_limit() {
        let endless = io::BufReader::new(b"a\r\n\nb\n".chain(io::repeat(b'x')));
        let read: Vec<_> = lines(endless).map(|line| line.map_err(|it| it.to_string())).collect();
        let line = |text: &str| Ok(text.to_owned());
        let error = Err(TooLong::Line { number: 4 }.to_string());
        assert_eq!(read, [line("a"), line(""), line("b"), error]);
    }
}
