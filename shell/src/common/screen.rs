//! The shell's output: data goes to standard output or a file, and messages go to standard error.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use rustix::termios::tcgetwinsize;

use crate::common::print::harmless_lines;

/// The capabilities of standard output.
#[derive(Debug, Clone, Copy)]
pub struct Screen {
    is_terminal: bool,
    has_colours: bool,
    can_redraw: bool,
}

impl Screen {
    /// Detects the capabilities of this process's standard output.
    pub fn detect() -> Self {
        let is_terminal = io::stdout().is_terminal();
        let has = |name, wanted: fn(&str) -> bool| {
            std::env::var_os(name).is_some_and(|value| wanted(&value.to_string_lossy()))
        };
        // https://no-color.org: set and not empty.
        let is_plain = has("NO_COLOR", |value| !value.is_empty());
        let is_dumb = has("TERM", |value| value == "dumb");
        let can_redraw = is_terminal && !is_dumb;
        Self { is_terminal, has_colours: can_redraw && !is_plain, can_redraw }
    }

    /// Disables colors.
    pub(crate) fn plain(self) -> Self {
        Self { has_colours: false, ..self }
    }

    /// Whether standard output is a terminal.
    pub fn is_terminal(self) -> bool {
        self.is_terminal
    }

    /// Whether a line can be erased.
    pub(crate) fn can_redraw(self) -> bool {
        self.can_redraw
    }

    /// Whether colors are enabled.
    pub(crate) fn has_colours(self) -> bool {
        self.has_colours
    }

    /// Returns the terminal's width in characters, if known.
    pub(crate) fn width(self) -> Option<usize> {
        let size = self.is_terminal.then(|| tcgetwinsize(io::stdout()).ok()).flatten()?;
        Some(usize::from(size.ws_col)).filter(|width| *width > 0)
    }

    /// Returns the width at which reports are wrapped, or `None` if the output is not a terminal.
    pub fn report_width(self) -> Option<usize> {
        /// Longer lines are hard to read, even if the terminal has room for them.
        const WIDTH_MAX: usize = 100;
        self.is_terminal.then(|| self.width().unwrap_or(WIDTH_MAX).min(WIDTH_MAX))
    }

    /// Prints a message. If standard output is redirected, it goes to standard error instead.
    pub(crate) fn say(self, line: &str) -> io::Result<()> {
        if self.is_terminal {
            return data(&format!("{line}\n"));
        }
        note(line);
        Ok(())
    }
}

/// Where results go.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) screen: Screen,
    /// The CAPTURE file, which replaces standard output.
    capture: Option<(PathBuf, File)>,
}

impl Output {
    /// Creates an output that writes to standard output.
    pub(crate) fn new(screen: Screen) -> Self {
        Self { screen, capture: None }
    }

    /// Starts appending results to a file.
    pub(crate) fn capture(&mut self, path: &Path) -> io::Result<()> {
        let file = File::options().append(true).create(true).open(path)?;
        self.capture = Some((path.to_owned(), file));
        Ok(())
    }

    /// Switches back to standard output. Returns whether a file was being captured to.
    pub(crate) fn release(&mut self) -> bool {
        self.capture.take().is_some()
    }

    /// Returns the capture file, if any.
    pub(crate) fn captured(&self) -> Option<&Path> {
        self.capture.as_ref().map(|(path, _)| path.as_path())
    }

    /// Whether results go to a terminal.
    pub(crate) fn is_watched(&self) -> bool {
        self.screen.is_terminal() && self.capture.is_none()
    }

    /// Writes result data.
    pub(crate) fn data(&mut self, text: &str) -> io::Result<()> {
        match &mut self.capture {
            Some((_, file)) => file.write_all(text.as_bytes()),
            None => data(text),
        }
    }
}

/// Writes result data to standard output.
pub fn data(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()
}

/// Prints a message to standard error, ignoring write errors.
pub fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Prints a warning that may contain text from a node.
pub fn warn(warning: &str) {
    note(&format!("warning: {}", harmless_lines(warning)));
}
