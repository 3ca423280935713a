//! Tab completion and inline hints for commands. Statements are delegated to [`sql::complete`].

use sql::{Completion, Names};
use types::Consistency;

use crate::help::{COMMANDS, CONCEPTS, STATEMENTS};

/// The keywords that may follow each command prefix, in upper case.
const ARGUMENTS: &[(&str, &[&str])] = &[
    ("CAPTURE", &["OFF"]),
    ("CAUSAL", &["ON", "OFF"]),
    ("ELAPSED", &["ON", "OFF"]),
    ("EXPAND", &["ON", "OFF", "AUTO"]),
    ("PAGING", &["ON", "OFF"]),
    ("SERIAL", &["CONSISTENCY"]),
    ("SERIAL CONSISTENCY", &["SERIAL", "LOCAL_SERIAL"]),
    (
        "SHOW",
        &[
            "TABLES",
            "KEYSPACES",
            "DATABASES",
            "CREATE",
            "VERSION",
            "HOST",
            "SESSION",
            "REPLICAS",
            "SIBLINGS",
            "CONFLICTS",
            "STALENESS",
            "RING",
            "HINTS",
            "EVENTS",
            "REPAIR",
            "INDEXES",
            "STATEMENTS",
            "TABLE",
            "HOT",
        ],
    ),
    ("SHOW STATEMENTS", &["BY"]),
    ("SHOW STATEMENTS BY", &["TIME", "P99", "CALLS", "ERRORS", "ROWS"]),
    ("SHOW CREATE", &["TABLE"]),
    ("SHOW TABLE", &["STATS"]),
    ("SHOW HOT", &["KEYS"]),
    ("SHOW EVENTS", &["NODE", "MEMBERSHIP", "SCHEMA", "HANDOFF", "STORE"]),
    ("SHOW RING", &["ALL"]),
    ("TRACING", &["ON", "OFF"]),
    (
        "\\NODE",
        &["add", "cut", "heal", "kill", "pause", "resume", "roots", "start", "stop", "wipe"],
    ),
];

/// Returns the completions at byte offset `at` of the input.
pub(crate) fn complete(text: &str, at: usize, names: &Names) -> Completion {
    let before = &text[..at];
    if let Some(modes) = conflict_modes(before) {
        return modes;
    }
    let line = &before[before.rfind([';', '\n']).map_or(0, |end| end + 1)..];
    let start = at - word(line).len();
    let typed = &text[start..at];
    let words = line[..line.len() - typed.len()].to_ascii_uppercase();
    let words: Vec<&str> = words.split_whitespace().collect();
    let is_lower = line.trim_start().starts_with(|char: char| char.is_ascii_lowercase());
    let fit = |words: Vec<&str>| fitting(&words, typed, is_lower);
    match &words[..] {
        [] => {
            let mut completion = match typed.strip_prefix('\\') {
                Some(_) => Completion { start, candidates: Vec::new() },
                None => sql::complete(text, at, names),
            };
            // A command cannot start inside a multi-line statement.
            let is_fresh = before[..before.len() - line.len()].trim_end().ends_with(';')
                || before.len() == line.len();
            if is_fresh && completion.start == start {
                let commands = COMMANDS.iter().flat_map(|topic| topic.names.iter().copied());
                let mut commands = fit(commands.collect());
                commands.retain(|command| !completion.candidates.contains(command));
                completion.candidates.append(&mut commands);
            }
            completion
        }
        ["CONSISTENCY"] => {
            let levels = Consistency::every().map(Consistency::name);
            Completion { start, candidates: fit(levels.collect()) }
        }
        ["HELP" | "?"] => {
            let topics =
                COMMANDS.iter().chain(STATEMENTS).chain(CONCEPTS).map(|topic| topic.names[0]);
            Completion { start, candidates: fit(topics.collect()) }
        }
        ["SHOW", "REPLICAS" | "SIBLINGS" | "CONFLICTS" | "REPAIR"]
        | ["SHOW", "HOT", "KEYS"]
        | ["SHOW", "CREATE", "TABLE"]
        | ["COPY" | "WATCH" | "\\D" | "\\DT"] => as_if(text, start, at, "SELECT * FROM ", names),
        ["SHOW", "REPLICAS", token] if token.parse::<i64>().is_ok() => {
            as_if(text, start, at, "USE ", names)
        }
        ["\\L"] => as_if(text, start, at, "USE ", names),
        _ => match ARGUMENTS.iter().find(|(command, _)| *command == words.join(" ")) {
            Some((_, arguments)) => Completion { start, candidates: fit(arguments.to_vec()) },
            None => sql::complete(text, at, names),
        },
    }
}

