//! Syntax errors.

use crate::Position;

/// Why a statement could not be parsed: the position, what was expected and what was found.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}:{column}: expected {expected}, found {found}{}", suffix(*hint))]
pub struct SyntaxError {
    /// The line, counted from 1.
    pub line: u32,
    /// The column, counted from 1 in characters.
    pub column: u32,
    /// What the grammar expects.
    pub expected: String,
    /// What was found, truncated if it is long.
    pub found: String,
    /// What to write instead, if the statement looks like SQL that CQL lacks.
    pub hint: Option<&'static str>,
}

impl SyntaxError {
    /// Returns the position of the error.
    pub fn position(&self) -> Position {
        Position { line: self.line, column: self.column }
    }

    pub(crate) fn new(at: Position, expected: impl Into<String>, found: impl Into<String>) -> Self {
        Self {
            line: at.line,
            column: at.column,
            expected: expected.into(),
            found: found.into(),
            hint: None,
        }
    }
}

fn suffix(hint: Option<&str>) -> String {
    hint.map(|hint| format!("; hint: {hint}")).unwrap_or_default()
}
