//! A child process that does not outlive its test.

use std::ops::{Deref, DerefMut};
use std::process::{Child, ExitStatus};
use std::time::Duration;

use anyhow::Result;

use crate::wait;

/// A process that is killed on drop.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    /// Waits until the process exits on its own.
    pub fn wait_end(&mut self, limit: Duration) -> Result<ExitStatus> {
        wait::until("a process to end", limit, || Ok(self.0.try_wait()?))
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("process {} may still run: {error}", self.0.id());
        }
    }
}
