//! Runs an interactive program on its own pseudo-terminal, sends it keys and reads its output.
//!
//! ```text
//! let mut shell = Terminal::start(&mut command)?;
//! shell.expect("starling> ")?;
//! shell.type_in("SELECT 1;\r")?;
//! ```
//!
//! Invariant: output is consumed once and in order. A wait that times out reports the output that
//! it saw instead. Dropping the terminal kills the program.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::fs::{Mode, OFlags, open};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::{Process, wait};

/// Ctrl-C, as a key.
pub const CTRL_C: &str = "\x03";
/// Ctrl-D, as a key.
pub const CTRL_D: &str = "\x04";
/// Ctrl-R, as a key.
pub const CTRL_R: &str = "\x12";
/// The up arrow key.
pub const UP: &str = "\x1b[A";
/// The right arrow key.
pub const RIGHT: &str = "\x1b[C";

/// Timeout for a program's output, sized for a heavily loaded machine.
const LIMIT: Duration = Duration::from_secs(30);

/// A program and its terminal.
#[derive(Debug)]
pub struct Terminal {
    program: Process,
    keys: File,
    written: Receiver<Vec<u8>>,
    /// Output that has not been consumed yet.
    pending: String,
    /// Trailing bytes of an incomplete UTF-8 character.
    rest: Vec<u8>,
}

impl Terminal {
    /// Starts a program on a terminal of 100 columns.
    pub fn start(command: &Command) -> Result<Self> {
        Self::of_width(command, 100)
    }

    /// Starts a program on a terminal of this many columns.
    pub fn of_width(command: &Command, columns: u16) -> Result<Self> {
        let person = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY)?;
        grantpt(&person)?;
        unlockpt(&person)?;
        tcsetwinsize(&person, Winsize { ws_row: 40, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 })?;
        let name = ptsname(&person, Vec::new())?;
        let side = || open(&name, OFlags::RDWR | OFlags::NOCTTY, Mode::empty());
        // `setsid --ctty` makes the terminal the one whose Ctrl-C the program gets.
        let mut on_terminal = Command::new("setsid");
        on_terminal.arg("--ctty").arg(command.get_program()).args(command.get_args());
        on_terminal.env("TERM", "xterm-256color");
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => on_terminal.env(name, value),
                None => on_terminal.env_remove(name),
            };
        }
        let program = on_terminal
            .stdin(side()?)
            .stdout(side()?)
            .stderr(side()?)
            .spawn()
            .map(Process)
            .context("cannot start setsid, of the package util-linux")?;
        let written = listen(person.try_clone()?)?;
        let keys = File::from(person);
        Ok(Self { program, keys, written, pending: String::new(), rest: Vec::new() })
    }

    /// The id of the process.
    pub fn process_id(&self) -> u32 {
        self.program.id()
    }

    /// Presses keys.
    pub fn type_in(&mut self, keys: &str) -> Result<()> {
        Ok(self.keys.write_all(keys.as_bytes())?)
    }

    /// Waits for `wanted` in the output, and consumes the output up to the end of the match.
    pub fn expect(&mut self, wanted: &str) -> Result<String> {
        let begun = wait::now();
        loop {
            if let Some(at) = self.pending.find(wanted) {
                let rest = self.pending.split_off(at + wanted.len());
                return Ok(std::mem::replace(&mut self.pending, rest));
            }
            let left = LIMIT.saturating_sub(begun.elapsed());
            match self.written.recv_timeout(left) {
                Ok(bytes) => self.take(&bytes),
                Err(RecvTimeoutError::Timeout) => {
                    bail!("no {wanted:?} within {LIMIT:?}; output: {:?}", self.pending)
                }
                Err(RecvTimeoutError::Disconnected) => {
                    bail!("the program exited before {wanted:?}; output: {:?}", self.pending)
                }
            }
        }
    }

    /// Waits until the output pauses and satisfies `is_wanted`, and consumes all of it.
    pub fn settle(&mut self, is_wanted: impl Fn(&str) -> bool) -> Result<String> {
        const QUIET: Duration = Duration::from_millis(100);
        let begun = wait::now();
        loop {
            while let Ok(bytes) = self.written.recv_timeout(QUIET) {
                self.take(&bytes);
            }
            if is_wanted(&self.pending) {
                return Ok(std::mem::take(&mut self.pending));
            }
            ensure!(begun.elapsed() < LIMIT, "timeout after {LIMIT:?}; output: {:?}", self.pending);
        }
    }

    /// Consumes output until none has arrived for `quiet`.
    pub fn read_for(&mut self, quiet: Duration) -> String {
        while let Ok(bytes) = self.written.recv_timeout(quiet) {
            self.take(&bytes);
        }
        std::mem::take(&mut self.pending)
    }

    /// Waits for the program to exit.
    pub fn wait_end(&mut self) -> Result<ExitStatus> {
        self.program.wait_end(LIMIT)
    }

    /// Waits for the program to exit, and requires success.
    pub fn finish(mut self) -> Result<()> {
        let status = self.wait_end()?;
        ensure!(status.success(), "the program ended with {status}: {:?}", self.pending);
        Ok(())
    }

    fn take(&mut self, bytes: &[u8]) {
        self.rest.extend_from_slice(bytes);
        let whole = match std::str::from_utf8(&self.rest) {
            Ok(_) => self.rest.len(),
            // Invalid UTF-8 cannot be completed by later bytes, so pass it on.
            Err(error) if error.error_len().is_some() => self.rest.len(),
            Err(error) => error.valid_up_to(),
        };
        let bytes: Vec<u8> = self.rest.drain(..whole).collect();
        self.pending.push_str(&String::from_utf8_lossy(&bytes));
    }
}

