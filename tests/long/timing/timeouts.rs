//! Every request keeps its deadline, and every kind of write waits for one fsync.
//!
//! These tests delay fsyncs or pause nodes for a known time, and count how many of those delays a
//! request takes. They do not measure speed.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::code::{READ_TIMEOUT, WRITE_TIMEOUT};
use harness::cql::{Ask, frame_bytes, opcode, query_body};
use harness::{Client, Cluster, Consistency, Node, Process, wait};

/// [`SlowFsync`] delays only one commit thread.
const ONE_LANE: &str = "store.commit_lanes=1";

const TRACING_FLAG: u8 = 0x02;

/// `timeouts.read` and `timeouts.write`, where a test waits for them.
const TIMEOUT: Duration = Duration::from_secs(2);

#[test]
fn a_siblings_write_behind_a_stalled_fsync_times_out_in_time_and_the_next_is_forwarded()
-> Result<()> {
    // Only the first write waits, so each kind needs a node whose disk is not yet known to be sick.
    for is_traced in [false, true] {
        let builder = Cluster::builder("stalled").set(ONE_LANE).set("timeouts.write=2s");
        let cluster = builder.without_anti_entropy().start()?;
        define(&cluster, 3)?;
        let mut client = cluster.nodes()[0].client()?;
        let insert = |key| format!("INSERT INTO app.siblings (k, c) VALUES ({key}, 0)");
        let stall = SlowFsync::attach(&cluster.nodes()[0], TIMEOUT * 4)?;
        // The other two replicas are a quorum. The local merge occupies the commit loop.
        client.run("INSERT INTO app.lww (k, c) VALUES (0, 0)")?;
        stall.wait_for_stall()?;
        let (error, took) = timed(&mut client, &insert(1), is_traced)?;
        assert_eq!(error, Some(WRITE_TIMEOUT), "traced: {is_traced}");
        assert_eq!(delays(took, TIMEOUT), 1, "traced: {is_traced}, {took:?}");
        let (error, took) = timed(&mut client, &insert(2), is_traced)?;
        assert_eq!((error, delays(took, TIMEOUT)), (None, 0), "traced: {is_traced}, {took:?}");
        drop(stall);
        // The node has acknowledged this write only after the commits that were queued before it.
        client.run("INSERT INTO app.lww (k, c) VALUES (3, 0) USING CONSISTENCY ALL")?;
        // A stamp after the deadline could replace the client's next write.
        for (key, rows) in [(1, 0), (2, 1)] {
            let select = format!("SELECT k FROM app.siblings WHERE k = {key} AND c = 0");
            assert_eq!(client.rows_at(&select, Consistency::All)?.count(), rows, "row {key}");
        }
        cluster.finish()?;
    }
    Ok(())
}

#[test]
fn plain_traced_batched_and_forwarded_writes_wait_for_one_fsync() -> Result<()> {
    const FSYNC: Duration = Duration::from_millis(200);
    const TRIES: usize = 8;
    let cluster = Cluster::builder("one-fsync").set(ONE_LANE).without_anti_entropy().start()?;
    // With two replicas on three nodes, one node forwards each siblings write.
    define(&cluster, 2)?;
    let slow = cluster.nodes().iter().map(|node| SlowFsync::attach(node, FSYNC));
    let slow = slow.collect::<Result<Vec<_>>>()?;
    let mut rows = 0..;
    for node in cluster.nodes() {
        let mut client = node.client()?;
        for table in ["lww", "siblings"] {
            for (is_batch, is_traced) in [(false, false), (false, true), (true, false)] {
                // A write may queue behind a background fsync, so the fastest of several counts.
                let mut counts = Vec::new();
                while counts.len() < TRIES && !counts.contains(&1) {
                    let mut insert = || {
                        let row = rows.next().unwrap_or_default();
                        format!("INSERT INTO app.{table} (k, c) VALUES (1, {row});")
                    };
                    let statement = if is_batch {
                        format!("BEGIN BATCH {} {} APPLY BATCH", insert(), insert())
                    } else {
                        insert()
                    };
                    let (error, took) = timed(&mut client, &statement, is_traced)?;
                    assert_eq!(error, None, "{statement}");
                    counts.push(delays(took, FSYNC));
                }
                let what = format!("{table}, batch: {is_batch}, traced: {is_traced}");
                assert_eq!(counts.iter().min(), Some(&1), "{what}, at {}", node.address());
            }
        }
    }
    drop(slow);
    cluster.finish()
}

