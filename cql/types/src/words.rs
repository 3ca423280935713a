//! The words that name nothing unless they are in quotes.

use crate::{CqlType, Value};

/// Cassandra's reserved words in lower case, in order. All others — `key`, `ttl`, `values`, `context` —
/// are names wherever a name may stand.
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

/// Whether an unquoted word, in any case, is no name.
pub fn is_reserved(word: &str) -> bool {
    RESERVED.binary_search(&&*word.to_ascii_lowercase()).is_ok()
}

/// Whether a name of one word in lower case is printed in quotes: a reserved one, one that is a duration
/// where a value may stand, and two that are names where nothing else may stand, but that quotes keep
/// from being `distinct AS a` or `CAST(a AS b)`.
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
