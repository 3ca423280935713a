//! Splits a script into statements, for the shell.
//!
//! A statement ends at a semicolon outside quotes and comments. A batch contains semicolons of its
//! own, and ends at the one after `APPLY BATCH`.

use crate::Position;
use crate::scan::{Piece, PieceKind, pieces};

/// The result of splitting a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split<'a> {
    /// The statements that end with a semicolon.
    pub statements: Vec<Fragment<'a>>,
    /// The text after the last statement, unless it is only whitespace and comments.
    pub rest: Option<Rest<'a>>,
}

/// One statement of a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fragment<'a> {
    /// The statement without its semicolon, from its first word to its last.
    pub text: &'a str,
    /// Where it begins in the script.
    pub position: Position,
}

/// The unterminated end of a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rest<'a> {
    /// The text, from its first word to the end of the script.
    pub text: &'a str,
    /// Where it begins in the script.
    pub position: Position,
    /// What must be closed before the statement can end.
    pub open: Open,
}

/// The construct that is still open at the end of a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Open {
    /// A statement: a semicolon ends it.
    Statement,
    /// A batch: `APPLY BATCH;` ends it.
    Batch,
    /// `'…`.
    Text,
    /// `"…`.
    Name,
    /// `$$…`.
    Dollar,
    /// `/*…`.
    Comment,
}

/// Finds the line in which a statement ends. Each line is scanned once, so a statement of many
/// lines takes linear time.
#[derive(Debug, Clone, Copy, Default)]
pub struct LineScanner {
    words: Words,
    /// The delimiter that began the open quotation or comment, or the empty string.
    opener: &'static str,
}

impl LineScanner {
    /// Scans the next lines. Returns whether a statement ends in them, or whether all text so far is
    /// whitespace and complete comments. The scanner is then used up.
    pub fn ends_in(&mut self, lines: &str) -> bool {
        let text = format!("{}\n{lines}", std::mem::take(&mut self.opener));
        for piece in pieces(&text) {
            if piece.kind == PieceKind::Semicolon && !self.words.needs_more() {
                return true;
            }
            self.words.take(piece);
            self.opener = match opened_by(piece.kind) {
                _ if piece.is_closed => "",
                Open::Text => "'",
                Open::Name => "\"",
                Open::Dollar => "$$",
                Open::Comment => "/*",
                Open::Statement | Open::Batch => "",
            };
        }
        self.words.count == 0 && self.is_in_code()
    }

    /// Whether the lines end outside any quotation or comment.
    pub fn is_in_code(&self) -> bool {
        self.opener.is_empty()
    }
}

/// Splits a script into statements.
pub fn split(script: &str) -> Split<'_> {
    split_at_most(script, usize::MAX).expect("a script has fewer statements than bytes")
}

/// Like [`split`], but returns `None` if there are more than `statements_max` statements.
pub fn split_at_most(script: &str, statements_max: usize) -> Option<Split<'_>> {
    let mut statements = Vec::new();
    let mut current = Current::default();
    let mut at = 0;
    let mut open = Open::Statement;
    for piece in pieces(script) {
        if !piece.is_closed {
            open = opened_by(piece.kind);
        }
        if piece.kind != PieceKind::Semicolon || current.words.needs_more() {
            current.take(piece, at);
        } else if let Some(fragment) = std::mem::take(&mut current).fragment(script) {
            if statements.len() == statements_max {
                return None;
            }
            statements.push(fragment);
        }
        at += piece.text.len();
    }
    if open == Open::Statement && current.words.needs_more() {
        open = Open::Batch;
    }
    let begin = current.begin.or_else(|| {
        // With no statement begun, only an unclosed comment counts as a rest.
        let last = pieces(script).last().filter(|_| open == Open::Comment)?;
        Some((script.len() - last.text.len(), last.at))
    });
    let rest = begin.map(|(begin, position)| Rest { text: &script[begin..], position, open });
    Some(Split { statements, rest })
}

fn opened_by(kind: PieceKind) -> Open {
    match kind {
        PieceKind::Text => Open::Text,
        PieceKind::Name => Open::Name,
        PieceKind::Dollar => Open::Dollar,
        PieceKind::Comment => Open::Comment,
        _ => Open::Statement,
    }
}

/// The statement being scanned.
#[derive(Default)]
struct Current {
    begin: Option<(usize, Position)>,
    end: usize,
    words: Words,
}

impl Current {
    fn take(&mut self, piece: Piece<'_>, at: usize) {
        if !matches!(piece.kind, PieceKind::Space | PieceKind::Comment) {
            self.begin.get_or_insert((at, piece.at));
            self.end = at + piece.text.len();
        }
        self.words.take(piece);
    }

    fn fragment(self, script: &str) -> Option<Fragment<'_>> {
        let (begin, position) = self.begin?;
        Some(Fragment { text: &script[begin..self.end], position })
    }
}