#[test]
fn a_read_whose_replicas_hang_times_out_after_one_deadline() -> Result<()> {
    let cluster = Cluster::builder("one-deadline").set("timeouts.read=2s").start()?;
    define(&cluster, 3)?;
    let select = "SELECT * FROM app.lww WHERE k = 1 AND c = 1";
    let mut client = cluster.nodes()[0].client()?;
    // This opens the connections, and waits until all nodes see each other.
    settle("all replicas", || client.rows_at(select, Consistency::All))?;
    cluster.nodes()[1..].iter().try_for_each(Node::pause)?;
    let outcome = timed(&mut client, select, false);
    cluster.nodes()[1..].iter().try_for_each(Node::resume)?;
    let (error, took) = outcome?;
    assert_eq!((error, delays(took, TIMEOUT)), (Some(READ_TIMEOUT), 1), "{took:?}");
    cluster.finish()
}

fn define(cluster: &Cluster, replicas: usize) -> Result<()> {
    let table = |conflict| {
        format!(
            "CREATE TABLE app.{conflict} (k int, c int, PRIMARY KEY (k, c)) \
             WITH conflict = '{conflict}' AND speculative_retry = 'NONE'"
        )
    };
    cluster.define_app(replicas, &[&table("lww"), &table("siblings")])
}

/// Runs a statement at QUORUM. Returns its error code, if any, and how long it took.
fn timed(client: &mut Client, statement: &str, is_traced: bool) -> Result<(Option<i32>, Duration)> {
    let body = query_body(statement, &Ask::at(Consistency::Quorum));
    let mut request = frame_bytes(4, 1, opcode::QUERY, &body);
    request[1] = if is_traced { TRACING_FLAG } else { 0 };
    let started = wait::now();
    client.send(&request)?;
    let reply = client.receive()?;
    let took = started.elapsed();
    // A traced reply begins with the id of its trace.
    let body = &reply.body[if reply.flags & TRACING_FLAG == 0 { 0 } else { 16 }..];
    let code = body.first_chunk().copied().map(i32::from_be_bytes);
    Ok((code.filter(|_| reply.opcode == opcode::ERROR), took))
}

/// How many whole delays fit into a duration.
fn delays(took: Duration, delay: Duration) -> u128 {
    took.as_micros() / delay.as_micros()
}

/// Delays every `fdatasync` of a node until it is dropped.
struct SlowFsync {
    /// The kernel detaches a tracer that dies, and the thread continues.
    strace: Process,
    /// The status file of the commit thread.
    status: PathBuf,
}

impl SlowFsync {
    fn attach(node: &Node, delay: Duration) -> Result<Self> {
        let tasks = fs::read_dir(format!("/proc/{}/task", node.process_id()?))?;
        let is_commit = |task: &fs::DirEntry| {
            fs::read_to_string(task.path().join("comm")).is_ok_and(|name| name == "commit\n")
        };
        let commit = tasks.flatten().find(is_commit);
        let commit = commit.ok_or_else(|| anyhow::anyhow!("the node has no commit thread"))?;
        let mut strace = Command::new("strace");
        strace.args(["-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
        strace.arg(format!("inject=fdatasync:delay_exit={}", delay.as_micros()));
        let strace = strace.arg("-p").arg(commit.file_name()).stdin(Stdio::null()).spawn()?;
        let slow = Self { strace: Process(strace), status: commit.path().join("status") };
        settle("strace to attach", || {
            let status = fs::read_to_string(&slow.status)?;
            ensure!(
                status.contains(&format!("TracerPid:\t{}\n", slow.strace.id())),
                "not attached"
            );
            Ok(())
        })?;
        Ok(slow)
    }

    /// Waits until the commit thread is held. Other system calls stop it too, but only briefly.
    fn wait_for_stall(&self) -> Result<()> {
        let mut previous: Option<String> = None;
        settle("the stall", || {
            let status = fs::read_to_string(&self.status)?;
            let switches = status.lines().find(|line| line.starts_with("voluntary_ctxt_switches"));
            let is_still = previous.as_deref() == switches;
            previous = switches.map(str::to_owned);
            ensure!(is_still && status.contains("tracing stop"), "the commit thread runs");
            Ok(())
        })
    }
}
