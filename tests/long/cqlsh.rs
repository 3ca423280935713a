//! DESCRIBE, tracing and COPY in Cassandra's unmodified shell.
//!
//! `cqlsh` 6.2.2 leaves DESCRIBE to the server, reads traces from the node that it is connected to,
//! and runs COPY in worker processes over the Python driver. The tests compare its output with the
//! schema and the rows that it created. `copy/cqlsh.rs` copies many pages of rows.

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cql::Client;
use harness::python::{self, Python};
use harness::wait::{self, Outcome};
use harness::{Cluster, place};

/// Timeout of a script.
const LIMIT: Duration = Duration::from_mins(3);

/// `cqlsh` with a private home directory.
struct Cqlsh {
    python: Python,
    home: tempfile::TempDir,
}

impl Cqlsh {
    fn new() -> Result<Self> {
        Ok(Self { python: Python::with(python::CQLSH)?, home: place::scratch("cqlsh")? })
    }

    fn path(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    /// Runs a script, whose statements may fail.
    fn attempt(&self, node: IpAddr, script: &str) -> Result<Outcome> {
        let file = self.home.path().join("script.cql");
        fs::write(&file, format!("{script}\n"))?;
        let mut command = self.python.cqlsh();
        command.env("HOME", self.home.path()).arg(node.to_string()).arg("-f").arg(file);
        wait::run(&mut command, LIMIT)
    }

    /// Runs a script whose statements must all succeed, and returns its output.
    fn run(&self, node: IpAddr, script: &str) -> Result<String> {
        let Outcome { status, stdout, stderr } = self.attempt(node, script)?;
        ensure!(status.success(), "{script} ended with {status}: {stdout}\n{stderr}");
        ensure!(stderr.is_empty(), "{script} says: {stderr}");
        Ok(stdout)
    }

    /// Runs a statement that must fail, and returns the error output.
    fn refusal(&self, node: IpAddr, statement: &str) -> Result<String> {
        let Outcome { status, stdout, stderr } = self.attempt(node, statement)?;
        ensure!(!status.success() || !stderr.is_empty(), "{statement} did not fail: {stdout}");
        Ok(stderr)
    }
}

const SCHEMA: &str = "
CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
CREATE KEYSPACE \"Net\" WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 2}
    AND durable_writes = false AND conflict = 'lww' AND sloppy_quorum = true;
CREATE TABLE app.carts (who text PRIMARY KEY, items set<text>) WITH comment = 'it''s a cart';
CREATE TABLE app.lines (a int, b text, c timeuuid, d decimal, \"V v\" frozen<map<text, int>>,
    t tuple<int, text>, PRIMARY KEY ((a, b), c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC)
    AND speculative_retry = '50ms' AND sloppy_quorum = false;
CREATE TABLE \"Net\".\"T\" (k int PRIMARY KEY, v text) WITH speculative_retry = 'ALWAYS';
CREATE TYPE \"Net\".phone (country int, number text,);
CREATE TYPE \"Net\".address (street text, phones frozen<map<text, phone>>);
CREATE TABLE \"Net\".people (town int, name text, home address, work frozen<address>,
    phones list<frozen<phone>>, point tuple<int, text>, near vector<float, 2>, mayor text STATIC,
    PRIMARY KEY (town, name));
";

#[test]
fn cqlsh_describes_everything_and_its_output_recreates_the_schema() -> Result<()> {
    let (cluster, cqlsh) = (Cluster::builder("describe").start()?, Cqlsh::new()?);
    let node = cluster.addresses()[0];
    let shown = cqlsh.run(node, "SHOW VERSION\nSHOW HOST")?;
    ensure!(shown.contains("cqlsh 6.2.2") && shown.contains("5.0.0"), "{shown}");
    cqlsh.run(node, SCHEMA)?;
    cluster.wait_schema()?;

    let before = cqlsh.run(node, "DESCRIBE SCHEMA")?;
    for phrase in ["CREATE KEYSPACE \"Net\"", "comment = 'it''s a cart'", "\"V v\" frozen<map<"] {
        ensure!(before.contains(phrase), "{phrase} is missing: {before}");
    }
    let script = cqlsh.run(node, "DESC FULL SCHEMA")?;
    ensure!(script.contains("CREATE TABLE system_traces.sessions"), "{script}");
    cqlsh.run(node, "DROP KEYSPACE app; DROP KEYSPACE \"Net\";")?;
    cqlsh.run(node, &script)?;
    assert_eq!(cqlsh.run(node, "DESCRIBE SCHEMA")?, before);

    let mut all = [
        ("DESCRIBE CLUSTER", "Partitioner: Murmur3Partitioner"),
        ("DESCRIBE KEYSPACES", "system_virtual_schema"),
        ("DESCRIBE TABLES", "Keyspace app\n------------\ncarts  lines"),
        ("USE app;\nDESCRIBE TABLES", "carts  lines"),
        ("USE app;\nDESCRIBE CLUSTER", "Range ownership:"),
        ("USE app;\nDESCRIBE KEYSPACE", "CREATE TABLE app.carts"),
        ("USE app;\nDESC lines", "PRIMARY KEY ((a, b), c, d)"),
        ("DESCRIBE KEYSPACE app", "CREATE KEYSPACE app"),
        ("DESCRIBE TABLE app.carts", "conflict = 'siblings'"),
        ("DESC TABLE app.lines", "CLUSTERING ORDER BY (c DESC, d ASC)"),
        ("DESC \"Net\".\"T\"", "speculative_retry = 'ALWAYS'"),
        ("DESC app", "CREATE TABLE app.lines"),
        ("DESC KEYSPACE system", "CREATE TABLE system.local"),
        ("DESC TABLE system_views.ring", "end_token bigint"),
        ("DESCRIBE TYPES", "address  phone"),
        ("DESCRIBE TYPE \"Net\".address", "phones frozen<map<text, frozen<phone>>>"),
        ("DESCRIBE TABLE \"Net\".people", "mayor text static"),
        ("DESCRIBE FUNCTIONS", ""),
        ("DESCRIBE AGGREGATES", ""),
    ];
    // One process runs all statements, those with a keyspace last. Its version separates them.
    all.sort_by_key(|(statement, _)| statement.starts_with("USE"));
    let shown = cqlsh.run(node, &all.map(|(statement, _)| statement).join("\nSHOW VERSION\n"))?;
    assert_eq!(shown.split("[cqlsh ").count(), all.len(), "{shown}");
    for ((statement, phrase), shown) in all.into_iter().zip(shown.split("[cqlsh ")) {
        ensure!(shown.contains(phrase), "{statement} shows no {phrase}: {shown}");
    }
    let refused = [
        ("DESCRIBE TABLE app.nope", "Table 'nope' not found in keyspace 'app'"),
        ("DESCRIBE nope", "'nope' not found in keyspaces"),
        ("DESCRIBE TYPE app.nope", "User defined type 'nope' not found in 'app'"),
        ("DESCRIBE INDEX app.nope", "Table for existing index 'nope' not found in 'app'"),
        ("LIST ROLES", "LIST ROLES: there are no roles yet"),
        ("LIST USERS", "LIST USERS: there are no roles yet"),
        ("CREATE ROLE r", "CREATE ROLE: there are no roles yet"),
    ];
    let refusal = cqlsh.refusal(node, &refused.map(|(it, _)| format!("{it};\n")).concat())?;
    for (statement, phrase) in refused {
        ensure!(refusal.contains(phrase), "{statement} is refused with {refusal}");
    }
    cluster.finish()
}

/// Extracts the session id of the last trace in the output.
fn traced(shown: &str) -> Result<String> {
    let (_, rest) = shown.rsplit_once("Tracing session: ").context("no trace is shown")?;
    Ok(rest.lines().next().unwrap_or_default().trim().to_owned())
}

/// Parses a trace table into activity, source and elapsed microseconds.
fn steps(shown: &str) -> Vec<(String, String, String)> {
    let cells = |line: &str| line.split('|').map(|cell| cell.trim().to_owned()).collect::<Vec<_>>();
    let rows = shown.lines().map(cells).filter(|cells| cells.len() == 5);
    rows.map(|row| (row[0].clone(), row[2].clone(), row[3].clone())).skip(1).collect()
}

#[test]
fn cqlsh_shows_what_every_replica_did_and_any_node_knows_the_trace() -> Result<()> {
    let (cluster, cqlsh) = (Cluster::builder("traces").start()?, Cqlsh::new()?);
    let nodes = cluster.addresses();
    cluster.define_app(
        3,
        &[
            "CREATE TABLE app.t (k int PRIMARY KEY, v text)",
            "CREATE TABLE app.cells (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
        ],
    )?;
    let cases = [
        ("INSERT INTO app.t (k, v) VALUES (1, 'x');", vec!["Stamp", "Sending rows", "Merged"]),
        ("INSERT INTO app.cells (k, v) VALUES (1, 'x');", vec!["Sending rows", "Merging here"]),
        ("SELECT v FROM app.t WHERE k = 1;", vec!["Asking for a digest", "Merged the answers"]),
        ("SELECT v FROM app.t;", vec!["Asking for a digest of a range", "All answers are equal"]),
    ];
    for (statement, phrases) in cases {
        let script = format!("CONSISTENCY ALL\nTRACING ON\n{statement}");
        let shown = cqlsh.run(nodes[0], &script)?;
        let steps = steps(&shown);
        let has = |phrase: &str| steps.iter().any(|(activity, ..)| activity.contains(phrase));
        for phrase in phrases.into_iter().chain(["Parsed", "Partition", "Answering", "complete"]) {
            ensure!(has(phrase), "{statement}: no step says {phrase}: {shown}");
        }
        for node in &nodes {
            let source = node.to_string();
            ensure!(steps.iter().any(|(_, from, _)| *from == source), "{source}: {shown}");
        }
        let timed = steps.iter().filter(|(.., elapsed)| elapsed.parse::<u64>().is_ok());
        assert_eq!(timed.count(), steps.len(), "{shown}");

        let session = traced(&shown)?;
        let elsewhere = cqlsh.run(nodes[2], &format!("SHOW SESSION {session}"))?;
        ensure!(elsewhere.contains("Partition"), "{session} is not known elsewhere: {elsewhere}");
    }
    let mut client = Client::connect(nodes[0])?;
    let kept = client.rows("SELECT session_id FROM system_traces.sessions")?.count();
    client.rows("SELECT v FROM app.t WHERE k = 1")?;
    let after = client.rows("SELECT session_id FROM system_traces.sessions")?.count();
    assert_eq!(kept, after, "an untraced query must not store a trace");
    cluster.finish()
}

/// Rows for the table `people` above, with nulls and a static column.
const PEOPLE: &str = "
INSERT INTO \"Net\".people (town, name, home, work, phones, point, near, mayor) VALUES (1, 'ann',
    {street: 'Elm, 1', phones: {'cell': {country: 1, number: '5'}}}, {street: 'it''s', phones: {}},
    [{country: 1, number: '5, 6'}, {country: 2, number: 'x'}], (1, 'a b'), [1.5, -2], 'eve');
