//! Mistakes that the operator undoes: `restore --dropped` and `restore --until`.

use std::net::IpAddr;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::checkers::WriteOutcome;
use harness::checkers::table::RowChange;
use harness::commands::LIMIT;
use harness::{Client, Cluster, admin, place, wait};

use super::checks::{check_copy, check_restored, restore_keyspace};
use super::load::Load;
use super::operations::{Backup, command, define, retry, running, wait_for_metadata};
use super::tables::{Table, tick};

/// The time of `--until` is this far from the writes before and after it.
const MARGIN: Duration = Duration::from_millis(200);

/// The bank runs transactions in the clients' keyspace, so each undo there needs this option.
const ACCEPT_SPLIT: &str = "--accept-split-transactions";

/// When a member is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outage {
    Never,
    DuringMistake,
    DuringRestore,
}

pub(super) const OUTAGES: [Outage; 3] =
    [Outage::Never, Outage::DuringMistake, Outage::DuringRestore];

/// One mistake and its undoing.
pub(super) struct Undo<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) load: &'a Load,
    /// The node that gets the statements and the commands.
    pub(super) node: IpAddr,
    /// Another member, and when it is down.
    pub(super) victim: usize,
    pub(super) outage: Outage,
}

impl Undo<'_> {
    /// The table's clients pause. To their model, the table was therefore never truncated.
    pub(super) fn truncate(mut self, table: &Table) -> Result<()> {
        let name = format!("app.{}", table.name);
        // A TRUNCATE needs every member.
        if self.outage == Outage::DuringMistake {
            self.outage = Outage::DuringRestore;
        }
        self.wait_for_writes(table)?;
        let _paused = table.pause();
        let number = self.make_mistake(&[format!("TRUNCATE {name}")])?;
        self.restore_dropped(number, &["--table", &name])?;
        check_copy(self.node, table, None)
    }

    /// The clients keep writing, and continue with a new table of that name.
    pub(super) fn drop_table(mut self, table: &Table) -> Result<()> {
        let name = format!("app.{}", table.name);
        self.wait_for_writes(table)?;
        let began_us = tick();
        let deletion = table.history.lock().begin(&Table::all_keys(), RowChange::Delete, began_us);
        let statements = [vec![format!("DROP TABLE IF EXISTS {name}")], table.definitions()];
        let number = self.make_mistake(&statements.concat())?;
        let dropped_us = began_us..tick();
        let copy = table.copy_as("undone");
        copy.history.lock().doubt_refusals_after(began_us);
        copy.history.lock().end(deletion, WriteOutcome::Refused, tick());
        table.history.lock().end(deletion, WriteOutcome::Acknowledged, tick());
        self.restore_dropped(number, &["--table", &name, "--into", "app.undone"])?;
        check_copy(self.node, &copy, Some(dropped_us))?;
        define(self.node, &["DROP TABLE IF EXISTS app.undone".to_owned()])
    }

    /// Drops a copy of the clients' keyspace, with all its tables, indexes and views.
    pub(super) fn drop_keyspace(mut self) -> Result<()> {
        let backup = retry(|| Backup::take(self.node, self.load, None))?;
        restore_keyspace(self.node, &backup)?;
        let number = self.make_mistake(&["DROP KEYSPACE IF EXISTS restored".to_owned()])?;
        self.restore_dropped(number, &["--keyspace", "restored"])?;
        check_restored(self.node, self.load, &backup)
    }

    /// Restores a table as it was in a pause of its clients, between two backups.
    pub(super) fn go_back_in_time(mut self, table: &Table, has_object_store: bool) -> Result<()> {
        let directory = place::scratch("life-until")?;
        let store = has_object_store.then(|| directory.path());
        let older = retry(|| Backup::take(self.node, self.load, store))?;
        self.stop_victim(Outage::DuringMistake)?;
        self.wait_for_writes(table)?;
        let paused = table.pause();
        thread::sleep(MARGIN);
        let until_us = tick();
        thread::sleep(MARGIN);
        drop(paused);
        self.start_victim(Outage::DuringMistake)?;
        self.wait_for_writes(table)?;
        let later = retry(|| Backup::take(self.node, self.load, store))?;
        let until = format_time(until_us)?;
        let name = format!("app.{}", table.name);
        let mut options = vec!["--until", &until, "--table", &name, "--into", "app.undone"];
        options.push(ACCEPT_SPLIT);
        if !has_object_store {
            options.extend(["--changes", later.name()]);
        }
        self.stop_victim(Outage::DuringRestore)?;
        retry(|| older.restore(self.node, &options))?;
        self.start_victim(Outage::DuringRestore)?;
        check_copy(self.node, &table.copy_as("undone"), Some(until_us..until_us))?;
        define(self.node, &["DROP TABLE IF EXISTS app.undone".to_owned()])
    }

    /// Executes the statements, and returns the number under which the first can be undone.
    fn make_mistake(&mut self, statements: &[String]) -> Result<u64> {
        self.stop_victim(Outage::DuringMistake)?;
        let epoch = retry(|| admin::status(self.node))?.epoch;
        define(self.node, statements)?;
        self.start_victim(Outage::DuringMistake)?;
        wait_for_metadata(&running(self.cluster), self.node)?;
        let listed = retry(|| admin::api(self.node, "dropped"))?;
        let statements = listed["statements"].as_array().context("no list of statements")?;
        let mut numbers = statements.iter().filter_map(|statement| statement["number"].as_u64());
        numbers.find(|number| *number > epoch).with_context(|| format!("not in {listed}"))
    }

    /// The clients write at `QUORUM`, so one missing member loses nothing.
    fn restore_dropped(&mut self, number: u64, options: &[&str]) -> Result<()> {
        let directory = place::scratch("life-dropped")?;
        let dropped = format!("--dropped={number}");
        let work = format!("--work-dir={}", directory.path().display());
        let mut words = [&["restore", &dropped, &work, ACCEPT_SPLIT], options].concat();
        self.stop_victim(Outage::DuringRestore)?;
        if self.outage == Outage::DuringRestore {
            let refusal = command(self.node, &words).err().context("no member was missed")?;
            ensure!(refusal.to_string().contains("--accept-missing"), refusal);
            words.push("--accept-missing");
        }
        retry(|| command(self.node, &words))?;
        self.start_victim(Outage::DuringRestore)
    }

    /// The followed table gets no writes while its consumer is far behind.
    fn wait_for_writes(&self, table: &Table) -> Result<()> {
        self.load.follow_changes(&mut Client::connect(self.node)?)?;
        self.load.wait_for_writes(table)
    }

    fn stop_victim(&mut self, now: Outage) -> Result<()> {
        if self.outage == now {
            eprintln!("         {} is down {now:?}", self.victim);
            self.cluster.take_down(self.victim)?;
        }
        Ok(())
    }

    fn start_victim(&mut self, now: Outage) -> Result<()> {
        if self.outage == now { self.cluster.rejoin(self.victim) } else { Ok(()) }
    }
}

fn format_time(time_us: i64) -> Result<String> {
    let time = format!("@{}.{:06}", time_us / 1_000_000, time_us % 1_000_000);
    let mut date = Command::new("date");
    date.args(["--utc", "--date", &time, "+%FT%T.%6NZ"]);
    Ok(wait::output(&mut date, LIMIT)?.trim_end().to_owned())
}
