//! Commands that show or change how the shell works.

use std::path::Path;

use types::Consistency;

use super::paging::PageSize;
use super::{Shell, ShellError};
use crate::command::{Capture, Command, Paging};
use crate::common::print::Expand;

impl Shell {
    /// Executes a settings command and prints the resulting setting.
    pub(super) fn set(&mut self, command: Command) -> Result<(), ShellError> {
        let message = match command {
            Command::Consistency(level) => {
                if let Some(level) = level {
                    self.session.set_consistency(level);
                }
                format!("consistency is {}", self.session.consistency())
            }
            Command::SerialConsistency(level) => {
                self.serial = level.or(self.serial);
                format!("serial consistency is {}", self.serial.unwrap_or(Consistency::Serial))
            }
            Command::Causal(on) => {
                self.is_causal = on.unwrap_or(self.is_causal);
                describe_causal(self.is_causal).to_owned()
            }
            Command::Tracing(on) => {
                self.is_traced = on.unwrap_or(self.is_traced);
                format!("tracing is {}", on_or_off(self.is_traced))
            }
            Command::Expand(when) => {
                self.expand = when.unwrap_or(self.expand);
                describe_expand(self.expand).to_owned()
            }
            Command::ToggleExpand => {
                self.expand = if self.expand == Expand::On { Expand::Off } else { Expand::On };
                describe_expand(self.expand).to_owned()
            }
            Command::Paging(paging) => {
                self.page(paging);
                describe_paging(self.paging)
            }
            Command::Timing(on) => {
                self.timing = Some(on.unwrap_or(self.timing != Some(true)));
                format!("timing is {}", on_or_off(self.timing == Some(true)))
            }
            Command::Capture(capture) => self.capture(capture)?,
            Command::Unicode => "all text is encoded as UTF-8".to_owned(),
            // `Shell::command` handles all other commands.
            _ => return Ok(()),
        };
        Ok(self.output.screen.say(&message)?)
    }

    fn page(&mut self, paging: Option<Paging>) {
        let asks = self.pause.is_some();
        match paging {
            None => {}
            Some(Paging::Off) => self.paging = PageSize::UNASKED,
            Some(Paging::On) => self.paging = PageSize { asks, ..PageSize::ASKED },
            Some(Paging::Rows(rows)) => self.paging = PageSize { rows, asks },
        }
    }

    fn capture(&mut self, capture: Capture) -> Result<String, ShellError> {
        let to = |path: &Path| format!("results go to {}", path.display());
        Ok(match capture {
            Capture::Begin(path) => {
                let failed = |error| ShellError::File { name: path.display().to_string(), error };
                self.output.capture(&path).map_err(failed)?;
                format!("{}, until CAPTURE OFF", to(&path))
            }
            Capture::End if self.output.release() => "results are shown again".to_owned(),
            Capture::Say | Capture::End => match self.output.captured() {
                Some(path) => to(path),
                None => "results are not being captured".to_owned(),
            },
        })
    }
}

fn on_or_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

fn describe_causal(is_on: bool) -> &'static str {
    if is_on {
        "CAUSAL is on: writes replace what you have seen, and UPDATE reads an unseen row first"
    } else {
        "CAUSAL is off: writes ignore what you have read, and leave siblings"
    }
}

fn describe_expand(expand: Expand) -> &'static str {
    match expand {
        Expand::On => "expanded output is on: rows are printed one column per line",
        Expand::Off => "expanded output is off: rows are printed as tables",
        Expand::Auto => {
            "expanded output is automatic: rows that are too wide are printed one column per line"
        }
    }
}

fn describe_paging(paging: PageSize) -> String {
    if paging.asks {
        format!("paging is on: {} rows at a time", paging.rows)
    } else {
        "paging is off".to_owned()
    }
}
