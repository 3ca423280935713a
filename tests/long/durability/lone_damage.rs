//! Damage to the only copy of the data: no table gets a row that was not written to it, and the
//! node announces every loss.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cql::simple_keyspace;
use harness::damage::Kind;
use harness::{Advice, Client, Cluster, Node, admin, log, place, threads, wait};
use tempfile::TempDir;

/// One node for each entry damages the `SSTables` of these column families. The last one damages
/// all other files. They run at once, because a damaged node mostly waits for possible peers.
const SHARES: [&[&str]; 5] =
    [&["rows"], &["register"], &["local"], &["marks", "hints", "default", "journal"], &[]];

const LIMIT: Duration = Duration::from_mins(1);

/// The error code for a table that does not exist.
const INVALID: i32 = 0x2200;

const FIRST_SCHEMA: &[&str] = &[
    "CREATE TABLE app.users (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
    "CREATE TABLE app.notes (k int PRIMARY KEY, v text)",
    "CREATE TABLE app.emptied (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
];

const LATER_SCHEMA: &[&str] = &[
    "TRUNCATE app.emptied",
    "CREATE TABLE app.late (k int PRIMARY KEY, v text) WITH conflict = 'lww' AND cdc = true",
    "CREATE TABLE app.cells (k int PRIMARY KEY, v text) WITH conflict = 'merge'",
    "CREATE MATERIALIZED VIEW app.by_v AS SELECT * FROM app.late WHERE v IS NOT NULL \
     PRIMARY KEY (v, k)",
];

const TABLES: [&str; 5] = ["users", "notes", "emptied", "late", "cells"];

