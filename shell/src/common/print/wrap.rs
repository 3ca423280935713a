//! Wraps prose at spaces.

/// Wraps a paragraph to `width` characters, indenting the first line by `first` and the rest by
/// `others`. A command in backquotes stays on one line, so that it can be copied.
pub fn wrapped(text: &str, width: usize, first: usize, others: usize) -> String {
    let mut is_quoted = false;
    let has_pairs = text.matches('`').count().is_multiple_of(2);
    let words = text.split(|char| {
        is_quoted ^= has_pairs && char == '`';
        char == ' ' && !is_quoted
    });
    let mut lines = vec![" ".repeat(first)];
    for word in words {
        let line = lines.last_mut().expect("there is always one");
        let is_begun = !line.trim_start().is_empty();
        if is_begun && line.chars().count() + 1 + word.chars().count() > width {
            lines.push(" ".repeat(others) + word);
        } else {
            line.push_str(if is_begun { " " } else { "" });
            line.push_str(word);
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_at_spaces_outside_of_commands() {
        assert_eq!(wrapped("aa bb cc", 6, 1, 2), " aa bb\n  cc");
        assert_eq!(wrapped("run `a b c` now", 8, 0, 0), "run\n`a b c`\nnow");
        assert_eq!(wrapped("a`a bb cc", 6, 0, 0), "a`a bb\ncc");
    }
}
