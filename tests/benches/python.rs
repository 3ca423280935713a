//! Compares the client's CPU time of a typed and an untyped `get` in Python: `make bench-python`.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::time::Duration;

use harness::Cluster;
use harness::python::{self, Python};

fn main() -> anyhow::Result<()> {
    let python = Python::with_starling_and(python::DRIVER_WITH_PYDANTIC)?;
    let cluster = Cluster::builder("bench-python").nodes(1).start_app(&[])?;
    let node = cluster.addresses()[0].to_string();
    println!("{}", python.run("typed_get.py", &[node], Duration::from_mins(5))?);
    cluster.finish()
}
