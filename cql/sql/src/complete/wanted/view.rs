//! Completion rules for the statements on materialized views.

use super::Wanted::{self, Columns, Sign, Tables, Word};
use super::{
    TABLE_PROPERTIES, Token, begins_item, clause, depth, filters, properties, table, words,
};

/// Completes what follows `CREATE MATERIALIZED VIEW`.
pub(super) fn create(rest: &[Token<'_>]) -> Vec<Wanted> {
    match clause(rest, &["AS", "SELECT", "FROM", "WHERE", "PRIMARY"]) {
        ("", []) => words(&["IF NOT EXISTS"]),
        ("", [last]) if last.is("IF") => words(&["NOT EXISTS"]),
        ("", [.., last]) if last.is("NOT") => words(&["EXISTS"]),
        ("", [.., last]) if last.is_name() && !last.is("EXISTS") => words(&["AS SELECT"]),
        ("AS", []) => words(&["SELECT"]),
        ("SELECT", behind) if begins_item(behind) => vec![Columns, Sign("*")],
        ("SELECT", _) => words(&["FROM"]),
        ("FROM", behind) => table(behind, words(&["WHERE"])),
        ("WHERE", behind) => filters(behind, &["PRIMARY KEY ("]),
        ("PRIMARY", []) => words(&["KEY ("]),
        ("PRIMARY", [_]) => vec![Sign("(")],
        ("PRIMARY", behind) if depth(behind) == 0 => properties(behind, &TABLE_PROPERTIES[..2]),
        ("PRIMARY", behind) if begins_item(behind) => vec![Columns],
        _ => Vec::new(),
    }
}

/// Completes the name of an existing view, and then offers `then`.
pub(super) fn existing(rest: &[Token<'_>], then: &[&'static str]) -> Vec<Wanted> {
    match rest {
        [] => vec![Word("IF EXISTS"), Tables(None)],
        [first] if first.is("IF") => words(&["EXISTS"]),
        [first, _, name @ ..] if first.is("IF") => table(name, words(then)),
        name => table(name, words(then)),
    }
}
