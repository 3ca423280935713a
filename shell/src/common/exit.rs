//! The exit statuses of commands.

use std::process::ExitCode;

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success (0).
    Done,
    /// Failure (1).
    Failed,
    /// Invalid usage (2).
    Usage,
    /// No node could be reached (3).
    Unreachable,
    /// Any other status, such as that of the command that `starling lock` has run.
    Status(u8),
}

impl Exit {
    /// Returns the process exit status.
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Unreachable => 3,
            Self::Status(status) => status,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}
