//! The shell sends transactions, and keeps its plain writes out of a `conditional_only` table.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::commands::{rows, succeed};
use harness::prompt::SHOP;
use serde_json::json;

#[test]
fn only_conditional_writes_reach_a_conditional_only_table() -> Result<()> {
    let cluster = Cluster::builder("shell-transactions").nodes(1).start()?;
    cluster.define(&[
        SHOP[0],
        "CREATE TABLE shop.t (k int PRIMARY KEY, v int) WITH conditional_only = true",
        "CREATE TABLE shop.u (k int PRIMARY KEY, v int)",
        "INSERT INTO shop.u (k, v) VALUES (1, 1)",
    ])?;
    let host = cluster.addresses()[0].to_string();
    let shell = |text: &str| succeed(&["shell", &host, "--format", "json", "-e", text]);
    for text in ["COPY shop.t FROM STDIN", "INSERT INTO shop.t SELECT * FROM shop.u"] {
        let outcome = format!("{:?}", shell(text));
        let advice = "writers, run ALTER TABLE shop.t WITH conditional_only = false";
        ensure!(outcome.contains(advice) && outcome.contains("to true again"), "{outcome}");
    }
    let create = "BEGIN BATCH CHECK shop.u WHERE k = 1 IF v = 1; \
                  INSERT INTO shop.t (k, v) VALUES (1, 1) IF NOT EXISTS; APPLY BATCH";
    assert_eq!(rows(&shell(create)?, "[failed]"), [json!([])]);
    assert_eq!(rows(&shell(create)?, "[failed]"), [json!([1])]);
    shell("UPDATE shop.t SET v = 2 WHERE v = 1 ALLOW FILTERING")?;
    assert_eq!(rows(&shell("CHECK shop.t WHERE k = 1 IF v = 2")?, "[applied]"), [json!(true)]);
    cluster.finish()
}
