//! `starling import` on real processes, from Cassandra and from Starling.

mod again;
mod cassandra;
mod connections;
mod interrupted;
mod mirror;
mod modes;
mod roles;
mod schema;

use std::fs;
use std::net::IpAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cql::Ask;
use harness::wait::{self, Outcome};
use harness::{Client, Consistency, commands, place};
use serde_json::Value;
use tempfile::TempDir;

/// Timeout of a command, even for a million rows.
const LIMIT: Duration = Duration::from_mins(30);

const MODES: [&str; 3] = ["lww", "merge", "siblings"];

/// The default state file.
const STATE: &str = "starling-import.state";

/// Runs `starling import` for one target, in a directory of its own.
struct Importer {
    target: IpAddr,
    home: TempDir,
}

impl Importer {
    fn new(target: IpAddr) -> Result<Self> {
        Ok(Self { target, home: place::scratch("import")? })
    }

    fn command(&self, options: &str) -> Result<Command> {
        let words: Vec<_> = ["import"].into_iter().chain(options.split_whitespace()).collect();
        let mut command = commands::command_on(self.target, &words)?;
        command.current_dir(self.home.path());
        Ok(command)
    }

    /// Runs an import that must exit with this status.
    fn exit_with(&self, status: i32, options: &str) -> Result<Outcome> {
        let outcome = wait::run(&mut self.command(options)?, LIMIT)?;
        ensure!(outcome.status.code() == Some(status), "{options}: {outcome:?}");
        Ok(outcome)
    }

    /// Runs an import that must succeed, and returns its messages.
    fn succeed(&self, options: &str) -> Result<String> {
        Ok(self.exit_with(0, options)?.stderr)
    }

    /// Runs an import that must succeed, and returns the peak of its resident memory.
    fn peak_memory_kib(&self, options: &str) -> Result<u64> {
        let (mut child, mut peak) = (self.command(options)?.stdin(Stdio::null()).spawn()?, None);
        let status = wait::until("the import", LIMIT, || {
            let status = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
            let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
            peak = peak.max(kib.map(str::parse::<u64>).transpose()?);
            Ok(child.try_wait()?)
        })?;
        ensure!(status.success(), "{options}: {status}");
        peak.context("the import has ended before its memory was read")
    }

    /// Returns the sorted differences that `--verify` lists.
    fn differences(&self, options: &str) -> Result<Vec<String>> {
        let listed = self.exit_with(1, &format!("{options} --verify"))?.stdout;
        let mut lines: Vec<_> = listed.lines().map(str::to_owned).collect();
        lines.sort_unstable();
        Ok(lines)
    }

    /// Starts an import, and returns once its state file has counted `rows` rows.
    fn start_until(&self, options: &str, rows: usize) -> Result<Child> {
        let mut child = self.command(options)?.stdin(Stdio::null()).spawn()?;
        let reached = wait::until_true("a checkpoint", LIMIT, || {
            ensure!(child.try_wait()?.is_none(), "the import has ended before {rows} rows");
            Ok(self.stored_rows() >= rows as u64)
        });
        if reached.is_err() {
            child.kill()?;
        }
        reached.map(|()| child)
    }

    /// Kills an import once its state file has counted `rows` rows.
    fn kill_after(&self, options: &str, rows: usize) -> Result<()> {
        let mut child = self.start_until(options, rows)?;
        // Some rows are written after the checkpoint.
        std::thread::sleep(Duration::from_millis(250));
        child.kill()?;
        ensure!(!child.wait()?.success(), "the import has ended before the kill");
        Ok(())
    }

    fn stored_rows(&self) -> u64 {
        let text = fs::read(self.home.path().join(STATE)).unwrap_or_default();
        let state: Value = serde_json::from_slice(&text).unwrap_or_default();
        let passes = state["passes"].as_object().into_iter().flat_map(|passes| passes.values());
        passes.filter_map(|pass| pass["tally"]["rows"].as_u64()).sum()
    }
}

/// Checks that two queries return the same bytes in the same order, independently of `--verify`.
/// Returns the number of rows.
fn ensure_same(one: (&mut Client, &str), other: (&mut Client, &str)) -> Result<usize> {
    let (mut count, select) = (0, other.1);
    let (mut one, mut other) = (all_rows(one), all_rows(other));
    loop {
        let (one, other) = (one.next().transpose()?, other.next().transpose()?);
        ensure!(one == other, "row {count} of {select}:\n{one:?}\n{other:?}");
        if one.is_none() {
            return Ok(count);
        }
        count += 1;
    }
}

fn all_rows(
    (client, select): (&mut Client, &str),
) -> impl Iterator<Item = Result<Vec<Option<Vec<u8>>>>> {
    let (mut rows, mut state, mut has_more) = (Vec::new().into_iter(), None::<Vec<u8>>, true);
    std::iter::from_fn(move || {
        while rows.len() == 0 && has_more {
            let (level, paging_state) = (Consistency::Quorum, state.as_deref());
            let ask = Ask { page_rows: Some(2_000), paging_state, ..Ask::at(level) };
            let page = match client.rows_asked(select, &ask).context(select.to_owned()) {
                Ok(page) => page,
                Err(error) => return Some(Err(error)),
            };
            (rows, has_more) = (page.cells.into_iter(), page.paging_state.is_some());
            state = page.paging_state;
        }
        rows.next().map(Ok)
    })
}

/// Executes the statement of each number below `count`, in unlogged batches of this kind.
fn load(client: &mut Client, kind: &str, count: usize, of: impl Fn(usize) -> String) -> Result<()> {
    (0..count).step_by(100).try_for_each(|first| {
        let statements: Vec<_> = (first..count.min(first + 100)).map(&of).collect();
        client.run(&format!("BEGIN {kind} BATCH {} APPLY BATCH", statements.join("; ")))
    })
}

fn ensure_says(said: &str, phrase: &str) -> Result<()> {
    ensure!(said.contains(phrase), "{phrase:?} is missing in: {said}");
    Ok(())
}
