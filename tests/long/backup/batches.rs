//! Backups that are taken while logged batches are written.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use harness::{Cluster, Consistency, Node, Writer, Writers, place};

use super::done;

const WRITERS: usize = 6;
const BACKUPS: usize = 4;

/// The CQL partitions that a batch writes in each table.
const PARTITIONS: usize = 5;

const TABLES: [&str; 2] = ["siblings", "lww"];

/// Writes a batch with a unique id. A batch that times out must be whole or absent too.
fn write_batch(writer: &mut Writer<'_>) {
    let id = writer.number + WRITERS * writer.step;
    let inserts = TABLES.iter().flat_map(|table| {
        (0..PARTITIONS).map(move |p| format!("INSERT INTO app.{table} (id, p) VALUES ({id}, {p});"))
    });
    let inserts: String = inserts.collect();
    writer.write(&format!("BEGIN BATCH {inserts} APPLY BATCH"));
}

/// Returns the number of rows of each batch in both tables of a keyspace.
fn rows_by_batch(node: &Node, keyspace: &str) -> Result<BTreeMap<i32, usize>> {
    let (mut client, mut counts) = (node.client()?, BTreeMap::new());
    for table in TABLES {
        let rows = client.rows(&format!("SELECT id FROM {keyspace}.{table}"))?;
        for row in 0..rows.count() {
            *counts.entry(rows.int(row, "id")?).or_default() += 1;
        }
    }
    Ok(counts)
}

#[test]
fn every_logged_batch_is_restored_whole_or_not_at_all() -> Result<()> {
    let home = place::scratch("backup-folders")?;
    let folder = |number: usize| format!("{}/{number}", home.path().display());
    let cluster = Cluster::builder("backup-batches").set("cluster.partitions=16").start()?;
    // With one replica per row, any difference between the checkpoints' moments shows.
    cluster.define_app(1, &[])?;
    for table in TABLES {
        cluster.define(&[&format!(
            "CREATE TABLE app.{table} (id int, p int, PRIMARY KEY ((id, p))) \
             WITH conflict = '{table}'"
        )])?;
    }
    let nodes = cluster.nodes();
    let writers = Writers::new(WRITERS, Consistency::Quorum, cluster.addresses());
    let back_up = |number: usize| {
        writers.wait_acknowledged(20)?;
        done(&nodes[number % nodes.len()], &["backup", &folder(number)]).map(drop)
    };
    writers.run_while(write_batch, || (0..BACKUPS).try_for_each(back_up))?;
    eprintln!("{}", writers.summary());
    for number in 0..BACKUPS {
        let (folder, keyspace) = (folder(number), format!("copy{number}"));
        if number % 2 == 0 {
            done(&nodes[0], &["restore", &folder, "--keyspace", "app", "--into", &keyspace])?;
        } else {
            for table in TABLES.map(|table| format!("app.{table}")) {
                done(&nodes[0], &["restore", &folder, "--table", &table, "--into", &keyspace])?;
            }
        }
        let counts = rows_by_batch(&nodes[0], &keyspace)?;
        let sizes: BTreeSet<_> = counts.values().copied().collect();
        let whole = BTreeSet::from([TABLES.len() * PARTITIONS]);
        ensure!(sizes == whole, "rows by batch in backup {number}: {counts:?}");
    }
    cluster.finish()
}
