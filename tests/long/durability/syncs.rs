//! A write is acknowledged only after a WAL fdatasync that began after the write was logged.
//!
//! The page cache outlives SIGKILL, so kills cannot show this. A system call trace can.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Client, Cluster, place, threads, trace, wait};

const CLIENTS: usize = 16;
const WRITES: usize = 25;
/// Makes the node acknowledge before it syncs. Only tests set it.
const PLANTED_BUG: &str = "testing.planted=acknowledge_before_sync";

/// The result of a traced run.
struct SyncReport {
    writes: usize,
    syncs: usize,
    /// Writes that were acknowledged before a sync covered them.
    unsynced: usize,
}

#[test]
fn no_acknowledgement_leaves_before_its_fdatasync() -> Result<()> {
    let found = traced_run(Cluster::builder("sync"))?;
    eprintln!("{} writes, {} fdatasyncs of the log", found.writes, found.syncs);
    assert_eq!(found.unsynced, 0, "{} of {} writes", found.unsynced, found.writes);
    Ok(())
}

#[test]
fn an_acknowledgement_before_the_sync_is_caught() -> Result<()> {
    let found =
        traced_run(Cluster::builder("sync-bug").set(PLANTED_BUG).listed(&["testing.planted"]))?;
    ensure!(found.unsynced > 0, "the planted bug was not seen in {} writes", found.writes);
    Ok(())
}

fn traced_run(builder: harness::cluster::Builder) -> Result<SyncReport> {
    let directory = place::scratch("trace")?;
    let output = directory.path().join("calls");
    let output = output.to_str().context("the path is not UTF-8")?;
    let command = [trace::COMMAND, &[output]].concat();
    let mut cluster = builder
        .nodes(1)
        .seeds(0)
        .under(&command)
        .start_app(&["CREATE TABLE app.marks (mark text PRIMARY KEY, again text)"])?;
    let clients = (0..CLIENTS).map(|_| cluster.nodes()[0].client()).collect::<Result<Vec<_>>>()?;
    let ports = clients.iter().map(|client| Ok(client.local_address()?.port()));
    let ports = ports.collect::<Result<Vec<_>>>()?;
    write_all(clients)?;
    let process = cluster.node(0).process_id()?;
    cluster.node(0).stop()?;
    wait_written(output.as_ref(), process)?;
    cluster.finish()?;
    judge(&fs::read_to_string(output)?, &ports)
}

/// Runs the writers. Each client has one write in flight at a time.
fn write_all(clients: Vec<Client>) -> Result<()> {
    threads::each(clients.into_iter().enumerate(), |(writer, mut client)| {
        (0..WRITES).try_for_each(|n| {
            let mark = mark(writer, n);
            client.run(&format!("INSERT INTO app.marks (mark, again) VALUES ('{mark}', '{mark}')"))
        })
    })?;
    Ok(())
}

/// Waits for the process's exit, which is the last line that `strace` writes.
fn wait_written(output: &Path, process: u32) -> Result<()> {
    let process = process.to_string();
    let is_end = |line: &str| {
        let event = line.strip_prefix(&process).map(str::trim_start);
        event.is_some_and(|event| event.starts_with("+++ exited"))
    };
    wait::until_true("the end of the trace", Duration::from_secs(30), || {
        Ok(fs::read_to_string(output)?.lines().any(is_end))
    })
}

/// Returns the marker that identifies a write in its request and in the WAL.
///
/// Each row contains it twice. The WAL is split into 32 KiB blocks with headers, and a block
/// boundary can split only one of the two.
fn mark(writer: usize, n: usize) -> String {
    format!("mark_{writer:02}_{n:03}_")
}

fn judge(text: &str, ports: &[u16]) -> Result<SyncReport> {
    let calls = trace::calls(text);
    let mut judgement = SyncReport { writes: 0, syncs: trace::sync_count(&calls), unsynced: 0 };
    for (writer, port) in ports.iter().enumerate() {
        let exchanges = trace::exchanges(&calls, *port);
        for mark in (0..WRITES).map(|n| mark(writer, n)) {
            let is_synced = trace::is_synced(&calls, &exchanges, &mark);
            let is_synced = is_synced.with_context(|| format!("{mark} is not in the trace"))?;
            judgement.writes += 1;
            judgement.unsynced += usize::from(!is_synced);
        }
    }
    Ok(judgement)
}
