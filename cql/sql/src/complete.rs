//! What may stand at a place of a statement that is being written: keywords, names, types, levels.
//!
//! The text before the place is taken as words and signs, however little of it makes sense yet; the
//! rules of [`wanted`] say what the grammar lets follow, [`Names`] which names there are. Where a
//! statement is read whose table stands behind the place, as in `SELECT | FROM t`, the rest of the
//! statement is looked at too.
//!
//! ```text
//! SELECT v FROM shop.ca|    keyspace shop, its tables that begin with `ca`    shop.carts
//! ```
//!
//! Callers: the shell. Pure. What is offered need not be all that the grammar allows; whether a
//! statement is right says [`parse`](crate::parse).

mod wanted;

use std::collections::BTreeMap;

use types::Consistency;
use types::native::{NATIVES, OTHER_NAMES};

use crate::scan::{Piece, PieceKind, pieces};
use crate::{FUNCTIONS, Form, FunctionId, Name, Open, split};

use wanted::{Wanted, wanted};

/// The names that statements may use.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Names {
    /// The keyspace of tables that are named without one.
    pub keyspace: Option<String>,
    /// Of each keyspace its tables, and of each table its columns.
    pub keyspaces: BTreeMap<String, BTreeMap<String, Vec<String>>>,
}

/// What may stand at a place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Completion {
    /// Where the word begins that is being written, in bytes; the place itself if there is none.
    pub start: usize,
    /// What may stand instead of it.
    pub candidates: Vec<String>,
}

/// The types of columns by name; behind those that take parameters stands `<`.
pub(crate) fn type_names() -> Vec<&'static str> {
    let mut names: Vec<_> = NATIVES.iter().map(|native| native.name).chain(OTHER_NAMES).collect();
    names.sort_unstable();
    names
}

/// What may stand at the byte `at` of a text, which may hold several statements.
///
/// # Panics
/// If `at` is not between two characters of the text.
pub fn complete(text: &str, at: usize, names: &Names) -> Completion {
    let before = Line::before(&text[..at]);
    if before.is_closed_to_words {
        return Completion { start: at, candidates: Vec::new() };
    }
    let behind = tokens(rest_of_statement(&text[at..]));
    let whole: Vec<Token<'_>> = before.tokens.iter().chain(&behind).copied().collect();
    let in_batch = split(&text[..at]).rest.is_some_and(|rest| rest.open == Open::Batch);
    let mut offer = Offer {
        names,
        table: table_of(&whole),
        word: before.word,
        is_lower: is_lower(&before),
        candidates: Vec::new(),
    };
    for wanted in wanted(&before.tokens, in_batch) {
        offer.add(&wanted);
    }
    Completion { start: at - before.word.len(), candidates: offer.candidates }
}

/// A part of a statement that is being written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token<'a> {
    /// A word that may be a keyword or a name.
    Word(&'a str),
    /// A name in quotes, with them.
    Quoted(&'a str),
    /// A sign.
    Sign(char),
    /// A constant.
    Value,
}

impl Token<'_> {
    /// Whether this is a keyword, given in capitals.
    fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    /// The name that this may be.
    fn name(self) -> Option<String> {
        match self {
            Self::Word(word) => Some(word.to_ascii_lowercase()),
            Self::Quoted(name) => Some(name.trim_matches('"').replace("\"\"", "\"")),
            Self::Sign(_) | Self::Value => None,
        }
    }

    fn is_name(self) -> bool {
        matches!(self, Self::Word(_) | Self::Quoted(_))
    }
}

/// The statement before a place.
struct Line<'a> {
    /// Its words and signs, without the one that is being written.
    tokens: Vec<Token<'a>>,
    /// The word that is being written.
    word: &'a str,
    /// Whether the place is inside a constant or a comment.
    is_closed_to_words: bool,
}

impl<'a> Line<'a> {
    fn before(text: &'a str) -> Self {
        let mut current = Vec::new();
        let mut last = None;
        for piece in pieces(text) {
            if piece.kind == PieceKind::Semicolon {
                current.clear();
            } else {
                push(piece, &mut current);
            }
            last = Some(piece);
        }
        let mut line = Self { tokens: current, word: "", is_closed_to_words: false };
        if let Some(last) = last {
            line.end_at(last);
        }
        line
    }

    /// Takes the word that is being written out of the tokens.
    fn end_at(&mut self, last: Piece<'a>) {
        let is_line_comment = last.kind == PieceKind::Comment && !last.text.starts_with("/*");
        match last.kind {
            PieceKind::Name if !last.is_closed => {
                self.word = last.text;
                self.tokens.pop();
            }
            PieceKind::Code => match self.tokens.last() {
                Some(Token::Word(word)) => {
                    self.word = word;
                    self.tokens.pop();
                }
                Some(Token::Value) => self.is_closed_to_words = true,
                _ => {}
            },
            PieceKind::Blob | PieceKind::Uuid => self.is_closed_to_words = true,
            _ => self.is_closed_to_words = is_line_comment || !last.is_closed,
        }
    }
}

/// The words and signs of a text.
fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut found = Vec::new();
    pieces(text).for_each(|piece| push(piece, &mut found));
    found
}

fn push<'a>(piece: Piece<'a>, tokens: &mut Vec<Token<'a>>) {
    match piece.kind {
        PieceKind::Space | PieceKind::Comment => {}
        PieceKind::Name => tokens.push(Token::Quoted(piece.text)),
        PieceKind::Semicolon => tokens.push(Token::Sign(';')),
        PieceKind::Code => push_code(piece.text, tokens),
        PieceKind::Text
        | PieceKind::Dollar
        | PieceKind::Uuid
        | PieceKind::Duration
        | PieceKind::Blob => tokens.push(Token::Value),
    }
}

