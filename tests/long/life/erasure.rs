//! `starling erase`, with a search of the nodes' files before and after it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::checkers::WriteOutcome;
use harness::checkers::refusals::fate;
use harness::checkers::table::{RowChange, RowKey};
use harness::commands::run_on;
use harness::{Client, Cluster, Consistency, Node, remains};

use super::faults::Fault;
use super::load::{Load, timestamp};
use super::operations::{Backup, define, retry, running, wait_for_metadata};
use super::tables::{PARTITIONS, Table, Usage, tick};

/// The number of erased values in each table.
const VALUES: usize = 21;

/// No client writes the rows from this clustering key on.
const FIRST_ROW: usize = 1_000_000;

const TTL_S: i64 = 5;

/// The pause between two reads of the change stream. An erasure ends the positions that lag.
const FOLLOW_PAUSE: Duration = Duration::from_millis(500);

/// An erasure does not begin while a member is down, so the kill comes this much later.
const KILL_DELAY: Duration = Duration::from_secs(3);

/// Writes values and removes them. After `erase`, neither a node nor a new backup may have one.
/// The `victim` is killed and started again meanwhile.
pub(super) fn erase(
    cluster: &mut Cluster,
    load: &Load,
    node: IpAddr,
    victim: Option<usize>,
) -> Result<()> {
    let usages = [Usage::Busy, Usage::Followed, Usage::Scratch];
    // The search is for texts, which a narrow table lacks.
    let tables =
        load.tables.iter().filter(|table| usages.contains(&table.usage) && !table.is_narrow);
    let first_row = FIRST_ROW + load.tables.iter().map(Table::acknowledged).sum::<usize>();
    let keys = (0..VALUES).map(|number| (number % PARTITIONS, first_row + number));
    let mut values = Vec::new();
    for table in tables.clone() {
        for (number, key) in keys.clone().enumerate() {
            let ttl_s = (number % 3 == 0).then_some(TTL_S);
            values.push(retry(|| write(node, table, key, ttl_s))?);
        }
    }
    let directories: Vec<_> = cluster.running().map(Node::data_dir).collect();
    remains::expect_all(&directories, &values).context("before the erasure")?;
    for table in tables {
        if table.usage == Usage::Scratch {
            truncate(cluster, node, table, &keys.clone().collect::<Vec<_>>())?;
            continue;
        }
        for (number, key) in keys.clone().enumerate() {
            match number % 3 {
                1 => retry(|| delete(node, table, key))?,
                2 => _ = retry(|| write(node, table, key, None))?,
                _ => {}
            }
        }
    }
    // An expiry is rounded to seconds, and a clock may have been ahead.
    thread::sleep(Duration::from_secs(2 * TTL_S.unsigned_abs()));
    let first = cluster.addresses()[0];
    let follow = || load.follow_changes(&mut Client::connect(first)?);
    follow()?;
    thread::scope(|scope| {
        let erasing = scope.spawn(|| retry(|| run_erase(node)));
        let killing = scope.spawn(|| {
            thread::sleep(KILL_DELAY);
            victim.map_or(Ok(()), |victim| Fault::Kill.run(cluster, &[victim, 0]))
        });
        while !erasing.is_finished() {
            thread::sleep(FOLLOW_PAUSE);
            follow()?;
        }
        killing.join().expect("the fault does not panic")?;
        erasing.join().expect("the operator does not panic")
    })?;
    remains::expect_none(&directories, &values)?;
    let backup = retry(|| Backup::take(node, load, None))?;
    remains::expect_none(&[PathBuf::from(backup.name())], &values)
}

/// Replaces a row, and returns a text that only this write has stored.
fn write(node: IpAddr, table: &Table, key: RowKey, ttl_s: Option<i64>) -> Result<String> {
    let mut client = Client::connect(node)?;
    let mut value = tick();
    while table.pad(value).is_empty() {
        value = tick();
    }
    let mut using = timestamp(table, value);
    if table.mode == "siblings" {
        let row = format!("app.{} WHERE p = {} AND c = {}", table.name, key.0, key.1);
        using = format!("USING CONTEXT {}", client.context_of(&row)?);
    }
    let mut change = RowChange::Set(value);
    if let Some(ttl_s) = ttl_s {
        using = format!("{using} {} TTL {ttl_s}", if using.is_empty() { "USING" } else { "AND" });
        change = RowChange::Expiring(value, ttl_s * 1_000_000);
    }
    send(&mut client, table, key, change, value, &table.update(&[key], value, &using))?;
    Ok(value.to_string())
}

fn delete(node: IpAddr, table: &Table, key: RowKey) -> Result<()> {
    let began_us = tick();
    let using = timestamp(table, began_us);
    let row = format!("p = {} AND c = {}", key.0, key.1);
    let statement = format!("DELETE FROM app.{} {using} WHERE {row}", table.name);
    send(&mut Client::connect(node)?, table, key, RowChange::Delete, began_us, &statement)
}

fn send(
    client: &mut Client,
    table: &Table,
    key: RowKey,
    change: RowChange,
    began_us: i64,
    statement: &str,
) -> Result<()> {
    let reply = client.query_at(statement, Consistency::Quorum);
    let outcome = || reply.as_ref().map_or(WriteOutcome::Open, fate);
    ensure!(table.record(&[key], change, began_us, outcome), "{reply:?}");
    Ok(())
}

/// The nodes then keep the rows, until the erasure deletes them.
fn truncate(cluster: &Cluster, node: IpAddr, table: &Table, keys: &[RowKey]) -> Result<()> {
    let keys = [&Table::all_keys(), keys].concat();
    let deletion = table.history.lock().begin(&keys, RowChange::Delete, tick());
    define(node, &[format!("TRUNCATE app.{}", table.name)])?;
    wait_for_metadata(&running(cluster), node)?;
    table.history.lock().end(deletion, WriteOutcome::Acknowledged, tick());
    Ok(())
}

/// Only the versions of a siblings table may remain, which keep the column that `Alter` drops.
fn run_erase(node: IpAddr) -> Result<()> {
    let outcome = run_on(node, &["erase", "--force"])?;
    let output = format!("{}{}", outcome.stdout, outcome.stderr);
    let left: Vec<_> = output.lines().filter(|line| line.contains("not erased on")).collect();
    let is_expected = !left.is_empty() && left.iter().all(|line| line.contains("_siblings"));
    ensure!(outcome.status.success() || is_expected, "erase: {output}");
    Ok(())
}
