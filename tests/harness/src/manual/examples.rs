//! The code blocks of the manual, and which test runs each of them.
//!
//! [`GENERAL`] runs every `sql` and `python` block that [`RUNNERS`] does not assign to another test.
//! A block in any other language needs an entry in [`RUNNERS`], which `tests/tidy` checks. A `text`
//! block is not an example: it holds output, a grammar or a diagram.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use super::OPERATIONS;
use crate::place;

/// The test that runs the examples of all pages that need no special cluster.
pub const GENERAL: &str = "tests/long/examples.rs";

/// The test that runs examples on a secured cluster.
pub const SECURED: &str = "tests/long/examples/secured.rs";

/// The test of the benchmark commands, which `make prove-examples` runs.
pub const BENCHMARKS: &str = "tests/long/examples/benchmarks.rs";

/// The test of the Java and Go examples, which `make prove-examples` runs.
const JAVA_AND_GO: &str = "tests/long/examples/java_and_go.rs";

/// A page, the languages of some of its blocks, and the file that runs these blocks.
///
/// The commands that build, install or use Kubernetes change the machine. Their runners take the
/// same steps, but do not read them from the page.
pub const RUNNERS: &[(&str, &[&str], &str)] = &[
    ("DIFFERENCES.md", &["sql"], "tests/cluster/sql.rs"),
    ("DIFFERENCES.md", &["python"], "tests/python/models.py"),
    ("README.md", &["console"], "tests/cluster/shell/tutorial.rs"),
    ("README.md", &["rust"], "tests/long/readme.rs"),
    ("README.md", &["sh"], ".ci/run"),
    ("docs/from-cassandra.md", &["java", "go"], JAVA_AND_GO),
    ("docs/from-cassandra.md", &["rust"], "tests/long/readme.rs"),
    ("docs/how-to/change-conflict-mode.md", &["sh"], GENERAL),
    (
        "docs/how-to/change-schema.md",
        &["sh", "sql", "python"],
        "tests/long/examples/change_schema.rs",
    ),
    (
        "docs/how-to/back-up-to-object-storage.md",
        &["sh", "ini", "yaml"],
        "tests/long/backup/objects/faults.rs",
    ),
    ("docs/how-to/clone.md", &["sh"], "tests/cluster/clones.rs"),
    ("docs/how-to/containers.md", &["sh", "sql"], "tests/long/containers.rs"),
    ("docs/how-to/duckdb.md", &["sql", "python"], "tests/long/examples/duckdb.rs"),
    ("docs/how-to/encrypt-backups.md", &["sh"], "tests/long/backup/objects/encrypted.rs"),
    ("docs/how-to/erase.md", &["sh", "sql", "ini"], "tests/cluster/erase.rs"),
    ("docs/how-to/import.md", &["sh"], GENERAL),
    ("docs/how-to/install.md", &["sh", "toml", "ini"], "package/prove"),
    ("docs/how-to/leaked-password.md", &["sh"], "tests/cluster/security/sessions.rs"),
    ("docs/how-to/locks.md", &["rust"], "driver/src/lib.rs"),
    ("docs/how-to/locks.md", &["sh"], GENERAL),
    ("docs/how-to/pipe-changes.md", &["sh", "sql"], "tests/cluster/change_clients/command.rs"),
    ("docs/how-to/pipe-changes.md", &["flinksql"], "tests/long/change_sinks.rs"),
    ("docs/how-to/mirror-to-sqlite.md", &["sql", "python"], "tests/cluster/changes/mirror.rs"),
    ("docs/how-to/recover-from-0.1.5.md", &["sh"], "tests/cluster/released/erased.rs"),
    (
        "docs/how-to/test-application.md",
        &["sh", "sql", "python"],
        "tests/long/examples/test_application.rs",
    ),
    ("docs/how-to/time-series.md", &["sql", "python"], "tests/long/examples/time_series.rs"),
    ("docs/how-to/undo.md", &["sh", "sql"], "tests/cluster/undo/page.rs"),
    ("docs/performance.md", &["sh"], BENCHMARKS),
    ("docs/from-sql.md", &["sql"], "tests/cluster/sql.rs"),
    ("docs/reference/cql.md", &["sql"], "tests/cluster/sql.rs"),
    ("docs/reference/driver.md", &["rust"], "driver/src/lib.rs"),
    ("docs/reference/driver.md", &["toml"], "tests/long/readme.rs"),
    ("docs/reference/roles.md", &["sql"], SECURED),
    ("docs/reference/shell.md", &["sh"], GENERAL),
    ("docs/security.md", &["sh", "sql", "python", "toml"], "tests/long/security_manual.rs"),
    ("docs/security.md", &["hocon", "go"], JAVA_AND_GO),
    ("docs/tutorial.md", &["sh", "sql"], "tests/cluster/shell/tutorial.rs"),
];

