//! Runs the program's commands as a script would.

use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::place;
use crate::wait::{self, Outcome};

/// Command timeout, sized for a heavily loaded machine.
pub const LIMIT: Duration = Duration::from_mins(2);

/// Runs `starling WORDS`.
pub fn starling(words: &[&str]) -> Result<Outcome> {
    wait::run(&mut command(words)?, LIMIT)
}

/// Like [`starling`], but requires success and returns the standard output.
pub fn succeed(words: &[&str]) -> Result<String> {
    let outcome = starling(words)?;
    ensure!(outcome.status.success(), "{words:?}: {outcome:?}");
    Ok(outcome.stdout)
}

/// Builds `starling WORDS` for a node. The shell takes its node as an argument.
pub fn command_on(node: IpAddr, words: &[&str]) -> Result<Command> {
    let mut command = command(words)?;
    command.args((words[0] != "shell").then_some("--host")).arg(node.to_string());
    Ok(command)
}

/// Runs `starling WORDS` for a node.
pub fn run_on(node: IpAddr, words: &[&str]) -> Result<Outcome> {
    wait::run(&mut command_on(node, words)?, LIMIT)
}

/// Like [`run_on`], but requires success.
pub fn succeed_on(node: IpAddr, words: &[&str]) -> Result<Outcome> {
    let outcome = run_on(node, words)?;
    ensure!(outcome.status.success(), "{words:?}: {outcome:?}");
    Ok(outcome)
}

/// Extracts one column from the rows in `--format json` output.
pub fn rows(stdout: &str, column: &str) -> Vec<Value> {
    let values = stdout.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    values.filter_map(|row| row.get(column).cloned()).collect()
}

fn command(words: &[&str]) -> Result<Command> {
    let mut command = Command::new(place::binary()?);
    command.args(words).env("HOME", place::shared()?); // Keep out of the user's history.
    command.envs(place::LONG_TIMEOUTS); // For the nodes of a playground.
    Ok(command)
}
