//! One client's pipelined writes end on a merge table as on a last-write-wins table, with
//! unmodified drivers and three coordinators. `PIPELINED_STATEMENTS` sets their number.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::pipelined::{COLUMNS, TABLE, statement, with_sorted_list};
use harness::python::{self, Python};
use harness::{Cluster, Consistency, TestRng, place, wait};

const LIMIT: Duration = Duration::from_mins(10);

#[test]
fn with_the_python_driver() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    compare("pipelined-python", |arguments| driver.run("pipelined.py", arguments, LIMIT).map(drop))
}

#[test]
#[ignore = "needs Java and its driver; run by `make prove-examples`"]
fn with_the_java_driver() -> Result<()> {
    let jars = std::env::var_os("JAVA_DRIVER").context("JAVA_DRIVER is not set")?;
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("java/Pipelined.java");
    compare("pipelined-java", |arguments| {
        let mut java = Command::new("java");
        java.args(["-cp", &format!("{}/*", jars.display())]).arg(&program).args(arguments);
        wait::output(&mut java, LIMIT)?;
        Ok(())
    })
}

/// Calls `execute` with a node and a file of statements, once for each table.
fn compare(name: &str, execute: impl Fn(&[String]) -> Result<()>) -> Result<()> {
    let count = wait::count_of("PIPELINED_STATEMENTS", 4_000)?;
    let cluster = Cluster::builder(name).start_app(&[
        &format!("CREATE TABLE app.merge {COLUMNS} WITH conflict = 'merge'"),
        &format!("CREATE TABLE app.lww {COLUMNS} WITH conflict = 'lww'"),
    ])?;
    let mut client = cluster.nodes()[0].client()?;
    let (mut chance, directory) = (TestRng::new(name), place::scratch(name)?);
    let lines: Vec<_> = (0..count).map(|it| statement(it, |bound| chance.below(bound))).collect();
    let mut rows_after = |table: &str| {
        let file = directory.path().join(table);
        fs::write(&file, lines.join("\n").replace(TABLE, table))?;
        execute(&[cluster.addresses()[0].to_string(), file.display().to_string()])?;
        client.rows_at(&format!("SELECT * FROM {table}"), Consistency::All)?.shown()
    };
    let (merged, latest) = (rows_after("app.merge")?, rows_after("app.lww")?);
    let latest: Vec<_> = latest.iter().map(|row| with_sorted_list(row)).collect();
    let difference = merged.iter().zip(&latest).find(|(one, other)| one != other);
    ensure!(merged == latest, "{} and {} rows: {difference:?}", merged.len(), latest.len());
    ensure!(latest.len() > count / 10, "only {} rows are left", latest.len());
    cluster.finish()
}
