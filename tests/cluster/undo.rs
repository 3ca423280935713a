//! Undoing a wrong statement: `starling restore --dropped`, and the manual's page about undoing.

mod dropped;
mod load;
mod page;

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::commands::LIMIT;
use harness::wait::{self, Outcome};
use harness::{Advice, Cluster, place};
use tempfile::TempDir;

/// The password of the application's role `till`.
const PASSWORD: &str = "for a test";

/// An operator on the machine of a cluster's first node, who has its secret file.
struct Operator {
    home: TempDir,
    host: String,
    secret_file: PathBuf,
}

impl Operator {
    fn of(cluster: &Cluster) -> Result<Self> {
        let host = cluster.addresses()[0].to_string();
        Ok(Self { home: place::scratch("undo")?, host, secret_file: cluster.secret_file() })
    }

    /// Builds a shell script in which `10.0.0.1` stands for the node. The bucket `s3://backups`
    /// becomes a directory.
    fn command(&self, script: &str) -> Result<Command> {
        let script = script.replace("10.0.0.1", &self.host).replace("s3://backups", "file://$PWD");
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script.replace("starling ", "\"$0\" ")]).arg(place::binary()?);
        shell.current_dir(self.home.path()).env("HOME", self.home.path());
        shell.env("STARLING_SECURITY__SECRET_FILE", &self.secret_file);
        Ok(shell)
    }

    fn attempt(&self, script: &str) -> Result<Outcome> {
        wait::run(&mut self.command(script)?, LIMIT)
    }

    /// Runs a script that must succeed, and returns its standard error.
    fn run(&self, script: &str) -> Result<String> {
        let outcome = self.attempt(script)?;
        ensure!(outcome.status.success(), "{script}: {outcome:?}");
        Ok(outcome.stderr)
    }

    /// Runs a script that must exit with status 1 and this phrase. Returns its standard output.
    fn refusal(&self, script: &str, phrase: &str) -> Result<String> {
        let outcome = self.attempt(script)?;
        let is_refused = outcome.status.code() == Some(1) && outcome.stderr.contains(phrase);
        ensure!(is_refused, "{script}: {outcome:?}");
        Ok(outcome.stdout)
    }

    /// Runs statements in the shell, and returns its standard error.
    fn execute(&self, statements: &str) -> Result<String> {
        self.run(&format!("starling shell 10.0.0.1 -e \"{statements}\""))
    }

    /// Runs a statement in the shell, and returns the command that the shell prints to undo it.
    fn mistake(&self, statement: &str) -> Result<String> {
        Ok(Advice::find(&self.execute(statement)?, "restore --dropped")?.to_string())
    }
}

fn create_role() -> String {
    format!("CREATE ROLE till WITH LOGIN = true AND PASSWORD = '{PASSWORD}'")
}
