//! `--exec`: runs a command for each batch of lines.
//!
//! The command's input is a file, so it gets its whole batch even if this process is killed. It has
//! a process group of its own, so Ctrl-C does not interrupt it.
//!
//! Invariant: two batches never run at once, because the older could overwrite the newer in a sink.
//! A command that outlives this process keeps its input locked, and the next run waits for that.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use shell::common::screen::note;

use super::Output;
use super::input_watch::InputWatch;
use super::spawn::spawn;

/// A batch ends with the line that reaches this size.
const BATCH_BYTES: usize = 16 << 20;

/// The process group of the command, while it runs.
pub(in crate::changes) type RunningGroup = Arc<Mutex<Option<Pid>>>;

/// A shell command, and its next batch.
pub(in crate::changes) struct CommandOutput {
    command: String,
    input: PathBuf,
    batch: String,
    running: RunningGroup,
}

impl CommandOutput {
    /// Waits until no command of an earlier run with this position file is left.
    pub(in crate::changes) fn open(
        command: &str,
        position_file: &Path,
        running: RunningGroup,
    ) -> io::Result<Self> {
        let mut input = position_file.to_owned();
        input.as_mut_os_string().push(".starling-batch");
        match File::open(&input) {
            Ok(earlier) => {
                if earlier.try_lock_shared().is_err() {
                    note(&format!("waiting for an earlier command that reads {}", input.display()));
                    earlier.lock_shared()?;
                }
                fs::remove_file(&input)?;
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        Ok(Self { command: command.to_owned(), input, batch: String::new(), running })
    }

    fn run(&self, input: &File) -> io::Result<()> {
        let mut child = spawn(&self.command, input)?;
        let group = Pid::from_child(&child);
        *self.running.lock() = Some(group);
        let options = WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT;
        let state = rustix::io::retry_on_intr(|| waitid(WaitId::Pid(group), options))?;
        // The kernel stops a background group that prompts on the terminal, and nothing resumes it.
        let stop = state.and_then(|state| state.stopping_signal()).map(i64::from);
        let has_prompted =
            [Signal::TTIN, Signal::TTOU].iter().any(|it| stop == Some(it.as_raw().into()));
        if has_prompted {
            kill_process_group(group, Signal::KILL)?;
        }
        let status = child.wait()?;
        *self.running.lock() = None;
        if has_prompted {
            Err(io::Error::other("it cannot prompt on the terminal"))
        } else if status.success() {
            Ok(())
        } else {
            Err(io::Error::other(format!("it has failed ({status})")))
        }
    }
}

impl Output for CommandOutput {
    fn write(&mut self, lines: &str) -> io::Result<()> {
        self.batch.push_str(lines);
        if self.batch.len() >= BATCH_BYTES { self.commit() } else { Ok(()) }
    }

    fn commit(&mut self) -> io::Result<()> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let mut input = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&self.input)?;
        input.lock()?;
        input.write_all(self.batch.as_bytes())?;
        input.rewind()?;
        let watch = InputWatch::new(&self.input);
        // After a failure the file stays, because children of the command may still run.
        self.run(&input)?;
        watch.check(input.stream_position()?, self.batch.len() as u64)?;
        self.batch.clear();
        fs::remove_file(&self.input)
    }
}
