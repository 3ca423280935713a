//! `system.size_estimates` describes each node's share of a table, as Spark's connector reads it.

use anyhow::{Result, ensure};
use harness::{Client, Cluster};

const PARTITIONS: i64 = 4_000;
const VALUE_BYTES: i64 = 500;

/// Returns the start, the end, the number of CQL partitions and their mean size for each range.
fn estimates(client: &mut Client, table: &str) -> Result<Vec<[i64; 4]>> {
    let rows = client.rows(&format!(
        "SELECT range_start, range_end, partitions_count, mean_partition_size \
         FROM system.size_estimates WHERE keyspace_name = 'app' AND table_name = '{table}'"
    ))?;
    let range = |row| {
        let (start, end) = (rows.text(row, "range_start")?, rows.text(row, "range_end")?);
        Ok([start.parse()?, end.parse()?, rows.integer_at(row, 2)?, rows.integer_at(row, 3)?])
    };
    (0..rows.count()).map(range).collect()
}

#[test]
fn the_estimates_of_all_nodes_cover_the_ring_and_add_up_to_the_table() -> Result<()> {
    let cluster = Cluster::builder("estimates").set("cluster.partitions=64").start()?;
    cluster.define_app(
        1,
        &[
            "CREATE TABLE app.large (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
            "CREATE TABLE app.small (k int, c int, s int STATIC, PRIMARY KEY (k, c))",
        ],
    )?;
    let mut client = cluster.nodes()[0].client()?;
    let value = "x".repeat(VALUE_BYTES.try_into()?);
    for first in (0..PARTITIONS).step_by(200) {
        let insert = |k| format!("INSERT INTO app.large (k, v) VALUES ({k}, '{value}');");
        let inserts = (first..first + 200).map(insert).collect::<Vec<_>>().concat();
        client.run(&format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH"))?;
    }
    for row in 0..30 {
        client.run(&format!("INSERT INTO app.small (k, c, s) VALUES ({}, {row}, 1)", row % 7))?;
    }
    let (mut large, mut small) = (Vec::new(), Vec::new());
    for node in cluster.nodes() {
        large.extend(estimates(&mut node.client()?, "large")?);
        small.extend(estimates(&mut node.client()?, "small")?);
    }
    large.sort_unstable();
    assert_eq!((large[0][0], large[large.len() - 1][1]), (i64::MIN, i64::MAX));
    ensure!(large.windows(2).all(|pair| pair[0][1] == pair[1][0]), "{large:?}");
    let count = |ranges: &[[i64; 4]]| ranges.iter().map(|range| range[2]).sum::<i64>();
    ensure!((count(&large) - PARTITIONS).abs() < PARTITIONS / 10, "{}", count(&large));
    ensure!(large.iter().all(|it| (VALUE_BYTES..VALUE_BYTES + 150).contains(&it[3])), "{large:?}");
    assert_eq!(count(&small), 7, "a small table is counted exactly");
    ensure!(small.iter().all(|it| (it[2] > 0) == (it[3] > 100)), "{small:?}");
    cluster.finish()
}
