//! Syntax highlighting, inline hints and completion for the line editor. All three take the earlier
//! lines of the statement into account.

use std::borrow::Cow;

use rustyline::Context;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hinter, HistoryHinter};
use rustyline::validate::Validator;
use sql::{Completion, Names, Tone, tones};

use crate::command::Command;
use crate::common::clock::now;
use crate::common::print::Ink;
use crate::complete::{complete, hint};

use super::tab::KeyTiming;

/// Longer entries get no highlighting, hints or completion, which would slow down every keystroke.
/// Such entries are pasted rather than typed.
const LIVE_BYTES_MAX: usize = 1 << 14;

/// The `rustyline` helper for the current entry.
pub(super) struct Helper {
    /// The names used for completion.
    pub(super) names: Names,
    /// The earlier lines of a multi-line statement.
    pub(super) begun: String,
    /// Keystroke timing, for paste detection.
    pub(super) pace: KeyTiming,
    has_colours: bool,
    history: HistoryHinter,
}

impl Helper {
    /// A helper that knows no names yet.
    pub(super) fn new(has_colours: bool) -> Self {
        Self {
            names: Names::default(),
            begun: String::new(),
            pace: KeyTiming::default(),
            has_colours,
            history: HistoryHinter::new(),
        }
    }

    /// Returns the statement up to the end of this line, and the line's offset in it. Returns
    /// `None` if it is too long to process on every keystroke.
    fn whole<'l>(&self, line: &'l str) -> Option<(Cow<'l, str>, usize)> {
        if self.begun.len() + line.len() > LIVE_BYTES_MAX {
            return None;
        }
        if self.begun.is_empty() {
            return Some((Cow::Borrowed(line), 0));
        }
        Some((Cow::Owned(format!("{}\n{line}", self.begun)), self.begun.len() + 1))
    }
}

// Enter always ends the line.
impl Validator for Helper {}

impl Highlighter for Helper {
    fn highlight<'l>(&self, line: &'l str, _: usize) -> Cow<'l, str> {
        let Some((whole, begin)) = self.whole(line).filter(|_| self.has_colours) else {
            return Cow::Borrowed(line);
        };
        let first = line.split_whitespace().next().unwrap_or_default();
        let may_be_command = begin == 0 || first.starts_with('\\');
        if may_be_command && Command::parse(first).is_some() && !line.trim_start().contains('\n') {
            return Cow::Owned(line.replacen(first, &Ink::Keyword.painted(first, true), 1));
        }
        let (mut painted, mut at) = (String::new(), 0);
        for (tone, part) in tones(&whole) {
            let before = begin.saturating_sub(at).min(part.len());
            painted += &ink(tone).painted(&part[before..], true);
            at += part.len();
        }
        Cow::Owned(painted)
    }

    fn highlight_prompt<'b, 's: 'b, 'p: 'b>(&'s self, prompt: &'p str, _: bool) -> Cow<'b, str> {
        Ink::Head.painted(prompt, self.has_colours)
    }

    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Ink::Faint.painted(hint, self.has_colours)
    }

    fn highlight_char(&self, _: &str, _: usize, kind: CmdKind) -> bool {
        self.has_colours && kind != CmdKind::MoveCursor
    }
}

/// Returns the style for a token of a statement.
fn ink(tone: Tone) -> Ink {
    match tone {
        Tone::Keyword => Ink::Keyword,
        Tone::Type | Tone::Function => Ink::Time,
        Tone::Text => Ink::Text,
        Tone::Constant => Ink::Number,
        Tone::Quoted => Ink::Bytes,
        Tone::Comment => Ink::Faint,
        Tone::Plain => Ink::Plain,
    }
}

impl Hinter for Helper {
    type Hint = String;

    fn hint(&self, line: &str, at: usize, context: &Context<'_>) -> Option<String> {
        self.pace.key(now(), line.len());
        if line.trim().is_empty() || at < line.len() {
            return None;
        }
        let (whole, begin) = self.whole(line)?;
        let earlier = if begin == 0 { self.history.hint(line, at, context) } else { None };
        earlier.or_else(|| hint(&whole, &self.names))
    }
}

