//! Where the lines of `starling changes` go.

mod command;
mod file;
mod input_watch;
mod spawn;
mod stdout;

use std::io;

pub(super) use self::command::{CommandOutput, RunningGroup};
pub(super) use self::file::FileOutput;
pub(super) use self::stdout::StandardOutput;

/// A receiver of lines. It is not used again after an error.
pub(super) trait Output {
    /// Takes complete lines, and may buffer them.
    fn write(&mut self, lines: &str) -> io::Result<()>;

    /// Shows the buffered lines to readers, if that is cheap.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Makes all lines durable, so that the position may pass them.
    fn commit(&mut self) -> io::Result<()>;

    /// The size that the next run should find, if the output has one.
    fn size_bytes(&self) -> Option<u64> {
        None
    }
}
