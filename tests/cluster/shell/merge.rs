//! The shell shows the conflicts of merge tables, and the benchmark writes to such tables.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::commands::{rows, succeed};
use harness::prompt::SHOP;
use serde_json::{Value, json};

#[test]
fn conflicts_are_listed_and_a_write_of_the_shell_replaces_them() -> Result<()> {
    let mut cluster = Cluster::builder("shell-merge").nodes(1).start()?;
    let table = "CREATE TABLE shop.t (k int PRIMARY KEY, v text, w int) WITH conflict = 'merge'";
    cluster.define(&[SHOP[0], table])?;
    let mut client = cluster.node(0).client()?;
    let seen = client.context_of("shop.t WHERE k = 1")?;
    for v in ["a", "b"] {
        client.run(&format!("UPDATE shop.t USING CONTEXT {seen} SET v = '{v}' WHERE k = 1"))?;
    }
    let host = cluster.addresses()[0].to_string();
    let shell = |text: &str| succeed(&["shell", &host, "--format", "json", "-e", text]);
    assert_eq!(rows(&shell("SHOW CONFLICTS")?, "columns"), [json!(["v"])]);
    let row = shell("SHOW CONFLICTS shop.t 1")?;
    assert_eq!([rows(&row, "v"), rows(&row, "conflicts(v)")], [[json!("b")], [json!(["a"])]]);
    shell("UPDATE shop.t SET v = 'c' WHERE k = 1")?;
    assert_eq!(shell("SHOW CONFLICTS shop.t")?, "");
    cluster.finish()
}

#[test]
fn the_benchmark_counts_each_increment_that_it_reports() -> Result<()> {
    let mut cluster = Cluster::builder("bench-merge").nodes(1).start()?;
    let directory = harness::place::scratch("bench-merge-files")?;
    let file = directory.path().join("report.json").display().to_string();
    let host = cluster.addresses()[0].to_string();
    let mut command = vec!["bench", &host, "--json", &file];
    command.extend("--copies 1 --keys 10 --seconds 1 --rate 20".split(' '));
    for workload in ["merge-read", "increment", "hot-increment", "partition"] {
        command.extend(["--workload", workload]);
    }
    succeed(&command)?;
    let report: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
    for outcome in (0..4).map(|at| &report["outcomes"][at]) {
        ensure!(outcome["operations"] == 20 && outcome["failures"] == 0, "{outcome}");
    }
    let mut client = cluster.node(0).client()?;
    // Each table was filled with 10 rows first.
    assert_eq!(client.rows("SELECT count(v) FROM starling_bench.merged")?.shown()?, ["10"]);
    assert_eq!(client.rows("SELECT count(v) FROM starling_bench.series")?.shown()?, ["10"]);
    assert_eq!(client.rows("SELECT sum(n) FROM starling_bench.counters")?.shown()?, ["50"]);
    cluster.finish()
}
