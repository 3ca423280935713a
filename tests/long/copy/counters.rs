//! COPY FROM adds each row of a file to the counters once, or says that it cannot.

use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, Node, admin, wait};

use super::Place;

const LIMIT: Duration = Duration::from_mins(1);
const HITS: &str = "CREATE TABLE app.t (k int PRIMARY KEY, n counter)";

fn ones(rows: usize) -> Result<String> {
    let mut file = String::new();
    (0..rows).try_for_each(|k| writeln!(file, "{k},1"))?;
    Ok(file)
}

#[test]
fn an_export_of_counters_is_imported_with_the_same_values() -> Result<()> {
    let create = |table: &str| {
        format!(
            "CREATE TABLE app.{table} (k int, c int, a counter, b counter, note text, \
             total counter STATIC, PRIMARY KEY (k, c))"
        )
    };
    let place = Place::single("copy-counters", &[&create("t"), &create("u")])?;
    // Lines of one key add up, and a null counter stays null.
    place.write("in.csv", "1,1,5,,x,10\n1,1,-2,,x,\n1,2,,7,,1\n1,3,,,y,\n2,,,,,4\n")?;
    place.run("COPY app.t FROM 'in.csv'")?;
    // The static counter appears once, so that it is added once.
    let export = "1,1,3,,x,11\n1,2,,7,,\n1,3,,,y,\n2,,,,,4\n";
    place.run("COPY app.t TO 't.csv'; COPY app.u FROM 't.csv'; COPY app.u TO 'u.csv'")?;
    assert_eq!((&*place.read("t.csv")?, &*place.read("u.csv")?), (export, export));
    place.run("COPY app.t (k, total) TO 'totals.jsonl'")?;
    place.run("COPY app.u (k, total) FROM 'totals.jsonl' WITH ADD = true")?;
    assert_eq!(place.rows("SELECT DISTINCT k, total FROM app.u")?, ["1 | 22", "2 | 8"]);
    let said = place.fail("COPY app.u FROM 't.csv' WITH TTL = 5")?;
    ensure!(said.contains("app.u has counters, so its rows cannot have a TTL"), "{said}");
    place.finish()
}

#[test]
fn counters_that_appear_before_the_first_row_stop_the_import() -> Result<()> {
    let place = Place::single("copy-counters-race", &[HITS])?;
    place.write("a.csv", "1,1\n")?;
    place.write("b.csv", "1,2\n")?;
    ensure!(Command::new("mkfifo").arg(place.path("pipe")).status()?.success());
    let mut child = place.begin("COPY app.t FROM 'pipe'", &place.path("said"))?;
    // This returns when the shell opens the pipe, after it has found the table empty.
    let mut pipe = File::options().write(true).open(place.path("pipe"))?;
    place.run("COPY app.t FROM 'a.csv, b.csv'")?;
    pipe.write_all(b"1,1\n1,2\n")?;
    drop(pipe);
    let status = child.wait()?;
    let said = place.read("said")?;
    ensure!(!status.success() && said.contains("is not empty"), "{said}");
    assert_eq!(place.rows("SELECT n FROM app.t")?, ["3"]);
    place.finish()
}

#[test]
fn rows_whose_writes_time_out_count_once() -> Result<()> {
    let builder = Cluster::builder("copy-counters-lost").shipped_timeouts();
    let cluster = builder.set("timeouts.write=500ms").start()?;
    let place = Place::of(cluster, "copy-counters-lost", &[HITS])?;
    place.write("in.csv", &ones(400)?)?;
    let node = place.cluster.addresses()[0];
    let copy = "COPY app.t FROM 'in.csv' WITH INGESTRATE = 100";
    let mut child = place.begin(copy, &place.path("said"))?;
    let await_metric =
        |name: &str| wait::until_true(name, LIMIT, || Ok(admin::counter(node, name)? > 0));
    await_metric("starling_receipts_stored_total")?;
    let others = &place.cluster.nodes()[1..];
    others.iter().try_for_each(Node::pause)?;
    await_metric("starling_increments_repeated_total")?;
    others.iter().try_for_each(Node::resume)?;
    ensure!(child.wait()?.success(), "{}", place.read("said")?);
    assert_eq!(place.rows("SELECT count(n), min(n), max(n) FROM app.t")?, ["400 | 1 | 1"]);
    place.finish()
}

#[test]
fn rows_that_may_have_counted_are_not_imported_again() -> Result<()> {
    let place = Place::single("copy-counters-again", &[HITS])?;
    place.write("in.csv", &ones(5_000)?)?;
    let copy = "COPY app.t FROM 'in.csv' WITH INGESTRATE = 50 AND ADD = true";
    let mut child = place.begin(copy, &place.path("said"))?;
    wait::until("a row", LIMIT, || Ok(place.rows("SELECT k FROM app.t")?.pop()))?;
    child.kill()?;
    child.wait()?;
    for resume in ["", " AND RESUME = true"] {
        let said = place.fail(&format!("{copy}{resume}"))?;
        ensure!(said.contains("cannot be resumed, because some rows may count twice"), "{said}");
    }
    place.run(&format!("{copy} AND RESUME = false AND MAXROWS = 0"))?;
    assert_eq!(place.rows("SELECT max(n) FROM app.t")?, ["1"]);

    let errors = "k,n,error()\n-1,3,the row has not counted: x\n-2,4,the row may have counted; x\n";
    place.write("old.err", errors)?;
    let said = place.fail("COPY app.t FROM 'old.err' WITH HEADER = true AND ADD = true")?;
    ensure!(said.contains("first failure: the row may have counted"), "{said}");
    place.fail("COPY app.t FROM 'import_app_t.err' WITH HEADER = true AND ADD = true")?;
    assert_eq!(place.rows("SELECT k, n FROM app.t WHERE k IN (-1, -2)")?, ["-1 | 3"]);
    place.finish()
}