impl Completer for Helper {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let Some((whole, begin)) = self.whole(line) else { return Ok((at, Vec::new())) };
        let Completion { start, candidates } = complete(&whole, begin + at, &self.names);
        let start = start.saturating_sub(begin);
        let is_only = candidates.len() == 1;
        let pair = |candidate: String| {
            // Append a space after a complete word, so that the user can type the next one.
            let goes_on = candidate.ends_with(|char: char| !char.is_alphanumeric() && char != '"');
            let space = if is_only && !goes_on && at == line.len() { " " } else { "" };
            Pair { replacement: format!("{candidate}{space}"), display: candidate }
        };
        Ok((start, candidates.into_iter().map(pair).collect()))
    }
}

impl rustyline::Helper for Helper {}

#[cfg(test)]
mod tests {
    use super::*;
    use rustyline::history::DefaultHistory;

    fn helper() -> Helper {
        let tables = [("carts".to_owned(), vec!["who".to_owned()])];
        let keyspaces = [("shop".to_owned(), tables.into())];
        let names = Names { keyspace: Some("shop".to_owned()), keyspaces: keyspaces.into() };
        Helper { names, ..Helper::new(true) }
    }

    #[test]
    fn statements_and_commands_are_coloured() {
        let shown = helper().highlight("SELECT 1 FROM t -- x", 0).into_owned();
        let expected = "\u{1b}[34mSELECT\u{1b}[0m \u{1b}[32m1\u{1b}[0m \u{1b}[34mFROM\u{1b}[0m t \
                        \u{1b}[90m-- x\u{1b}[0m";
        assert_eq!(shown, expected);
        let command = helper().highlight("TRACING ON", 0).into_owned();
        assert_eq!(command, "\u{1b}[34mTRACING\u{1b}[0m ON");
        assert_eq!(Helper::new(false).highlight("SELECT 1", 0), "SELECT 1");
    }

    #[test]
    fn a_line_is_seen_with_the_lines_before_it() {
        let helper = Helper { begun: "SELECT 'a".to_owned(), ..helper() };
        let shown = helper.highlight("b' FROM", 0).into_owned();
        assert_eq!(shown, "\u{1b}[33mb'\u{1b}[0m \u{1b}[34mFROM\u{1b}[0m");
        let helper = Helper { begun: "SELECT *".to_owned(), ..helper };
        let history = DefaultHistory::new();
        let (start, pairs) = helper.complete("FROM ca", 7, &Context::new(&history)).unwrap();
        assert_eq!((start, pairs[0].replacement.as_str()), (5, "carts "));
        assert_eq!(helper.hint("FROM ca", 7, &Context::new(&history)).as_deref(), Some("rts"));
    }

    #[test]
    fn the_only_candidate_is_followed_by_a_space() {
        let history = DefaultHistory::new();
        let context = Context::new(&history);
        let offered = |line: &str| {
            let (start, pairs) = helper().complete(line, line.len(), &context).unwrap();
            let pairs: Vec<_> = pairs.into_iter().map(|pair| pair.replacement).collect();
            (start, pairs)
        };
        assert_eq!(offered("SELECT * FROM ca"), (14, vec!["carts ".to_owned()]));
        assert_eq!(offered("SELECT * FROM sh"), (14, vec!["shop.".to_owned()]));
        assert_eq!(offered("SHOW R").1, ["REPLICAS", "RING", "REPAIR"]);
        assert_eq!(offered(&format!("SHOW{}R", " ".repeat(LIVE_BYTES_MAX))).1, [""; 0]);
    }

    #[test]
    fn hints_come_from_the_history_first() {
        use rustyline::history::History as _;
        let mut history = DefaultHistory::new();
        history.add("SELECT * FROM other;").unwrap();
        let context = Context::new(&history);
        let hint = |line: &str| helper().hint(line, line.len(), &context);
        assert_eq!(hint("SELECT * F").as_deref(), Some("ROM other;"));
        assert_eq!(hint("SELECT who FROM ca").as_deref(), Some("rts"));
        assert_eq!(hint(""), None);
    }
}
