//! Checks that cqlsh and the Starling shell read each other's files, and compares their speed.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use harness::python::{CQLSH, Python};
use harness::wait;

use super::{COLUMNS, LIMIT, Place, counted, create, ensure_same, row_count};

/// Executes one statement in cqlsh and returns its output.
pub(crate) fn cqlsh(place: &Place, python: &Python, statement: &str) -> Result<String> {
    let mut command = python.cqlsh();
    command.current_dir(place.directory.path()).env("HOME", place.directory.path());
    command.arg(place.cluster.addresses()[0].to_string()).arg("-e").arg(statement);
    let outcome = wait::run(&mut command, LIMIT)?;
    let said = format!("{}{}", outcome.stdout, outcome.stderr);
    ensure!(outcome.status.success() && !said.contains("Failed to import"), "{statement}: {said}");
    Ok(said)
}

/// Extracts the last rate in a COPY's output. Both shells print the overall rate last.
fn rate(said: &str) -> Result<u64> {
    let before = said.rsplit_once(" rows/s").map(|(before, _)| before);
    let number = before.and_then(|before| before.split_whitespace().last());
    number.and_then(|number| number.parse().ok()).with_context(|| format!("no rate in {said}"))
}

#[test]
fn files_are_exchanged_with_cqlsh_and_rates_are_compared() -> Result<()> {
    let rows = row_count()?;
    let [one, two, three] = ["one", "two", "three"].map(|table| create(table, "lww"));
    let place = Place::new("copy-cqlsh", &[&one, &two, &three])?;
    let python = Python::with(CQLSH)?;
    let mut source = String::new();
    for row in 0..rows {
        let (k, c, n) = (row / 10, row % 10, row * 7_919);
        writeln!(source, "{k},{c},\"name, {row}\",{n},some text of row {row}")?;
    }
    place.write("source.csv", &source)?;
    // Each shell imports into the same empty table, and then exports it.
    let copy_in = format!("COPY app.one {COLUMNS} FROM 'source.csv'");
    let ours_in = rate(&place.run(&copy_in)?)?;
    place.cluster.nodes()[0].client()?.run("TRUNCATE app.one")?;
    let theirs_in = rate(&cqlsh(&place, &python, &copy_in)?)?;
    place.wait_equal()?;
    let ours_out = rate(&place.run(&format!("COPY app.one {COLUMNS} TO 'ours.csv'"))?)?;
    let copy_out = format!("COPY app.one {COLUMNS} TO 'theirs.csv'");
    let theirs_out = rate(&cqlsh(&place, &python, &copy_out)?)?;
    eprintln!(
        "{rows} rows on 3 nodes, rows/s: in, starling {ours_in}, cqlsh {theirs_in}; \
         out, starling {ours_out}, cqlsh {theirs_out}"
    );
    place.run(&format!("COPY app.three {COLUMNS} FROM 'theirs.csv'"))?;
    cqlsh(&place, &python, &format!("COPY app.two {COLUMNS} FROM 'ours.csv'"))?;
    place.wait_equal()?;
    let wanted = counted(&source);
    for table in ["one", "two", "three"] {
        place.run(&format!("COPY app.{table} {COLUMNS} TO '{table}.csv'"))?;
        ensure_same(&counted(&place.read(&format!("{table}.csv"))?), &wanted)?;
    }
    place.finish()
}