fn push_code<'a>(mut code: &'a str, tokens: &mut Vec<Token<'a>>) {
    while let Some(first) = code.chars().next() {
        let length = code.find(|char| !is_of_word(char)).unwrap_or(code.len());
        let (token, rest) = match code.split_at(length) {
            ("", _) => (Token::Sign(first), &code[first.len_utf8()..]),
            (_, rest) if first.is_ascii_digit() => (Token::Value, rest),
            (word, rest) => (Token::Word(word), rest),
        };
        tokens.push(token);
        code = rest;
    }
}

fn is_of_word(char: char) -> bool {
    char.is_ascii_alphanumeric() || char == '_'
}

/// The text up to the semicolon that ends its first statement.
fn rest_of_statement(text: &str) -> &str {
    let mut end = 0;
    for piece in pieces(text) {
        if piece.kind == PieceKind::Semicolon {
            break;
        }
        end += piece.text.len();
    }
    &text[..end]
}

/// Whether the person writes keywords in lower case.
fn is_lower(line: &Line<'_>) -> bool {
    let first = match line.tokens.first() {
        Some(Token::Word(word)) => word,
        _ => line.word,
    };
    first.contains(|char: char| char.is_ascii_lowercase())
}

/// The table that a statement reads or writes: its keyspace, if it is named, and its name.
fn table_of(statement: &[Token<'_>]) -> Option<(Option<String>, String)> {
    let is_before_table = |token: &Token<'_>| {
        ["FROM", "INTO", "UPDATE", "TABLE"].iter().any(|keyword| token.is(keyword))
    };
    let place = statement.iter().position(is_before_table)?;
    let named = &statement[place + 1..];
    let first = named.first()?.name()?;
    match (named.get(1), named.get(2)) {
        (Some(Token::Sign('.')), Some(second)) => Some((Some(first), second.name()?)),
        _ => Some((None, first)),
    }
}

/// What is offered for the word that is being written.
struct Offer<'a> {
    names: &'a Names,
    table: Option<(Option<String>, String)>,
    word: &'a str,
    is_lower: bool,
    candidates: Vec<String>,
}

impl Offer<'_> {
    fn add(&mut self, wanted: &Wanted) {
        match wanted {
            Wanted::Word(word) => self.add_word(word),
            Wanted::Sign(sign) => self.add_one((*sign).to_owned()),
            Wanted::Keyspaces => self.add_keyspaces(""),
            Wanted::Tables(None) => {
                if let Some(keyspace) = &self.names.keyspace {
                    self.add_tables(keyspace);
                }
                self.add_keyspaces(".");
            }
            Wanted::Tables(Some(keyspace)) => self.add_tables(keyspace),
            Wanted::Columns => self.add_columns(),
            Wanted::Functions => self.add_functions(),
            Wanted::Types => type_names().into_iter().for_each(|it| self.add_one(it.to_owned())),
            Wanted::Levels => {
                let levels = Consistency::every().filter(|level| !level.is_serial());
                levels.for_each(|level| self.add_word(level.name()));
            }
        }
    }

    /// Offers a keyword, in the case in which the person writes.
    fn add_word(&mut self, word: &str) {
        let word = if self.is_lower { word.to_ascii_lowercase() } else { word.to_owned() };
        self.add_one(word);
    }

    /// Offers functions with what follows their names.
    fn add_functions(&mut self) {
        self.add_one("cast(".to_owned());
        for function in FUNCTIONS {
            let behind = match (function.id, function.forms) {
                (FunctionId::Count, _) => "(*)",
                (_, [Form { takes: [], .. }]) => "()",
                _ => "(",
            };
            self.add_one(format!("{}{behind}", function.name));
        }
    }

    fn add_keyspaces(&mut self, behind: &str) {
        for name in self.names.keyspaces.keys() {
            self.add_one(format!("{}{behind}", Name::from(name.as_str())));
        }
    }

    fn add_tables(&mut self, keyspace: &str) {
        let tables = self.names.keyspaces.get(keyspace);
        for name in tables.into_iter().flat_map(BTreeMap::keys) {
            self.add_one(Name::from(name.as_str()).to_string());
        }
    }

    /// Offers the columns of the table; before it is known, those of all tables of the keyspace.
    fn add_columns(&mut self) {
        let (keyspace, table) = match &self.table {
            Some((keyspace, table)) => (keyspace.as_ref(), Some(table)),
            None => (None, None),
        };
        let keyspace = keyspace.or(self.names.keyspace.as_ref());
        let Some(tables) = keyspace.and_then(|name| self.names.keyspaces.get(name)) else { return };
        let wanted = tables.iter().filter(|(name, _)| table.is_none_or(|table| table == *name));
        let columns: Vec<&String> = wanted.flat_map(|(_, columns)| columns).collect();
        for column in columns {
            self.add_one(Name::from(column.as_str()).to_string());
        }
    }

    fn add_one(&mut self, candidate: String) {
        let (word, length) = (self.word, self.word.len());
        let begin = candidate.get(..length);
        let is_meant = begin.is_some_and(|begin| begin.eq_ignore_ascii_case(word));
        if is_meant && !self.candidates.contains(&candidate) {
            self.candidates.push(candidate);
        }
    }
}

#[cfg(test)]
mod tests;