INSERT INTO \"Net\".people (town, name) VALUES (1, 'bob');
INSERT INTO \"Net\".people (town, name, point) VALUES (2, 'cat', (3, 'c'));
";

#[test]
fn cqlsh_copies_user_defined_types_vectors_and_static_columns() -> Result<()> {
    let (cluster, cqlsh) = (Cluster::builder("copy_types").start()?, Cqlsh::new()?);
    let node = cluster.addresses()[0];
    cqlsh.run(node, &format!("CONSISTENCY ALL\n{SCHEMA}{PEOPLE}"))?;
    let all = "CONSISTENCY ALL\nSELECT * FROM \"Net\".people;";
    let before = cqlsh.run(node, all)?;
    ensure!(before.contains("(3 rows)") && before.contains("it''s"), "{before}");
    let copy = |way: &str| format!("COPY \"Net\".people {way} '{}';", cqlsh.path("people.csv"));
    cqlsh.run(node, &copy("TO"))?;
    cqlsh.run(node, &format!("TRUNCATE \"Net\".people; {}", copy("FROM")))?;
    assert_eq!(cqlsh.run(node, all)?, before);
    cluster.finish()
}

#[test]
fn cqlsh_prints_the_outcome_of_a_transaction() -> Result<()> {
    let cluster = Cluster::builder("cqlsh-transaction").start_app(&[
        "CREATE TABLE app.accounts (name text PRIMARY KEY, balance int)",
        "CREATE TABLE app.transfers (id int PRIMARY KEY, done boolean)",
        "INSERT INTO app.accounts (name, balance) VALUES ('ann', 30) IF NOT EXISTS",
        "INSERT INTO app.accounts (name, balance) VALUES ('bob', 0) IF NOT EXISTS",
    ])?;
    let transfer = "BEGIN BATCH
        UPDATE app.accounts SET balance = balance - 30 WHERE name = 'ann' IF balance >= 30;
        UPDATE app.accounts SET balance = balance + 30 WHERE name = 'bob' IF EXISTS;
        INSERT INTO app.transfers (id, done) VALUES (1, true) IF NOT EXISTS;
    APPLY BATCH;";
    let cqlsh = Cqlsh::new()?;
    for row in ["True|", "False|[0,2]"] {
        let shown = cqlsh.run(cluster.addresses()[0], transfer)?.replace(' ', "");
        ensure!(shown.contains("[applied]|[failed]") && shown.contains(row), "{shown}");
    }
    cluster.expect_rows("SELECT name, balance FROM app.accounts", ["ann | 0", "bob | 30"])?;
    cluster.finish()
}
