//! Checks that `tests/advice.md` lists every command that a message advises, with its test.

use std::collections::BTreeSet;

use super::{CRATES, Source, assert_none, has_test, rust_files};

/// Returns the subcommands and options of each `` `starling …` `` in a text, without their values.
fn commands(text: &str) -> impl Iterator<Item = String> {
    let is_literal = |word: &&str| word.chars().all(|it| it.is_ascii_lowercase() || it == '-');
    let spans = text.split("`starling ").skip(1).filter_map(|rest| rest.split(['`', '"']).next());
    spans.map(move |span| {
        let words = span.split_whitespace().filter(is_literal).filter(|word| *word != "--host");
        words.collect::<Vec<_>>().join(" ")
    })
}

#[test]
fn every_advised_command_is_listed_with_tests_that_exist() {
    let list = Source::read("tests/advice.md".as_ref()).text;
    let listed: BTreeSet<_> = commands(&list).collect();
    let mut findings = Vec::new();
    for source in rust_files(CRATES).iter().filter(|source| !source.is_test()) {
        let program = source.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = program.lines().filter(|line| !line.trim_start().starts_with("//"));
        let code = lines.collect::<Vec<_>>().join("\n");
        for command in commands(&code).filter(|it| !it.is_empty() && !listed.contains(it)) {
            findings.push(format!("{}: `starling {command}` is not listed", source.path.display()));
        }
    }
    let tests = rust_files(&["tests/cluster", "tests/long"]);
    for name in list.split('`').filter(|span| span.contains("::")) {
        if !has_test(&tests, name) {
            findings.push(format!("no test begins with {name}"));
        }
    }
    assert_none(&findings);
}
