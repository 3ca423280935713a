//! The views of the whole cluster: in CQL, in the shell and in the admin commands.

mod hints;
mod repair;

use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use starling_tests::terminal::plain;
use starling_tests::wait::Outcome;
use starling_tests::{Terminal, place, wait};

const KEYSPACE: &str =
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// Builds `starling WORDS` for a node. The shell takes its node as an argument.
fn command(node: IpAddr, words: &[&str]) -> Result<Command> {
    let mut command = Command::new(place::binary()?);
    command.args(words).args((words[0] != "shell").then_some("--host")).arg(node.to_string());
    command.env("HOME", place::shared()?);
    Ok(command)
}

/// Runs a command as a script would.
fn run(node: IpAddr, words: &[&str]) -> Result<Outcome> {
    wait::run(&mut command(node, words)?, Duration::from_mins(2))
}

/// Like [`run`], and requires success.
pub(crate) fn succeed(node: IpAddr, words: &[&str]) -> Result<Outcome> {
    let outcome = run(node, words)?;
    ensure!(outcome.status.success(), "{words:?}: {outcome:?}");
    Ok(outcome)
}

/// Runs a command on a terminal of 100 columns. Returns its output up to the text `last`.
fn on_terminal(node: IpAddr, words: &[&str], last: &str) -> Result<String> {
    let mut terminal = Terminal::start(&command(node, words)?)?;
    let seen = terminal.expect(last)?;
    terminal.finish()?;
    Ok(plain(&seen))
}
