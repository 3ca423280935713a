//! The shell and the command-line tools as a user runs them, and the examples in the README.

mod editing;
mod failover;
mod layouts;
mod merge;
mod operators;
mod playground;
mod readme;
mod results;
mod tracing;
mod transcripts;
mod tutorial;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use starling_tests::terminal::plain;
use starling_tests::wait::Outcome;
use starling_tests::{Terminal, place, wait};

/// Command timeout.
const LIMIT: Duration = Duration::from_mins(1);

fn starling(arguments: &[&str]) -> Result<Outcome> {
    let mut command = Command::new(place::binary()?);
    command.args(arguments).env("HOME", place::shared()?); // Keep out of the user's history.
    wait::run(&mut command, LIMIT)
}

pub(crate) fn succeed(arguments: &[&str]) -> Result<String> {
    let outcome = starling(arguments)?;
    let (status, stderr) = (outcome.status, &outcome.stderr);
    ensure!(status.success(), "{arguments:?} ended with {status}: {stderr}");
    Ok(outcome.stdout)
}

/// Extracts one column from the rows in `--format json` output.
fn rows(stdout: &str, column: &str) -> Vec<Value> {
    let values = stdout.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    values.filter_map(|row| row.get(column).cloned()).collect()
}

/// Starts an interactive shell with `home` as its home directory, and waits for the prompt.
fn person(host: &str, home: &Path) -> Result<Terminal> {
    let mut command = Command::new(place::binary()?);
    command.args(["shell", host]).env("HOME", home).env_remove("NO_COLOR");
    let mut shell = Terminal::start(&command)?;
    shell.expect(PROMPT)?;
    shell.expect(DRAWN)?;
    Ok(shell)
}

/// Escape sequences that the line editor writes when it takes over the terminal, finishes a redraw,
/// and releases the terminal. The prompt is useless as a marker: every key redraws it.
const TAKEN: &str = "\x1b[?2004h";
pub(crate) const DRAWN: &str = "\x1b[?2026l";
const GIVEN: &str = "\x1b[?2004l";

/// Enters a line and returns the output up to the next prompt.
pub(crate) fn ask(shell: &mut Terminal, line: &str) -> Result<String> {
    shell.type_in(line)?;
    // The editor may drop keys that arrive together with Enter.
    shell.read_for(QUIET);
    press(shell, "\r")
}

/// Presses a key that ends the line, and waits like [`ask`].
pub(crate) fn press(shell: &mut Terminal, key: &str) -> Result<String> {
    shell.type_in(key)?;
    shell.expect(GIVEN)?;
    let seen = shell.expect(TAKEN)? + &shell.expect(DRAWN)?;
    Ok(plain(&seen))
}

/// A pause in the output this long means that drawing is complete.
const QUIET: Duration = Duration::from_millis(50);

/// The end of the prompt of a shell that uses no keyspace.
const PROMPT: &str = "starling> ";

/// A keyspace with replication factor 1, and a table in it.
const SHOP: [&str; 2] = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>)",
];
