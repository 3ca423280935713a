//! The commands and options of a page of the manual, and which of them a test has run.

pub mod examples;

use std::cell::RefCell;
use std::fs;

use anyhow::{Context as _, Result, ensure};

use crate::place;

/// The pages whose commands `tests/long/operations.rs` runs. The first one starts the cluster.
pub const OPERATIONS: &[&str] = &[
    "docs/how-to/start-cluster.md",
    "docs/how-to/add-datacenter.md",
    "docs/how-to/add-node.md",
    "docs/how-to/back-up.md",
    "docs/how-to/change-replication.md",
    "docs/how-to/decommission-node.md",
    "docs/how-to/disk-failures.md",
    "docs/how-to/monitor.md",
    "docs/how-to/disk-snapshot.md",
    "docs/how-to/remove-datacenter.md",
    "docs/how-to/remove-node.md",
    "docs/how-to/repair.md",
    "docs/how-to/replace-node.md",
    "docs/how-to/restore-seed-vote.md",
    "docs/how-to/troubleshoot.md",
    "docs/how-to/upgrade.md",
    "docs/reference/backups.md",
];

/// One or more pages of the manual.
#[derive(Debug)]
pub struct Manual {
    text: String,
    /// The lines that have been run, with their placeholders.
    run: RefCell<Vec<String>>,
}

impl Manual {
    /// Reads a page, given by its path in the repository.
    pub fn read(page: &str) -> Result<Self> {
        Self::read_all(&[page])
    }

    /// Reads several pages as one.
    pub fn read_all(pages: &[&str]) -> Result<Self> {
        let mut text = String::new();
        for page in pages {
            let path = place::repository().join(page);
            text += &fs::read_to_string(path).with_context(|| format!("cannot read {page}"))?;
        }
        Ok(Self { text: text.replace("\\\n", ""), run: RefCell::default() })
    }

    /// Returns the first command in a code block that begins with `start`.
    pub fn command(&self, start: &str) -> Result<String> {
        let found = self.commands().find(|line| line.starts_with(start));
        found.with_context(|| format!("the manual has no command {start}"))
    }

    /// Returns the first code block in this language.
    pub fn block(&self, language: &str) -> Result<&str> {
        self.blocks(language).next().with_context(|| format!("the manual has no {language} block"))
    }

    /// Records that a line has been run successfully.
    pub fn note(&self, line: &str) {
        self.run.borrow_mut().push(line.to_owned());
    }

    /// Checks that each line of a code block was run as it is written, and that each command and
    /// option in the text was used.
    pub fn expect_all_run(&self) -> Result<()> {
        let run = self.run.borrow();
        let mut missing: Vec<_> = self.commands().filter(|line| !run.contains(line)).collect();
        let prose = self.text.split("```").step_by(2);
        let spans = prose.flat_map(|prose| prose.split('`').skip(1).step_by(2));
        for span in spans.filter(|it| it.starts_with("starling ") || it.starts_with("--")) {
            let command = span.strip_prefix("starling ").and_then(|it| it.split(' ').next());
            let words = span.split_whitespace().filter(|it| it.starts_with('-')).chain(command);
            let has_all =
                |line: &String| words.clone().all(|it| line.split(' ').any(|own| own == it));
            if !run.iter().any(has_all) {
                missing.push(span.to_owned());
            }
        }
        ensure!(
            missing.is_empty(),
            "the test does not run these parts of the manual: {missing:#?}"
        );
        Ok(())
    }

    /// Returns the lines of all shell blocks, without comments.
    pub fn commands(&self) -> impl Iterator<Item = String> {
        self.blocks("sh").flat_map(command_lines)
    }

    fn blocks(&self, language: &str) -> impl Iterator<Item = &str> {
        let blocks = self.text.split("```").skip(1).step_by(2);
        blocks.filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
    }
}

/// Splits a shell block into its commands, without comments and with single spaces.
pub fn command_lines(block: &str) -> Vec<String> {
    let joined = block.replace("\\\n", "");
    let lines = joined.lines().filter_map(|line| line.split('#').next());
    let lines = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.filter(|line| !line.is_empty()).collect()
}
