//! Checks on the text of source files and documentation.

use harness::place::repository;

use super::{CRATES, PROJECT_PAGES, Source, assert_none, files, has_extension, read, rust_files};

/// The file of each `sleep` in `tests/cluster`, and why it does not wait for an event.
const SLEEPS: &[(&str, &str)] = &[
    ("events.rs", "an async polling loop"),
    ("formation/first.rs", "a polling loop"),
    ("pauses.rs", "the length of a pause"),
    ("security/certificates.rs", "a slow reader"),
    ("security/rotation.rs", "the length of the load after the last rotation"),
    ("security/rotation.rs", "the pace of the load"),
    ("typed_rows/stalls.rs", "an async polling loop"),
    ("views/repair.rs", "the length of a pause"),
];

#[test]
fn cluster_tests_sleep_only_in_the_listed_places() {
    let mut found = Vec::new();
    for source in rust_files(&["tests/cluster"]) {
        let is_sleep = |line: &str| line.contains("sleep(") || line.contains("sleep_until(");
        let sleeps = source.program().filter(|(_, line)| is_sleep(line));
        found.extend(sleeps.map(|_| source.path.display().to_string()));
    }
    let listed: Vec<_> = SLEEPS.iter().map(|(file, _)| format!("tests/cluster/{file}")).collect();
    assert_eq!(found, listed, "wait for an event with `settle`, or update SLEEPS in path order");
}

/// A filter would silently lose a test that has been renamed.
#[test]
fn the_levels_select_tests_that_exist() {
    let levels = Source::read("tests/levels.mk".as_ref()).text;
    let (selections, _) = levels.split_once("\nMODELS :=").unwrap();
    let sources = rust_files(&["tests/cluster", "tests/long"]);
    let names = selections.split_whitespace().filter(|word| word.contains("::"));
    let missing = names.filter(|name| !super::has_test(&sources, name));
    assert_none(&missing.map(|name| format!("no test begins with {name:?}")).collect::<Vec<_>>());
}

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

/// The pages of the manual.
pub(super) fn pages() -> Vec<Source> {
    let folders = files(&["docs", "tests/sim"]);
    let pages = folders.into_iter().filter(|path| has_extension(path, "md")).map(read);
    PROJECT_PAGES.iter().map(|path| Source::read(path.as_ref())).chain(pages).collect()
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
fn the_lines_of_the_pages_fit() {
    let mut findings = Vec::new();
    for page in pages() {
        for (at, line) in prose(&page) {
            let place = format!("{}:{at}", page.path.display());
            if line.chars().count() > 100 {
                findings.push(format!("{place}: longer than 100 characters"));
            }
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
