//! A replica counts and filters the rows of its page, unless another replica has different rows.

use anyhow::{Result, ensure};
use harness::{Client, Cluster, Consistency};

const ROWS: usize = 4_000;
const PARTITIONS: usize = 200;
const MODES: [&str; 3] = ["lww", "siblings", "merge"];

/// Creates a table in which row `i` has `n = i`, a text of `bytes`, and a set. It has no
/// speculative retry, which would fetch a whole page instead of a count.
fn fill(cluster: &Cluster, mode: &str, rows: usize, bytes: usize) -> Result<()> {
    cluster.define(&[&format!(
        "CREATE TABLE app.{mode} (p int, c int, n int, v text, s set<int>, PRIMARY KEY (p, c)) \
         WITH conflict = '{mode}' AND speculative_retry = 'NONE'"
    )])?;
    let (mut client, v) = (cluster.nodes()[0].client()?, "v".repeat(bytes));
    (0..PARTITIONS.min(rows)).step_by(10).try_for_each(|first| {
        let insert = |i| {
            let p = i % PARTITIONS;
            format!(
                "INSERT INTO app.{mode} (p, c, n, v, s) VALUES ({p}, {i}, {i}, '{v}', {{1, 2}});"
            )
        };
        let numbers = (first..first + 10).flat_map(|p| (p..rows).step_by(PARTITIONS));
        let inserts: String = numbers.map(insert).collect();
        client.run_at(&format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH"), Consistency::All)
    })
}

fn expect(client: &mut Client, select: &str, level: Consistency, wanted: &[&str]) -> Result<()> {
    let found = client.rows_at(select, level)?.sorted()?;
    ensure!(found == wanted, "{select}: {found:?}");
    Ok(())
}

#[test]
fn counts_and_filters_send_a_tenth_of_the_bytes_of_a_scan() -> Result<()> {
    let builder = Cluster::builder("pushdown-bytes").without_anti_entropy().nodes(5);
    let cluster = builder.behind_proxies().start_app(&[])?;
    fill(&cluster, "lww", ROWS, 1_000)?;
    let mut client = cluster.nodes()[0].client()?;
    let mut bytes_of = |select: &str, wanted: &str| {
        let before = cluster.links().bytes();
        expect(&mut client, select, Consistency::Quorum, &[wanted])?;
        anyhow::Ok(cluster.links().bytes() - before)
    };
    let whole = bytes_of("SELECT count(v) FROM app.lww", "4000")?;
    let counted = bytes_of("SELECT count(*) FROM app.lww", "4000")?;
    let filtered = bytes_of("SELECT c FROM app.lww WHERE n = 77 ALLOW FILTERING", "77")?;
    eprintln!("bytes between nodes: {whole} for all rows, {counted} counted, {filtered} filtered");
    ensure!(counted.max(filtered) < whole / 10);
    cluster.finish()
}

#[test]
fn a_stale_replica_does_not_decide_which_rows_match() -> Result<()> {
    let builder = Cluster::builder("pushdown-stale").nodes(4);
    let mut cluster = builder.keeping_replicas_stale().start_app(&[])?;
    MODES.iter().try_for_each(|mode| fill(&cluster, mode, 40, 1))?;
    cluster.take_down(3)?;
    let mut client = cluster.nodes()[0].client()?;
    for mode in MODES {
        for i in (0..40).filter(|i| i % 10 > 0) {
            client.run(&format!("DELETE FROM app.{mode} WHERE p = {i} AND c >= 0"))?;
        }
        for i in 40..43 {
            client.run(&format!("INSERT INTO app.{mode} (p, c, n) VALUES ({i}, {i}, {i})"))?;
        }
    }
    cluster.rejoin(3)?;
    // A read repairs the rows, so each table starts with another query. The stale node comes first.
    let queries: [(&str, &[&str]); 3] = [
        ("SELECT count(*) FROM app.TABLE", &["7"]),
        ("SELECT n FROM app.TABLE WHERE n > 25 ALLOW FILTERING", &["30", "40", "41", "42"]),
        ("SELECT count(*) FROM app.TABLE WHERE s CONTAINS 2 ALLOW FILTERING", &["4"]),
    ];
    for node in (0..4).rev() {
        let mut client = cluster.nodes()[node].client()?;
        for (first, mode) in MODES.iter().enumerate() {
            for (select, wanted) in queries.iter().cycle().skip(first).take(queries.len()) {
                expect(&mut client, &select.replace("TABLE", mode), Consistency::Quorum, wanted)?;
            }
        }
    }
    ensure!(cluster.total("starling_read_repairs_awaited_total")? > 0, "no replica was stale");
    cluster.finish()
}
