//! Runs Python clients installed from PyPI into a virtual environment.
//!
//! The scripts in `python/` take arguments and print one JSON value as their last line.
//!
//! A short test that uses this module has `python` in its name, so that `tests/runnable` can leave
//! it out on a machine without PyPI.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{place, wait};

/// Cassandra's Python driver.
pub const DRIVER: &str = "cassandra-driver==3.30.1";

/// The Python driver with LZ4 support.
pub const DRIVER_WITH_LZ4: &str = "cassandra-driver==3.30.1 lz4==4.4.5";

/// The Python driver, and the optional library for the models of typed tables.
pub const DRIVER_WITH_PYDANTIC: &str = "cassandra-driver==3.30.1 pydantic==2.14.4";

/// The Python driver, and the oldest pydantic that typed tables support.
pub const DRIVER_WITH_OLDEST_PYDANTIC: &str = "cassandra-driver==3.30.1 pydantic==2.0";

/// The Python driver, and libraries that applications use with its rows.
pub const DRIVER_WITH_LIBRARIES: &str =
    "cassandra-driver==3.30.1 pydantic==2.14.4 sqlmodel==0.0.70 pandas==3.1.2";

/// The fork of the Python driver that has the same package name.
pub const SCYLLA_DRIVER: &str = "scylla-driver==3.29.14";

/// LangChain's integrations, and the library on which their Cassandra vector store builds.
pub const LANGCHAIN: &str = "langchain-community==0.4.2 cassio==0.1.10";

/// The query engine of `docs/how-to/duckdb.md`.
pub const DUCKDB: &str = "duckdb==2.0.1";

/// Cassandra's shell.
pub const CQLSH: &str = "cqlsh==6.2.2";

/// Timeout for creating an environment, including downloads.
const INSTALL_LIMIT: Duration = Duration::from_mins(5);

/// A virtual environment with one package, or a space-separated list of them.
#[derive(Debug)]
pub struct Python {
    interpreter: PathBuf,
}

impl Python {
    /// Returns the environment with these packages, created once per target directory.
    pub fn with(package: &str) -> Result<Self> {
        Self::named("venv", package)
    }

    /// Returns an environment with [`DRIVER`] and the wheel of `driver/python/`.
    pub fn with_starling() -> Result<Self> {
        Self::with_starling_and(DRIVER)
    }

    /// Adds the wheel to other packages. It is built again when its sources have changed.
    pub fn with_starling_and(package: &str) -> Result<Self> {
        let python = Self::named("venv-starling", package)?;
        let _lock = place::lock("starling-wheel")?;
        let project = place::repository().join("driver/python");
        let mut sources = fs::read(project.join("pyproject.toml"))?;
        for entry in fs::read_dir(project.join("starling"))? {
            let path = entry?.path();
            if path.is_file() {
                sources.extend(fs::read(path)?);
            }
        }
        let installed = python.interpreter.with_file_name("starling-sources");
        if fs::read(&installed).ok().as_ref() != Some(&sources) {
            let wheels = place::scratch("wheels")?;
            let build = ["-m", "pip", "wheel", "--no-deps", "--wheel-dir"];
            wait::output(
                python.command("python").args(build).arg(wheels.path()).arg(project),
                INSTALL_LIMIT,
            )?;
            let wheel = fs::read_dir(wheels.path())?.next().context("pip has built no wheel")??;
            let install = ["-m", "pip", "install", "--no-deps", "--force-reinstall"];
            wait::output(python.command("python").args(install).arg(wheel.path()), INSTALL_LIMIT)?;
            fs::write(installed, sources)?;
        }
        Ok(python)
    }

    fn named(prefix: &str, package: &str) -> Result<Self> {
        let name = format!("{prefix}-{}", package.replace("==", "-").replace([' ', '[', ']'], "-"));
        let _lock = place::lock(&name)?;
        let home = place::shared()?.join(name);
        let interpreter = home.join("bin/python");
        let complete = home.join("complete");
        if !complete.exists() {
            make(&home, &interpreter, package)?;
            fs::write(complete, package)?;
        }
        Ok(Self { interpreter })
    }

    /// Returns a command for a program that the package installed.
    pub fn command(&self, program: &str) -> Command {
        Command::new(self.interpreter.with_file_name(program))
    }

    /// Returns a command for `cqlsh`, which waits longer than the nodes do.
    pub fn cqlsh(&self) -> Command {
        let mut command = self.command("cqlsh");
        command.args(["--connect-timeout=30", "--request-timeout=30"]);
        command
    }

    /// Runs a script of `python/` and returns the JSON in its last line.
    pub fn run(&self, script: &str, arguments: &[String], limit: Duration) -> Result<Value> {
        let path = place::repository().join("tests/python").join(script);
        let mut command = Command::new(&self.interpreter);
        command.arg("-B").arg(path).args(arguments);
        let outcome = wait::run(&mut command, limit)?;
        let (status, stdout, stderr) = (outcome.status, outcome.stdout, outcome.stderr);
        ensure!(status.success(), "{script} ended with {status}:\n{stdout}\n{stderr}");
        let last = stdout.trim_end().lines().last().unwrap_or_default();
        serde_json::from_str(last).with_context(|| format!("{script} printed no JSON: {stdout}"))
    }
}

fn make(home: &Path, interpreter: &Path, package: &str) -> Result<()> {
    if home.exists() {
        fs::remove_dir_all(home)?; // Left by an interrupted run.
    }
    wait::output(Command::new("python3").args(["-m", "venv"]).arg(home), INSTALL_LIMIT)?;
    wait::output(
        Command::new(interpreter)
            .args(["-m", "pip", "install", "--quiet"])
            .args(package.split(' ')),
        INSTALL_LIMIT,
    )?;
    Ok(())
}
