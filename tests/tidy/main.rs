//! Project conventions that no lint enforces. Each test is named after the rule that it checks.

mod advice;
mod architecture;
mod circles;
mod crates;
mod layers;
mod manual;
mod plain_lines;
mod purity;
mod releases;
mod text;

use std::fs;
use std::path::{Path, PathBuf};

use harness::place::repository;

/// The crates, as directories of the repository.
const CRATES: &[&str] = &[
    "cql/types",
    "cql/wire",
    "cql/sql",
    "ring",
    "repair",
    "cql/schema",
    "cql/plan",
    "security",
    "backup-store",
    "server",
    "server/api",
    "driver",
    "shell",
    "tools",
    "starling",
    "tests",
    "tests/harness",
    "tests/sim",
];

/// The pages about the whole project, which are outside of `docs/`.
const PROJECT_PAGES: [&str; 7] = [
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "DIFFERENCES.md",
    "SECURITY.md",
    "tests/README.md",
];

/// A file of the repository and its text.
struct Source {
    /// Relative to the repository root.
    path: PathBuf,
    text: String,
}

impl Source {
    fn read(path: &Path) -> Self {
        let text = fs::read_to_string(repository().join(path))
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        Self { path: path.to_owned(), text }
    }

    /// Whether the file contains only tests.
    fn is_test(&self) -> bool {
        self.path.file_name().is_some_and(|name| name == "tests.rs")
            || self.path.components().any(|part| part.as_os_str() == "tests")
    }

    /// Returns the numbered lines of code, without comments and without the trailing tests.
    fn program(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = self.text.lines().take_while(|line| line.trim() != "#[cfg(test)]");
        let code = lines.map(|line| line.split("//").next().unwrap_or_default());
        code.enumerate().map(|(at, line)| (at + 1, line))
    }
}

/// Returns every Rust file in these directories.
fn rust_files(folders: &[&str]) -> Vec<Source> {
    files(folders).into_iter().filter(|path| has_extension(path, "rs")).map(read).collect()
}

/// Returns every file in these directories, sorted.
fn files(folders: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for folder in folders {
        collect(&repository().join(folder), &mut found);
    }
    found.sort();
    found.dedup();
    found
}

fn collect(folder: &Path, found: &mut Vec<PathBuf>) {
    let entries =
        fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    for entry in entries.map(|entry| entry.expect("a folder that was opened can be read")) {
        let path = entry.path();
        if path.is_dir() {
            collect(&path, found);
        } else {
            let relative = path.strip_prefix(repository()).expect("the path is in the repository");
            found.push(relative.to_owned());
        }
    }
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension == wanted)
}

#[expect(clippy::needless_pass_by_value, reason = "used as a callback on owned paths")]
fn read(path: PathBuf) -> Source {
    Source::read(&path)
}

/// Whether the name of a test in `sources` begins with `name`, such as `lww::ttl::only_the`.
fn has_test(sources: &[Source], name: &str) -> bool {
    let (module, test) = name.rsplit_once("::").unwrap_or_default();
    let file = format!("{}.rs", module.replace("::", "/"));
    let function = format!("fn {test}");
    sources.iter().any(|it| it.path.ends_with(&file) && it.text.contains(&function))
}

/// Fails with all findings at once, so that one run shows everything.
#[track_caller]
fn assert_none(findings: &[String]) {
    assert!(findings.is_empty(), "\n{}\n", findings.join("\n"));
}
