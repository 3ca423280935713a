//! Runs `docs/how-to/duckdb.md` with the real package, which may not download extensions.

use anyhow::Result;
use harness::Cluster;
use harness::manual::{Manual, examples};
use harness::python::{self, Python};

use super::Reader;

const PAGE: &str = "docs/how-to/duckdb.md";
const OFFLINE: &str = "import duckdb; duckdb.sql('SET autoinstall_known_extensions = false')";

#[test]
fn duckdb_prints_what_the_page_shows_in_python() -> Result<()> {
    let mut python = Python::with(python::DUCKDB)?.command("python");
    let cluster = Cluster::builder("examples-duckdb").nodes(1).start()?;
    let reader = Reader::new(&cluster)?;
    reader.cql(&examples::code(PAGE, "sql")?.concat(), "")?;
    let program = format!("{OFFLINE}\n{}", examples::code(PAGE, "python")?.concat());
    let printed = reader.succeed(python.args(["-c", &program]).env("TZ", "Asia/Tokyo"))?;
    assert_eq!(printed.trim(), Manual::read(PAGE)?.block("text")?.trim());
    cluster.finish()
}
