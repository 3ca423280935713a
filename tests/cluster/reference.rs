//! Compares the pages in `docs/reference` with the program.
//!
//! A *generated* section must equal the text that its test renders, and `make reference` rewrites
//! it. For a hand-written table, the test lists the entries that are missing or stale. The CQL
//! examples of these pages run in the module `sql`.

mod cli;
mod configuration;
mod cql;
mod errors;
pub(crate) mod http_api;
mod metrics;
mod page;
mod views;

use anyhow::{Result, ensure};
use harness::Cluster;

#[test]
fn views_routes_and_metrics_are_those_of_a_running_node() -> Result<()> {
    let cluster = Cluster::builder("reference")
        .nodes(1)
        .seeds(0)
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY) WITH cdc = true"])?;
    let node = &cluster.nodes()[0];
    // The labels of the latency histogram appear with the first request.
    node.client()?.run("INSERT INTO app.t (k) VALUES (1)")?;
    let outcomes = [metrics::check(node), views::check(node), http_api::check(node)];
    let failures = outcomes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}"));
    let failures: Vec<_> = failures.collect();
    cluster.finish()?;
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}
