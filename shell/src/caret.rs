//! Shows the position of an error in a statement: its line, with a caret underneath.
//!
//! ```text
//! SELECT * FORM t
//!          ^
//! ```
//!
//! Syntax errors start with a position such as `line 1:10`. Columns count characters from 1.

use sql::Position;

/// How many characters are shown on either side of the error position.
const AROUND: usize = 50;

/// Returns the line of `text` that the message refers to, with a caret underneath. Returns `None`
/// if the message has no valid position.
pub(crate) fn caret(text: &str, message: &str) -> Option<String> {
    let Position { line, column } = place(message)?;
    let line = text.lines().nth(usize::try_from(line.checked_sub(1)?).ok()?)?;
    let at = usize::try_from(column.checked_sub(1)?).ok()?;
    let chars: Vec<char> = line.chars().collect();
    if at > chars.len() {
        return None;
    }
    let begin = at.saturating_sub(AROUND);
    let end = chars.len().min(at + AROUND);
    let before = if begin > 0 { "…" } else { "" };
    let behind = if end < chars.len() { "…" } else { "" };
    // Show control characters as spaces, so that the caret stays aligned.
    let shown = |char: &char| if char.is_control() { ' ' } else { *char };
    let part: String = chars[begin..end].iter().map(shown).collect();
    let indent = " ".repeat(before.chars().count() + at - begin);
    Some(format!("  {before}{}{behind}\n  {indent}^", part.trim_end()))
}

/// Parses the first `line L:C` in a message.
fn place(message: &str) -> Option<Position> {
    let (_, rest) = message.split_once("line ")?;
    let (line, rest) = rest.split_once(':')?;
    let digits = rest.find(|char: char| !char.is_ascii_digit()).unwrap_or(rest.len());
    Some(Position { line: line.parse().ok()?, column: rest[..digits].parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caret_is_below_the_error_position() {
        let shown = caret("SELECT * FORM t", "Syntax error: line 1:10: expected FROM").unwrap();
        assert_eq!(shown, "  SELECT * FORM t\n           ^");
        let second = caret("SELECT *\n\tFORM t", "line 2:2: expected FROM").unwrap();
        assert_eq!(second, "   FORM t\n   ^");
        assert_eq!(caret("USE", "line 1:4: expected a keyspace").unwrap(), "  USE\n     ^");
    }

    #[test]
    fn a_long_line_is_trimmed_around_the_error_position() {
        let text = format!("SELECT '{}' FORM t WHERE {}", "é".repeat(200), "x".repeat(200));
        let shown = caret(&text, "line 1:211: expected FROM").unwrap();
        let (line, mark) = shown.split_once('\n').unwrap();
        let at = mark.chars().count() - 1;
        assert_eq!(line.chars().skip(at).take(4).collect::<String>(), "FORM");
        assert!(line.chars().count() < 110 && line.trim_start().starts_with('…'), "{line}");
    }

    #[test]
    fn messages_without_a_position_have_no_caret() {
        for message in ["Invalid: no", "line 3:1: x", "line 1:99: x", "line 0:0: x", "line x:1"] {
            assert_eq!(caret("SELECT 1", message), None, "{message}");
        }
    }
}
