//! The shell reads and exports a materialized view, which has no contexts.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::commands::{rows, succeed};
use harness::prompt::SHOP;
use serde_json::json;

#[test]
fn a_view_of_a_siblings_table_is_read_and_exported() -> Result<()> {
    let cluster = Cluster::builder("shell-materialized-views").nodes(1).start()?;
    cluster.define(&[
        SHOP[0],
        "CREATE TYPE shop.size (cm int)",
        "CREATE TABLE shop.t (k int PRIMARY KEY, v text, s frozen<size>, hidden int)",
        "CREATE MATERIALIZED VIEW shop.by_v AS SELECT k, v, s FROM shop.t \
         WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
        "INSERT INTO shop.t (k, v, s) VALUES (1, 'a', {cm: 7})",
        "INSERT INTO shop.t (k, v, s) VALUES (2, '', {cm: 8})",
    ])?;
    let host = cluster.addresses()[0].to_string();
    let shell = |text: &str| succeed(&["shell", &host, "--format", "json", "-e", text]);
    assert_eq!(rows(&shell("SELECT k FROM shop.by_v WHERE v = 'a'")?, "k"), [json!(1)]);
    let exported = shell("COPY shop.by_v TO STDOUT WITH HEADER = true")?;
    let lines: Vec<_> = exported.lines().take(3).collect();
    assert_eq!(lines, ["v,k,s", "\"\",2,{cm: 8}", "a,1,{cm: 7}"]);
    for rest in ["FROM STDIN", "TO STDOUT WITH VERSIONS = 'newest'"] {
        let outcome = format!("{:?}", shell(&format!("COPY shop.by_v {rest}")));
        ensure!(outcome.contains("shop.by_v is a materialized view"), "{outcome}");
    }
    cluster.finish()
}
