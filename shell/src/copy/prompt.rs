//! Asks the user at the terminal before rows are written.

use std::io::{self, Write as _};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::common::print::harmless_lines;

/// How often the terminal is polled. A blocking read would ignore Ctrl-C.
const ANSWER_POLL: Duration = Duration::from_millis(20);

/// Asks a question, and returns whether the answer is yes.
pub(super) async fn ask(question: &str) -> io::Result<bool> {
    // Other input repeats the question, so that pasted statements cannot run without this one.
    loop {
        write!(io::stderr(), "{} [y/N] ", harmless_lines(question))?;
        match read_line().await?.trim().to_lowercase().as_str() {
            "y" | "yes" => return Ok(true),
            "" | "n" | "no" => return Ok(false),
            _ => {}
        }
    }
}

/// Reads a line from the terminal.
async fn read_line() -> io::Result<String> {
    let stdin = io::stdin();
    let mut input = [PollFd::new(&stdin, PollFlags::IN)];
    while poll(&mut input, Some(&Timespec::default())).is_ok_and(|ready| ready == 0) {
        tokio::time::sleep(ANSWER_POLL).await;
    }
    let mut line = String::new();
    stdin.read_line(&mut line)?;
    Ok(line)
}
