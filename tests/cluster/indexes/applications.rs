//! Indexes as applications use them: tracing servers, an object mapper, and the shell.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::python::{self, Python};
use serde_json::json;

use super::{UNREPLICATED, searches, wait_built};

const SASI: &str = "USING 'org.apache.cassandra.index.sasi.SASIIndex'";

/// Zipkin searches delimited tags with LIKE. Jaeger searches a range of times in the mode SPARSE.
#[test]
fn the_searches_of_tracing_servers_use_their_indexes() -> Result<()> {
    let cluster = Cluster::builder("index-tracing").nodes(1).start()?;
    cluster.define(&[
        &format!("{UNREPLICATED} AND conflict = 'lww'"),
        "CREATE TABLE app.spans (id int PRIMARY KEY, service text, tags text, at timestamp)",
        &format!("CREATE CUSTOM INDEX ON app.spans (service) {SASI}"),
        &format!(
            "CREATE CUSTOM INDEX ON app.spans (at) {SASI} WITH OPTIONS = {{'mode': 'SPARSE'}}"
        ),
        &format!(
            "CREATE CUSTOM INDEX ON app.spans (tags) {SASI} WITH OPTIONS = {{'mode': 'PREFIX', \
             'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.DelimiterAnalyzer', \
             'delimiter': '|'}}"
        ),
    ])?;
    wait_built(&cluster, 3)?;
    let mut client = cluster.nodes()[0].client()?;
    for row in ["1, 'web', '|error|url=/a%20b|', 10", "2, 'web', '|url=/a|', 20"] {
        client.run(&format!("INSERT INTO app.spans (id, service, tags, at) VALUES ({row})"))?;
    }
    let queries = [
        ("service = 'web' AND tags LIKE 'url=/a%20b' ALLOW FILTERING", "1"),
        ("tags LIKE 'url=/a'", "2"),
        ("tags LIKE 'err%'", "1"),
        ("at >= 15 AND at < 25", "2"),
    ];
    for (relations, id) in queries {
        let before = searches(&cluster)?;
        let found = client.rows(&format!("SELECT id FROM app.spans WHERE {relations}"))?;
        assert_eq!(found.shown()?, [id], "{relations}");
        ensure!(searches(&cluster)? > before, "{relations} has used no index");
    }
    let shown = cluster.command(0, &["shell", "--format", "csv", "-e", "SHOW INDEXES"])?;
    ensure!(shown.contains("app,spans_tags_idx,false,1"), "{shown}");
    cluster.finish()
}

#[test]
fn cqlengine_in_python_creates_its_index_once_and_filters_by_it() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let cluster = Cluster::builder("index-mapper").nodes(1).start()?;
    cluster.define(&[&format!("{UNREPLICATED} AND conflict = 'merge'")])?;
    let arguments = [cluster.addresses()[0].to_string(), "app".to_owned()];
    let found = driver.run("indexed_model.py", &arguments, Duration::from_mins(2))?;
    let indexes = ["film_cast_idx", "film_genre_idx"];
    assert_eq!(found, json!({"indexes": indexes, "before": [1, 3], "after": [3]}));
    cluster.finish()
}
