//! A COPY that is killed or loses a node has the same result as an undisturbed one.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Cluster, wait};
use serde_json::Value;

use super::{COLUMNS, Place, counted, create, ensure_same, siblings};

/// Timeout for a COPY to save its progress.
const LIMIT: Duration = Duration::from_mins(1);

/// Reads the row count from a COPY state file.
fn rows_of(state: &Path) -> Option<u64> {
    let state: Value = serde_json::from_slice(&fs::read(state).ok()?).ok()?;
    let mark = &state["mark"];
    mark["rows"].as_u64().or_else(|| mark["spot"]["rows"].as_u64())
}

/// Waits until the COPY has saved a progress of at least `rows` rows.
fn wait_rows(child: &mut Child, state: &Path, rows: u64) -> Result<()> {
    wait::until("the COPY to save progress", LIMIT, || {
        ensure!(child.try_wait()?.is_none(), "the COPY ended before it was interrupted");
        Ok(rows_of(state).filter(|found| *found >= rows).map(drop))
    })
}

#[test]
fn an_import_that_is_killed_over_and_over_loses_and_doubles_nothing() -> Result<()> {
    let place = Place::new("copy-kill", &[&create("t", "siblings")])?;
    let source = siblings(20_000);
    place.write("source.csv", &source)?;
    let copy = format!(
        "COPY app.t {COLUMNS} FROM 'source.csv' WITH CHUNKSIZE = 300 AND INGESTRATE = 4000"
    );
    let state = place.path("source.csv.copystate");
    for (killed, rows) in [500, 5_000, 12_000].into_iter().enumerate() {
        let resume = if killed == 0 { "" } else { " AND RESUME = true" };
        let mut child = place.begin(&format!("{copy}{resume}"), &place.path("said"))?;
        wait_rows(&mut child, &state, rows)?;
        child.kill()?;
        child.wait()?;
    }
    let said = place.fail(&copy)?;
    ensure!(said.contains("RESUME = true to continue it"), "{said}");
    let said = place.run(&format!("{copy} AND RESUME = true"))?;
    ensure!(said.starts_with("continuing after row "), "{said}");
    ensure!(!state.exists(), "the state file was not removed");
    place.run(&format!("COPY app.t {COLUMNS} TO 'out.csv'"))?;
    ensure_same(&counted(&place.read("out.csv")?), &counted(&source))?;
    place.wait_equal()?;
    place.finish()
}

