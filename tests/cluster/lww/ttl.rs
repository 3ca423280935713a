//! Data with a TTL expires on all nodes at the same instant.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Client, Cluster, Consistency, wait};

use super::assert_shown;

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY, v text, w text) WITH conflict = 'lww'";

/// Whether a read at ONE through this client returns the row.
fn is_seen(client: &mut Client, key: i32) -> Result<bool> {
    let select = format!("SELECT v FROM app.t WHERE k = {key}");
    Ok(client.rows_at(&select, Consistency::One)?.count() > 0)
}

#[test]
fn a_row_with_a_ttl_expires_on_all_nodes_at_the_same_time() -> Result<()> {
    let cluster = Cluster::builder("ttl").start_app(&[TABLE])?;
    let mut clients = cluster.clients::<3>()?;
    let written = wait::now();
    clients[0].run_at("INSERT INTO app.t (k, v) VALUES (1, 'x') USING TTL 4", Consistency::All)?;
    let acknowledged = wait::now();
    let mut gone = [None; 3];
    wait::until("the row to expire on all nodes", Duration::from_secs(20), || {
        for (gone, client) in gone.iter_mut().zip(&mut clients) {
            let before = wait::now();
            let is_seen = is_seen(client, 1)?;
            ensure!(!is_seen || gone.is_none(), "a row came back");
            // A returned row must have been live when the request was sent.
            let too_late = acknowledged + Duration::from_millis(4_500);
            ensure!(!is_seen || before < too_late, "a row outlived its TTL");
            if !is_seen && gone.is_none() {
                *gone = Some(wait::now());
            }
        }
        Ok(gone.iter().all(Option::is_some).then_some(()))
    })?;
    for instant in gone {
        let lived = instant.context("gone")?.duration_since(written);
        ensure!(lived >= Duration::from_secs(4), "gone after {lived:?}");
    }
    cluster.finish()
}

#[test]
fn only_the_cells_of_an_update_with_a_ttl_expire() -> Result<()> {
    let cluster = Cluster::builder("cells-ttl").with_test_clock().start_app(&[TABLE])?;
    let mut clients = cluster.clients::<3>()?;
    clients[0].run("INSERT INTO app.t (k, v, w) VALUES (1, 'v', 'w')")?;
    clients[1].run("UPDATE app.t USING TTL 600 SET v = 'short' WHERE k = 1")?;
    let rows = clients[2].rows("SELECT ttl(v), ttl(w) FROM app.t WHERE k = 1")?;
    ensure!((500..=600).contains(&rows.integer_at(0, 0)?), "{rows:?}");
    ensure!(rows.cells[0][1].is_none(), "{rows:?}");
    cluster.advance_clocks(Duration::from_secs(601))?;
    assert_shown(&mut clients, "SELECT v, w FROM app.t WHERE k = 1", &["null | w"])?;
    cluster.finish()
}
