//! After `starling erase` under load, no file of a node or of a new backup has an erased value.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::checkers::WriteOutcome;
use harness::commands::command_on;
use harness::{Client, Cluster, Consistency, Node, Writer, Writers, place, remains};

use crate::packed::{self, points};

const MODES: [&str; 3] = ["siblings", "merge", "lww"];

/// The number of values for each mode and removal. The first half is compacted before the removal.
const VALUES: usize = 10;

/// How a value is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removal {
    DeleteRow,
    DeletePartition,
    DeleteRange,
    /// One replica is down, and gets no hint.
    MissedDelete,
    SetNull,
    Overwrite,
    Expire,
    DropColumn,
    Truncate,
    DropTable,
    /// The control, which must stay.
    Keep,
}

const REMOVALS: [Removal; 11] = [
    Removal::DeleteRow,
    Removal::DeletePartition,
    Removal::DeleteRange,
    Removal::MissedDelete,
    Removal::SetNull,
    Removal::Overwrite,
    Removal::Expire,
    Removal::DropColumn,
    Removal::Truncate,
    Removal::DropTable,
    Removal::Keep,
];

/// A row with one value that occurs nowhere else.
struct Customer {
    mode: &'static str,
    removal: Removal,
    number: usize,
}

#[test]
fn no_file_has_an_erased_value_in_any_mode() -> Result<()> {
    let builder = Cluster::builder("erasure").with_test_clock().keeping_replicas_stale();
    let mut cluster = builder.set("cluster.partitions=16").start_app(&[])?;
    MODES.iter().try_for_each(|mode| create_tables(&cluster, mode))?;
    let customers = Customer::all();
    let (kept, removed): (Vec<_>, Vec<_>) =
        customers.iter().partition(|customer| customer.removal == Removal::Keep);
    let kept: Vec<_> = kept.into_iter().map(Customer::value).collect();
    let erased: Vec<_> = removed.iter().map(|customer| customer.value()).collect();
    let mut client = cluster.nodes()[0].client()?;
    let (old, new): (Vec<_>, Vec<_>) =
        customers.iter().partition(|customer| customer.number < VALUES / 2);
    old.iter().try_for_each(|customer| customer.insert(&mut client))?;
    add_other_rows(&mut client)?;
    // This moves the rows into the lowest level, whose files have dictionaries.
    cluster.command(0, &["erase", "--force"])?;
    expect_compressed(&cluster.nodes()[0], &old)?;
    new.iter().try_for_each(|customer| customer.insert(&mut client))?;
    let backups = place::scratch("erasure-backups")?;
    for place in places(&cluster, &backups.path().join("before"))? {
        remains::expect_all(&[place], &erased)?;
    }

    remove(&mut cluster, &removed)?;
    // A compaction may have dropped values of the first half. The change logs have the others.
    for node in cluster.nodes() {
        let left = remains::search(&[node.data_dir()], &erased)?.len();
        ensure!(left >= erased.len() / 2, "only {left} values are left to erase");
    }
    let writers = Writers::new(MODES.len(), Consistency::Quorum, cluster.addresses());
    writers.try_run_while(add_order, || {
        writers.wait_progress()?;
        cluster.command(1, &["erase", "--force"])?;
        let directories: Vec<_> = cluster.nodes().iter().map(Node::data_dir).collect();
        // The backup's flush could delete a WAL file that the erasure has left.
        remains::expect_none(&directories, &erased)?;
        for place in places(&cluster, &backups.path().join("after"))? {
            let place = [place];
            remains::expect_none(&place, &erased)?;
            remains::expect_all(&place, &kept)?;
        }
        Ok(())
    })?;
    let mut orders = 0;
    for mode in MODES {
        let select = format!(
            "SELECT count(*) FROM app.customers_{mode} WHERE city = 'rome' ALLOW FILTERING"
        );
        orders += client.rows_at(&select, Consistency::Quorum)?.integer_at(0, 0)?;
    }
    ensure!(usize::try_from(orders)? == writers.acknowledged(), "{orders}: {}", writers.summary());
    cluster.finish()
}

