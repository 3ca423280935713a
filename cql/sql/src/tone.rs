//! Classifies text for the shell's syntax highlighting.
//!
//! It runs on every keystroke, takes one pass over the text, and accepts incomplete statements.
//!
//! Invariant: concatenating the parts gives the original text.

use crate::Function;
use crate::complete::type_names;
use crate::scan::{Piece, PieceKind, pieces};
use types::words::is_reserved;

/// The highlighting class of a part of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    /// A keyword.
    Keyword,
    /// A type name.
    Type,
    /// The name of a function before its arguments.
    Function,
    /// A string literal.
    Text,
    /// A number, blob, uuid or duration, or a constant that is a word.
    Constant,
    /// A name in double quotes.
    Quoted,
    /// A comment.
    Comment,
    /// Everything else: names, symbols and whitespace.
    Plain,
}

/// The non-reserved keywords, sorted.
const KEYWORDS: [&str; 53] = [
    "access",
    "aggregate",
    "all",
    "any",
    "as",
    "backup",
    "cast",
    "check",
    "clustering",
    "compact",
    "conflict",
    "consistency",
    "contains",
    "context",
    "counter",
    "cluster",
    "datacenters",
    "distinct",
    "each_quorum",
    "exists",
    "expiry",
    "filtering",
    "group",
    "hashed",
    "internals",
    "json",
    "key",
    "keyspaces",
    "list",
    "local_one",
    "local_quorum",
    "logged",
    "login",
    "nosuperuser",
    "one",
    "partition",
    "password",
    "per",
    "permission",
    "permissions",
    "quorum",
    "replace",
    "returning",
    "role",
    "roles",
    "static",
    "select_masked",
    "storage",
    "superuser",
    "timestamp",
    "ttl",
    "unmask",
    "values",
];

/// Divides `text` into parts, each with its highlighting class.
pub fn tones(text: &str) -> Vec<(Tone, &str)> {
    let mut parts = Vec::new();
    pieces(text).for_each(|piece| push(piece, &mut parts));
    parts
}

fn push<'a>(piece: Piece<'a>, parts: &mut Vec<(Tone, &'a str)>) {
    let tone = match piece.kind {
        PieceKind::Code => return push_code(piece.text, parts),
        PieceKind::Space | PieceKind::Semicolon => Tone::Plain,
        PieceKind::Comment => Tone::Comment,
        PieceKind::Text | PieceKind::Dollar => Tone::Text,
        PieceKind::Name => Tone::Quoted,
        PieceKind::Uuid | PieceKind::Duration | PieceKind::Blob => Tone::Constant,
    };
    parts.push((tone, piece.text));
}

fn push_code<'a>(mut code: &'a str, parts: &mut Vec<(Tone, &'a str)>) {
    let is_of_word = |char: char| char.is_ascii_alphanumeric() || char == '_';
    while !code.is_empty() {
        let word = code.find(|char| !is_of_word(char)).unwrap_or(code.len());
        let length = if word > 0 { word } else { code.find(is_of_word).unwrap_or(code.len()) };
        let (part, rest) = code.split_at(length);
        let is_called = rest.starts_with('(') && is_function(part);
        parts.push(match word {
            0 => (Tone::Plain, part),
            _ if is_called => (Tone::Function, part),
            _ => (tone_of(part), part),
        });
        code = rest;
    }
}

fn is_function(word: &str) -> bool {
    Function::find(&word.to_ascii_lowercase()).is_some()
}

fn tone_of(word: &str) -> Tone {
    let lower = word.to_ascii_lowercase();
    let is_type = |kind: &&str| kind.trim_end_matches('<') == lower;
    if word.starts_with(|char: char| char.is_ascii_digit())
        || ["true", "false", "null", "nan", "infinity"].contains(&lower.as_str())
    {
        Tone::Constant
    } else if is_reserved(&lower) || KEYWORDS.contains(&lower.as_str()) {
        Tone::Keyword
    } else if type_names().iter().any(is_type) {
        Tone::Type
    } else {
        Tone::Plain
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn toned(text: &str) -> Vec<(Tone, &str)> {
        let parts = tones(text).into_iter();
        parts.filter(|(tone, _)| *tone != Tone::Plain).collect()
    }

    #[test]
    fn each_part_has_its_tone() {
        let text = "SELECT v, \"W\" FROM t WHERE k = 12 AND s = 'x' -- why";
        let expected = [
            (Tone::Keyword, "SELECT"),
            (Tone::Quoted, "\"W\""),
            (Tone::Keyword, "FROM"),
            (Tone::Keyword, "WHERE"),
            (Tone::Constant, "12"),
            (Tone::Keyword, "AND"),
            (Tone::Text, "'x'"),
            (Tone::Comment, "-- why"),
        ];
        assert_eq!(toned(text), expected);
        let words = ["INSERT", "OR", "REPLACE", "INTO"].map(|word| (Tone::Keyword, word));
        assert_eq!(toned("INSERT OR REPLACE INTO t"), words);
        assert_eq!(toned("k frozen<x>"), [(Tone::Type, "frozen")]);
        assert_eq!(
            toned("0xab true 'open"),
            [(Tone::Constant, "0xab"), (Tone::Constant, "true"), (Tone::Text, "'open"),]
        );
    }

    proptest! {
        #[test]
        fn the_parts_joined_are_the_text(text in any::<String>()) {
            let joined: String = tones(&text).into_iter().map(|(_, part)| part).collect();
            prop_assert_eq!(joined, text);
        }
    }
}
