//! Completion rules for CREATE INDEX.

use super::Wanted::{self, Columns, Sign, Word};
use super::{Token, clause, depth, table, words};

/// The options of storage-attached indexes, and how their values begin.
const OPTIONS: [&str; 4] =
    ["'ascii': '", "'case_sensitive': '", "'normalize': '", "'similarity_function': '"];

/// Completes what follows `CREATE [CUSTOM] INDEX`.
pub(super) fn create(rest: &[Token<'_>]) -> Vec<Wanted> {
    match clause(rest, &["ON", "USING", "WITH"]) {
        ("", []) => words(&["IF NOT EXISTS", "ON"]),
        ("", [last]) if last.is("IF") => words(&["NOT EXISTS"]),
        ("", [.., last]) if last.is("NOT") => words(&["EXISTS"]),
        ("", _) => words(&["ON"]),
        ("ON", behind) => target(behind),
        ("USING", []) => vec![Sign("'sai'")],
        ("USING", _) => words(&["WITH OPTIONS = {"]),
        (_, []) => words(&["OPTIONS = {"]),
        (_, [.., Token::Sign('{' | ',')]) => OPTIONS.map(Sign).into(),
        _ => Vec::new(),
    }
}

/// Completes the table and the indexed column.
fn target(rest: &[Token<'_>]) -> Vec<Wanted> {
    if !rest.contains(&Token::Sign('(')) {
        return table(rest, vec![Sign("(")]);
    }
    match (depth(rest), rest) {
        (0, _) => words(&["USING"]),
        (1, [.., Token::Sign('(')]) => {
            vec![Columns, Word("KEYS("), Word("VALUES("), Word("ENTRIES("), Word("FULL(")]
        }
        (_, [.., Token::Sign('(')]) => vec![Columns],
        _ => Vec::new(),
    }
}
