//! Large schemas: their limits, what a change sends, and what `starling status` reports.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::cluster::settle_true;

const KEYSPACE: &str =
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

const STALLED: &str = "schema and membership changes are failing";

/// Returns a CREATE TABLE statement with a comment of this length.
fn commented(table: &str, bytes: usize) -> String {
    format!("CREATE TABLE app.{table} (k int PRIMARY KEY) WITH comment = '{}'", "x".repeat(bytes))
}

#[test]
fn definitions_that_are_too_large_are_refused_and_others_send_only_their_difference() -> Result<()>
{
    let cluster = Cluster::builder("schema-size")
        .start_app(&[&commented("long", 500_000), "CREATE TYPE app.u0 (a int)"])?;
    let nested = |level: usize| {
        let fields = (0..10).map(|field| format!("f{field} frozen<u{}>", level - 1));
        format!("CREATE TYPE app.u{level} ({})", fields.collect::<Vec<_>>().join(", "))
    };
    (1..4).try_for_each(|level| cluster.define(&[&nested(level)]))?;
    let exchanged = || cluster.total("starling_peer_metadata_bytes_total");
    let before = exchanged()?;
    for (number, node) in cluster.nodes().iter().enumerate() {
        let mut client = node.client()?;
        for statement in [nested(4), commented("longer", 2 << 20)] {
            let refusal = client.refusal(&statement)?;
            ensure!(refusal.code == 0x2200 && refusal.message.contains("1048576"), "{refusal:?}");
        }
        client.run(&commented(&format!("t{number}"), 0))?;
        cluster.wait_schema()?;
    }
    let bytes = exchanged()? - before;
    ensure!((1..100_000).contains(&bytes), "three changes of a 500 kB schema sent {bytes} bytes");
    cluster.finish()
}

#[test]
fn status_reports_failing_changes_until_the_seeds_agree_again() -> Result<()> {
    let mut cluster = Cluster::builder("schema-stall").set("timeouts.metadata=2s").start()?;
    ensure!(!cluster.problems()?.contains(STALLED));
    (1..3).try_for_each(|seed| cluster.node(seed).kill())?;
    cluster.node(0).client()?.refusal(KEYSPACE)?;
    ensure!(cluster.problems()?.contains(STALLED), "{}", cluster.problems()?);
    cluster.node(1).start()?;
    settle_true("the problem to end without another change", || {
        Ok(!cluster.problems()?.contains(STALLED))
    })?;
    cluster.finish()
}
