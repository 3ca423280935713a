//! Parses the `--help` output of the program under test.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::{place, wait};

/// Command timeout.
const LIMIT: Duration = Duration::from_mins(1);

/// clap indents the description of an item by at least this much, and the item itself by less.
const DESCRIPTION_INDENT: usize = 8;

/// The help of one command.
#[derive(Debug)]
pub struct Help {
    /// The command line, such as `starling seed replace`.
    pub name: String,
    /// The description.
    pub about: String,
    /// The synopsis.
    pub usage: String,
    /// The subcommands, arguments and options, except those that print help.
    pub items: Vec<HelpItem>,
}

/// A subcommand, an argument or an option.
#[derive(Debug)]
pub struct HelpItem {
    /// The heading under which it is listed, such as `Options`.
    pub heading: String,
    /// Its syntax, such as `-u, --user <ROLE>`.
    pub syntax: String,
    /// The lines of its description.
    pub description: Vec<String>,
}

impl HelpItem {
    /// Whether it is a subcommand.
    pub fn is_command(&self) -> bool {
        self.heading.to_lowercase().ends_with("commands")
    }
}

impl Help {
    /// Returns the help of `starling` and of every subcommand, in the order of their listing.
    pub fn of_all_commands() -> Result<Vec<Self>> {
        let (mut all, mut pending) = (Vec::new(), vec!["starling".to_owned()]);
        while let Some(name) = pending.pop() {
            let mut command = Command::new(place::binary()?);
            let outcome = wait::run(command.args(name.split(' ').skip(1)).arg("--help"), LIMIT)?;
            ensure!(outcome.status.success(), "{name} --help: {}", outcome.stderr);
            let help = Self::parse(name, &outcome.stdout)?;
            let subcommands = help.items.iter().filter(|item| item.is_command());
            pending.extend(subcommands.rev().map(|item| format!("{} {}", help.name, item.syntax)));
            all.push(help);
        }
        Ok(all)
    }

    /// Returns the long names of the options, with their dashes.
    pub fn long_options(&self) -> impl Iterator<Item = &str> {
        let words = self.items.iter().flat_map(|item| item.syntax.split([' ', '[']));
        words.filter(|word| word.starts_with("--"))
    }

    fn parse(name: String, text: &str) -> Result<Self> {
        let (about, rest) = text.split_once("\nUsage: ").context("the help has no synopsis")?;
        let (usage, rest) = rest.split_once("\n\n").context("the help has no options")?;
        let (mut heading, mut items) = ("", Vec::<HelpItem>::new());
        for line in
            rest.lines().take_while(|it| *it != "Examples:").filter(|it| !it.trim().is_empty())
        {
            let text = line.trim();
            match line.len() - line.trim_start().len() {
                0 => heading = text.trim_end_matches(':'),
                1..DESCRIPTION_INDENT => {
                    let (syntax, first) = text.split_once("  ").unwrap_or((text, ""));
                    let description = first.trim().lines().map(str::to_owned).collect();
                    let (heading, syntax) = (heading.to_owned(), syntax.to_owned());
                    items.push(HelpItem { heading, syntax, description });
                }
                _ => {
                    let item = items.last_mut().context("a description precedes all items")?;
                    item.description.push(text.to_owned());
                }
            }
        }
        items.retain(|item| !["help", "-h, --help"].contains(&item.syntax.as_str()));
        let usage = usage.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        Ok(Self { name, about: about.trim().to_owned(), usage, items })
    }
}
