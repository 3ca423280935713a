//! Restores into tables and clusters that differ from those of the backup.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use harness::{Cluster, Node, admin, place};

use super::{done, refusal, run};

/// A table with added, dropped and renamed columns. `$name` and `$mode` are placeholders.
const ALTERED: &[&str] = &[
    "CREATE TABLE app.$name (p int, old int, name text, gone int, PRIMARY KEY (p, old)) \
     WITH conflict = '$mode'",
    "INSERT INTO app.$name (p, old, name, gone) VALUES (1, 1, 'ann', 7)",
    "UPDATE app.$name SET gone = 8 WHERE p = 2 AND old = 1",
    "ALTER TABLE app.$name DROP gone",
    "ALTER TABLE app.$name RENAME old TO c",
    "ALTER TABLE app.$name ADD tags set<text>",
    "ALTER TABLE app.$name ADD age int",
    "ALTER TABLE app.$name ADD shared int STATIC",
    "INSERT INTO app.$name (p, c, name, tags, age, shared) VALUES (1, 2, 'bob', {'x'}, 30, 5)",
    "INSERT INTO app.$name (p, c, name, age) VALUES (1, 2, 'cy', 31)",
    "INSERT INTO app.$name (p, c, name) VALUES (1, 3, 'deleted')",
    "DELETE FROM app.$name WHERE p = 1 AND c >= 3",
];

/// The same columns in the order of DESCRIBE, and a new one.
const RECREATED: &str = "CREATE TABLE app.$name (p int, c int, shared int STATIC, age int, \
     extra int, name text, tags set<text>, PRIMARY KEY (p, c)) WITH conflict = '$mode'";

#[test]
fn a_backup_is_restored_after_any_alter_and_into_other_data_centers() -> Result<()> {
    let (_home, folder) = place::scratch_path("altered")?;
    let long = "t".repeat(222);
    let tables = [("carts", "siblings"), (long.as_str(), "lww")];
    let for_each_table = |node: &Node, statements: &[&str]| -> Result<Vec<String>> {
        let (mut client, mut shown) = (node.client()?, Vec::new());
        for ((name, mode), statement) in
            tables.iter().flat_map(|table| statements.iter().map(move |it| (table, it)))
        {
            let statement = statement.replace("$name", name).replace("$mode", mode);
            if statement.starts_with("SELECT") {
                shown.extend(client.rows(&statement)?.shown()?);
            } else {
                client.run(&statement)?;
            }
        }
        Ok(shown)
    };
    let select =
        ["SELECT p, c, name, writetime(name), tags, age, shared FROM app.$name WHERE p = 1"];

    let source = Cluster::builder("altered").nodes(1).set("node.datacenter=east").start()?;
    source.define(&[
        "CREATE KEYSPACE app WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 1}",
        "CREATE KEYSPACE system_x WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'east': 3}",
        "CREATE TYPE system_x.point (x int)",
    ])?;
    for_each_table(&source.nodes()[0], ALTERED)?;
    let before = for_each_table(&source.nodes()[0], &select)?;
    ensure!(before.len() == 5, "{before:?}");
    let later = &format!("{folder}-later");
    let node = &source.nodes()[0];
    done(node, &["backup", &folder])?;
    // With one more dropped column, the rows of the later backup must be renumbered.
    for_each_table(node, &["ALTER TABLE app.$name ADD x int", "ALTER TABLE app.$name DROP x"])?;
    done(node, &["backup", later])?;

    for_each_table(node, &["ALTER TABLE app.$name DROP name", "TRUNCATE app.$name"])?;
    let restored = run(node, &["restore", &folder])?;
    ensure!(restored.stderr.matches("are not restored: name.").count() == 2, "{restored:?}");
    for_each_table(node, &["ALTER TABLE app.$name ADD name text", "TRUNCATE app.$name"])?;
    done(node, &["restore", &folder])?;
    assert_eq!(for_each_table(node, &select)?, before);
    source.finish()?;

    let target = Cluster::builder("recreated").nodes(1).set("node.datacenter=west").start()?;
    let node = &target.nodes()[0];
    let restored = run(node, &["restore", &folder])?;
    let warning = "is created with replication = {'class': 'NetworkTopologyStrategy', 'west': 1}";
    ensure!(restored.stderr.matches(warning).count() == 2, "{restored:?}");
    assert_eq!(for_each_table(node, &select)?, before);
    let restored = run(node, &["restore", later, "--merge"])?;
    let warning = "keyspace system_x has replication = ";
    ensure!(restored.status.success() && restored.stderr.contains(warning), "{restored:?}");
    assert_eq!(for_each_table(node, &select)?, before, "an unchanged row has a second version");
    node.client()?.run("CREATE TABLE system_x.t (k int PRIMARY KEY, at point)")?;

    for_each_table(node, &["DROP TABLE app.$name", &RECREATED.replace("age int", "age text")])?;
    let refused = refusal(node, &["restore", &folder])?;
    ensure!(refused.contains("it has no column age of type int"), "{refused}");

    for_each_table(node, &["DROP TABLE app.$name", RECREATED])?;
    a_sender_that_cannot_renumber_is_refused(node, &folder)?;
    for _ in 0..2 {
        done(node, &["restore", &folder, "--merge"])?;
        assert_eq!(for_each_table(node, &select)?, before);
    }
    let extra = for_each_table(node, &["SELECT extra FROM app.$name"])?;
    assert_eq!(extra, ["null"; 5], "the dropped column or its row appears");
    target.finish()
}

/// Asks for the target tables without the header with which a command promises to renumber columns.
fn a_sender_that_cannot_renumber_is_refused(node: &Node, backup: &str) -> Result<()> {
    let mut files = fs::read_dir(backup)?.flatten().map(|part| part.path().join("metadata"));
    let metadata = files.find_map(|file| fs::read(file).ok()).context("no part")?;
    let path = "restore/tables?taken_us=0&keyspace=app";
    let refused = admin::post(node.address(), path, &metadata).err().context("it was accepted")?;
    ensure!(refused.to_string().contains("409: a table has other column ids"), "{refused}");
    Ok(())
}
