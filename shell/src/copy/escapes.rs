//! Resolves the backslash escapes in JSON strings, Python strings and cqlsh's exports.

use std::borrow::Cow;
use std::str::Chars;

/// The characters that may follow a backslash in text that cqlsh exported.
pub(super) const OF_CQLSH: &str = "\\nrtx";
/// The same for a string that Python's `repr` wrote.
pub(super) const OF_PYTHON: &str = "\\'nrtxuU";
/// The same for a double-quoted string, which may be JSON or Python.
pub(super) const OF_JSON_OR_PYTHON: &str = "\\'\"/bfnrtxuU";

/// Replaces each escape by its character. Returns `None` if an escape is incomplete, or if its
/// first character is not in `allowed`.
pub(super) fn resolve<'a>(text: &'a str, allowed: &str) -> Option<Cow<'a, str>> {
    if !text.contains('\\') {
        return Some(text.into());
    }
    let mut resolved = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        resolved.push(if char == '\\' { escaped(&mut chars, allowed)? } else { char });
    }
    Some(resolved.into())
}

/// Parses the quoted string at the start of `text`. Returns its value and its length in bytes.
pub(super) fn string<'a>(text: &'a str, allowed: &str) -> Option<(Cow<'a, str>, usize)> {
    let quote = text.bytes().next().filter(|first| matches!(first, b'\'' | b'"'))?;
    let mut end = 1;
    while *text.as_bytes().get(end)? != quote {
        end += if text.as_bytes()[end] == b'\\' { 2 } else { 1 };
    }
    Some((resolve(&text[1..end], allowed)?, end + 1))
}

/// Parses an escape after its backslash.
fn escaped(chars: &mut Chars<'_>, allowed: &str) -> Option<char> {
    match chars.next().filter(|letter| allowed.contains(*letter))? {
        'b' => Some('\u{8}'),
        'f' => Some('\u{c}'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        'x' => char::from_u32(hex(chars, 2)?),
        'U' => char::from_u32(hex(chars, 8)?),
        'u' => {
            let first = hex(chars, 4)?;
            char::from_u32(first).or_else(|| {
                // JSON writes a character beyond U+FFFF as a surrogate pair.
                *chars = chars.as_str().strip_prefix("\\u")?.chars();
                let pair = [u16::try_from(first).ok()?, u16::try_from(hex(chars, 4)?).ok()?];
                char::decode_utf16(pair).next()?.ok()
            })
        }
        literal => Some(literal),
    }
}

fn hex(chars: &mut Chars<'_>, digits: usize) -> Option<u32> {
    (0..digits).try_fold(0, |number, _| Some(number << 4 | chars.next()?.to_digit(16)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_become_their_characters() {
        let text = r#"\\\n\x1b\u00e9\ud83d\ude00\U0001f600\/\""#;
        assert_eq!(resolve(text, OF_JSON_OR_PYTHON).as_deref(), Some("\\\n\u{1b}é😀😀/\""));
        assert_eq!(string(r"'a\'é', 'b'", OF_PYTHON), Some(("a'é".into(), 7)));
    }

    #[test]
    fn incomplete_and_foreign_escapes_are_refused() {
        for text in ["\\", "\\x1", "\\ud83d", "\\ud83d\\u0041", "\\Uffffffff", "\\d", "\\é"] {
            assert_eq!(resolve(text, OF_JSON_OR_PYTHON), None, "{text}");
        }
        assert_eq!(resolve("\\u00e9", OF_CQLSH), None);
        assert_eq!(string("'a\\'", OF_PYTHON), None);
    }
}
