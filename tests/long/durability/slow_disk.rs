//! On a slow disk, reads and writes of rows that are not cached use the disk pool, and give the
//! same results.

use anyhow::{Result, ensure};
use harness::{Client, Cluster, Consistency, admin, threads};

const CLIENTS: usize = 8;
const ROWS: usize = 40;

/// Delays every read of an `SSTable` by a millisecond.
const SLOW_READS: &str = "strace -D -f -qq --seccomp-bpf -o /dev/null -e trace=pread64 -e inject=pread64:delay_exit=1000";

const TABLES: [&str; 2] = ["lww", "merge"];

/// Returns a value that fills a block.
fn value(partition: usize, row: usize) -> String {
    format!("{partition}-{row};").repeat(1_000)
}

fn fill(client: &mut Client, k: usize) -> Result<()> {
    for (c, table) in (0..ROWS).flat_map(|c| TABLES.map(|table| (c, table))) {
        let v = value(k, c);
        let insert = format!("INSERT INTO app.{table} (k, c, v, n) VALUES ({k}, {c}, '{v}', 0)");
        client.run_at(&insert, Consistency::All)?;
    }
    Ok(())
}

fn change_and_read(client: &mut Client, k: usize) -> Result<()> {
    for table in TABLES {
        for c in 0..ROWS {
            let row = format!("WHERE k = {k} AND c = {c}");
            client.run_at(&format!("UPDATE app.{table} SET n = 1 {row}"), Consistency::All)?;
            let select = format!("SELECT v, n FROM app.{table} {row}");
            let found = client.rows_at(&select, Consistency::All)?;
            ensure!(found.text(0, "v")? == value(k, c) && found.int(0, "n")? == 1, "{select}");
        }
        let select = format!("SELECT v FROM app.{table} WHERE k = {k}");
        let values: Vec<_> = (0..ROWS).map(|c| value(k, c)).collect();
        ensure!(client.rows_at(&select, Consistency::All)?.texts("v")? == values, "{select}");
    }
    Ok(())
}

/// Runs `work` for each partition at the same time.
fn in_parallel(cluster: &Cluster, work: fn(&mut Client, usize) -> Result<()>) -> Result<()> {
    threads::each(0..CLIENTS, |k| work(&mut cluster.nodes()[k % 2].client()?, k)).map(drop)
}

#[test]
fn rows_that_are_not_cached_are_read_and_changed_through_the_disk_pool() -> Result<()> {
    let builder = Cluster::builder("slow-disk").nodes(2);
    let builder = builder.set("store.cache_bytes=1MiB").set("store.memtable_bytes=2MiB");
    let mut cluster = builder.under(&SLOW_READS.split(' ').collect::<Vec<_>>()).start_app(&[])?;
    for table in TABLES {
        let columns = "k int, c int, v text, n int, PRIMARY KEY (k, c)";
        cluster.define(&[&format!(
            "CREATE TABLE app.{table} ({columns}) WITH conflict = '{table}'"
        )])?;
    }
    in_parallel(&cluster, fill)?;
    // A restart empties the memtables and the caches.
    cluster.kill_all()?;
    cluster.rejoin_all()?;
    in_parallel(&cluster, change_and_read)?;
    for node in cluster.addresses() {
        ensure!(
            admin::counter(node, "starling_pooled_reads_total")? > 0,
            "{node} has not used its pool"
        );
    }
    cluster.finish()
}
