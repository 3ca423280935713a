//! Tab completion for the shell: keywords, names, types and consistency levels.
//!
//! The text before the cursor is tokenized, even if it does not parse. The rules in [`wanted`]
//! decide what the grammar allows next, and [`Names`] supplies the schema's names. If the table is
//! named after the cursor, as in `SELECT | FROM t`, the rest of the statement is examined too.
//!
//! ```text
//! SELECT v FROM shop.ca|    keyspace shop, its tables that begin with `ca`    shop.carts
//! ```
//!
//! The candidates need not cover everything that the grammar allows. Only [`parse`](crate::parse)
//! decides whether a statement is valid.

mod wanted;

use std::collections::BTreeMap;

use types::Consistency;
use types::native::{NATIVES, OTHER_NAMES};

use crate::scan::{Piece, PieceKind, pieces};
use crate::{FUNCTIONS, Form, FunctionId, Name, Open, split};

use wanted::{Wanted, wanted};

/// The schema names that completion can offer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Names {
    /// The current keyspace, used for unqualified table names.
    pub keyspace: Option<String>,
    /// The column names, by keyspace and table.
    pub keyspaces: BTreeMap<String, BTreeMap<String, Vec<String>>>,
}

/// The completions at a cursor position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Completion {
    /// The byte offset of the word being typed, or of the cursor if there is no such word.
    pub start: usize,
    /// The possible replacements for that word.
    pub candidates: Vec<String>,
}

/// Returns the sorted type names. Types that take parameters end in `<`.
pub(crate) fn type_names() -> Vec<&'static str> {
    let natives = NATIVES.iter().map(|native| native.name);
    let mut names: Vec<_> = natives.chain(OTHER_NAMES).chain(["counter"]).collect();
    names.sort_unstable();
    names
}

/// Returns the completions at byte offset `at` of `text`, which may contain several statements.
///
/// # Panics
/// If `at` is not on a character boundary.
pub fn complete(text: &str, at: usize, names: &Names) -> Completion {
    let before = Line::before(&text[..at]);
    if before.is_closed_to_words {
        return Completion { start: at, candidates: Vec::new() };
    }
    let behind = tokens(rest_of_statement(&text[at..]));
    let whole: Vec<Token<'_>> = before.tokens.iter().chain(&behind).copied().collect();
    let in_batch = split(&text[..at]).rest.is_some_and(|rest| rest.open == Open::Batch);
    // The query of `INSERT … SELECT` has its own table.
    let query = before.tokens.iter().position(|token| token.is("SELECT"));
    let mut offer = Offer {
        names,
        table: table_of(&whole[query.unwrap_or(0)..]),
        word: before.word,
        is_lower: is_lower(&before),
        candidates: Vec::new(),
    };
    for wanted in wanted(&before.tokens, in_batch) {
        offer.add(&wanted);
    }
    Completion { start: at - before.word.len(), candidates: offer.candidates }
}

/// A token of an incomplete statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token<'a> {
    /// A word that may be a keyword or a name.
    Word(&'a str),
    /// A quoted name, including its quotes.
    Quoted(&'a str),
    /// A punctuation or operator character.
    Sign(char),
    /// A constant.
    Value,
}

impl Token<'_> {
    /// Returns whether the token is `keyword`, which is given in upper case.
    fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    /// Returns the token as an identifier, if it can be one.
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

/// The part of the current statement before the cursor.
struct Line<'a> {
    /// The tokens, excluding the word being typed.
    tokens: Vec<Token<'a>>,
    /// The word being typed.
    word: &'a str,
    /// Whether the cursor is inside a constant or a comment.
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

    /// Moves the word being typed out of `tokens`.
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

/// Tokenizes `text`.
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

/// Returns whether the user types keywords in lower case.
fn is_lower(line: &Line<'_>) -> bool {
    let first = match line.tokens.first() {
        Some(Token::Word(word)) => word,
        _ => line.word,
    };
    first.contains(|char: char| char.is_ascii_lowercase())
}

/// Returns the optional keyspace and the name of the table that a statement is about.
fn table_of(statement: &[Token<'_>]) -> Option<(Option<String>, String)> {
    let is_before_table = |token: &Token<'_>| {
        ["FROM", "INTO", "UPDATE", "TABLE", "ON"].iter().any(|keyword| token.is(keyword))
    };
    // CHECK is not reserved, so it counts only where a statement begins.
    let start = statement.iter().position(|token| token.is("BATCH")).map_or(0, |at| at + 1);
    let check = statement.get(start).filter(|token| token.is("CHECK")).map(|_| start);
    let place = check.or_else(|| statement.iter().position(is_before_table))?;
    let named = &statement[place + 1..];
    let first = named.first()?.name()?;
    match (named.get(1), named.get(2)) {
        (Some(Token::Sign('.')), Some(second)) => Some((Some(first), second.name()?)),
        _ => Some((None, first)),
    }
}

/// Collects the candidates for the word being typed.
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

    /// Offers a keyword in the letter case that the user types.
    fn add_word(&mut self, word: &str) {
        let word = if self.is_lower { word.to_ascii_lowercase() } else { word.to_owned() };
        self.add_one(word);
    }

    /// Offers function names, including their parentheses.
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

    /// Offers the table's columns, or those of all tables in the keyspace if it is not known yet.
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
