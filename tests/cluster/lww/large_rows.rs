//! A row that has grown too large names that cause, and shrinks when its elements expire.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cql::code::INVALID;
use harness::{Cluster, Consistency, Node};

const SETTINGS: [&str; 4] = [
    "gc.age=10s",
    "cql.frame_bytes_max=1MiB",
    "siblings.bytes_max=1MiB",
    "internode.frame_bytes_max=5MiB",
];

const ELEMENTS: u64 = 12;
const ELEMENT_BYTES: usize = 500_000;

#[test]
fn a_row_that_is_too_large_to_send_says_so_until_its_elements_expire() -> Result<()> {
    let builder = SETTINGS.iter().fold(Cluster::builder("large-row"), |it, set| it.set(set));
    let cluster = builder.with_test_clock().start()?;
    cluster.define_app(2, &["CREATE TABLE app.t (k int PRIMARY KEY, name text, m map<int, text>) WITH conflict = 'lww'",
    ])?;
    let mut clients = cluster.running().map(Node::client).collect::<Result<Vec<_>>>()?;
    clients[0].run_at("INSERT INTO app.t (k, name) VALUES (1, 'alice')", Consistency::All)?;
    let value = "x".repeat(ELEMENT_BYTES);
    for at in 0..ELEMENTS {
        let update = format!("UPDATE app.t USING TTL 300 SET m[{at}] = '{value}' WHERE k = 1");
        clients[0].run_at(&update, Consistency::All)?;
    }
    let selects = ["SELECT name FROM app.t WHERE k = 1", "SELECT name, m FROM app.t"];
    for select in selects {
        // The two replicas serve their own copy. The third node needs the row to be sent.
        let refusals = clients.iter_mut().filter_map(|client| client.refusal(select).ok());
        let refusals: Vec<_> = refusals.collect();
        ensure!(!refusals.is_empty(), "{select}");
        for refusal in refusals {
            ensure!(
                refusal.code == INVALID && refusal.message.contains("too large"),
                "{refusal:?}"
            );
        }
    }
    for client in &mut clients {
        // A replica leaves the map out of its page.
        let rows = client.rows_at("SELECT name FROM app.t", Consistency::One)?;
        ensure!(rows.texts("name")? == ["alice"]);
    }
    cluster.advance_clocks(Duration::from_mins(6))?;
    cluster.wait_total("starling_purged_cells_total", 2 * ELEMENTS..)?;
    ensure!(cluster.total("starling_expired_bytes_total")? >= 2 * ELEMENTS * ELEMENT_BYTES as u64);
    for client in &mut clients {
        for select in selects {
            ensure!(client.rows_at(select, Consistency::All)?.texts("name")? == ["alice"]);
        }
    }
    cluster.finish()
}
