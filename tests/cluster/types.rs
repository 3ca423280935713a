//! Round trips of edge values of every type through unmodified drivers.
//!
//! Each value is written through a prepared statement and as a literal. The driver must read back
//! what it wrote, and the server must send the same bytes that the driver encodes.

mod derived;
mod scylla_driver;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::python::{self, Python};
use harness::{Client, Cluster};
use serde_json::Value;

/// The CREATE TABLE suffix for each kind of table.
const TABLES: &[&str] = &["", " WITH conflict = 'lww'"];

/// Returns the bytes of the first cell of a result.
fn cell(client: &mut Client, select: &str) -> Result<Option<Vec<u8>>> {
    let rows = client.rows(select)?;
    ensure!(rows.count() == 1, "{select} has {} rows", rows.count());
    Ok(rows.cells[0][0].clone())
}

/// Formats the first bytes for a failure message.
fn shown(bytes: Option<&[u8]>) -> String {
    bytes.map_or("null".to_owned(), |bytes| {
        format!("{:02x?} ({} bytes)", &bytes[..bytes.len().min(40)], bytes.len())
    })
}

#[test]
fn the_python_driver_reads_back_every_type_as_it_encodes_it() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    TABLES.iter().try_for_each(|options| python_reads_back(&driver, options))
}

fn python_reads_back(driver: &Python, options: &str) -> Result<()> {
    let cluster = Cluster::builder("types_python").nodes(1).seeds(0).start()?;
    let arguments = [cluster.addresses()[0].to_string(), options.to_owned()];
    let found = driver.run("values.py", &arguments, Duration::from_mins(4))?;
    let values = found["values"].as_array().context("values")?;
    ensure!(values.len() > 200, "only {} values", values.len());
    let mut client = cluster.nodes()[0].client()?;
    for value in values {
        let (column, key) = (value[0].as_str().context("a column")?, &value[1]);
        let theirs = match &value[2] {
            Value::Null => None,
            digits => Some(hex::decode(digits.as_str().context("digits")?)?),
        };
        let ours =
            cell(&mut client, &format!("SELECT {column} FROM python.things WHERE k = {key}"))?;
        let (sent, encoded) = (shown(ours.as_deref()), shown(theirs.as_deref()));
        ensure!(ours == theirs, "{column} of {key}: sent {sent}, the driver encodes {encoded}");
    }
    cluster.finish()
}

#[test]
fn models_of_the_python_driver_are_tables_and_user_defined_types() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let cluster = Cluster::builder("types_models").nodes(1).seeds(0);
    let cluster = cluster.set("tables.default_conflict=lww").start()?;
    for version in ["4", "5"] {
        let arguments = [cluster.addresses()[0].to_string(), version.to_owned()];
        let found = driver.run("models.py", &arguments, Duration::from_mins(2))?;
        assert_eq!(found, serde_json::json!(["5", null, "ann@example.org", "zoe"]));
    }
    cluster.finish()
}
