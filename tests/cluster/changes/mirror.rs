//! Runs the program of `docs/how-to/mirror-to-sqlite.md`, and compares its file with the table.

use std::fs::{self, File};

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::commands::LIMIT;
use harness::cql::simple_keyspace;
use harness::manual::examples;
use harness::python::Python;
use harness::{Client, Cluster, Process, place, wait};

const PAGE: &str = "docs/how-to/mirror-to-sqlite.md";

const PRINT_MIRROR: &str = "import sqlite3
db = sqlite3.connect('file:stock.db?mode=ro', uri=True)
for row in db.execute('SELECT * FROM stock'): print(*row, sep=' | ')";

#[test]
fn the_python_mirror_equals_the_table_after_writes_a_kill_and_a_truncate() -> Result<()> {
    let (python, home) = (Python::with_starling()?, place::scratch("mirror")?);
    let cluster = Cluster::builder("changes-mirror").nodes(1).start()?;
    cluster.define(&[&simple_keyspace("shop", 1), &examples::code(PAGE, "sql")?.concat()])?;
    let host = cluster.addresses()[0].to_string();
    let program = examples::code(PAGE, "python")?.concat().replace("127.0.0.1", &host);
    let command = |program: &str| {
        let mut command = python.command("python");
        command.args(["-c", program]).current_dir(home.path());
        command
    };
    let output = home.path().join("output");
    let start = || {
        let output = File::options().append(true).create(true).open(&output)?;
        anyhow::Ok(Process(command(&program).stdout(output).spawn()?))
    };
    let compare = |client: &mut Client, copies: usize| {
        let table = client.rows("SELECT item, depot, units FROM shop.stock")?.sorted()?;
        settle("the mirror to equal the table", || {
            let printed = wait::run(&mut command(PRINT_MIRROR), LIMIT)?;
            let mut mirror: Vec<_> = printed.stdout.lines().collect();
            mirror.sort_unstable();
            ensure!(mirror == table, "{mirror:?} {}", printed.stderr);
            Ok(())
        })?;
        let output = fs::read_to_string(&output)?;
        ensure!(output.matches("copying the table").count() == copies, "{output}");
        Ok(())
    };

    let mut client = cluster.nodes()[0].client()?;
    write(&mut client, 0)?;
    let mirror = start()?;
    compare(&mut client, 1)?;
    write(&mut client, 1)?;
    drop(mirror);
    write(&mut client, 2)?;
    let mirror = start()?;
    compare(&mut client, 1)?;
    client.run("TRUNCATE shop.stock")?;
    write(&mut client, 3)?;
    compare(&mut client, 2)?;
    drop(mirror);
    cluster.finish()
}

/// Overwrites some rows of the round before, adds others, and deletes some in each way.
fn write(client: &mut Client, round: usize) -> Result<()> {
    for item in 5 * round..5 * round + 10 {
        for depot in ["east", "north", "west"] {
            let row = format!("item = 'item{item}' AND depot = '{depot}'");
            client.run(&format!("UPDATE shop.stock SET units = {round} WHERE {row}"))?;
        }
    }
    for (item, rest) in (3 * round..).zip(["", "AND depot = 'east'", "AND depot > 'east'"]) {
        client.run(&format!("DELETE FROM shop.stock WHERE item = 'item{item}' {rest}"))?;
    }
    Ok(())
}
