//! Vector search through LangChain.

use std::time::Duration;

use anyhow::Result;
use harness::Cluster;
use harness::python::{self, Python};
use serde_json::json;

#[test]
fn the_vector_store_of_langchain_works_unmodified() -> Result<()> {
    let langchain = Python::with(python::LANGCHAIN)?;
    let cluster = Cluster::builder("index-langchain")
        .start_app(&["ALTER KEYSPACE app WITH conflict = 'lww'"])?;
    let arguments = [cluster.addresses()[0].to_string(), "app".to_owned()];
    let found = langchain.run("vector_store.py", &arguments, Duration::from_mins(3))?;
    let expected = json!({
        "nearest": ["10", "11", "9"],
        "filtered": ["11", "9", "13"],
        "after_changes": ["changed 10", "9", "12"],
        "after_clear": [],
    });
    assert_eq!(found, expected);
    cluster.finish()
}
