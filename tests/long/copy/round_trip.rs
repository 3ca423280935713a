//! Export and import of large tables.

use std::fs::File;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};

use super::{COLUMNS, Place, counted, create, ensure_same, row_count, siblings};

#[test]
fn a_dump_with_its_siblings_makes_the_same_table_again() -> Result<()> {
    let rows = row_count()?;
    let [one, two] = ["one", "two"].map(|table| create(table, "siblings"));
    let place = Place::new("copy", &[&one, &two])?;
    let source = siblings(rows);
    place.write("source.csv", &source)?;
    eprintln!("{rows} rows with siblings, on 3 nodes");
    let said = place.run(&format!("COPY app.one {COLUMNS} FROM 'source.csv'"))?;
    eprintln!("in:  {}", said.trim());
    place.wait_equal()?;
    let said = place.run("COPY app.one TO 'dump.csv' WITH SIBLINGS = true AND HEADER = true")?;
    eprintln!("out: {}", said.trim());
    let said = place.run("COPY app.two FROM 'dump.csv' WITH SIBLINGS = true AND HEADER = true")?;
    eprintln!("in:  {}", said.trim());
    place.wait_equal()?;
    let wanted = counted(&source);
    place.run(&format!("COPY app.one {COLUMNS} TO 'one.csv'"))?;
    place.run(&format!("COPY app.two {COLUMNS} TO 'two.csv'"))?;
    ensure_same(&counted(&place.read("one.csv")?), &wanted)?;
    // The versions must also be in the same order, newest first.
    ensure!(place.read("one.csv")? == place.read("two.csv")?, "the order differs");
    place.finish()
}

#[test]
fn json_lines_carry_siblings_over_a_pipe() -> Result<()> {
    let [one, two] = ["one", "two"].map(|table| create(table, "siblings"));
    let place = Place::new("copy-json", &[&one, &two])?;
    let source = siblings(2_000);
    place.write("source.csv", &source)?;
    place.run(&format!("COPY app.one {COLUMNS} FROM 'source.csv'"))?;
    let options = "FORMAT = 'jsonl' AND SIBLINGS = true";
    let mut out = place.shell(&format!("COPY app.one TO STDOUT WITH {options}"))?;
    let mut out = out.stdout(Stdio::piped()).spawn()?;
    let mut into = place.shell(&format!("COPY app.two FROM STDIN WITH {options}"))?;
    let lines = out.stdout.take().context("it is piped")?;
    let said = File::create(place.path("said"))?;
    let status = into.stdin(lines).stderr(said).status()?;
    ensure!(out.wait()?.success() && status.success(), "{}", place.read("said")?);
    ensure!(place.read("said")?.starts_with(&format!("{} rows in ", source.lines().count())));
    ensure_same(&place.content("one")?, &place.content("two")?)?;
    place.finish()
}