/// A fenced code block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Example {
    /// The path of the page in the repository.
    pub page: String,
    /// The line of the opening fence, from 1.
    pub line: usize,
    /// The word after the opening fence.
    pub language: String,
    /// The code, without the indentation of the fence.
    pub text: String,
}

impl Example {
    /// Returns the file that runs this example, if there is one.
    pub fn runner(&self) -> Option<&'static str> {
        let (page, language) = (self.page.as_str(), self.language.as_str());
        let listed = RUNNERS.iter().find(|it| it.0 == page && it.1.contains(&language));
        listed.map(|it| it.2).or(match language {
            "sql" | "python" => Some(GENERAL),
            "sh" if OPERATIONS.contains(&page) => Some("tests/long/operations.rs"),
            _ => None,
        })
    }

    /// Returns the page and the line, for messages.
    pub fn place(&self) -> String {
        format!("{}:{}", self.page, self.line)
    }
}

/// Returns the paths of the pages in `docs/` and its subdirectories, sorted.
pub fn pages() -> Result<Vec<String>> {
    let (mut folders, mut pages) = (vec!["docs".to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(place::repository().join(&folder))? {
            let entry = entry?;
            let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if entry.file_type()?.is_dir() {
                folders.push(path);
            } else if entry.path().extension().is_some_and(|it| it == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    Ok(pages)
}

/// Returns the examples of all pages, beginning with the README's.
pub fn all() -> Result<Vec<Example>> {
    let mut examples = Vec::new();
    for page in ["README.md", "DIFFERENCES.md"].map(str::to_owned).into_iter().chain(pages()?) {
        examples.extend(of_page(&page)?);
    }
    Ok(examples)
}

/// Returns the examples of one page, in order.
pub fn of_page(page: &str) -> Result<Vec<Example>> {
    let text = fs::read_to_string(place::repository().join(page))
        .with_context(|| format!("cannot read {page}"))?;
    let mut examples = Vec::new();
    let mut lines = text.lines().zip(1..);
    while let Some((fence, line)) = lines.next() {
        let Some(language) = fence.trim_start().strip_prefix("```") else { continue };
        let indent = &fence[..fence.len() - fence.trim_start().len()];
        let code = lines.by_ref().map(|(code, _)| code).take_while(|code| code.trim() != "```");
        let text =
            code.flat_map(|code| [code.strip_prefix(indent).unwrap_or(code), "\n"]).collect();
        if language != "text" {
            examples.push(Example { page: page.into(), line, language: language.into(), text });
        }
    }
    Ok(examples)
}

/// Returns the code of a page's examples in one language, in order.
pub fn code(page: &str, language: &str) -> Result<Vec<String>> {
    let examples = of_page(page)?.into_iter().filter(|it| it.language == language);
    Ok(examples.map(|it| it.text).collect())
}

/// Returns each line that is typed into the shell in the README, and what it prints.
pub fn readme_session() -> Result<Vec<(String, String)>> {
    let session = code("README.md", "console")?.concat();
    ensure!(!session.is_empty(), "the README shows no shell");
    let steps = session.split("starling").filter_map(|it| it.split_once("> ")?.1.split_once('\n'));
    Ok(steps.map(|(input, output)| (input.to_owned(), output.to_owned())).collect())
}

/// Returns those lines as a script for any cluster, without the commands of the playground.
pub fn readme_statements() -> Result<String> {
    // Without a partition, only writes that ignore each other leave the same siblings.
    let typed = readme_session()?.into_iter().map(|(input, _)| {
        if input.starts_with("\\connect") { "CAUSAL OFF;\n".to_owned() } else { input + "\n" }
    });
    Ok(typed.filter(|input| !input.starts_with('\\')).collect())
}
