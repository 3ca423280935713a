//! Matches text against a LIKE pattern, in which `%` stands for any text.
//!
//! The pieces between the wildcards are searched from left to right, without backtracking. Taking
//! the first occurrence of a piece leaves the most text for the others, so no match is missed. The
//! time is linear in the length of the text.

use serde::{Deserialize, Serialize};

/// A pattern with at least one wildcard.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct LikePattern {
    start: String,
    /// None of these is empty.
    inner: Vec<String>,
    end: String,
}

impl LikePattern {
    /// Creates a pattern from the texts before, between and after its wildcards.
    pub(super) fn new(mut pieces: Vec<String>) -> Self {
        let end = pieces.pop().unwrap_or_default();
        let mut pieces = pieces.into_iter();
        let start = pieces.next().unwrap_or_default();
        Self { start, inner: pieces.filter(|piece| !piece.is_empty()).collect(), end }
    }

    /// Whether the whole text matches.
    pub(super) fn matches(&self, text: &str) -> bool {
        let between = text.strip_prefix(&self.start).and_then(|rest| rest.strip_suffix(&self.end));
        let Some(mut rest) = between else { return false };
        self.inner.iter().all(|piece| {
            // A search first analyzes the piece, which may be much longer than the text.
            let found = (piece.len() <= rest.len()).then(|| rest.split_once(piece.as_str()));
            found.flatten().map(|(_, after)| rest = after).is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pattern(text: &str) -> LikePattern {
        LikePattern::new(text.split('%').map(str::to_owned).collect())
    }

    /// Tries every length for each wildcard.
    fn oracle(pattern: &[u8], text: &[u8]) -> bool {
        match pattern.split_first() {
            None => text.is_empty(),
            Some((b'%', rest)) => (0..=text.len()).any(|at| oracle(rest, &text[at..])),
            Some((first, rest)) => text.first() == Some(first) && oracle(rest, &text[1..]),
        }
    }

    proptest! {
        #[test]
        fn matching_agrees_with_backtracking(
            like in "[aé%]{0,4}%[aé%]{0,4}", text in "[aé%]{0,8}",
        ) {
            let wanted = oracle(like.as_bytes(), text.as_bytes());
            prop_assert_eq!(pattern(&like).matches(&text), wanted);
        }
    }

    #[test]
    fn many_wildcards_need_no_backtracking() {
        let (like, text) = (pattern(&("%a".repeat(10_000) + "%b%")), "a".repeat(1 << 20));
        assert!(!like.matches(&text) && like.matches(&(text + "b")));
    }
}
