//! COPY on real processes: round trips, interruptions, rejected rows and cqlsh compatibility.

mod bulk;
mod counters;
mod cqlsh;
mod documents;
mod existing;
mod files;
mod headers;
mod interrupted;
mod modes;
mod over;
pub(crate) mod random;
mod refused;
mod round_trip;
mod spellings;
mod statics;
mod types;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::wait_equal_at;
use harness::wait::Outcome;
use harness::{Cluster, place, wait};
use tempfile::TempDir;

/// Timeout of a COPY, even of a million rows.
const LIMIT: Duration = Duration::from_mins(20);

/// A cluster and a directory that the shell runs in.
struct Place {
    cluster: Cluster,
    /// The address that the shell connects to.
    host: String,
    directory: TempDir,
}

impl Place {
    fn new(name: &str, tables: &[&str]) -> Result<Self> {
        Self::of(Cluster::builder(name).start()?, name, tables)
    }

    /// Starts one node, for tests in which replication plays no part.
    fn single(name: &str, tables: &[&str]) -> Result<Self> {
        Self::of(Cluster::builder(name).nodes(1).start()?, name, tables)
    }

    fn of(cluster: Cluster, name: &str, tables: &[&str]) -> Result<Self> {
        cluster.define_app(cluster.nodes().len(), tables)?;
        let host = cluster.addresses()[0].to_string();
        Ok(Self { cluster, host, directory: place::scratch(&format!("{name}-files"))? })
    }

    fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        fs::write(self.path(file), text).with_context(|| file.to_owned())
    }

    fn read(&self, file: &str) -> Result<String> {
        fs::read_to_string(self.path(file)).with_context(|| file.to_owned())
    }

    /// `starling shell` with one statement.
    fn shell(&self, statement: &str) -> Result<Command> {
        let mut command = Command::new(place::binary()?);
        command.current_dir(self.directory.path()).env("HOME", place::shared()?);
        command.arg("shell").arg(&self.host).arg("-e").arg(statement);
        Ok(command)
    }

    fn outcome(&self, statement: &str) -> Result<Outcome> {
        wait::run(&mut self.shell(statement)?, LIMIT)
    }

    /// Executes a statement that must succeed, and returns the shell's stderr.
    fn run(&self, statement: &str) -> Result<String> {
        let outcome = self.outcome(statement)?;
        let (status, stderr) = (outcome.status, outcome.stderr);
        ensure!(status.success(), "{statement} ended with {status}: {stderr}");
        Ok(stderr)
    }

    /// Executes a statement that must fail, and returns the shell's stderr.
    fn fail(&self, statement: &str) -> Result<String> {
        let outcome = self.outcome(statement)?;
        ensure!(outcome.status.code() == Some(1), "{statement} ended with {}", outcome.status);
        Ok(outcome.stderr)
    }

    /// Starts a statement in the background, with stderr redirected to `said`.
    fn begin(&self, statement: &str, said: &Path) -> Result<Child> {
        let mut command = self.shell(statement)?;
        let said = fs::File::create(said)?;
        Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(said).spawn()?)
    }

    /// Exports a table without contexts and counts its lines, one per sibling.
    fn content(&self, table: &str) -> Result<BTreeMap<String, usize>> {
        let file = format!("{table}.content");
        self.run(&format!("COPY app.{table} TO '{file}'"))?;
        Ok(counted(&self.read(&file)?))
    }

    /// Returns the sorted rows of a query as text.
    fn rows(&self, select: &str) -> Result<Vec<String>> {
        self.cluster.nodes()[0].client()?.rows(select)?.sorted()
    }

    /// Waits until all nodes report the same digests.
    fn wait_equal(&self) -> Result<()> {
        // Digesting a million rows takes minutes, because a node throttles it to half of the time.
        wait_equal_at(&self.cluster.addresses(), 3, Duration::from_mins(10))
    }

    fn finish(self) -> Result<()> {
        self.cluster.finish()
    }
}

/// Counts the occurrences of each line.
fn counted(text: &str) -> BTreeMap<String, usize> {
    let mut lines = BTreeMap::new();
    for line in text.lines() {
        *lines.entry(line.to_owned()).or_default() += 1;
    }
    lines
}

/// Checks that two multisets of lines are equal, and shows a few differences if not.
fn ensure_same(a: &BTreeMap<String, usize>, b: &BTreeMap<String, usize>) -> Result<()> {
    let only = |a: &BTreeMap<String, usize>, b: &BTreeMap<String, usize>| {
        let differ = a.iter().filter(|(line, count)| b.get(*line) != Some(count));
        differ.map(|(line, count)| format!("{count} of {line}")).take(5).collect::<Vec<_>>()
    };
    let (only_a, only_b) = (only(a, b), only(b, a));
    ensure!(
        only_a.is_empty() && only_b.is_empty(),
        "{only_a:?} on one side, {only_b:?} on the other"
    );
    Ok(())
}

/// How many rows the large tables have.
fn row_count() -> Result<usize> {
    wait::count_of("COPY_ROWS", 10_000)
}

/// Generates CSV for `rows` rows. Every tenth has two siblings and every hundredth has three. In
/// every thousandth, two siblings are equal.
fn siblings(rows: usize) -> String {
    let mut text = String::new();
    for row in 0..rows {
        let versions = if row % 100 == 0 { 3 } else { 1 + usize::from(row % 10 == 0) };
        for version in 0..versions {
            let version = if row % 1_000 == 0 { version / 2 } else { version };
            let (k, c) = (row / 10, row % 10);
            let n = row * 7_919;
            writeln!(text, "{k},{c},\"name, {row}\",{n},version {version}").expect("a string");
        }
    }
    text
}

/// A table for [`siblings`].
fn create(table: &str, conflict: &str) -> String {
    format!(
        "CREATE TABLE app.{table} (k int, c int, name text, n bigint, v text, PRIMARY KEY (k, c)) \
         WITH conflict = '{conflict}'"
    )
}

/// The columns of [`create`] in the order of [`siblings`].
const COLUMNS: &str = "(k, c, name, n, v)";
