//! Checks on the text of source files and documentation.

use starling_tests::place::repository;

use super::{CRATES, Source, assert_none, files, has_extension, read, rust_files};

/// Files outside of the crates that these checks also cover.
const FILES: &[&str] = &["Cargo.toml", "Makefile", "clippy.toml", "deny.toml", ".ci/run"];

#[test]
fn every_module_says_what_it_is() {
    let sources = rust_files(CRATES);
    let silent = sources.iter().filter(|source| {
        let is_tests = source.path.file_name().is_some_and(|name| name == "tests.rs");
        !is_tests && !source.text.starts_with("//! ")
    });
    assert_none(
        &silent
            .map(|source| format!("{}: no //! comment", source.path.display()))
            .collect::<Vec<_>>(),
    );
}

#[test]
fn every_to_do_has_an_issue() {
    let word = ["TO", "DO"].concat();
    let own = ["rs", "toml", "py", "md"];
    let in_crates =
        files(CRATES).into_iter().filter(|path| own.iter().any(|it| has_extension(path, it)));
    let mut sources: Vec<_> = in_crates.map(read).collect();
    sources.extend(FILES.iter().map(|path| Source::read(path.as_ref())));
    let mut findings = Vec::new();
    for source in &sources {
        for (at, line) in source.text.lines().enumerate() {
            if line.contains(&word) && !names_issue(line, &word) {
                findings.push(format!("{}:{}: no issue", source.path.display(), at + 1));
            }
        }
    }
    assert_none(&findings);
}

#[test]
fn commands_of_the_readme_are_targets_of_make() {
    let readme = Source::read("README.md".as_ref());
    let makefile = Source::read("Makefile".as_ref());
    let commands = readme.text.lines().filter_map(|line| line.strip_prefix("make "));
    let commands: Vec<_> = commands.filter_map(|rest| rest.split_whitespace().next()).collect();
    let is_target =
        |name: &str| makefile.text.lines().any(|it| it.starts_with(&format!("{name}:")));
    let strange = commands.iter().filter(|name| !is_target(name));
    assert_none(&strange.map(|name| format!("README.md: make {name}")).collect::<Vec<_>>());
    assert_eq!(commands, ["playground", "test"], "one command runs it, one tests it");
}

/// The pages of the manual.
fn pages() -> Vec<Source> {
    let outside =
        ["README.md", "ARCHITECTURE.md", "DIFFERENCES.md", "CONTRIBUTING.md", "SECURITY.md"];
    let folders = files(&["docs", "tests/sim"]);
    let pages = folders.into_iter().filter(|path| has_extension(path, "md")).map(read);
    outside.iter().map(|path| Source::read(path.as_ref())).chain(pages).collect()
}

/// The lines of prose: neither code nor tables.
fn prose(page: &Source) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    page.text.lines().enumerate().filter_map(move |(at, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        (!is_code && !is_fence && !line.starts_with('|')).then_some((at + 1, line))
    })
}

#[test]
fn pages_are_plain_english_in_lines_that_fit() {
    /// Phrases that are not ordinary technical English.
    const PRIVATE: &[&str] =
        &["for ever", " anew", "so many", "whoever", "stretch of", "null or over"];
    let mut findings = Vec::new();
    for page in pages() {
        for (at, line) in prose(&page) {
            let place = format!("{}:{at}", page.path.display());
            if line.chars().count() > 100 {
                findings.push(format!("{place}: longer than 100 characters"));
            }
            let private = PRIVATE.iter().filter(|word| line.contains(**word));
            findings.extend(private.map(|word| format!("{place}: {word:?}")));
        }
    }
    assert_none(&findings);
}

#[test]
fn links_of_the_pages_lead_to_files() {
    let mut broken = Vec::new();
    for page in pages() {
        let folder = page.path.parent().unwrap_or("".as_ref());
        let links = page.text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        for link in links.filter(|link| !link.is_empty() && !link.contains("://")) {
            if !repository().join(folder).join(link).exists() {
                broken.push(format!("{}: {link}", page.path.display()));
            }
        }
    }
    assert_none(&broken);
}

/// Whether the word is followed by `(#7)`.
fn names_issue(line: &str, word: &str) -> bool {
    let after = line.split_once(word).map(|(_, after)| after);
    let number = after.and_then(|after| after.strip_prefix("(#")?.split(')').next());
    number.is_some_and(|number| !number.is_empty() && number.chars().all(|it| it.is_ascii_digit()))
}

#[test]
fn an_issue_is_a_number_in_parentheses() {
    assert!(names_issue("// DONE(#12): x", "DONE"));
    assert!(!names_issue("// DONE: x", "DONE") && !names_issue("// DONE(#): x", "DONE"));
}

/// A reader copies an example as it is shown, into a program that depends only on the driver.
#[test]
fn examples_of_the_driver_hide_nothing() {
    let mut findings = Vec::new();
    for source in rust_files(&["driver"]) {
        let mut is_code = false;
        for (at, line) in source.text.lines().enumerate() {
            let line = line.trim_start();
            let Some(text) = line.strip_prefix("/// ").or(line.strip_prefix("//! ")) else {
                continue;
            };
            is_code ^= text.starts_with("```");
            if is_code && (text.starts_with("# ") || text.starts_with("use types::")) {
                findings.push(format!("{}:{}: {text}", source.path.display(), at + 1));
            }
        }
    }
    assert_none(&findings);
}
