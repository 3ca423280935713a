//! Reserved words, which are identifiers only if quoted.

use crate::{CqlType, Value};

/// Cassandra's reserved words, in lower case and sorted. All other keywords, such as `key`, `ttl`,
/// `values` and `context`, are valid identifiers.
const RESERVED: [&str; 59] = [
    "add",
    "allow",
    "alter",
    "and",
    "apply",
    "asc",
    "authorize",
    "batch",
    "begin",
    "by",
    "columnfamily",
    "create",
    "delete",
    "desc",
    "describe",
    "drop",
    "entries",
    "execute",
    "false",
    "from",
    "full",
    "grant",
    "if",
    "in",
    "index",
    "infinity",
    "insert",
    "into",
    "is",
    "keyspace",
    "limit",
    "materialized",
    "modify",
    "nan",
    "norecursive",
    "not",
    "null",
    "of",
    "on",
    "or",
    "order",
    "primary",
    "rename",
    "revoke",
    "schema",
    "select",
    "set",
    "table",
    "to",
    "token",
    "true",
    "truncate",
    "unlogged",
    "update",
    "use",
    "using",
    "view",
    "where",
    "with",
];

/// Returns whether a word is reserved, ignoring case.
pub fn is_reserved(word: &str) -> bool {
    RESERVED.binary_search(&&*word.to_ascii_lowercase()).is_ok()
}

/// Returns whether a lowercase identifier must be printed in quotes.
///
/// This applies to reserved words and to words that parse as a duration. It also applies to `as`
/// and `cast`, which could otherwise be misread in `distinct AS a` or `CAST(a AS b)`.
pub fn needs_quotes(word: &str) -> bool {
    matches!(word, "as" | "cast") || is_reserved(word) || is_duration(word)
}

/// Whether a word is a duration: amounts with units, or ISO 8601.
pub fn is_duration(word: &str) -> bool {
    Value::parse(&CqlType::Duration, word).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_words_are_found_in_any_case() {
        assert!(RESERVED.is_sorted_by(|a, b| a < b));
        assert!(RESERVED.iter().all(|word| is_reserved(word) && is_reserved(&word.to_uppercase())));
    }

    #[test]
    fn words_that_tables_use_as_columns_are_names() {
        for word in [
            "key",
            "ttl",
            "timestamp",
            "type",
            "values",
            "role",
            "user",
            "count",
            "json",
            "list",
            "map",
            "date",
            "text",
            "context",
            "consistency",
            "returning",
            "group",
            "distinct",
            "default",
            "unset",
            "replace",
        ] {
            assert!(!is_reserved(word), "{word}");
        }
    }
}
