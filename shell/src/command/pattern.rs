//! Name patterns with wildcards, as in psql's `\dt`.
//!
//! `*` matches any text and `?` matches one character. Unquoted letters are lowercased, as in CQL.
//! Inside double quotes, every character is literal.

/// A pattern for a keyspace name, or for a table name with an optional keyspace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pattern {
    /// The part before the dot, if there is one.
    keyspace: Option<Part>,
    name: Part,
}

type Part = Vec<Sign>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sign {
    Char(char),
    /// Any single character.
    One,
    /// Zero or more characters.
    Any,
}

impl Pattern {
    /// Reads `name` or `keyspace.name`.
    pub(super) fn new(text: &str) -> Self {
        let (mut keyspace, mut name) = (None, Part::new());
        let (mut is_quoted, mut chars) = (false, text.chars().peekable());
        while let Some(char) = chars.next() {
            match char {
                '"' if is_quoted && chars.next_if_eq(&'"').is_some() => name.push(Sign::Char('"')),
                '"' => is_quoted = !is_quoted,
                _ if is_quoted => name.push(Sign::Char(char)),
                '.' if keyspace.is_none() => keyspace = Some(std::mem::take(&mut name)),
                '*' => name.push(Sign::Any),
                '?' => name.push(Sign::One),
                _ => name.extend(char.to_lowercase().map(Sign::Char)),
            }
        }
        Self { keyspace, name }
    }

    /// Whether the pattern has a wildcard.
    pub(super) fn is_wild(&self) -> bool {
        let mut signs = self.keyspace.iter().flatten().chain(&self.name);
        signs.any(|sign| !matches!(sign, Sign::Char(_)))
    }

    /// Whether the pattern has a keyspace part.
    pub(crate) fn has_keyspace(&self) -> bool {
        self.keyspace.is_some()
    }

    /// Whether the pattern matches this name in this keyspace.
    pub(crate) fn is_of(&self, keyspace: &str, name: &str) -> bool {
        self.keyspace.as_ref().is_none_or(|part| fits(part, keyspace)) && fits(&self.name, name)
    }
}

fn fits(part: &[Sign], name: &str) -> bool {
    // Track which prefixes of the name match so far. This avoids exponential backtracking.
    let name: Vec<char> = name.chars().collect();
    let mut begun = vec![false; name.len() + 1];
    begun[0] = true;
    for sign in part {
        match sign {
            Sign::Any => {
                let first = begun.iter().position(|it| *it).unwrap_or(begun.len());
                begun[first..].fill(true);
            }
            Sign::One | Sign::Char(_) => {
                for end in (1..begun.len()).rev() {
                    let is_same = matches!(sign, Sign::One) || *sign == Sign::Char(name[end - 1]);
                    begun[end] = begun[end - 1] && is_same;
                }
                begun[0] = false;
            }
        }
    }
    begun[name.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_characters_outside_of_quotes() {
        let is_of = |pattern, name| Pattern::new(pattern).is_of("shop", name);
        for (pattern, name) in [
            ("carts", "carts"),
            ("CARTS", "carts"),
            ("c*s", "carts"),
            ("*", "carts"),
            ("*a*t*", "carts"),
            ("c?rts", "carts"),
            ("\"Odd\"", "Odd"),
            ("\"a*\"\"\"", "a*\""),
            ("s*.carts", "carts"),
            ("shop.*", "carts"),
            ("\"shop\".carts", "carts"),
        ] {
            assert!(is_of(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [
            ("cart", "carts"),
            ("arts", "carts"),
            ("c?ts", "carts"),
            ("carts?", "carts"),
            ("Odd", "Odd"),
            ("\"a*\"", "abc"),
            ("shop2.carts", "carts"),
            ("", "carts"),
        ] {
            assert!(!is_of(pattern, name), "{pattern} {name}");
        }
    }

    #[test]
    fn quoted_wildcards_are_literal() {
        for (pattern, is_wild) in
            [("carts", false), ("shop.c*", true), ("s?.carts", true), ("\"a*\"", false)]
        {
            assert_eq!(Pattern::new(pattern).is_wild(), is_wild, "{pattern}");
        }
    }
}