/// Reads the program's output on a thread that ends with the program.
fn listen(person: OwnedFd) -> Result<Receiver<Vec<u8>>> {
    let (sender, written) = mpsc::channel();
    let mut person = File::from(person);
    thread::Builder::new().name("terminal".to_owned()).spawn(move || {
        let mut buffer = [0; 4096];
        // The read fails once no process has the other side open.
        while let Ok(length @ 1..) = person.read(&mut buffer) {
            if sender.send(buffer[..length].to_vec()).is_err() {
                return;
            }
        }
    })?;
    Ok(written)
}

/// Strips terminal escape sequences (colours, cursor movement, modes) from the text.
pub fn plain(text: &str) -> String {
    let mut plain = String::new();
    let mut chars = text.chars().peekable();
    while let Some(char) = chars.next() {
        match char {
            '\x1b' => {
                let is_sequence = chars.next() == Some('[');
                while is_sequence && chars.next().is_some_and(|it| !matches!(it, '@'..='~')) {}
            }
            // The shell erases this line, which it shows only if a statement is slow.
            '\r' if plain.ends_with(" s; Ctrl-C cancels") => {
                plain.truncate(plain.rfind('\n').map_or(0, |end| end + 1));
            }
            '\r' => {}
            other => plain.push(other),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_sees_a_terminal_and_gets_its_keys() {
        let mut command = Command::new("sh");
        command.arg("-c").arg("test -t 0 && test -t 1 && stty size && read x && echo got-$x");
        let mut terminal = Terminal::start(&command).unwrap();
        terminal.expect("40 100").unwrap();
        terminal.type_in("é\r").unwrap();
        terminal.expect("got-é").unwrap();
        terminal.finish().unwrap();
    }

    #[test]
    fn ctrl_c_interrupts_the_program() {
        let mut command = Command::new("sh");
        // Use `exec`: if Ctrl-C arrives during a fork, the child may miss it and the shell waits.
        command.arg("-c").arg("echo ready; exec sleep 60");
        let mut terminal = Terminal::start(&command).unwrap();
        terminal.expect("ready").unwrap();
        terminal.type_in(CTRL_C).unwrap();
        assert!(!terminal.wait_end().unwrap().success());
    }

    #[test]
    fn terminal_escapes_are_stripped() {
        assert_eq!(plain("\x1b[1mbold\x1b[0m\r\n\x1b[?2004hx"), "bold\nx");
    }
}