/// The words of a statement that decide whether a semicolon ends it.
#[derive(Debug, Clone, Copy, Default)]
struct Words {
    first: [Word; 3],
    last: [Word; 2],
    count: usize,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Word {
    Begin,
    /// `LOGGED`, `UNLOGGED` or `COUNTER`.
    Kind,
    Batch,
    Apply,
    #[default]
    Other,
}

const KEYWORDS: [(&str, Word); 6] = [
    ("BEGIN", Word::Begin),
    ("LOGGED", Word::Kind),
    ("UNLOGGED", Word::Kind),
    ("COUNTER", Word::Kind),
    ("BATCH", Word::Batch),
    ("APPLY", Word::Apply),
];

impl Words {
    fn take(&mut self, piece: Piece<'_>) {
        match piece.kind {
            PieceKind::Space | PieceKind::Comment => {}
            PieceKind::Code => {
                for text in piece.text.split_inclusive(|char: char| !char.is_ascii_alphanumeric()) {
                    let keyword = KEYWORDS.iter().find(|(name, _)| text.eq_ignore_ascii_case(name));
                    self.push(keyword.map_or(Word::Other, |(_, word)| *word));
                }
            }
            _ => self.push(Word::Other),
        }
    }

    fn push(&mut self, word: Word) {
        if let Some(place) = self.first.get_mut(self.count) {
            *place = word;
        }
        self.count += 1;
        self.last = [self.last[1], word];
    }

    /// Returns whether the statement is a batch that has not reached `APPLY BATCH`.
    fn needs_more(&self) -> bool {
        let is_batch = matches!(
            self.first,
            [Word::Begin, Word::Batch, _] | [Word::Begin, Word::Kind, Word::Batch]
        );
        is_batch && self.last != [Word::Apply, Word::Batch]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn texts(script: &str) -> Vec<&str> {
        split(script).statements.iter().map(|fragment| fragment.text).collect()
    }

    fn open(script: &str) -> Option<Open> {
        split(script).rest.map(|rest| rest.open)
    }

    #[test]
    fn semicolons_end_statements_outside_quotations_and_comments() {
        let script = "USE a; -- one; two\n INSERT 'x;''y' \"b;\" $$;$$ /*;*/ z //;\n ;;SELECT 1 ; ";
        assert_eq!(texts(script), ["USE a", "INSERT 'x;''y' \"b;\" $$;$$ /*;*/ z", "SELECT 1"]);
        assert_eq!(open(script), None);
    }

    #[test]
    fn positions_are_those_of_the_first_words() {
        let fragments = split("USE a;\n  -- é\n  USE b; USE c;").statements;
        let positions: Vec<_> = fragments.iter().map(|it| it.position.to_string()).collect();
        assert_eq!(positions, ["1:1", "3:3", "3:10"]);
    }

    #[test]
    fn batches_are_one_statement() {
        let batch = "BEGIN BATCH INSERT 'APPLY BATCH'; DELETE x; APPLY BATCH";
        assert_eq!(texts(&format!("{batch}; USE a;")), [batch, "USE a"]);
        let counter = "begin unlogged batch update x; apply /* now */ batch";
        assert_eq!(texts(&format!("{counter};")), [counter]);
        let logged = "BEGIN LOGGED BATCH USING TIMESTAMP 1 DELETE x; ; APPLY BATCH";
        assert_eq!(texts(&format!("{logged};TRUNCATE x;")), [logged, "TRUNCATE x"]);
        let pasted = batch.replace(' ', "\u{a0}");
        assert_eq!(texts(&format!("\u{a0}{pasted}\u{a0};\u{a0}")), [&pasted]);
        assert_eq!(open("BEGIN COUNTER BATCH UPDATE x;"), Some(Open::Batch));
        assert_eq!(texts("BEGIN TRANSACTION; USE a;"), ["BEGIN TRANSACTION", "USE a"]);
    }

    #[test]
    fn an_incomplete_script_reports_the_open_construct() {
        for (script, wanted) in [
            ("", None),
            (" -- a", None),
            ("USE a; // b", None),
            ("USE a; SELECT", Some(Open::Statement)),
            ("INSERT 'a;", Some(Open::Text)),
            ("INSERT \"a;", Some(Open::Name)),
            ("INSERT $$a;", Some(Open::Dollar)),
            ("INSERT /* a;", Some(Open::Comment)),
            ("/* a;", Some(Open::Comment)),
            ("BEGIN BATCH USE a; APPLY BATCH", Some(Open::Statement)),
        ] {
            assert_eq!(open(script), wanted, "{script}");
        }
        let rest = split("USE a;\n SELECT 1 ").rest.unwrap();
        assert_eq!((rest.text, rest.position.to_string()), ("SELECT 1 ", "2:2".to_owned()));
    }

    proptest! {
        #[test]
        fn the_line_scanner_agrees_with_the_splitter(
            script in "(BEGIN BATCH |APPLY|BATCH|[a ;'\"\n\n]|\\$\\$|/\\*|\\*/|--){0,20}",
        ) {
            let (mut scanner, mut text) = (LineScanner::default(), String::new());
            for line in script.split('\n') {
                text.extend([line, "\n"]);
                let Split { statements, rest } = split(&text);
                if scanner.ends_in(line) {
                    // The semicolon may end an empty statement, which the splitter omits.
                    prop_assert!(!statements.is_empty() || rest.is_none() || line.contains(';'));
                    break;
                }
                prop_assert!(statements.is_empty() && rest.is_some());
                let is_in_code = matches!(open(&text), Some(Open::Statement | Open::Batch));
                prop_assert_eq!(scanner.is_in_code(), is_in_code);
            }
        }

        #[test]
        fn cutting_a_cut_statement_changes_nothing(script in "[a-c ;'\"$/*\n-]{0,40}") {
            for fragment in split(&script).statements {
                let again = format!("{};", fragment.text);
                prop_assert_eq!(texts(&again), [fragment.text]);
            }
        }
    }
}
