//! The views of the whole cluster: in CQL, in the shell and in the admin commands.

mod events;
mod hints;
mod locks;
mod repair;
mod statistics;

use std::net::IpAddr;

use anyhow::Result;
use harness::Terminal;
use harness::commands::command_on;
use harness::terminal::plain;

/// Runs a command on a terminal of 100 columns. Returns its output up to the text `last`.
fn on_terminal(node: IpAddr, words: &[&str], last: &str) -> Result<String> {
    let mut terminal = Terminal::start(&command_on(node, words)?)?;
    let seen = terminal.expect(last)?;
    terminal.finish()?;
    Ok(plain(&seen))
}
