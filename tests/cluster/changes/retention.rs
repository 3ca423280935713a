//! What removes entries from a change log, and what adds none.

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::{Cluster, admin, wait};

use super::{follow, insert, table, upsert};

const BYTES_MAX: u64 = 1 << 20;

#[test]
fn a_full_log_ends_old_positions_but_no_writes_and_purging_is_no_event() -> Result<()> {
    let builder = Cluster::builder("changes-retention").nodes(1).listed(&["cdc.bytes_max"]);
    let builder = builder.set("cdc.bytes_max=1MiB").set("gc.age=2s").set("repair.interval=1s");
    let cluster = builder.start_app(&[&table("lww"), &table("siblings")])?;
    let (node, mut client) = (cluster.addresses()[0], cluster.nodes()[0].client()?);
    let view = "SELECT is_active, size_bytes, oldest_entry_at \
                FROM system_views.cluster_change_logs WHERE table_name = 'lww'";
    assert_eq!(client.rows(view)?.shown()?, ["true | 0 | null"]);

    let mut small = follow(&mut client, "siblings")?;
    client.run(&format!("{} USING TTL 1", insert("siblings", 1, "expires")))?;
    client.run(&insert("siblings", 2, "deleted"))?;
    client.run("DELETE FROM app.siblings WHERE k = 2 AND c = 0")?;
    let written = [upsert(1, "expires"), upsert(2, "deleted"), "delete | 2 | 0 | null".to_owned()];
    small.expect(&mut client, &written)?;

    let (old, value) = (follow(&mut client, "lww")?, "x".repeat(32 << 10));
    client.run(&insert("lww", 0, &value))?;
    let first_ms = wait::wall_us() / 1_000;
    (1..100).try_for_each(|k| client.run(&insert("lww", k, &value)))?;
    settle("the log to be cut", || {
        ensure!(admin::gauge(node, "starling_change_log_bytes")? <= BYTES_MAX);
        ensure!(admin::counter(node, "starling_change_log_evicted_bytes_total")? > 2 * BYTES_MAX);
        Ok(())
    })?;
    old.expect_refusal(&mut client, "change position is too old")?;
    let shown = client.rows(view)?;
    let (bytes, oldest_ms) = (u64::try_from(shown.integer_at(0, 1)?)?, shown.integer_at(0, 2)?);
    ensure!((1..=BYTES_MAX).contains(&bytes) && oldest_ms > first_ms, "{:?}", shown.shown());
    let series = format!("starling_change_log_table_bytes{{table=\"app.lww\"}} {bytes}\n");
    ensure!(admin::metrics(node)?.contains(&series), "the metrics lack {series}");
    let mut new = follow(&mut client, "lww")?;
    client.run(&insert("lww", 0, "new"))?;
    new.expect(&mut client, &[upsert(0, "new")])?;

    cluster.wait_total("starling_purged_rows_total", 2..)?;
    assert_eq!(small.page(&mut client)?, []);
    let ages = admin::values(node, "starling_change_log_table_age_seconds")?;
    ensure!(ages.iter().any(|seconds| (1.0..600.0).contains(seconds)), "{ages:?}");
    cluster.finish()
}
