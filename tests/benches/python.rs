//! Compares the client's CPU time in Python: `make bench-python`. A typed `get` is compared with an
//! untyped one, and `put_many` with handwritten batches.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::time::Duration;

use harness::Cluster;
use harness::python::{self, Python};

fn main() -> anyhow::Result<()> {
    let python = Python::with_starling_and(python::DRIVER_WITH_PYDANTIC)?;
    let cluster = Cluster::builder("bench-python").nodes(1).start_app(&[])?;
    let arguments = [cluster.addresses()[0].to_string()];
    for script in ["typed_get.py", "put_many.py"] {
        println!("{}", python.run(script, &arguments, Duration::from_mins(10))?);
    }
    cluster.finish()
}
