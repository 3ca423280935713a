//! Terminals get layouts that fit in 100 columns, and scripts get the complete ones.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::{starling, succeed};
use harness::cql::simple_keyspace;
use harness::prompt::{ask, leave, person};
use harness::terminal::plain;
use harness::{Cluster, Terminal, place};

fn ensure_fits(text: &str) -> Result<()> {
    ensure!(text.lines().all(|line| line.chars().count() <= 100), "too wide:\n{text}");
    Ok(())
}

#[test]
fn terminals_get_narrow_layouts_and_scripts_keep_theirs() -> Result<()> {
    let cluster = Cluster::builder("layouts").start()?;
    cluster.define(&[
        &simple_keyspace("zoo", 3),
        "CREATE TABLE zoo.pets (name text PRIMARY KEY, age int)",
    ])?;
    let (home, host) = (place::scratch("layouts")?, cluster.addresses()[0].to_string());
    let script = |line: &str| succeed(&["shell", &host, "-e", line]);
    let mut shell = person(&host, home.path())?;

    let ring = ask(&mut shell, "SHOW RING")?;
    ensure_fits(&ring)?;
    assert_eq!(ring.matches(":7000 | datacenter1 | rack1 | up").count(), 3, "{ring}");
    ensure!(ring.contains("86 | 33.6% |") && ring.contains("85 | 33.2% |"), "{ring}");
    assert_eq!(script("SHOW RING")?.lines().count(), 2 + 256);
    assert_eq!(script("SHOW RING ALL")?, script("SHOW RING")?);

    let first_keyspace = |text: String| {
        text.lines().find_map(|line| line.strip_prefix("Keyspace ")).map(str::to_owned)
    };
    assert_eq!(first_keyspace(ask(&mut shell, "\\d")?).as_deref(), Some("zoo"));
    assert_eq!(first_keyspace(script("\\d")?).as_deref(), Some("system"));

    ask(&mut shell, "TRACING ON")?;
    let trace = ask(&mut shell, "INSERT INTO zoo.pets (name, age) VALUES ('rex', 3);")?;
    ensure_fits(&trace)?;
    let times = trace.lines().filter_map(|line| line.split_once('|')?.0.trim().parse().ok());
    let times: Vec<f64> = times.collect();
    ensure!(times.len() > 5 && times.is_sorted(), "{trace}");
    let session = trace.lines().find_map(|line| line.strip_prefix("Tracing session: "));
    let whole = script(&format!("SHOW SESSION {}", session.context("no trace id")?))?;
    ensure!(whole.contains("| source_elapsed | client"), "{whole}");
    let select = "SELECT * FROM zoo.pets WHERE name = 'rex' USING CONSISTENCY ALL;";
    let read = ask(&mut shell, select)?;
    let names_all = cluster.addresses().iter().all(|node| read.contains(&node.to_string()));
    ensure!(names_all && read.contains("(1 row, "), "{read}");
    for text in [trace, whole, read] {
        ensure!(text.contains("Request complete"), "{text}");
    }
    ask(&mut shell, "TRACING OFF")?;
    let untraced = ask(&mut shell, select)?;
    ensure!(untraced.contains("(1 row, ") && !untraced.contains("Tracing session"), "{untraced}");
    leave(shell)?;

    let whole = settle("a status with all nodes up", || succeed(&["status", "--host", &host]))?;
    ensure!(whole.contains("| store id"), "{whole}");
    let mut status =
        Terminal::start(Command::new(place::binary()?).args(["status", "--host", &host]))?;
    let narrow = plain(&status.settle(|seen| seen.matches("| replica").count() == 3)?);
    ensure_fits(&narrow)?;

    let refused = starling(&["shell", &host, "-e", "\\node kill 1"])?;
    assert_eq!(refused.status.code(), Some(1));
    ensure!(refused.stderr.contains("only in the shell of `starling playground`"), "{refused:?}");
    cluster.finish()
}

#[test]
fn terminals_get_the_names_of_nodes_and_scripts_do_not() -> Result<()> {
    let builder = Cluster::builder("names").set_on(0, "node.name=north1");
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v int)";
    let cluster = builder.start_app(&[table, "CREATE INDEX ON app.t (v)"])?;
    let home = place::scratch("names")?;
    let host = cluster.addresses()[0].to_string();
    let script = |line: &str| succeed(&["shell", &host, "-e", line]);
    for v in 0..2 {
        script(&format!("INSERT INTO app.t (k, v) VALUES (1, {v})"))?;
    }
    let mut shell = person(&host, home.path())?;
    let label = format!("north1 ({host}");
    let shows = ["HOST", "RING", "REPAIR", "INDEXES", "REPLICAS app.t 1"];
    let selects = ["SELECT * FROM app.t;", "TRACING ON; SELECT * FROM app.t WHERE k = 2;"];
    for line in shows.map(|it| format!("SHOW {it}")).into_iter().chain(selects.map(String::from)) {
        let seen = ask(&mut shell, &line)?;
        ensure!(seen.contains(&label) && !script(&line)?.contains(&label), "{seen}");
    }
    cluster.finish()
}
