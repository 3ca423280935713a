//! Folds and splits text as the options of an index demand.
//!
//! Stored values, the operands of predicates and the planner's filter all use these functions, so
//! they agree on which texts are equal.

use std::borrow::Cow;

use types::CqlType;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::{decompose_compatible, is_combining_mark};

use super::Analyzer;

impl Analyzer {
    /// Returns the analyzer that applies to values of this type. Only text is analyzed.
    #[must_use]
    pub fn for_type(self, ty: &CqlType) -> Self {
        if matches!(ty, CqlType::Text | CqlType::Ascii) { self } else { Self::default() }
    }

    /// Splits a value at the delimiter, and folds each non-empty part. Without a delimiter, the
    /// whole value is the only token.
    pub fn tokens(self, value: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
        let parts = self.delimiter.and_then(|it| Some(str::from_utf8(value).ok()?.split(it)));
        let whole = parts.is_none().then_some(value);
        let parts = parts.into_iter().flatten().filter(|part| !part.is_empty());
        parts.map(str::as_bytes).chain(whole).map(move |token| self.fold(token))
    }

    /// Applies the options for case, normalization and ASCII. Invalid UTF-8 stays as it is.
    pub fn fold(self, value: &[u8]) -> Cow<'_, [u8]> {
        if !(self.ignores_case || self.normalizes || self.folds_to_ascii) {
            return Cow::Borrowed(value);
        }
        if value.is_ascii() {
            let changes = self.ignores_case && value.iter().any(u8::is_ascii_uppercase);
            return if changes { value.to_ascii_lowercase().into() } else { value.into() };
        }
        let Ok(text) = str::from_utf8(value) else { return Cow::Borrowed(value) };
        let mut text = if self.ignores_case { to_lower_case(text) } else { text.to_owned() };
        if self.normalizes {
            text = text.nfc().collect();
        }
        if self.folds_to_ascii {
            text = to_ascii(&text);
            if self.ignores_case {
                // Some signs have no case, but their equivalents do.
                text.make_ascii_lowercase();
            }
        }
        Cow::Owned(text.into_bytes())
    }
}

/// Converts each character without regard to its neighbours, so that a prefix stays a prefix. The
/// final form of sigma therefore counts as the ordinary one.
fn to_lower_case(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).map(|it| if it == 'ς' { 'σ' } else { it }).collect()
}

/// Replaces each character that has an ASCII equivalent, and drops the accents of ASCII letters.
fn to_ascii(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if is_combining_mark(character) && out.ends_with(|it: char| it.is_ascii_alphabetic()) {
            continue;
        }
        let start = out.len();
        decompose_compatible(character, |part| match spelling(part) {
            Some(spelled) => out.push_str(spelled),
            None if is_combining_mark(part) => {}
            None => out.push(part),
        });
        if out.len() == start || !out[start..].is_ascii() {
            out.truncate(start);
            out.push(character);
        }
    }
    out
}

/// Returns the ASCII spelling of a Latin letter or a punctuation mark that has no decomposition.
fn spelling(character: char) -> Option<&'static str> {
    Some(match character {
        'ß' => "ss",
        'ẞ' => "SS",
        'æ' => "ae",
        'Æ' => "AE",
        'œ' => "oe",
        'Œ' => "OE",
        'þ' => "th",
        'Þ' => "TH",
        'ð' | 'đ' => "d",
        'Ð' | 'Đ' => "D",
        'ħ' => "h",
        'Ħ' => "H",
        'ı' => "i",
        'ł' => "l",
        'Ł' => "L",
        'ŋ' => "n",
        'Ŋ' => "N",
        'ø' => "o",
        'Ø' => "O",
        'ŧ' => "t",
        'Ŧ' => "T",
        '‘' | '’' | '‚' | '‹' | '›' => "'",
        '“' | '”' | '„' | '«' | '»' => "\"",
        '‐' | '‒' | '–' | '—' => "-",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(analyzer: Analyzer, text: &str) -> Vec<String> {
        let tokens = analyzer.tokens(text.as_bytes());
        tokens.map(|token| String::from_utf8(token.into_owned()).unwrap()).collect()
    }

    /// Terms are stored, so a change to these results needs a new term format.
    #[test]
    fn folding_is_stable() {
        let none = Analyzer::default();
        let lower = Analyzer { ignores_case: true, ..none };
        let normal = Analyzer { normalizes: true, ..none };
        let ascii = Analyzer { folds_to_ascii: true, ..none };
        let all = Analyzer { ignores_case: true, normalizes: true, ..ascii };
        for (analyzer, text, folded) in [
            (none, "Cre\u{300}me", "Cre\u{300}me"),
            (none, "", ""),
            (lower, "ApPle", "apple"),
            (lower, "CRÈME", "crème"),
            (lower, "ΟΔΟΣ οδος", "οδοσ οδοσ"),
            (normal, "Cre\u{300}me", "Crème"),
            (ascii, "Crème Cre\u{300}me", "Creme Creme"),
            (ascii, "Straße Łódź Ǿ ﬁn “x”", "Strasse Lodz O fin \"x\""),
            (ascii, "й が 한 कि", "й が 한 कि"),
            (all, "İSTANBUL™", "istanbultm"),
        ] {
            assert_eq!(tokens(analyzer, text), [folded], "{analyzer:?}");
        }
        assert_eq!(all.fold(b"A\xff"), &b"A\xff"[..]);
    }

    #[test]
    fn text_is_split_before_it_is_folded() {
        let lower = Analyzer { ignores_case: true, ..Analyzer::default() };
        assert_eq!(tokens(Analyzer { delimiter: Some('░'), ..lower }, "░A=b░░c░"), ["a=b", "c"]);
        assert_eq!(tokens(Analyzer { delimiter: Some('X'), ..lower }, "AXbxc"), ["a", "bxc"]);
        assert_eq!(tokens(Analyzer { delimiter: Some(','), ..lower }, ""), [""; 0]);
    }
}