#[test]
fn no_file_has_an_erased_number_of_a_packed_block() -> Result<()> {
    let cluster = packed::filled(Cluster::builder("erasure-packed").nodes(1))?;
    let node = &cluster.nodes()[0];
    let data = [node.data_dir()];
    let markers = |rows: Range<usize>| -> Vec<_> {
        let of_mode = |mode| rows.clone().map(move |row| points::marker(mode, 0, row));
        (0..points::MODES.len()).flat_map(of_mode).collect()
    };
    let erased = markers(1_000..1_020);
    let kept = [markers(990..1_000), markers(1_020..1_030)].concat();
    let has = |bytes: &[u8], value: &String| String::from_utf8_lossy(bytes).contains(value);
    let expect_packed = |values: &[String]| {
        let blocks = remains::packed_blocks(&data[0])?;
        let found = remains::search(&data, values)?;
        for value in values {
            let mut blocks = blocks.iter();
            let block = blocks.find(|(_, block)| block.unpacked.iter().any(|all| has(all, value)));
            let (file, _) = block.with_context(|| format!("no packed block has {value}"))?;
            ensure!(found.get(value).is_some_and(|files| files.contains(file)), "{found:#?}");
        }
        Ok(())
    };
    expect_packed(&erased)?;
    for mode in points::MODES {
        let rows = format!("at >= {} AND at < {}", points::time(1_000), points::time(1_020));
        node.client()?.run(&format!("DELETE FROM app.{mode}_points WHERE k = 0 AND {rows}"))?;
    }
    cluster.command(0, &["erase", "--force"])?;
    remains::expect_none(&data, &erased)?;
    expect_packed(&kept)?;
    assert_eq!(points::count(node, "app", 0..1)?, points::PER_SERIES - erased.len());
    cluster.finish()
}

impl Customer {
    fn all() -> Vec<Self> {
        let mut customers = Vec::new();
        for mode in MODES {
            for removal in REMOVALS {
                customers.extend((0..VALUES).map(|number| Self { mode, removal, number }));
            }
        }
        customers
    }

    fn value(&self) -> String {
        format!("lovelace-{}-{:?}-{}.", self.mode, self.removal, self.number).to_lowercase()
    }

    fn table(&self) -> String {
        match self.removal {
            Removal::Truncate => format!("app.truncated_{}", self.mode),
            Removal::DropTable => format!("app.dropped_{}", self.mode),
            Removal::DropColumn => format!("app.altered_{}", self.mode),
            _ => format!("app.customers_{}", self.mode),
        }
    }

    fn id(&self) -> usize {
        self.removal as usize * VALUES + self.number
    }

    fn insert(&self, client: &mut Client) -> Result<()> {
        let using = if self.removal == Removal::Expire { "USING TTL 600" } else { "" };
        let values = format!("({}, 1, '{}', 'london')", self.id(), self.value());
        let insert = format!("INSERT INTO {} (id, c, name, city) VALUES {values}", self.table());
        client.run_at(&format!("{insert} {using}"), Consistency::All)
    }

    /// Executes the statement that removes the value, if its row needs one.
    fn remove(&self, client: &mut Client) -> Result<()> {
        let table = self.table();
        let id = self.id();
        let row = format!("WHERE id = {id} AND c = 1");
        let mut using = String::new();
        if self.mode == "siblings"
            && !matches!(self.removal, Removal::Truncate | Removal::DropTable)
        {
            using = format!("USING CONTEXT {}", client.context_of(&format!("{table} {row}"))?);
        }
        let statement = match self.removal {
            Removal::DeleteRow | Removal::MissedDelete => format!("DELETE FROM {table} {row}"),
            Removal::DeletePartition => format!("DELETE FROM {table} WHERE id = {id}"),
            Removal::DeleteRange => format!("DELETE FROM {table} WHERE id = {id} AND c < 5"),
            Removal::SetNull => format!("UPDATE {table} {using} SET name = null {row}"),
            Removal::Overwrite => format!("UPDATE {table} {using} SET name = 'anonymous' {row}"),
            // A version of a siblings table keeps a dropped column until it is replaced.
            Removal::DropColumn if self.mode == "siblings" => {
                format!("UPDATE {table} {using} SET city = 'paris' {row}")
            }
            _ => return Ok(()),
        };
        client.run_at(&statement, Consistency::Quorum)
    }
}

