//! Finds the passwords in any text, so that logs, errors and the shell's history can omit them.
//!
//! The text need not parse, because a mistyped statement has a real password too. A password that
//! is a well-formed string is masked alone. Where the end of a password is uncertain, the rest of
//! the text is masked: a stray quote or semicolon may be a part of the password.

use std::borrow::Cow;
use std::ops::Range;

use crate::scan::{PieceKind, pieces};
use crate::{Position, SyntaxError};

/// What is shown in place of a password.
pub(crate) const MASK: &str = "'*****'";

/// Returns `text` with `'*****'` in place of every password and password hash.
///
/// It covers role statements and the shell's `LOGIN`, even if they are malformed, unterminated or
/// commented out. Other statements are returned as they are, in one pass and without allocation.
pub fn mask_passwords(text: &str) -> Cow<'_, str> {
    let secrets = secrets(text);
    if secrets.is_empty() {
        return Cow::Borrowed(text);
    }
    let (mut masked, mut from) = (String::new(), 0);
    for secret in secrets {
        masked.extend([&text[from..secret.start], MASK]);
        from = secret.end;
    }
    Cow::Owned(masked + &text[from..])
}

/// Returns `text` with `*****` in place of everything that begins like a bcrypt or argon2 hash.
pub fn mask_hashes(text: &str) -> Cow<'_, str> {
    const PREFIXES: [&str; 6] = ["$2$", "$2a$", "$2b$", "$2x$", "$2y$", "$argon2"];
    let (mut masked, mut from) = (String::new(), 0);
    for (at, _) in text.match_indices('$') {
        let rest = &text[at..];
        if at >= from && PREFIXES.iter().any(|prefix| rest.starts_with(prefix)) {
            masked.extend([&text[from..at], "*****"]);
            let is_end = |char: char| char.is_whitespace() || "'\")".contains(char);
            from = at + rest.find(is_end).unwrap_or(rest.len());
        }
    }
    if from == 0 { Cow::Borrowed(text) } else { Cow::Owned(masked + &text[from..]) }
}

impl SyntaxError {
    /// Omits what was found if it may be a part of a password in `text`.
    pub(crate) fn masked(self, text: &str) -> Self {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let (mut at, mut from) = (Position::START, 0);
        let is_secret = secrets(text).into_iter().any(|secret| {
            let start = at.after(&text[from..secret.start]);
            (at, from) = (start.after(&text[secret.clone()]), secret.end);
            (start..=at).contains(&self.position())
        });
        if is_secret && self.found != "end of text" {
            return Self { found: "text that may be a password".to_owned(), hint: None, ..self };
        }
        self
    }
}

/// The words that can precede a password within a role statement.
const HARMLESS: &[&str] = &[
    "WITH",
    "AND",
    "HASHED",
    "LOGIN",
    "SUPERUSER",
    "NOSUPERUSER",
    "TRUE",
    "FALSE",
    "ACCESS",
    "TO",
    "FROM",
    "ALL",
    "DATACENTERS",
    "CIDRS",
    "=",
];

/// The words after WITH that only a role statement has.
const OPTIONS: &[&str] = &["PASSWORD", "HASHED", "LOGIN", "SUPERUSER", "ACCESS"];

/// A word, a sign, or a piece that is not code.
#[derive(Clone, Copy)]
struct Token<'a> {
    kind: PieceKind,
    text: &'a str,
    start: usize,
    is_closed: bool,
}

impl Token<'_> {
    fn is(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.text.eq_ignore_ascii_case(word))
    }

    fn is_word(&self) -> bool {
        self.kind == PieceKind::Code && self.text.starts_with(is_of_word)
    }

    fn is_string(&self) -> bool {
        matches!(self.kind, PieceKind::Text | PieceKind::Dollar) && self.is_closed
    }
}

/// What the tokens so far say about the next one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// A statement begins.
    Start,
    /// After CREATE or ALTER.
    Verb,
    /// In a statement that has no password.
    Ordinary,
    /// After WITH in such a statement, which may yet be a mistyped role statement.
    With,
    /// Before the name of a role.
    Name,
    /// After LOGIN.
    User,
    /// Among the options of a role.
    Options,
    /// After an unknown word among the options, which starts at this offset.
    Unknown(usize),
    /// Before a password.
    Password,
    /// After a string, which starts and ends at these offsets and may be only a part of a password.
    String(usize, usize),
}

/// Returns the byte ranges to mask, in order.
fn secrets(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut state) = (Vec::new(), State::Start);
    for token in tokens(text) {
        if let State::String(start, end) = state
            && token.is(&["AND", "SUPERUSER", "NOSUPERUSER", ";"])
        {
            found.push(start..end);
            state = State::Options;
        }
        match step(state, token) {
            Ok(next) => state = next,
            Err(start) => return with_rest(found, start..text.len()),
        }
        if token.kind == PieceKind::Comment {
            found.extend(in_comment(token));
        }
    }
    match state {
        State::String(start, end) => found.push(start..end),
        State::Unknown(start) => return with_rest(found, start..text.len()),
        _ => {}
    }
    found
}

