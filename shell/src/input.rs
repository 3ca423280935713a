//! Splits input lines into commands and statements.
//!
//! A statement ends at a semicolon, anywhere in a line. A command ends at the end of its line. The
//! CQL grammar's [`split`] decides which semicolons count.

use sql::{Tone, split, tones};

use crate::command::Command;
use crate::copy::is_copy;

/// The text of one command or statement, without its semicolon.
pub(crate) type Item = String;

/// Buffered input that is not yet a complete statement.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pending {
    text: String,
}

/// A statement exceeds the maximum length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("statement longer than {} bytes", sql::STATEMENT_BYTES_MAX)]
pub(crate) struct TooLong;

impl Pending {
    /// Adds one or more lines, and returns the items that are now complete.
    pub(crate) fn push(&mut self, lines: &str) -> Result<Vec<Item>, TooLong> {
        let mut items = Vec::new();
        // Process lines separately, because a command ends at the end of its line.
        for line in lines.split('\n') {
            items.append(&mut self.push_line(line)?);
        }
        Ok(items)
    }

    fn push_line(&mut self, line: &str) -> Result<Vec<Item>, TooLong> {
        let is_begun = !self.is_empty();
        if is_begun && line.trim_start().starts_with('\\') && self.ends_in_code() {
            return Ok(vec![line.trim().to_owned()]); // As in psql, the statement stays open.
        }
        if is_begun {
            self.text.push('\n');
        }
        self.text.push_str(line);
        if is_begun && !line.contains(';') && self.text.len() <= sql::STATEMENT_BYTES_MAX {
            return Ok(Vec::new()); // No statement can end on this line.
        }
        let text = std::mem::take(&mut self.text);
        let split = split(&text);
        let mut items: Vec<Item> =
            split.statements.iter().map(|fragment| fragment.text.to_owned()).collect();
        match split.rest {
            Some(rest) if is_command(rest.text) => items.push(rest.text.trim().to_owned()),
            Some(rest) if rest.text.len() > sql::STATEMENT_BYTES_MAX => return Err(TooLong),
            Some(rest) => rest.text.clone_into(&mut self.text),
            None => {}
        }
        Ok(items)
    }

    /// Returns the incomplete statement.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Whether the text ends outside any quotes or comment.
    fn ends_in_code(&self) -> bool {
        let next = format!("{}\n\\", self.text);
        let tone = tones(&next).last().map(|(tone, _)| *tone);
        !matches!(tone, Some(Tone::Text | Tone::Quoted | Tone::Comment))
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
    fn a_word_inside_a_statement_is_not_a_command() {
        let (items, rest) = cut(&["SELECT", "help", "FROM t"]);
        assert_eq!((items, rest.as_str()), (vec![], "SELECT\nhelp\nFROM t"));
    }

    #[test]
    fn an_unterminated_statement_is_bounded() {
        let mut pending = Pending::default();
        let line = "x".repeat(sql::STATEMENT_BYTES_MAX / 2);
        assert_eq!(pending.push(&line), Ok(vec![]));
        assert_eq!(pending.push(&line), Err(TooLong));
        assert!(pending.is_empty());
    }
}
