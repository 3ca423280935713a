//! Pure code must not mention clocks, randomness, I/O, async or unordered maps.
//!
//! Clippy bans the calls. This test bans the names, so that no type alias can bring them in.

use super::{Source, assert_none, rust_files};

/// Crates without side effects.
const PURE_CRATES: &[&str] = &[
    "cql/types/src",
    "ring/src",
    "repair/src",
    "cql/wire/src",
    "cql/sql/src",
    "cql/schema/src",
    "cql/plan/src",
    "server/api/src",
];
/// The server's pure module. Only its submodules named `drive` have side effects.
const PURE_MODULE: &str = "server/src/coord";

const BANNED: &[&str] = &[
    "HashMap",
    "HashSet",
    "SystemTime",
    "async",
    "await",
    "std::env",
    "std::fs",
    "std::io::stdin",
    "std::process",
    "std::thread",
    "TcpStream",
    "UdpSocket",
    "tokio::",
    "rand::",
    "fastrand::",
    "println!",
];
/// Also banned in pure crates, where `now` is a number of microseconds.
const BANNED_IN_CRATES: &[&str] = &["Instant"];

/// Whether a line contains `word` as a whole word.
fn names(line: &str, word: &str) -> bool {
    let is_part = |found: Option<char>| found.is_some_and(|it| it.is_alphanumeric() || it == '_');
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + word.len()..].chars().next();
        let ends_open = word.ends_with([':', '!']);
        !is_part(before) && (ends_open || !is_part(after))
    })
}

fn findings(sources: &[Source], banned: &[&str]) -> Vec<String> {
    let mut findings = Vec::new();
    for source in sources.iter().filter(|source| !source.is_test()) {
        for (number, line) in source.program() {
            for word in banned.iter().filter(|word| names(line, word)) {
                findings.push(format!("{}:{number}: names {word}", source.path.display()));
            }
        }
    }
    findings
}

#[test]
fn pure_crates_name_no_side_effects() {
    let sources = rust_files(PURE_CRATES);
    assert_none(&findings(&sources, &[BANNED, BANNED_IN_CRATES].concat()));
}

#[test]
fn operations_of_the_coordinator_name_no_side_effects() {
    let mut sources = rust_files(&[PURE_MODULE]);
    sources.retain(|source| !source.path.with_extension("").iter().any(|part| part == "drive"));
    assert_none(&findings(&sources, BANNED));
}

#[test]
fn a_word_is_found_only_as_a_whole() {
    assert!(names("use std::collections::HashMap;", "HashMap"));
    assert!(!names("struct HashMapLike;", "HashMap"));
    assert!(names("let x = rand::rng();", "rand::"));
    assert!(!names("operand::new()", "rand::"));
    assert!(names("x.await?", "await") && !names("awaited", "await"));
}
