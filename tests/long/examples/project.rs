//! The directory of an application that a reader builds from a page.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::symlink;
use std::panic::resume_unwind;
use std::path::Path;
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result};
use harness::python::Python;
use harness::{place, wait};
use tempfile::TempDir;

use super::LIMIT;

/// A directory whose commands find `starling` and a Python environment on their `PATH`.
pub(super) struct Project {
    home: TempDir,
    host: String,
    /// The directories that come first in `PATH`.
    programs: String,
}

impl Project {
    /// Creates an empty project. `host` replaces 127.0.0.1 in its files and commands.
    pub(super) fn new(python: &Python, host: IpAddr) -> Result<Self> {
        let home = place::scratch("project")?;
        let bin = home.path().join("bin");
        fs::create_dir(&bin)?;
        fs::create_dir(home.path().join("migrations"))?;
        symlink(fs::canonicalize(place::binary()?)?, bin.join("starling"))?;
        let interpreter = python.command("python");
        let environment = Path::new(interpreter.get_program()).parent();
        let environment = environment.context("the interpreter has no directory")?;
        let programs = format!("{}:{}", bin.display(), environment.display());
        Ok(Self { home, host: host.to_string(), programs })
    }

    pub(super) fn path(&self) -> &Path {
        self.home.path()
    }

    pub(super) fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.path().join(name), text.replace("127.0.0.1", &self.host))?)
    }

    /// Returns the command for one line of a shell. `exec` lets a timeout end it.
    pub(super) fn command(&self, line: &str) -> Command {
        let line = line.replace("127.0.0.1", &self.host);
        let mut command = Command::new("bash");
        command.args(["-ec", &format!("PATH=$PROGRAMS:$PATH; exec {line}")]);
        command.env("PROGRAMS", &self.programs).envs(place::LONG_TIMEOUTS);
        command.current_dir(self.path()).env("HOME", self.path()).env("TMPDIR", self.path());
        command
    }

    /// Runs a line that must succeed, and returns its output.
    pub(super) fn run(&self, line: &str) -> Result<String> {
        wait::output(&mut self.command(line), LIMIT)
    }

    /// Runs a line twice at the same time, and returns both outputs.
    pub(super) fn run_two(&self, line: &str) -> Result<[String; 2]> {
        thread::scope(|scope| {
            let other = scope.spawn(|| self.run(line));
            let first = self.run(line);
            let second = other.join().unwrap_or_else(|panic| resume_unwind(panic));
            Ok([first?, second?])
        })
    }
}

/// Returns the file that a block names in a comment on its first line.
pub(super) fn file_name(block: &str) -> Option<&str> {
    let first = block.lines().next()?;
    first.strip_prefix("-- ").or_else(|| first.strip_prefix("# "))
}

/// Returns the [`lines`] of all output that a page shows.
pub(super) fn shown(page: &str) -> Result<Vec<String>> {
    let text = fs::read_to_string(place::repository().join(page))?;
    let blocks = text.split("```").skip(1).step_by(2);
    Ok(blocks.filter_map(|block| block.strip_prefix("text\n")).flat_map(lines).collect())
}

/// Returns the lines that are not blank, without the spaces around them.
pub(super) fn lines(text: &str) -> Vec<String> {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}
