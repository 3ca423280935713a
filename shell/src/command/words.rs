//! Splits commands into words and constants.

/// Splits a text at unquoted whitespace, up to its first comment. Quotes are kept.
pub(super) fn words(text: &str) -> Vec<&str> {
    let begins_comment = |word: &str| ["--", "//", "/*"].iter().any(|it| word.starts_with(it));
    let parts = split(text, char::is_whitespace).into_iter();
    parts.take_while(|word| !begins_comment(word)).collect()
}

/// Splits a text at commas and whitespace that are outside quotes and brackets.
pub(crate) fn terms(text: &str) -> Vec<&str> {
    split(text, |char| char.is_whitespace() || char == ',')
}

fn split(text: &str, is_between: impl Fn(char) -> bool) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut begin, mut quote, mut depth) = (None, None, 0_usize);
    for (at, char) in text.char_indices() {
        match (char, quote) {
            ('\'' | '"', None) => quote = Some(char),
            (_, Some(open)) if char == open => quote = None,
            ('(' | '[' | '{', None) => depth += 1,
            (')' | ']' | '}', None) => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_end = quote.is_none() && depth == 0 && is_between(char);
        match begin {
            Some(start) if is_end => {
                parts.push(&text[start..at]);
                begin = None;
            }
            None if !is_end => begin = Some(at),
            _ => {}
        }
    }
    parts.extend(begin.map(|start| &text[start..]));
    parts
}

/// Removes the surrounding quotes, if there are any.
pub(crate) fn unquoted(word: &str) -> String {
    for quote in ['\'', '"'] {
        if let Some(inner) = word.strip_prefix(quote).and_then(|it| it.strip_suffix(quote)) {
            return inner.replace(&format!("{quote}{quote}"), &quote.to_string());
        }
    }
    word.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_keep_what_is_quoted_together() {
        assert_eq!(words(" SOURCE  'a b' c"), ["SOURCE", "'a b'", "c"]);
        assert_eq!(words("'it''s' \"x y\""), ["'it''s'", "\"x y\""]);
        assert_eq!(words("  "), [""; 0]);
    }

    #[test]
    fn a_comment_ends_the_words() {
        for text in ["ONE -- isn't it", "ONE //why", "ONE /* why */"] {
            assert_eq!(words(text), ["ONE"], "{text}");
        }
        assert_eq!(words("SOURCE '--x' a--b"), ["SOURCE", "'--x'", "a--b"]);
    }

    #[test]
    fn terms_are_separated_by_commas_too() {
        assert_eq!(terms("'a, b', 1 (2, 3)"), ["'a, b'", "1", "(2, 3)"]);
    }

    #[test]
    fn quotes_are_taken_off() {
        for (word, inner) in [("'a b'", "a b"), ("'it''s'", "it's"), ("\"x\"", "x"), ("y", "y")] {
            assert_eq!(unquoted(word), inner);
        }
    }
}
