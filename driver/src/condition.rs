//! Recognizes conditional statements and reads by their text, to decide what may be sent twice.
//!
//! The response to PREPARE does not say whether a statement is conditional. `IF` is a reserved
//! word, so a write has a condition if that word occurs outside of quotes and comments.

/// `CHECK` writes nothing, but the nodes execute it like a conditional write.
const WRITE_VERBS: [&str; 5] = ["INSERT", "UPDATE", "DELETE", "CHECK", "BEGIN"];

/// With these, even a query of one CQL partition can read far more rows than it returns.
const SCAN_WORDS: [&str; 8] = ["COUNT", "SUM", "AVG", "MIN", "MAX", "GROUP", "FILTERING", "ANN"];

const SYSTEM_KEYSPACES: [&str; 7] = [
    "system",
    "system_auth",
    "system_distributed",
    "system_schema",
    "system_traces",
    "system_views",
    "system_virtual_schema",
];

/// The delimiters of strings, quoted names and comments. A doubled quote counts as two strings.
const SKIPPED: [(&str, &str); 6] =
    [("'", "'"), ("\"", "\""), ("$$", "$$"), ("/*", "*/"), ("--", "\n"), ("//", "\n")];

/// Whether the text is a write or a batch.
pub(crate) fn is_write(mut text: &str) -> bool {
    next_word(&mut text)
        .is_some_and(|word| WRITE_VERBS.iter().any(|verb| word.eq_ignore_ascii_case(verb)))
}

/// Whether the text is a write or a batch with `IF`.
pub(crate) fn is_conditional(mut text: &str) -> bool {
    is_write(text)
        && std::iter::from_fn(|| next_word(&mut text)).any(|word| word.eq_ignore_ascii_case("IF"))
}

/// Whether the text is a CREATE, an ALTER or a DROP of anything but a role or an identity.
pub(crate) fn changes_schema(mut text: &str) -> bool {
    let mut next_is = |words: [&str; 3]| {
        next_word(&mut text)
            .is_some_and(|word| words.iter().any(|expected| word.eq_ignore_ascii_case(expected)))
    };
    next_is(["CREATE", "ALTER", "DROP"]) && !next_is(["ROLE", "USER", "IDENTITY"])
}

/// Whether the text is a SELECT, and certainly not of a system table, whose rows depend on the
/// node. `keyspace` is the one in use.
pub(crate) fn reads_user_table(mut text: &str, keyspace: Option<&str>) -> bool {
    let skip_past = |text: &mut &str, keyword: &str| {
        std::iter::from_fn(|| next_word(text)).any(|word| word.eq_ignore_ascii_case(keyword))
    };
    let is_select = next_word(&mut text).is_some_and(|word| word.eq_ignore_ascii_case("SELECT"));
    if !is_select || !skip_past(&mut text, "FROM") {
        return false;
    }
    let from = text;
    skip_past(&mut text, "WHERE");
    let table = &from[..from.len() - text.len()];
    let mut names = table.split(|letter| !is_in_word(letter)).chain(keyspace);
    !names.any(|name| SYSTEM_KEYSPACES.iter().any(|system| name.eq_ignore_ascii_case(system)))
}

/// Whether the text is a SELECT that may read many rows for one page.
pub(crate) fn may_scan(mut text: &str, binds_partition_key: bool) -> bool {
    let mut words = std::iter::from_fn(|| next_word(&mut text));
    let scans = |word: &str| SCAN_WORDS.iter().any(|scan| word.eq_ignore_ascii_case(scan));
    words.next().is_some_and(|word| word.eq_ignore_ascii_case("SELECT"))
        && (!binds_partition_key || words.any(scans))
}

fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// Returns the next unquoted word, and advances `text` past it.
fn next_word<'a>(text: &mut &'a str) -> Option<&'a str> {
    loop {
        let first = text.chars().next()?;
        if is_in_word(first) {
            let end = text.find(|letter| !is_in_word(letter)).unwrap_or(text.len());
            let (word, rest) = text.split_at(end);
            *text = rest;
            return Some(word);
        }
        *text = match SKIPPED.iter().find(|(open, _)| text.starts_with(open)) {
            Some((open, close)) => text[open.len()..].split_once(close)?.1,
            None => &text[first.len_utf8()..],
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Request;

    #[test]
    fn aggregates_and_reads_without_a_key_may_scan() {
        assert!(may_scan("SELECT count(*) FROM t WHERE k = ?", true));
        assert!(may_scan("SELECT k FROM t WHERE v = ?", false));
        assert!(!may_scan("SELECT sibling_count(), \"max\" FROM t WHERE k = ?", true));
        assert!(!may_scan("DELETE FROM t WHERE k = 1", false));
    }

    #[test]
    fn reads_of_user_tables_are_recognized() {
        for text in ["/* a */ select system FROM t WHERE k = 'system'", "SELECT * FROM system_x.t"]
        {
            assert!(reads_user_table(text, Some("app")), "{text}");
        }
        for text in [
            "/* SELECT */ DELETE FROM t WHERE k = 1",
            "SELECT * FROM System.local",
            "SELECT \"from\" FROM /* WHERE */ \"system_views\" . nodes",
        ] {
            assert!(!reads_user_table(text, Some("app")), "{text}");
        }
        assert!(!reads_user_table("SELECT * FROM local", Some("system")));
    }

    #[test]
    fn a_write_with_if_is_conditional_and_never_idempotent() {
        for text in [
            "INSERT INTO t (k) VALUES ('it''s é')if not exists",
            "/* a */ -- b\n update t SET v = 1 WHERE k = 1 IF v = 0",
            "DELETE FROM \"it's\" WHERE k = $$'$$ IF EXISTS",
            "BEGIN BATCH DELETE FROM t WHERE k = 1 IF EXISTS; APPLY BATCH",
            "check t WHERE k = 1 IF v = 0",
            "BEGIN BATCH DELETE FROM t WHERE k = 1; CHECK u WHERE k = 2 IF EXISTS; APPLY BATCH",
        ] {
            assert!(is_conditional(text), "{text}");
            assert!(!Request::from(text).idempotent().is_idempotent, "{text}");
        }
    }

    #[test]
    fn other_statements_are_not_conditional() {
        for text in [
            "",
            "CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY)",
            "UPDATE t SET \"if\" = 'IF', if_1 = $$ IF $$ WHERE k = 1 // IF",
            "UPDATE t /* IF */ SET v = 'not closed IF",
        ] {
            assert!(!is_conditional(text), "{text}");
            assert!(Request::from(text).idempotent().is_idempotent, "{text}");
        }
    }
}
