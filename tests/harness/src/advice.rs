//! Takes the command that a message advises out of its text, and runs it as printed.
//!
//! ```text
//! Advice::find(&node.log()?, "rolled-back")?.fill("DIR", node.data_dir().display()).follow()?;
//! cluster.advice(0, "remove")?.follow()?;      // from the problems in node 0's status
//! cluster.expect_rows("SELECT k FROM app.t", 0..100)?;
//! ```

use std::fmt::{self, Display};
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};

use crate::commands;
use crate::wait::Outcome;

/// The arguments of an advised `starling` command.
#[must_use]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice(Vec<String>);

impl Advice {
    /// Returns the last `` `starling …` `` in `text` whose arguments begin with `start`.
    pub fn find(text: &str, start: &str) -> Result<Self> {
        let commands = text.split("`starling ").skip(1).filter_map(|rest| rest.split('`').next());
        let command = commands.filter(|command| command.starts_with(start)).last();
        let command = command.with_context(|| format!("no `starling {start}` in: {text}"))?;
        Ok(Self(command.split_whitespace().map(str::to_owned).collect()))
    }

    /// Replaces a placeholder, such as `DIR`.
    ///
    /// # Panics
    /// If the command lacks the placeholder.
    pub fn fill(mut self, placeholder: &str, value: impl Display) -> Self {
        let word = self.0.iter_mut().find(|word| *word == placeholder);
        *word.expect("the advice has the placeholder") = value.to_string();
        self
    }

    /// Adds `--host` to a command from a log or a JSON response, which name no node.
    pub fn on(mut self, node: IpAddr) -> Self {
        if !self.0.iter().any(|word| word == "--host") {
            self.0.extend(["--host".to_owned(), node.to_string()]);
        }
        self
    }

    /// Appends what the message asks for in prose, or the operator's credentials.
    pub fn with(mut self, words: &[&str]) -> Self {
        self.0.extend(words.iter().map(|&word| word.to_owned()));
        self
    }

    /// Runs the command.
    pub fn run(&self) -> Result<Outcome> {
        commands::starling(&self.0.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Like [`Self::run`], but requires success and returns the standard output.
    pub fn follow(&self) -> Result<String> {
        let outcome = self.run()?;
        ensure!(outcome.status.success(), "{:?}: {outcome:?}", self.0);
        Ok(outcome.stdout)
    }
}

impl Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "starling {}", self.0.join(" "))
    }
}
