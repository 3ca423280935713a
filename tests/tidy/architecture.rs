//! Checks that the paths in the pages for contributors exist.

use std::path::Path;

use harness::place::repository;

use super::{CRATES, assert_none, files, read};

/// The paths that a text names as inline code: `ring/src/token.rs`, `coord/write.rs`, `conf/`.
fn paths(text: &str) -> Vec<&str> {
    let prose = text.split("```").step_by(2);
    let spans = prose.flat_map(|prose| prose.split('`').skip(1).step_by(2));
    spans.filter(|span| is_path(span)).collect()
}

fn is_path(span: &str) -> bool {
    let is_plain = span.chars().all(|it| it.is_ascii_alphanumeric() || "_-./".contains(it));
    let is_built = ["target/", "/"].iter().any(|prefix| span.starts_with(prefix));
    is_plain && span.contains('/') && !is_built
}

/// Whether a path or module exists in the repository root or in a crate's `src`.
fn exists(path: &str) -> bool {
    let at = |folder: &Path| {
        folder.join(path).exists() || folder.join(path).with_added_extension("rs").exists()
    };
    let is_in_crate = || CRATES.iter().any(|krate| at(&repository().join(krate).join("src")));
    !path.contains("..") && (at(repository()) || is_in_crate())
}

#[test]
fn paths_in_the_contributor_docs_exist() {
    let pages = ["ARCHITECTURE.md", "CONTRIBUTING.md", "tests/README.md"].map(Into::into);
    let mut findings = Vec::new();
    for page in pages.into_iter().chain(files(&["docs/internals"])).map(read) {
        let missing = paths(&page.text).into_iter().filter(|path| !exists(path));
        findings.extend(missing.map(|path| format!("{}: no {path}", page.path.display())));
    }
    assert_none(&findings);
}

#[test]
fn only_inline_code_that_is_a_path_is_looked_for() {
    let text = "`a/b.rs` and `x::y`, `GET /ready`, `/live`\n```\n`no/path`\n```\nthen `conf/`";
    assert_eq!(paths(text), ["a/b.rs", "conf/"]);
    assert!(exists("clippy.toml") && !exists("nosuch/file.rs"));
    assert!(!exists("../"), "a clone may have nothing beside it");
}
