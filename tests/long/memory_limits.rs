//! Memory bounds: the server allocates for bytes that arrive, not for declared lengths.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::{Ask, blob_literal, frame_bytes, header_bytes, opcode, query_body};
use harness::{Client, Cluster, Consistency, Reply, wait};

const CONNECTIONS: usize = 1_000;
const DECLARED_BYTES: u32 = 16 << 20;
const MIB: u64 = 1 << 20;

/// Raises the open file limit, because the default is too low for this many connections.
fn allow_open_files() -> Result<()> {
    let process = std::process::id().to_string();
    let mut command = Command::new("prlimit");
    command.args(["--pid", &process, "--nofile=4096:"]);
    wait::output(&mut command, std::time::Duration::from_secs(10))?;
    Ok(())
}

/// Number of clients that request large rows and never read them, and requests per client.
const SLOW_READERS: usize = 12;
const ASKED: i16 = 50;
const LONG_ROW: usize = 4 << 20;

#[test]
fn clients_that_read_no_responses_share_one_memory_limit_and_block_no_others() -> Result<()> {
    let builder = Cluster::builder("slow-readers").nodes(1).seeds(0);
    // Far from its limit, the allocator keeps freed memory, which would count as growth.
    let cluster = builder
        .set("cql.memory_max=32MiB")
        .set("node.memory_bytes=256MiB")
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v blob) WITH conflict = 'lww'"])?;
    let node = &cluster.nodes()[0];
    let mut client = node.client()?;
    let row = blob_literal(&vec![7; LONG_ROW]);
    client.run(&format!("INSERT INTO app.t (k, v) VALUES (1, {row})"))?;
    client.run("INSERT INTO app.t (k, v) VALUES (2, 0x00)")?;
    let before = node.resident_bytes()?;
    let body = query_body("SELECT v FROM app.t WHERE k = 1", &Ask::at(Consistency::One));
    let mut slow = Vec::new();
    for _ in 0..SLOW_READERS {
        let mut reader = node.client()?;
        for stream in 0..ASKED {
            reader.send(&frame_bytes(4, stream, opcode::QUERY, &body))?;
        }
        slow.push(reader);
    }
    let (mut served, mut refused) = (0, 0);
    wait::until_true(
        "large responses for a reading client",
        std::time::Duration::from_mins(2),
        || {
            ensure!(node.resident_bytes()? < before + 128 * MIB, "the bound is 32 MiB");
            client.rows("SELECT v FROM app.t WHERE k = 2")?;
            match client.query("SELECT v FROM app.t WHERE k = 1")? {
                Reply::Rows(_) => served += 1,
                Reply::Refused(refusal) if refusal.message.contains("cql.memory_max") => {
                    refused += 1;
                }
                reply => anyhow::bail!("{reply:?}"),
            }
            Ok(served >= 20)
        },
    )?;
    eprintln!("{served} long answers were served, {refused} refused");
    drop(slow);
    cluster.finish()
}

#[test]
fn many_connections_with_small_reads_are_all_answered_within_the_memory() -> Result<()> {
    allow_open_files()?;
    let builder = Cluster::builder("crowd").nodes(2).set("node.memory_bytes=192MiB");
    let cluster = builder.set("timeouts.read=2m").set("timeouts.write=2m").start()?;
    let table =
        "CREATE TABLE app.t (k int, c int, v blob, PRIMARY KEY (k, c)) WITH conflict = 'lww'";
    cluster.define_app(2, &[table])?;
    let (node, value) = (&cluster.nodes()[0], blob_literal(&vec![7; 28_000]));
    let insert = format!("INSERT INTO app.t (k, c, v) VALUES (1, 1, {value})");
    node.client()?.run_at(&insert, Consistency::All)?;
    let body = query_body("SELECT v FROM app.t WHERE k = 1", &Ask::at(Consistency::All));
    let reads: Vec<_> = (0..16).flat_map(|it| frame_bytes(4, it, opcode::QUERY, &body)).collect();
    let mut clients = (0..500).map(|_| node.client()).collect::<Result<Vec<_>>>()?;
    clients.iter_mut().try_for_each(|client| client.send(&reads))?;
    for client in &mut clients {
        for _ in 0..16 {
            let frame = client.receive()?;
            ensure!(frame.opcode == opcode::RESULT, "{frame:?}");
        }
        let resident = node.resident_bytes()?;
        ensure!(resident < 192 * MIB, "{resident} bytes resident");
    }
    drop(clients);
    cluster.finish()
}

#[test]
fn a_client_over_the_connection_limit_gets_an_error() -> Result<()> {
    let builder = Cluster::builder("too-many").nodes(1).seeds(0);
    let cluster = builder.set("cql.connections_max=3").start()?;
    let node = &cluster.nodes()[0];
    let clients = (0..3).map(|_| node.client()).collect::<Result<Vec<_>>>()?;
    let refusal = Client::dial(node.address())?.refusal_or_end()?;
    let is_named = refusal.as_ref().is_some_and(|it| it.message.contains("cql.connections_max"));
    ensure!(is_named, "{refusal:?}");
    drop(clients);
    settle("a free connection slot", || node.client().map(|_| ()))?;
    cluster.finish()
}

#[test]
fn a_thousand_declared_frames_cost_what_was_sent() -> Result<()> {
    let builder = Cluster::builder("declared").nodes(1).seeds(0);
    let cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    allow_open_files()?;
    let node = &cluster.nodes()[0];
    let before = node.resident_bytes()?;
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut client = Client::connect(node.address())?;
        client.send(&header_bytes(4, 1, opcode::QUERY, DECLARED_BYTES))?;
        client.send(&[0; 10])?;
        clients.push(client);
    }
    std::thread::sleep(std::time::Duration::from_secs(1)); // Everything has arrived.
    let during = node.resident_bytes()?;
    node.client()?.rows("SELECT k FROM app.t WHERE k = 1")?;
    drop(clients);
    let growth = during.saturating_sub(before);
    eprintln!(
        "resident: {} KiB, with {CONNECTIONS} connections {} KiB",
        before >> 10,
        during >> 10
    );
    ensure!(growth < 64 * MIB, "{growth} bytes more");
    settle("the memory to come back", || {
        let after = node.resident_bytes()?;
        ensure!(after < before + 16 * MIB, "{before} bytes before, {after} after");
        eprintln!("resident after they are gone: {} KiB", after >> 10);
        Ok(())
    })?;
    cluster.finish()
}

#[test]
fn an_idle_node_is_small() -> Result<()> {
    let cluster = Cluster::builder("idle").nodes(1).seeds(0).start()?;
    std::thread::sleep(std::time::Duration::from_secs(5));
    let resident = cluster.nodes()[0].resident_bytes()?;
    ensure!(resident < 64 * MIB, "{resident} bytes resident");
    cluster.finish()
}