fn with_rest(mut found: Vec<Range<usize>>, rest: Range<usize>) -> Vec<Range<usize>> {
    found.retain(|secret| secret.end <= rest.start);
    found.push(rest);
    found
}

/// Returns the next state, or as an error the offset from which the rest of the text is masked.
fn step(state: State, token: Token<'_>) -> Result<State, usize> {
    let is_name = token.is_word() || (token.kind != PieceKind::Code && token.is_closed);
    Ok(match state {
        State::String(start, _) => return Err(start),
        State::Password if token.is(&["="]) => state,
        State::Password if token.is_string() => {
            State::String(token.start, token.start + token.text.len())
        }
        State::Password if token.kind != PieceKind::Semicolon => return Err(token.start),
        _ if token.kind == PieceKind::Comment => state,
        // A misspelled PASSWORD, or any other misspelled option.
        State::Unknown(_) if token.is(&["="]) => State::Password,
        State::Unknown(start) => return Err(start),
        _ if token.kind == PieceKind::Semicolon => State::Start,
        // A missing quote has made the text before a password into a string.
        _ if token.kind != PieceKind::Code && quoted_password(token.text).is_some() => {
            return Err(token.start);
        }
        State::Start if token.is(&["\u{feff}", "AND", "HASHED"]) => state,
        State::Start if token.is(&["CREATE", "ALTER"]) => State::Verb,
        State::Start if token.is(&["LOGIN"]) => State::User,
        State::Start | State::With | State::Options if token.is(&["PASSWORD"]) => State::Password,
        State::Verb if token.is(&["ROLE", "USER"]) => State::Name,
        State::With if token.is(OPTIONS) => State::Options,
        State::Name if token.is(&["IF", "NOT", "EXISTS"]) => state,
        State::Name if is_name => State::Options,
        State::User if is_name => State::Password,
        State::User if token.is(&["="]) => State::Options,
        State::Options if token.is(HARMLESS) => state,
        State::Options if token.is_word() => State::Unknown(token.start),
        State::Name | State::User | State::Options => return Err(token.start),
        _ if token.is(&["WITH"]) => State::With,
        _ => State::Ordinary,
    })
}

/// Returns the part of a comment that begins with a password.
fn in_comment(comment: Token<'_>) -> Option<Range<usize>> {
    let is_block = comment.text.starts_with("/*") && comment.is_closed;
    let body = &comment.text[..comment.text.len() - if is_block { 2 } else { 0 }];
    Some(comment.start + quoted_password(body)?..comment.start + body.len())
}

/// Returns the offset of the string in the first `WITH PASSWORD = '` or the like in raw text.
fn quoted_password(text: &str) -> Option<usize> {
    const WORD: &[u8] = b"password";
    let places = text.as_bytes().windows(WORD.len()).enumerate();
    places.filter(|(_, word)| word.eq_ignore_ascii_case(WORD)).find_map(|(at, _)| {
        let (before, behind) = (text[..at].trim_end().as_bytes(), &text[at + WORD.len()..]);
        let is_option = ["with", "and", "hashed"].iter().any(|word| {
            before[before.len().saturating_sub(word.len())..].eq_ignore_ascii_case(word.as_bytes())
        });
        let value = behind.trim_start_matches(|char: char| char == '=' || char.is_whitespace());
        let is_string = value.starts_with('\'') || value.starts_with("$$");
        (is_option && is_string && value.len() < behind.len()).then(|| text.len() - value.len())
    })
}

/// Divides text into tokens, without the white space.
fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    let mut end = 0;
    pieces(text).flat_map(move |piece| {
        end += piece.text.len();
        let (end, kind, is_closed) = (end, piece.kind, piece.is_closed);
        let mut rest = if kind == PieceKind::Space { "" } else { piece.text };
        std::iter::from_fn(move || {
            let first = rest.chars().next()?;
            let length = match kind {
                PieceKind::Code if is_of_word(first) => rest.find(|char| !is_of_word(char)),
                PieceKind::Code => Some(first.len_utf8()),
                _ => None,
            };
            let start = end - rest.len();
            let (text, behind) = rest.split_at(length.unwrap_or(rest.len()));
            rest = behind;
            Some(Token { kind, text, start, is_closed })
        })
    })
}

fn is_of_word(char: char) -> bool {
    char.is_ascii_alphanumeric() || char == '_'
}

#[cfg(test)]
mod tests;
