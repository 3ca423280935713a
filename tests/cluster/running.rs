//! Long statements leave room for others, are listed, and can be stopped.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::settle;
use harness::cql::{Ask, code, frame_bytes, opcode, query_body, read_reply};
use harness::terminal::CTRL_C;
use harness::{Client, Cluster, Consistency, Reply, admin, commands, place, prompt, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_mins(1);

const UNKNOWN_ID: &str = "no statement with this id";

/// So many scans share one connection that the last of them does not end during the test.
const SCANS: i16 = 1_000;

/// Sends a statement many times, without waiting.
fn send_all(client: &mut Client, statement: &str, level: Consistency, count: i16) -> Result<()> {
    let body = query_body(statement, &Ask::at(level));
    let frames = (0..count).flat_map(|stream| frame_bytes(4, stream, opcode::QUERY, &body));
    client.send(&frames.collect::<Vec<_>>())
}

/// Starts a cluster, and sends [`SCANS`] scans to its first node. Returns their connection too.
fn start_scans(name: &str) -> Result<(Cluster, Client)> {
    let table =
        "CREATE TABLE app.t (p int, n int, c int, PRIMARY KEY (p, n)) WITH conflict = 'lww'";
    // The scans wait for memory for as long as the test runs.
    let builder = Cluster::builder(name).set("node.threads=1").set("timeouts.read=10m");
    let cluster = builder.start_app(&[table])?;
    let mut scanner = cluster.nodes()[0].client()?;
    let numbers = (0..5_000).map(|n| n.to_string()).collect::<Vec<_>>().join(",");
    for p in 0..20 {
        let update = format!("UPDATE app.t SET c = 1 WHERE p = {p} AND n IN ({numbers})");
        scanner.run_at(&update, Consistency::All)?;
    }
    send_all(&mut scanner, "SELECT count(*) FROM app.t", Consistency::LocalOne, SCANS)?;
    Ok((cluster, scanner))
}

/// Returns the ids of the listed scans, oldest first.
fn listed_scans(operator: &mut Client) -> Result<Vec<String>> {
    let rows = operator.rows("SELECT id, statement FROM system_views.cluster_statements")?;
    let listed = rows.texts("id")?.into_iter().zip(rows.texts("statement")?);
    Ok(listed.filter(|(_, text)| text.contains("count(*)")).map(|(id, _)| id).collect())
}

/// Closes the scans' connection, and waits for their end. The node first starts all requests that
/// it has received, which can take longer than a stop waits for them.
fn end_scans(scanner: Client, operator: &mut Client) -> Result<()> {
    drop(scanner);
    wait::until_true("the end of all scans", LIMIT, || Ok(listed_scans(operator)?.is_empty()))
}

/// Reads responses up to the next error, which must be a cancellation.
fn expect_cancellation(scanner: &mut Client) -> Result<()> {
    loop {
        let response = scanner.receive().context("a cancelled scan has not failed")?;
        if let (Reply::Refused(refusal), _) = read_reply(&response)? {
            assert_eq!(refusal.code, code::INVALID);
            assert_eq!(refusal.message, "an operator has cancelled the statement");
            return Ok(());
        }
    }
}

#[test]
fn a_scan_blocks_nobody_and_ends_when_it_is_cancelled_or_its_client_leaves() -> Result<()> {
    let (cluster, mut scanner) = start_scans("running")?;
    let mut operator = cluster.nodes()[1].client()?;
    wait::until("a listed scan", LIMIT, || Ok(listed_scans(&mut operator)?.pop()))?;
    cluster.nodes()[0].client()?.rows("SELECT c FROM app.t WHERE p = 0 AND n = 0")?;
    ensure!(admin::is_ready(cluster.addresses()[0]));

    let cancel = |id: &str| commands::run_on(cluster.addresses()[2], &["cancel", id]);
    // A listed scan can end before the command reaches it.
    let (id, first) = wait::until("a scan to cancel", LIMIT, || {
        let Some(id) = listed_scans(&mut operator)?.pop() else { return Ok(None) };
        let ran = cancel(&id)?;
        Ok((!ran.stderr.contains(UNKNOWN_ID)).then_some((id, ran)))
    })?;
    ensure!(
        first.status.success() && first.stdout.contains("cancelled the statement"),
        "{first:?}"
    );
    expect_cancellation(&mut scanner)?;
    let again = cancel(&id)?;
    ensure!(!again.status.success() && again.stderr.contains(UNKNOWN_ID), "{again:?}");

    end_scans(scanner, &mut operator)?;
    cluster.finish()
}

#[test]
fn a_scan_that_is_cancelled_just_before_its_end_fails() -> Result<()> {
    let (cluster, mut scanner) = start_scans("cancel-late")?;
    let mut operator = cluster.nodes()[0].client()?;
    for _ in 0..30 {
        wait::until("the cancellation of the oldest scan", LIMIT, || {
            for id in listed_scans(&mut operator)? {
                match admin::change(cluster.addresses()[0], "cancel", &json!({ "id": id })) {
                    Err(error) if error.to_string().contains(UNKNOWN_ID) => {}
                    outcome => return outcome.map(Some),
                }
            }
            Ok(None)
        })?;
        expect_cancellation(&mut scanner)?;
    }
    end_scans(scanner, &mut operator)?;
    cluster.finish()
}

#[test]
fn a_truncate_does_not_restart_a_cancelled_scan() -> Result<()> {
    // The scan waits for the paused node, which is not suspected during the test.
    let builder = Cluster::builder("cancel-truncated").set("timeouts.read=10m");
    let builder = builder.set("gossip.phi=1000.0");
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let coordinator = cluster.addresses()[0];
    let scan = "SELECT count(*) FROM app.t";
    let epoch = || admin::gauge(coordinator, "starling_metadata_epoch");
    // The scan fails by itself once its connection to the paused node has timed out. That can
    // precede the cancellation, because the TRUNCATE may wait for that node too.
    let mut scanner = wait::until("a scan that outlasts a TRUNCATE", 3 * LIMIT, || {
        let mut scanner = cluster.nodes()[0].client()?;
        let mut operator = cluster.nodes()[0].client()?;
        settle("the connections of a scan", || scanner.rows_at(scan, Consistency::All))?;
        let epoch_before = epoch()?;
        cluster.node(2).pause()?;
        send_all(&mut scanner, scan, Consistency::All, 1)?;
        let id = wait::until("a listed scan", LIMIT, || {
            let rows = operator.rows("SELECT id, statement FROM system_views.statements")?;
            let at = rows.texts("statement")?.iter().rposition(|it| it.contains("count(*)"));
            at.map(|at| Ok(rows.text(at, "id")?.to_owned())).transpose()
        })?;
        send_all(&mut operator, "TRUNCATE app.t", Consistency::All, 1)?;
        wait::until_true("the truncation", LIMIT, || Ok(epoch()? > epoch_before))?;
        let cancelled = admin::change(coordinator, "cancel", &json!({ "id": id }));
        cluster.node(2).resume()?;
        match cancelled {
            Err(error) if error.to_string().contains(UNKNOWN_ID) => {
                // The next attempt must find neither statement.
                scanner.receive()?;
                operator.receive()?;
                Ok(None)
            }
            outcome => outcome.map(|_| Some(scanner)),
        }
    })?;
    expect_cancellation(&mut scanner)?;
    cluster.finish()
}

#[test]
fn ctrl_c_in_the_shell_stops_a_scan_on_the_node() -> Result<()> {
    /// The number of CQL partitions, and of the rows of each.
    const SIDE: i64 = 250;
    let (cluster, home) = (Cluster::builder("ctrl-c").nodes(1).start()?, place::scratch("ctrl-c")?);
    let table =
        "CREATE TABLE app.t (p int, n int, v text, PRIMARY KEY (p, n)) WITH conflict = 'lww'";
    cluster.define_app(1, &[table])?;
    let mut operator = cluster.nodes()[0].client()?;
    let numbers = (0..SIDE).map(|n| n.to_string()).collect::<Vec<_>>().join(",");
    for p in 0..SIDE {
        operator.run(&format!("UPDATE app.t SET v = 'v' WHERE p = {p} AND n IN ({numbers})"))?;
    }
    let mut shell = prompt::person(&cluster.addresses()[0].to_string(), home.path())?;
    prompt::ask(&mut shell, "USE app;")?;
    prompt::ask(&mut shell, "CONSISTENCY ONE")?;
    let costly = format!("max({}v{})", "mask_hash(".repeat(30), ")".repeat(30));
    // Pasted text is drawn once, and not after each key.
    shell.type_in(&format!("\x1b[200~SELECT {costly}, {costly}, {costly} FROM t;\x1b[201~"))?;
    shell.expect("mask_hash")?;
    shell.type_in("\r")?;
    shell.expect(prompt::GIVEN)?;
    let mut wait_for_scan = |select: &str| {
        wait::until(select, LIMIT, || {
            let rows = operator.rows(select)?;
            let at = rows.texts("statement")?.iter().position(|it| it.contains("mask_hash"));
            Ok(at.map(|at| (rows, at)))
        })
    };
    wait_for_scan("SELECT statement FROM system_views.statements")?;
    shell.type_in(CTRL_C)?;
    let seen = shell.expect(prompt::TAKEN)? + &shell.expect(prompt::DRAWN)?;
    ensure!(seen.contains("interrupted") && seen.contains("starling:app (ONE)>"), "{seen}");
    let (ended, at) =
        wait_for_scan("SELECT rows_read, statement FROM system_views.statement_stats")?;
    ensure!(ended.integer_at(at, 0)? < SIDE * SIDE, "the scan has run to its end");
    ensure!(prompt::ask(&mut shell, "SELECT v FROM t LIMIT 1;")?.contains("(1 row"));
    cluster.finish()
}

#[test]
fn a_prompt_shows_how_long_it_waits_and_a_script_has_a_timeout() -> Result<()> {
    const COUNT: &str = "SELECT count(*) FROM app.t;";
    let home = place::scratch("waiting")?;
    let mut cluster = Cluster::builder("waiting")
        .nodes(1)
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let host = cluster.addresses()[0].to_string();
    let mut patient = prompt::person(&host, home.path())?;
    prompt::ask(&mut patient, COUNT)?;
    let mut script = std::process::Command::new(place::binary()?);
    script.args(["shell", &host, "--request-timeout", "2", "-f", "/dev/stdin"]);
    let mut script = harness::Terminal::start(&script)?;
    script.type_in("CAUSAL\n")?;
    script.expect("CAUSAL is on")?;

    cluster.node(0).pause()?;
    script.type_in(&format!("{COUNT}\n"))?;
    patient.type_in(COUNT)?;
    patient.read_for(prompt::QUIET);
    patient.type_in("\r")?;
    patient.expect(" s; Ctrl-C cancels")?;
    script.expect("within 2s: to wait longer, give --request-timeout")?;
    cluster.node(0).resume()?;
    assert_eq!(script.wait_end()?.code(), Some(1));
    cluster.finish()
}

#[test]
fn an_increment_whose_result_does_not_fit_is_not_reported_as_overloaded() -> Result<()> {
    const HELD_BYTES: usize = 400_000;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, n counter, v text)";
    let cluster = Cluster::builder("unsent").set("cql.memory_max=512KiB").start_app(&[table])?;
    let mut client = cluster.nodes()[0].client()?;
    client
        .run(&format!("UPDATE app.t SET v = '{}', n = n + 0 WHERE k = 0", "x".repeat(300_000)))?;
    let wait_used = |client: &mut Client, bytes: usize| {
        settle("the memory of requests", || {
            let view = "SELECT used_bytes FROM system_views.memory WHERE part = 'requests'";
            let used = client.rows(view)?.integer_at(0, 0)?;
            ensure!(usize::try_from(used)? == bytes, "{used} bytes are used instead of {bytes}");
            Ok(())
        })
    };
    // An unfinished request keeps so much memory that the row does not fit beside it.
    wait_used(&mut client, 0)?;
    let mut holder = cluster.nodes()[0].client()?;
    holder.send(&frame_bytes(4, 0, opcode::QUERY, &vec![0; HELD_BYTES])[..HELD_BYTES])?;
    wait_used(&mut client, HELD_BYTES)?;
    let increment = "UPDATE app.t SET n = n + 1 WHERE k = 0 RETURNING n, v";
    let refusal = client.refusal(increment)?;
    let is_applied = refusal.message.starts_with("the write was applied");
    ensure!(refusal.code == code::WRITE_TIMEOUT && is_applied, "{refusal:?}");

    drop(holder);
    wait_used(&mut client, 0)?;
    assert_eq!(client.rows(increment)?.integer_at(0, 0)?, 2, "both increments have counted");
    cluster.finish()
}