#[test]
fn an_import_does_not_silently_skip_rows_that_were_changed_or_truncated() -> Result<()> {
    let place = Place::new("copy-stale", &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let copy = "COPY app.t FROM 'rows.csv' WITH MAXPARSEERRORS = 1 AND RESUME = true";
    place.write("rows.csv", "1\n2\nw\nx\ny\nz\n")?;
    let said = place.fail(copy)?;
    ensure!(!said.contains("warning"), "{said}");
    place.write("rows.csv", "3\n4\nw\nx\ny\nz\n")?;
    let said = place.fail(copy)?;
    ensure!(said.contains("the input was modified since"), "{said}");
    place.cluster.define(&["TRUNCATE app.t"])?;
    let said = place.fail(copy)?;
    ensure!(said.contains("rows.csv.copystate") && said.contains("was truncated"), "{said}");
    place.finish()
}

#[test]
fn a_list_of_files_that_the_last_release_began_is_resumed() -> Result<()> {
    let place = Place::new("copy-last", &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    place.write("a.csv", "1\n")?;
    place.write("b.csv", "w\nx\ny\nz\n")?;
    let copy = "COPY app.t FROM 'a.csv, b.csv' WITH RESUME = true";
    place.fail(&format!("{copy} AND MAXPARSEERRORS = 1"))?;
    let mut state: Value = serde_json::from_str(&place.read("a.csv.list.copystate")?)?;
    let mark = state["mark"].as_object_mut().context("the state has a mark")?;
    for field in ["modified", "was_empty"] {
        mark.remove(field).context(field)?;
    }
    // That release ties the checkpoint to the modification times of all files.
    let mut inputs = 0_i64;
    for name in ["a.csv", "b.csv"] {
        let file = place.path(name).metadata()?;
        inputs += file.mtime() * 1_000_000_000 + file.mtime_nsec();
    }
    state["data"]["inputs"] = (inputs - 1).into();
    place.write("a.csv.list.copystate", &state.to_string())?;
    let said = place.fail(copy)?;
    ensure!(said.contains("the input was modified since"), "{said}");
    state["data"]["inputs"] = inputs.into();
    place.write("a.csv.list.copystate", &state.to_string())?;
    let said = place.fail(copy)?;
    ensure!(said.contains("continuing after a.csv"), "{said}");
    place.finish()
}

#[test]
fn an_export_that_an_old_release_began_is_refused_and_can_start_over() -> Result<()> {
    let place = Place::new("copy-old", &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let old = r#"{"version":2,"copy":"TO app.t","mark":{"token":5,"bytes":2,"rows":1}}"#;
    place.write("rows.csv.copystate", old)?;
    place.write("rows.csv", "1\n")?;
    let said = place.fail("COPY app.t TO 'rows.csv' WITH RESUME = true")?;
    ensure!(said.contains("rows.csv.copystate") && said.contains("RESUME = false"), "{said}");
    assert_eq!(place.read("rows.csv")?, "1\n");
    place.run("COPY app.t TO 'rows.csv' WITH RESUME = false")?;
    assert_eq!(place.read("rows.csv")?, "");
    place.finish()
}

#[test]
fn a_dump_that_is_killed_and_one_that_is_interrupted_end_as_one_file() -> Result<()> {
    let place = Place::new("copy-kill-dump", &[&create("t", "siblings")])?;
    place.write("source.csv", &siblings(20_000))?;
    place.run(&format!("COPY app.t {COLUMNS} FROM 'source.csv'"))?;
    place.run(&format!("COPY app.t {COLUMNS} TO 'whole.csv' WITH HEADER = true"))?;
    let copy = format!(
        "COPY app.t {COLUMNS} TO 'parts.csv' WITH HEADER = true AND PAGESIZE = 2 AND \
         MAXREQUESTS = 1 AND RESUME = true"
    );
    let state = place.path("parts.csv.starling-partial.copystate");
    place.write("parts.csv", "previous")?;
    let mut child = place.begin(&copy, &place.path("said"))?;
    wait_rows(&mut child, &state, 1)?;
    child.kill()?;
    child.wait()?;
    let rows = rows_of(&state).context("the state was there")?;
    let mut child = place.begin(&copy, &place.path("said"))?;
    wait_rows(&mut child, &state, rows + 1)?;
    let interrupt = Command::new("kill").args(["-INT", &child.id().to_string()]).status()?;
    ensure!(interrupt.success() && child.wait()?.code() == Some(1));
    let said = place.read("said")?;
    ensure!(said.contains("the same COPY WITH RESUME = true continues"), "{said}");
    ensure!(said.contains("interrupted"), "{said}");
    assert_eq!(place.read("parts.csv")?, "previous");
    place.run(&format!("COPY app.t {COLUMNS} FROM 'parts.csv' WITH SKIPROWS = 1"))?;
    let said = place.run(&copy.replace("PAGESIZE = 2", "PAGESIZE = 500"))?;
    ensure!(said.starts_with("continuing after row "), "{said}");
    ensure!(place.read("parts.csv")? == place.read("whole.csv")?, "the files differ");
    ensure!(!state.exists(), "the state file was not removed");
    place.finish()
}

#[test]
fn a_compressed_array_is_resumed_in_both_directions() -> Result<()> {
    let tables = [create("t", "siblings"), create("u", "siblings")];
    let place = Place::single("copy-kill-gzip", &[&tables[0], &tables[1]])?;
    place.write("source.csv", &siblings(10_000))?;
    place.run(&format!("COPY app.t {COLUMNS} FROM 'source.csv'"))?;
    for (copy, slowly, state) in [
        ("COPY app.t TO", "PAGESIZE = 1 AND MAXREQUESTS = 1", "t.json.gz.starling-partial"),
        ("COPY app.u FROM", "CHUNKSIZE = 300 AND INGESTRATE = 1000", "t.json.gz"),
    ] {
        let copy = format!("{copy} 't.json.gz' WITH RESUME = true");
        let mut child = place.begin(&format!("{copy} AND {slowly}"), &place.path("said"))?;
        wait_rows(&mut child, &place.path(&format!("{state}.copystate")), 1)?;
        child.kill()?;
        child.wait()?;
        let said = place.run(&copy)?;
        ensure!(said.contains("continuing after row "), "{said}");
    }
    ensure_same(&place.content("u")?, &place.content("t")?)?;
    place.finish()
}

#[test]
fn an_import_continues_when_a_node_dies() -> Result<()> {
    let builder = Cluster::builder("copy-death");
    let mut place = Place::of(builder.start()?, "copy-death", &[&create("t", "siblings")])?;
    let source = siblings(10_000);
    place.write("source.csv", &source)?;
    let copy = format!(
        "COPY app.t {COLUMNS} FROM 'source.csv' WITH CHUNKSIZE = 300 AND INGESTRATE = 3000 AND \
         MAXATTEMPTS = 8"
    );
    let mut child = place.begin(&copy, &place.path("said"))?;
    wait_rows(&mut child, &place.path("source.csv.copystate"), 2_000)?;
    place.cluster.node(2).kill()?;
    place.cluster.node(2).start()?;
    let status = child.wait()?;
    ensure!(status.success(), "{}", place.read("said")?);
    place.cluster.wait_ready()?;
    place.run(&format!("COPY app.t {COLUMNS} TO 'out.csv'"))?;
    ensure_same(&counted(&place.read("out.csv")?), &counted(&source))?;
    place.finish()
}