/// The value `v` of rows, by table. Each value names its table and its key.
type Content = BTreeSet<(&'static str, String)>;

/// A lone node that is down, and what was written to it.
struct History {
    cluster: Cluster,
    backups: TempDir,
    truncated: Content,
    backed_up: Content,
    current: Content,
}

#[derive(Debug, Clone, Copy)]
enum Harm {
    /// The first sector has other bytes, which is all of a small file.
    Sector,
    /// One bit is flipped. An `SSTable` then lacks only its first block.
    Bit,
}

#[test]
fn damage_to_any_one_file_invents_no_row_and_hides_no_loss() -> Result<()> {
    let losses = threads::each(SHARES, |families| {
        let mut history = History::write("lone-damage", &["ALTER TABLE app.users ADD w text"])?;
        let harms = harms(history.node(), families)?;
        ensure!(!harms.is_empty(), "{families:?} have no file");
        let mut losses = 0;
        for (file, harm) in harms {
            history.node().back_up()?;
            harm.apply(&file)?;
            let lost = history.survive_one_file();
            let lost = lost.with_context(|| format!("{harm:?} of {}", file.display()))?;
            eprintln!("{harm:?} of {}: {lost} rows were missing", file.display());
            losses += usize::from(lost > 0);
            history.node().kill()?;
            history.node().go_back()?;
        }
        history.cluster.finish()?;
        Ok(losses)
    })?;
    ensure!(losses.iter().sum::<usize>() > 0, "no damage has reached a row");
    Ok(())
}

#[test]
fn a_node_that_loses_all_metadata_keeps_its_rows_out_of_new_tables() -> Result<()> {
    let mut history = History::write("lone-no-metadata", &[])?;
    damage_metadata(history.node(), 0)?;
    let (found, _) = history.start()?;
    assert_eq!(found, Content::new());
    history.restore()?;
    history.discard_kept("table id 0, table id 1, table id 2, table id 3, table id 4")?;
    history.cluster.finish()
}

#[test]
fn a_node_with_older_metadata_keeps_its_rows_out_of_new_tables_and_table_epochs() -> Result<()> {
    let mut history = History::write("lone-old-metadata", &[])?;
    // The oldest `SSTables` are from before `LATER_SCHEMA`.
    damage_metadata(history.node(), 1)?;
    let (found, _) = history.start()?;
    let tables: BTreeSet<_> = found.iter().map(|(table, _)| *table).collect();
    ensure!(tables.contains("users") && !tables.contains("late"), "{tables:?}");
    history.cluster.wait_problem("(app.emptied, table id 3, table id 4)")?;

    let mut client = history.node().client()?;
    client.run("TRUNCATE app.emptied")?;
    assert_eq!(client.rows("SELECT k FROM app.emptied")?.count(), 0);
    history.restore()?;
    history.discard_kept("(table id 3, table id 4)")?;
    history.cluster.finish()
}

#[test]
fn a_damaged_wal_gives_no_new_column_the_values_of_another() -> Result<()> {
    let builder = Cluster::builder("lone-column").nodes(1).seeds(0);
    let mut cluster = builder.listed(log::DAMAGE).start()?;
    cluster.define_app(1, FIRST_SCHEMA)?;
    restart(&mut cluster)?;
    cluster.define(&["ALTER TABLE app.users ADD secret text"])?;
    let mut client = cluster.node(0).client()?;
    let secret = "s".repeat(2_000);
    for key in 0..100 {
        client.run(&format!("INSERT INTO app.users (k, secret) VALUES ({key}, '{secret}')"))?;
    }
    wait::until_ok("the flush of the metadata", LIMIT, || {
        // The restart has written the first one.
        ensure!(tables_of(&cluster.nodes()[0], "register")?.len() == 2);
        Ok(())
    })?;
    cluster.kill_all()?;
    // The oldest WAL begins with the `ALTER`.
    Harm::Sector.apply(&Kind::Log.files(&cluster.node(0).data_dir())?[0])?;

    cluster.bring_up(0)?;
    cluster.define(&["ALTER TABLE app.users ADD note text"])?;
    let mut client = cluster.node(0).client()?;
    let notes = client.rows("SELECT note FROM app.users")?.shown()?;
    ensure!(notes.iter().all(|note| note == "null"), "a new column has values");
    ensure!(client.rows("SELECT secret FROM app.users")?.shown()?.contains(&secret));
    cluster.finish()
}

#[test]
fn a_secured_node_admits_no_dropped_role_and_no_stranger() -> Result<()> {
    let builder = Cluster::builder("lone-secured").nodes(1).seeds(0).secured();
    let mut cluster = builder.listed(log::DAMAGE).listed(&["audit"]).start()?;
    let address = cluster.addresses()[0];
    cluster.define_app(1, FIRST_SCHEMA)?;
    cluster.define(&["CREATE USER ann WITH PASSWORD 'of ann'", "GRANT ALL ON app.users TO ann"])?;
    insert(&mut cluster.node(0).client()?, &["users"], 0)?;
    Client::log_in(address, "ann", "of ann")?;
    restart(&mut cluster)?;
    cluster.define(&["DROP ROLE ann"])?;
    restart(&mut cluster)?;

    for loses_all in [false, true] {
        let node = cluster.node(0);
        node.stop()?;
        if loses_all {
            // A start turns the WAL, which has the metadata too, into `SSTables`.
            node.start()?;
            node.wait_ready(LIMIT)?;
            node.stop()?;
            damage_metadata(node, 0)?;
        } else {
            Harm::Sector.apply(&tables_of(node, "register")?.pop().context("no register")?)?;
        }
        cluster.bring_up(0)?;
        let mut admin = cluster.node(0).client()?;
        assert_eq!(admin.rows("LIST ROLES")?.texts("role")?, ["admin"]);
        ensure!(Client::log_in(address, "ann", "of ann").is_err());
        ensure!(Client::connect(address).is_err() && admin::api(address, "status").is_err());
        assert_eq!(read(&mut admin)?.is_empty(), loses_all);
        expect_new_tables_empty(&mut admin)?;
    }
    cluster.finish()
}

impl History {
    /// Writes rows in three runs, so that the metadata and the rows are in several files.
    fn write(name: &str, alterations: &[&str]) -> Result<Self> {
        let mut cluster = Cluster::builder(name).nodes(1).seeds(0).listed(log::DAMAGE).start()?;
        cluster.define_app(1, FIRST_SCHEMA)?;
        let mut client = cluster.node(0).client()?;
        let truncated = insert(&mut client, &["emptied"], 0)?;
        let mut backed_up = insert(&mut client, &["users", "notes"], 0)?;
        restart(&mut cluster)?;

        cluster.define(&[LATER_SCHEMA, alterations].concat())?;
        let mut client = cluster.node(0).client()?;
        backed_up.extend(insert(&mut client, &TABLES, 100)?);
        if !alterations.is_empty() {
            client.run("UPDATE app.users SET v = 'users 0', w = 'hidden' WHERE k = 0")?;
        }
        client.run("INSERT INTO app.notes (k, v) VALUES (-1, 'notes -1') IF NOT EXISTS")?;
        backed_up.insert(("notes", "notes -1".to_owned()));
        let backups = place::scratch(name)?;
        cluster.command(0, &["backup", "--to", &url(&backups)])?;
        restart(&mut cluster)?;

        let mut current = insert(&mut cluster.node(0).client()?, &TABLES, 200)?;
        current.extend(backed_up.iter().cloned());
        cluster.kill_all()?;
        Ok(Self { cluster, backups, truncated, backed_up, current })
    }

    fn node(&mut self) -> &mut Node {
        self.cluster.node(0)
    }

    /// Returns the number of rows that were missing before the restore.
    fn survive_one_file(&mut self) -> Result<usize> {
        let (found, is_announced) = self.start()?;
        ensure!(found.is_disjoint(&self.truncated), "truncated rows have returned");
        let mut client = self.node().client()?;
        client.run("ALTER TABLE app.users ADD fresh text")?;
        let fresh = client.rows("SELECT fresh FROM app.users")?.shown()?;
        ensure!(fresh.iter().all(|value| value == "null"), "a new column has values: {fresh:?}");
        client.rows("SELECT w FROM app.users")?;
        if is_announced {
            self.restore()?;
        }
        Ok(self.current.difference(&found).count())
    }

    /// Starts the node and checks its rows. Returns them, and whether it has announced a loss.
    fn start(&mut self) -> Result<(Content, bool)> {
        let node = self.cluster.node(0);
        let logged = node.log()?.len();
        node.start()?;
        // The node restarts when it first reads the damage.
        let found = wait::until_ok("the node to serve its rows", LIMIT, || {
            let node = &self.cluster.nodes()[0];
            ensure!(admin::is_ready(node.address()), "it is not ready");
            self.cluster.command(0, &["repair", "--wait"])?;
            let found = read(&mut node.client()?)?;
            ensure!(!node.data_dir().join("rows/DAMAGED").exists(), "it is about to restart");
            ensure!(admin::is_ready(node.address()), "it is restarting");
            Ok(found)
        })?;
        self.expect_written(&found)?;
        let is_announced = self.node().log()?[logged..].contains(log::LOST_WRITES);
        let missing: Vec<_> = self.current.difference(&found).collect();
        ensure!(is_announced || missing.is_empty(), "a silent loss of {missing:?}");
        expect_new_tables_empty(&mut self.node().client()?)?;
        Ok((found, is_announced))
    }

    /// Restores the backup, as the announcement of a loss advises.
    fn restore(&mut self) -> Result<()> {
        self.cluster.command(0, &["restore", "--from", &url(&self.backups)])?;
        let mut client = self.node().client()?;
        let found = read(&mut client)?;
        self.expect_written(&found)?;
        let missing: Vec<_> = self.backed_up.difference(&found).collect();
        ensure!(missing.is_empty(), "the restore has not brought back {missing:?}");
        let viewed = wait::until_ok("the view", LIMIT, || client.rows("SELECT v FROM app.by_v"))?;
        let viewed: Content = viewed.texts("v")?.into_iter().map(|value| ("late", value)).collect();
        let base: Content = found.into_iter().filter(|(table, _)| *table == "late").collect();
        assert_eq!(viewed, base);
        Ok(())
    }

    /// Checks that a restart keeps the rows of these tables, and discards them as advised.
    fn discard_kept(&mut self, tables: &str) -> Result<()> {
        restart(&mut self.cluster)?;
        self.cluster.wait_problem(tables)?;
        ensure!(!self.node().log()?.contains("table: 3"), "kept rows were removed as dropped");
        let before = read(&mut self.node().client()?)?;
        let advice = Advice::find(&self.cluster.problems()?, "seed discard")?;
        advice.on(self.node().address()).follow()?;
        ensure!(!self.cluster.problems()?.contains("seed discard"));
        assert_eq!(read(&mut self.node().client()?)?, before);
        Ok(())
    }

    fn expect_written(&self, found: &Content) -> Result<()> {
        let mut foreign = found.difference(&self.current);
        let foreign = foreign.find(|row| !self.truncated.contains(*row));
        ensure!(foreign.is_none(), "{foreign:?} was never written to that table");
        Ok(())
    }
}

impl Harm {
    fn apply(self, file: &Path) -> Result<()> {
        let mut content = fs::read(file)?;
        match self {
            Self::Sector => content.iter_mut().take(4096).for_each(|byte| *byte = 0xFF),
            Self::Bit => content[0] ^= 1,
        }
        Ok(fs::write(file, content)?)
    }
}

/// Lists the damage for one of the [`SHARES`].
fn harms(node: &Node, families: &[&str]) -> Result<Vec<(PathBuf, Harm)>> {
    let mut harms = Vec::new();
    for family in families {
        for file in tables_of(node, family)? {
            harms.extend([(file.clone(), Harm::Sector), (file, Harm::Bit)]);
        }
    }
    if families.is_empty() {
        let mut shared = Vec::new();
        for family in SHARES.concat() {
            shared.extend(tables_of(node, family)?);
        }
        let data = node.data_dir();
        for entry in fs::read_dir(&data)?.chain(fs::read_dir(data.join("rows"))?) {
            let file = entry?.path();
            if file.is_file() && file.metadata()?.len() > 0 && !shared.contains(&file) {
                harms.push((file, Harm::Sector));
            }
        }
    }
    Ok(harms)
}

/// Returns the `SSTables` of a column family, oldest first.
fn tables_of(node: &Node, family: &str) -> Result<Vec<PathBuf>> {
    // This is the end of the property `rocksdb.column.family.name`, with its value.
    let property = format!("name{family}");
    let mut found = Vec::new();
    for file in Kind::Table.files(&node.data_dir())? {
        if String::from_utf8_lossy(&fs::read(&file)?).contains(&property) {
            found.push(file);
        }
    }
    Ok(found)
}

/// Damages both copies of the metadata, except in the `spared` oldest `SSTables` of each.
fn damage_metadata(node: &Node, spared: usize) -> Result<()> {
    let copies = [tables_of(node, "register")?, tables_of(node, "local")?];
    let mut files = copies.iter().flat_map(|files| files.iter().skip(spared));
    files.try_for_each(|file| Harm::Sector.apply(file))
}

fn restart(cluster: &mut Cluster) -> Result<()> {
    cluster.node(0).stop()?;
    cluster.bring_up(0)
}

fn url(backups: &TempDir) -> String {
    format!("file://{}", backups.path().display())
}

/// Writes five rows to each table in a logged batch, and returns them.
fn insert(client: &mut Client, tables: &[&'static str], first: i32) -> Result<Content> {
    let mut written = Content::new();
    for table in tables {
        let mut inserts = Vec::new();
        for key in first..first + 5 {
            let value = format!("{table} {key}");
            inserts.push(format!("INSERT INTO app.{table} (k, v) VALUES ({key}, '{value}');"));
            written.insert((*table, value));
        }
        client.run(&format!("BEGIN BATCH {} APPLY BATCH", inserts.concat()))?;
    }
    Ok(written)
}

/// Reads all tables that exist.
fn read(client: &mut Client) -> Result<Content> {
    let mut found = Content::new();
    for table in TABLES {
        let select = format!("SELECT v FROM app.{table}");
        if !client.refusal(&select).is_ok_and(|refusal| refusal.code == INVALID) {
            found.extend(client.rows(&select)?.shown()?.into_iter().map(|value| (table, value)));
        }
    }
    Ok(found)
}

/// Creates as many tables as the node has ever had, which would get all their ids.
fn expect_new_tables_empty(client: &mut Client) -> Result<()> {
    client.run(&simple_keyspace("fresh", 1))?;
    for table in TABLES {
        let columns = "(k int PRIMARY KEY, v text) WITH conflict = 'lww'";
        client.run(&format!("CREATE TABLE fresh.{table} {columns}"))?;
        let rows = client.rows(&format!("SELECT * FROM fresh.{table}"))?.shown()?;
        ensure!(rows.is_empty(), "a new table has the rows {rows:?}");
    }
    Ok(())
}
