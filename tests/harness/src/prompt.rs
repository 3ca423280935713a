//! Types into the interactive shell, and waits for its prompt.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::terminal::{CTRL_D, plain};
use crate::{Terminal, place};

/// The line editor writes this when it takes over the terminal. The prompt is useless as a marker,
/// because every key redraws it.
pub const TAKEN: &str = "\x1b[?2004h";
/// The line editor has finished a redraw.
pub const DRAWN: &str = "\x1b[?2026l";
/// The line editor has released the terminal.
pub const GIVEN: &str = "\x1b[?2004l";

/// A pause in the output this long means that drawing is complete.
pub const QUIET: Duration = Duration::from_millis(50);

/// The end of the prompt of a shell that uses no keyspace.
pub const PROMPT: &str = "starling> ";

/// A keyspace with replication factor 1, and a table in it.
pub const SHOP: [&str; 2] = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>)",
];

/// Starts an interactive shell with `home` as its home directory, and waits for the prompt.
pub fn person(host: &str, home: &Path) -> Result<Terminal> {
    let mut command = Command::new(place::binary()?);
    prompt_of(command.args(["shell", host]).env("HOME", home).env_remove("NO_COLOR"))
}

/// Starts a command that opens an interactive shell, and waits for the prompt.
pub fn prompt_of(command: &Command) -> Result<Terminal> {
    let mut shell = Terminal::start(command)?;
    shell.expect(PROMPT)?;
    shell.expect(DRAWN)?;
    Ok(shell)
}

/// Enters a line and returns the output up to the next prompt.
pub fn ask(shell: &mut Terminal, line: &str) -> Result<String> {
    shell.type_in(line)?;
    // The editor may drop keys that arrive together with Enter.
    shell.read_for(QUIET);
    press(shell, "\r")
}

/// Enters a line that asks a question, and returns the output up to that.
pub fn question(shell: &mut Terminal, line: &str) -> Result<String> {
    shell.type_in(line)?;
    shell.read_for(QUIET);
    shell.type_in("\r")?;
    shell.expect(GIVEN)?;
    Ok(plain(&shell.expect("[y/N]")?))
}

/// Waits for the next prompt, and returns the output up to it.
pub fn output(shell: &mut Terminal) -> Result<String> {
    let seen = shell.expect(TAKEN)? + &shell.expect(DRAWN)?;
    Ok(plain(&seen))
}

/// Enters a line, answers its question with yes, and returns the output up to the next prompt.
pub fn confirm(shell: &mut Terminal, line: &str) -> Result<String> {
    let asked = question(shell, line)?;
    shell.type_in("y\r")?;
    Ok(asked + &output(shell)?)
}

/// Returns the `UNDO` command in the output of a filtered statement.
pub fn undo_command(output: &str) -> Result<String> {
    let command = output.lines().find_map(|line| line.split_once("to undo this within a day: "));
    let (_, command) = command.with_context(|| format!("no undo command in: {output}"))?;
    Ok(command.trim().to_owned())
}

/// Exits the shell with Ctrl-D, and requires success.
pub fn leave(mut shell: Terminal) -> Result<()> {
    shell.type_in(CTRL_D)?;
    shell.finish()
}

/// Presses a key that ends the line, and waits like [`ask`].
pub fn press(shell: &mut Terminal, key: &str) -> Result<String> {
    shell.type_in(key)?;
    shell.expect(GIVEN)?;
    output(shell)
}
