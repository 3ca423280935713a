//! The commands and options of `docs/operating.md`, and which of them a test has run.

use std::cell::RefCell;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use starling_tests::place;

/// The manual.
pub(super) struct Manual {
    text: String,
    /// The lines that have been run, with their placeholders.
    run: RefCell<Vec<String>>,
}

impl Manual {
    pub(super) fn read() -> Result<Self> {
        let text = fs::read_to_string(place::repository().join("docs/operating.md"))?;
        Ok(Self { text: text.replace("\\\n", ""), run: RefCell::default() })
    }

    /// Returns the first command in a code block that begins with `start`.
    pub(super) fn command(&self, start: &str) -> Result<String> {
        let found = self.commands().find(|line| line.starts_with(start));
        found.with_context(|| format!("the manual has no command {start}"))
    }

    /// Records that a line has been run successfully.
    pub(super) fn note(&self, line: &str) {
        self.run.borrow_mut().push(line.to_owned());
    }

    /// Checks that each line of a code block was run as it is written, and that each command and
    /// option in the text was used.
    pub(super) fn expect_all_run(&self) -> Result<()> {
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
    fn commands(&self) -> impl Iterator<Item = String> {
        let blocks = self.text.split("```").filter_map(|block| block.strip_prefix("sh\n"));
        let lines = blocks.flat_map(str::lines).filter_map(|line| line.split('#').next());
        let lines = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        lines.filter(|line| !line.is_empty())
    }
}
