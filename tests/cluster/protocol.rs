//! Native protocol versions, through an unmodified driver that supports all of them.
//!
//! Three nodes, replication factor 3, QUORUM.

use std::time::Duration;

use anyhow::Result;
use harness::Cluster;
use harness::python::{self, Python};
use serde_json::json;

/// Covers large values and results, altered tables, per-request keyspace and time, and pipelining.
#[test]
fn the_python_driver_speaks_version_5_plain_and_compressed() -> Result<()> {
    let driver = Python::with(python::DRIVER_WITH_LZ4)?;
    let cluster = Cluster::builder("version-5").nodes(3).start()?;
    let nodes: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
    for compression in [None, Some("lz4")] {
        let nodes = [nodes.join(",")].into_iter();
        let arguments: Vec<_> = nodes.chain(compression.map(str::to_owned)).collect();
        let found = driver.run("protocol.py", &arguments, Duration::from_mins(3))?;
        // The driver negotiates the newest version.
        assert_eq!(found, json!([5, 5]), "{compression:?}");
    }
    cluster.finish()
}
