//! A node that was paused does not execute the requests that have waited for it.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::{Ask, Client, code, frame_bytes, opcode, query_body, startup_body};
use harness::{Cluster, Consistency};

/// This exceeds the default of `timeouts.write`.
const PAUSE: Duration = Duration::from_millis(2_200);

#[test]
fn old_requests_do_not_undo_a_later_write() -> Result<()> {
    let builder = Cluster::builder("pauses").shipped_timeouts();
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let [mut accepted, mut healthy, _] = cluster.clients()?;
    let idle = cluster.node(0).client()?;
    cluster.node(0).pause()?;
    std::thread::sleep(PAUSE);
    let mut unaccepted = Client::dial(cluster.addresses()[0])?;
    unaccepted.send(&frame_bytes(4, 0, opcode::STARTUP, &startup_body()))?;
    let delete = query_body("DELETE FROM app.t WHERE k = 1", &Ask::at(Consistency::Quorum));
    for client in [&mut accepted, &mut unaccepted] {
        client.send(&frame_bytes(4, 1, opcode::QUERY, &delete))?;
    }
    settle("a write", || healthy.run_at("INSERT INTO app.t (k) VALUES (1)", Consistency::Quorum))?;

    cluster.node(0).resume()?;
    // A driver would repeat the DELETE after another error, or without a response.
    assert_eq!(accepted.refusal_or_end()?.map(|it| it.code), Some(code::WRITE_TIMEOUT));
    for mut client in [accepted, unaccepted, idle] {
        ensure!(client.refusal_or_end()?.is_none(), "the connection has got a response");
    }
    let select = "SELECT k FROM app.t WHERE k = 1";
    let rows = settle("a read", || cluster.nodes()[0].client()?.rows_at(select, Consistency::All))?;
    ensure!(rows.count() > 0, "an old DELETE has removed the row");
    cluster.finish()
}