/// Returns an inline hint: the rest of the last word, if it has exactly one completion.
pub(crate) fn hint(text: &str, names: &Names) -> Option<String> {
    let Completion { start, candidates } = complete(text, text.len(), names);
    let typed = text.len() - start;
    match &candidates[..] {
        [only] if typed > 0 => only.get(typed..).filter(|rest| !rest.is_empty()).map(str::to_owned),
        _ => None,
    }
}

/// Completes the value of the option `conflict`, if the text ends inside its quotes.
fn conflict_modes(before: &str) -> Option<Completion> {
    let (option, typed) = before.rsplit_once('\'')?;
    let option = word(option.trim_end().strip_suffix('=')?.trim_end());
    option.eq_ignore_ascii_case("conflict").then(|| Completion {
        start: before.len() - typed.len(),
        candidates: fitting(&["siblings'", "merge'", "lww'"], typed, true),
    })
}

/// Completes the word at `start` as if it followed `words`.
fn as_if(text: &str, start: usize, at: usize, words: &str, names: &Names) -> Completion {
    let other = format!("{words}{}", &text[start..at]);
    let found = sql::complete(&other, other.len(), names);
    Completion { start: at - (other.len() - found.start), candidates: found.candidates }
}

/// Returns the last word of a line. It may be empty or start with a backslash.
fn word(line: &str) -> &str {
    let is_of_word = |char: char| !char.is_whitespace();
    let begin = line.char_indices().rev().take_while(|(_, char)| is_of_word(*char)).last();
    begin.map_or("", |(at, _)| &line[at..])
}

fn fitting(words: &[&str], typed: &str, is_lower: bool) -> Vec<String> {
    let fits = |word: &&&str| {
        word.get(..typed.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(typed))
    };
    let in_case = |word: &&str| {
        // psql's commands are written in lower case.
        if is_lower || word.starts_with('\\') {
            word.to_ascii_lowercase()
        } else {
            (*word).to_owned()
        }
    };
    words.iter().filter(fits).map(in_case).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        let tables = [("carts".to_owned(), vec!["who".to_owned()])];
        let keyspaces = [("shop".to_owned(), tables.into())];
        Names { keyspace: Some("shop".to_owned()), keyspaces: keyspaces.into() }
    }

    fn offered(text: &str) -> Vec<String> {
        complete(text, text.len(), &names()).candidates
    }

    #[test]
    fn commands_and_their_arguments_are_offered() {
        for (text, all) in [
            ("TRAC", &["TRACING"][..]),
            ("trac", &["tracing"]),
            ("TRACING ", &["ON", "OFF"]),
            ("CONSISTENCY LOCAL_", &["LOCAL_QUORUM", "LOCAL_SERIAL", "LOCAL_ONE"]),
            ("consistency al", &["all"]),
            ("SERIAL ", &["CONSISTENCY"]),
            ("SERIAL CONSISTENCY L", &["LOCAL_SERIAL"]),
            ("SHOW R", &["REPLICAS", "RING", "REPAIR"]),
            ("SHOW SIBLINGS ca", &["carts"]),
            ("SHOW CONFLICTS ca", &["carts"]),
            ("WATCH ca", &["carts"]),
            ("HELP COU", &["COUNTERS"]),
            ("SHOW REPLICAS ca", &["carts"]),
            ("SHOW REPLICAS 7 s", &["shop"]),
            ("HELP TRU", &["TRUNCATE"]),
            ("HELP QUO", &["QUORUM"]),
            ("\\node st", &["start", "stop"]),
            ("\\wa", &["\\watch"]),
            ("USE shop; EXPAND A", &["AUTO"]),
            ("SELECT * FROM ca", &["carts"]),
            ("ALTER KEYSPACE shop WITH conflict = '", &["siblings'", "merge'", "lww'"]),
            ("CREATE TABLE t (k int PRIMARY KEY) WITH CONFLICT='m", &["merge'"]),
            ("CREATE TABLE t (k int PRIMARY KEY, n cou", &["counter"]),
            ("UPDATE carts USING IDEMPOTENCY ", &["KEY"]),
        ] {
            assert_eq!(offered(text), all, "{text}");
        }
    }

    #[test]
    fn statements_and_commands_are_offered_together_where_both_may_begin() {
        assert_eq!(offered("DE"), ["DELETE", "DESCRIBE", "DESC"]);
        assert_eq!(offered("USE shop; S")[0], "SELECT");
        assert!(!offered("SELECT *\nTRAC").contains(&"TRACING".to_owned()));
    }

    #[test]
    fn the_rest_of_the_only_fitting_word_is_a_hint() {
        let names = names();
        assert_eq!(hint("SELECT * FROM ca", &names).as_deref(), Some("rts"));
        assert_eq!(hint("TRAC", &names).as_deref(), Some("ING"));
        assert_eq!(hint("SELECT * FROM carts", &names), None);
        assert_eq!(hint("SHOW ", &names), None);
        assert_eq!(hint("", &names), None);
    }
}
