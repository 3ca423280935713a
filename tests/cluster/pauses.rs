//! A node that was paused does not execute the requests that have waited for it.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::{Ask, Client, code, frame_bytes, opcode, query_body, read_reply, startup_body};
use harness::{Cluster, Consistency, Reply};

/// This exceeds the default of `timeouts.write`.
const PAUSE: Duration = Duration::from_millis(2_200);

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY)";
const INSERT: &str = "INSERT INTO app.t (k) VALUES (1)";

#[test]
fn old_requests_do_not_undo_a_later_write() -> Result<()> {
    let builder = Cluster::builder("pauses").shipped_timeouts();
    let mut cluster = builder.start_app(&[TABLE])?;
    let [mut accepted, mut healthy, _] = cluster.clients()?;
    let idle = cluster.node(0).client()?;
    pause(&mut cluster)?;
    let mut unaccepted = Client::dial(cluster.addresses()[0])?;
    unaccepted.send(&frame_bytes(4, 0, opcode::STARTUP, &startup_body()))?;
    for client in [&mut accepted, &mut unaccepted] {
        client.send(&delete())?;
    }
    settle("a write", || healthy.run(INSERT))?;

    resume_and_refuse(&mut cluster, accepted)?;
    for mut client in [unaccepted, idle] {
        ensure!(client.refusal_or_end()?.is_none(), "the connection has got a response");
    }
    let select = "SELECT k FROM app.t WHERE k = 1";
    let rows = settle("a read", || cluster.nodes()[0].client()?.rows_at(select, Consistency::All))?;
    ensure!(rows.count() > 0, "an old DELETE has removed the row");
    cluster.finish()
}

#[test]
fn only_a_sole_member_spares_its_idle_connections() -> Result<()> {
    let builder = Cluster::builder("sole-pauses").nodes(2).seeds(1).secured().shipped_timeouts();
    let mut cluster = builder.start_first(1)?;
    cluster.define_app(1, &[TABLE])?;
    let with_tls = || {
        let client = Client::dial_tls(cluster.addresses()[0], cluster.secret().trust()?)?;
        client.start_as("admin", &cluster.admin_password())
    };
    let senders = [with_tls()?, cluster.nodes()[0].client()?];
    let mut idle = [cluster.nodes()[0].client()?, with_tls()?];
    let mut partial = cluster.nodes()[0].client()?;
    partial.send(&delete()[..12])?;

    // The first pause spares the second sender.
    for mut sender in senders {
        pause(&mut cluster)?;
        sender.send(&delete())?;
        resume_and_refuse(&mut cluster, sender)?;
        idle.iter_mut().try_for_each(|client| client.run(INSERT))?;
    }
    ensure!(partial.refusal_or_end()?.is_none(), "half a request has got a response");

    cluster.node(1).start()?;
    cluster.nodes()[0].wait_logged("has joined")?;
    pause(&mut cluster)?;
    cluster.node(0).resume()?;
    ensure!(idle[0].refusal_or_end()?.is_none(), "an idle connection has got a response");
    cluster.finish()
}

fn delete() -> Vec<u8> {
    let body = query_body("DELETE FROM app.t WHERE k = 1", &Ask::at(Consistency::Quorum));
    frame_bytes(4, 1, opcode::QUERY, &body)
}

fn pause(cluster: &mut Cluster) -> Result<()> {
    cluster.node(0).pause()?;
    std::thread::sleep(PAUSE);
    Ok(())
}

/// Resumes the node, which must refuse the waiting write of `sender` and close its connection.
fn resume_and_refuse(cluster: &mut Cluster, mut sender: Client) -> Result<()> {
    cluster.node(0).resume()?;
    // A driver would repeat the write after another error, or without a response.
    let reply = read_reply(&sender.receive()?)?.0;
    ensure!(matches!(&reply, Reply::Refused(it) if it.code == code::WRITE_TIMEOUT), "{reply:?}");
    sender.drain()
}