/// The index and the change log have further copies of each name.
fn create_tables(cluster: &Cluster, mode: &str) -> Result<()> {
    for name in ["customers", "truncated", "dropped", "altered"] {
        cluster.define(&[
            &format!(
                "CREATE TABLE app.{name}_{mode} (id int, c int, name text, city text, \
                 PRIMARY KEY (id, c)) WITH conflict = '{mode}' AND cdc = true"
            ),
            &format!("CREATE INDEX {name}_{mode}_names ON app.{name}_{mode} (name)"),
        ])?;
    }
    Ok(())
}

/// Adds so many rows that a dictionary has only samples of their file.
fn add_other_rows(client: &mut Client) -> Result<()> {
    let rows: Vec<_> = (0..100).map(|row| row.to_string()).collect();
    let rows = rows.join(", ");
    (1_000..1_100).try_for_each(|id| {
        let name = format!("lovelace-other-{id}.").repeat(4);
        client.run(&format!(
            "UPDATE app.customers_lww SET name = '{name}' WHERE id = {id} AND c IN ({rows})"
        ))
    })
}

/// Checks that the search finds values which the plain bytes of the files do not show.
fn expect_compressed(node: &Node, customers: &[&Customer]) -> Result<()> {
    let values: Vec<_> = customers.iter().map(|customer| customer.value()).collect();
    let found = remains::search(&[node.data_dir()], &values)?;
    let has = |file: &Path, text: &str| {
        fs::read(file).is_ok_and(|content| String::from_utf8_lossy(&content).contains(text))
    };
    let is_hidden = found.iter().any(|(value, files)| {
        files.iter().any(|file| has(file, "compression_dict") && !has(file, value))
    });
    ensure!(found.len() == values.len() && is_hidden, "{found:#?}");
    Ok(())
}

fn remove(cluster: &mut Cluster, customers: &[&Customer]) -> Result<()> {
    for mode in MODES {
        cluster.define(&[
            &format!("TRUNCATE app.truncated_{mode}"),
            &format!("DROP TABLE app.dropped_{mode}"),
            &format!("DROP INDEX app.altered_{mode}_names"),
            &format!("ALTER TABLE app.altered_{mode} DROP name"),
        ])?;
    }
    let mut client = cluster.nodes()[0].client()?;
    let (missed, seen): (Vec<&Customer>, Vec<_>) =
        customers.iter().copied().partition(|customer| customer.removal == Removal::MissedDelete);
    cluster.take_down(2)?;
    missed.iter().try_for_each(|customer| customer.remove(&mut client))?;
    cluster.rejoin(2)?;
    seen.iter().try_for_each(|customer| customer.remove(&mut client))?;
    cluster.advance_clocks(Duration::from_mins(11))
}

/// Takes a backup, and returns it with the data directories.
fn places(cluster: &Cluster, backup: &Path) -> Result<Vec<PathBuf>> {
    let archive = backup.with_extension("tar");
    let output = command_on(cluster.addresses()[0], &["backup", "-"])?.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    fs::write(&archive, output.stdout)?;
    cluster.command(0, &["backup", "--to", &format!("file://{}", backup.display())])?;
    let directories = cluster.nodes().iter().map(Node::data_dir);
    Ok(directories.chain([archive, backup.to_owned()]).collect())
}

/// Adds a row with a negative id to the writer's table.
fn add_order(writer: &mut Writer<'_>) -> Result<()> {
    let mode = MODES[writer.number];
    let values = format!("(-{}, 1, 'order {0}', 'rome')", writer.step + 1);
    let insert = format!("INSERT INTO app.customers_{mode} (id, c, name, city) VALUES {values}");
    writer.connect()?;
    let outcome = writer.write(&insert);
    ensure!(outcome == WriteOutcome::Acknowledged, "a write during the erasure: {outcome:?}");
    Ok(())
}
