//! Importing a dump over existing rows.

use std::io::Write as _;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use harness::{Client, wait};

use super::{COLUMNS, LIMIT, Place, create};

fn versions(client: &mut Client, key: i32) -> Result<Vec<String>> {
    client.rows(&format!("SELECT v FROM app.t WHERE k = {key}"))?.sorted()
}

/// Creates one row with siblings `a` and `b` and another with `c`, and exports them.
fn dumped(name: &str) -> Result<(Place, Client)> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH conflict = 'siblings'";
    let other = "CREATE TABLE app.u (k int PRIMARY KEY, v text) WITH conflict = 'siblings'";
    let place = Place::new(name, &[table, other])?;
    let mut client = place.cluster.nodes()[0].client()?;
    for (key, version) in [(1, "a"), (1, "b"), (2, "c")] {
        client.run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, '{version}')"))?;
    }
    place.run("COPY app.t TO 'dump.csv' WITH SIBLINGS = true AND HEADER = true")?;
    Ok((place, client))
}

const RESTORE: &str = "COPY app.t FROM 'dump.csv' WITH SIBLINGS = true AND HEADER = true";

#[test]
fn importing_a_dump_into_its_own_table_restores_only_missing_rows() -> Result<()> {
    let (place, mut client) = dumped("copy-over")?;
    let said = place.run(RESTORE)?;
    ensure!(said.contains("3 already present"), "{said}");
    ensure!(versions(&mut client, 1)? == ["a", "b"]);
    client.run("DELETE FROM app.t WHERE k = 1")?;
    let said = place.run(RESTORE)?;
    ensure!(said.contains("1 already present"), "{said}");
    ensure!(versions(&mut client, 1)? == ["a", "b"] && versions(&mut client, 2)? == ["c"]);
    place.finish()
}

#[test]
fn writes_made_after_the_dump_remain_as_siblings() -> Result<()> {
    let (place, mut client) = dumped("copy-newer")?;
    let context = client.context_of("app.t WHERE k = 1")?;
    client.run(&format!("INSERT INTO app.t (k, v) VALUES (1, 'newer') USING CONTEXT {context}"))?;
    for _ in 0..2 {
        place.run(RESTORE)?;
        let found = versions(&mut client, 1)?;
        ensure!(found == ["a", "b", "newer"], "{found:?}");
    }
    place.finish()
}

/// In an LWW table, imported rows get the start time of the COPY as their timestamp. Each row is
/// written without waiting for the next, which may be slow to arrive.
#[test]
fn rows_from_a_slow_pipe_are_written_at_once_and_lose_to_later_writes() -> Result<()> {
    let place = Place::new("copy-slow", &[&create("t", "lww")])?;
    let mut client = place.cluster.nodes()[0].client()?;
    let mut copy = place.shell(&format!("COPY app.t {COLUMNS} FROM STDIN"))?;
    let mut copy = copy.stdin(Stdio::piped()).spawn()?;
    let mut lines = copy.stdin.take().context("it is piped")?;
    lines.write_all(b"1,1,a,1,first\n")?;
    let select = "SELECT v FROM app.t WHERE k = 1 AND c = 1";
    wait::until_true("the first row", LIMIT, || {
        let found = client.rows(select)?;
        Ok(found.texts("v")? == ["first"])
    })?;
    client.run("UPDATE app.t SET v = 'later' WHERE k = 1 AND c = 1")?;
    lines.write_all(b"1,2,a,1,other\n1,1,a,1,second\n")?;
    drop(lines);
    ensure!(copy.wait()?.success());
    ensure!(client.rows(select)?.texts("v")? == ["later"]);
    place.finish()
}

/// The dump contains each row's context, so an edited version replaces the exported one.
#[test]
fn an_edited_dump_replaces_what_it_has_seen() -> Result<()> {
    let (place, mut client) = dumped("copy-edited")?;
    let dump = place.read("dump.csv")?;
    let edited = dump.lines().map(|line| line.replace("1,a,", "1,A,"));
    place.write("dump.csv", &edited.collect::<Vec<_>>().join("\n"))?;
    for _ in 0..2 {
        place.run(RESTORE)?;
        let found = versions(&mut client, 1)?;
        ensure!(found == ["A", "b"], "{found:?}");
    }
    place.finish()
}

/// A context is valid for one table only. In another table, the import replaces nothing.
#[test]
fn importing_a_dump_into_another_table_creates_siblings() -> Result<()> {
    let (place, mut client) = dumped("copy-foreign")?;
    client.run("INSERT INTO app.u (k, v) VALUES (1, 'mine')")?;
    for beside in [true, false] {
        let said = place.run(&RESTORE.replace("app.t", "app.u"))?;
        ensure!(said.contains("1 keys now have siblings") == beside, "{said}");
        let found = client.rows("SELECT v FROM app.u WHERE k = 1")?.sorted()?;
        ensure!(found == ["a", "b", "mine"], "{found:?}");
    }
    let rows = client.rows("SELECT v FROM app.u WHERE k = 2")?;
    ensure!(rows.texts("v")?.first().context("a row")? == "c");
    place.finish()
}
