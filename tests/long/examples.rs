//! Runs the examples of the manual as they are printed, one page after the other, on one cluster.
//!
//! The README comes first, because the other pages use its tables. Only the addresses of nodes are
//! replaced. `harness::manual::examples` lists the pages that have their own tests.

mod benchmarks;
mod change_schema;
mod duckdb;
mod java_and_go;
mod project;
mod secured;
mod test_application;
mod time_series;

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::manual::examples::{self, Example};
use harness::manual::{Manual, command_lines};
use harness::python::Python;
use harness::{Cluster, Consistency, place, wait};
use tempfile::TempDir;

/// Timeout of one example.
const LIMIT: Duration = Duration::from_mins(5);

/// The files that the examples expect the reader to have.
const FILES: [(&str, &str); 4] = [
    ("part1.csv", "/one,1\n"),
    ("more.csv", "/more,2\n"),
    ("import_shop_visits.err", "page,seen,error()\n/corrected,3,invalid int\n"),
    ("schema.cql", "CREATE TABLE shop.scripted (k int PRIMARY KEY);\n"),
];

/// The data that `docs/how-to/import.md` moves. A careless copy would change each value.
const STORE: [&str; 4] = [
    "CREATE KEYSPACE store WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE store.orders (id int PRIMARY KEY, note text, price double) WITH conflict = 'lww'",
    "INSERT INTO store.orders (id, note, price) VALUES (1, 'C:\\a\n\"b\"', 0.00012345678901234567)",
    "INSERT INTO store.orders (id, note) VALUES (2, '')",
];

/// The table that `docs/how-to/change-conflict-mode.md` moves. Its first row has siblings.
const APP: [&str; 5] = [
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.users (id int PRIMARY KEY, email text) WITH conflict = 'siblings'",
    "INSERT INTO app.users (id, email) VALUES (1, 'older') USING CONSISTENCY ALL",
    "INSERT INTO app.users (id, email) VALUES (1, 'newer') USING CONSISTENCY ALL",
    "INSERT INTO app.users (id, email) VALUES (2, 'only') USING CONSISTENCY ALL",
];

/// Queries with the results that the pages about merge tables and counters promise.
const RESULTS: [(&str, &[&str]); 3] = [
    ("SELECT id, email FROM app.users_v2 WHERE id IN (1, 2)", &["1 | ada@example.com", "2 | only"]),
    ("SELECT email, conflicts(email) FROM shop.users", &["b@example.com | [a@example.com]"]),
    ("SELECT n, title FROM shop.hits WHERE page = '/'", &["5 | Home"]),
];

#[test]
fn the_examples_of_the_manual_run_after_those_of_the_readme() -> Result<()> {
    let cluster = Cluster::builder("examples").start()?;
    // The commands that import from Cassandra can also read Starling, so no JVM is needed.
    let source = Cluster::builder("examples-source").nodes(1).start()?;
    source.define(&STORE)?;
    cluster.define(&APP)?;
    let reader = Reader::new(&cluster)?;
    reader.cql(&examples::readme_statements()?, "")?;
    for (name, text) in FILES {
        reader.write(name, text)?;
    }

    let mut failures = Vec::new();
    for example in examples::all()?.iter().filter(|it| it.runner() == Some(examples::GENERAL)) {
        if let Err(error) = reader.run_example(example, &source) {
            failures.push(format!("{}: {error:#}", example.place()));
        }
    }
    ensure!(failures.is_empty(), "\n{}", failures.join("\n"));

    let read = |cluster: &Cluster, select: &str| {
        anyhow::Ok(cluster.nodes()[0].client()?.rows_at(select, Consistency::All)?.cells)
    };
    let orders = "SELECT id, note, price FROM store.orders";
    assert_eq!(read(&cluster, orders)?, read(&source, orders)?);
    let imported = "SELECT seen FROM shop.visits WHERE page IN ('/one', '/more', '/corrected')";
    assert_eq!(read(&cluster, imported)?.len(), 3);
    for (select, expected) in RESULTS {
        let rows = cluster.nodes()[0].client()?.rows_at(select, Consistency::All)?;
        assert_eq!(rows.shown()?, expected, "{select}");
    }
    source.finish()?;
    cluster.finish()
}

/// A reader of the manual, with a cluster and a working directory.
struct Reader<'a> {
    cluster: &'a Cluster,
    host: String,
    home: TempDir,
}

impl<'a> Reader<'a> {
    fn new(cluster: &'a Cluster) -> Result<Self> {
        let host = cluster.addresses()[0].to_string();
        Ok(Self { cluster, host, home: place::scratch("reader")? })
    }

    fn run_example(&self, example: &Example, source: &Cluster) -> Result<()> {
        match example.language.as_str() {
            "sql" => self.cql(&example.text, "").map(drop),
            "python" => {
                let mut python = Python::with_starling()?.command("python");
                let program = self.pointed_here(&example.text, "127.0.0.1")?;
                self.succeed(python.args(["-c", &program])).map(drop)
            }
            "sh" => self.commands(&example.text, source),
            language => bail!("this test cannot run {language}"),
        }
    }

    /// Runs a script in the shell, and returns its output.
    fn cql(&self, script: &str, options: &str) -> Result<String> {
        self.write("example.cql", script)?;
        self.sh(&format!("starling shell {} -f example.cql {options}", self.host))
    }

    /// Runs the commands of a block, except those that the test of `docs/security.md` runs.
    fn commands(&self, block: &str, source: &Cluster) -> Result<()> {
        let secured: Vec<_> = Manual::read("docs/security.md")?.commands().collect();
        for line in command_lines(block).iter().filter(|line| !secured.contains(line)) {
            let line = match line.split(' ').next() {
                Some("starling") => self.pointed_here(line, "127.0.0.1")?,
                _ => line.clone(),
            };
            self.sh(&line.replace("cassandra1", &source.addresses()[0].to_string()))?;
        }
        Ok(())
    }

    /// Replaces the address in an example with that of this cluster.
    fn pointed_here(&self, text: &str, address: &str) -> Result<String> {
        ensure!(text.contains(address), "the example does not connect to {address}: {text}");
        Ok(text.replace(address, &self.host))
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.home.path().join(name), text)?)
    }

    /// Runs one command, in which `starling` is the program under test. `exec` lets a timeout end it.
    fn sh(&self, line: &str) -> Result<String> {
        let script = format!("starling() {{ exec \"$PROGRAM\" \"$@\"; }}; {line}");
        self.succeed(Command::new("bash").args(["-ec", &script]).env("PROGRAM", place::binary()?))
    }

    fn succeed(&self, command: &mut Command) -> Result<String> {
        let home = self.home.path();
        wait::output(command.current_dir(home).env("HOME", home), LIMIT)
    }
}
