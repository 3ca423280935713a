//! Backup and restore of live clusters. A restore contains every acknowledged row with all its
//! versions, and no deleted row.

mod archives;
mod batches;
mod model;
mod objects;
mod schema;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{settle, settle_true};
use harness::commands::command_on;
use harness::damage::Kind;
use harness::power::Mounted;
use harness::wait::Outcome;
use harness::{Client, Cluster, Consistency, Node, Writer, Writers, admin, place, wait};

/// Command timeout, sized for a heavily loaded machine.
const LIMIT: Duration = Duration::from_mins(3);

/// Rows per CQL partition of `app.many`, written in one batch, and the number of partitions.
const TOGETHER: usize = 100;
const PARTITIONS: usize = 300;

const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.carts (who text PRIMARY KEY, gone int, items set<text>, note text)",
    "ALTER TABLE app.carts DROP gone",
    "CREATE TABLE app.visits (page text, at int, seen int, tags map<text, int>, \
     PRIMARY KEY (page, at)) WITH conflict = 'lww' AND CLUSTERING ORDER BY (at DESC)",
    "CREATE TABLE app.log (k int PRIMARY KEY, v text)",
    "CREATE TABLE app.many (p int, c int, v text, PRIMARY KEY (p, c))",
];

/// Writes before the backup: siblings, collections, every kind of DELETE, and TTLs.
const WRITTEN: &[&str] = &[
    "INSERT INTO app.carts (who, items, note) VALUES ('alice', {'tea'}, 'first')",
    "INSERT INTO app.carts (who, items, note) VALUES ('alice', {'milk'}, 'second')",
    "INSERT INTO app.carts (who, note) VALUES ('bob', 'removed')",
    "DELETE FROM app.carts WHERE who = 'bob'",
    "INSERT INTO app.carts (who, note) VALUES ('carol', 'stays a day') USING TTL 86400",
    "INSERT INTO app.carts (who, note) VALUES ('dave', 'expires') USING TTL 1",
    "INSERT INTO app.visits (page, at, seen, tags) VALUES ('/', 1, 1, {'a': 1, 'b': 2})",
    "UPDATE app.visits SET tags['c'] = 3, tags['a'] = null WHERE page = '/' AND at = 1",
    "INSERT INTO app.visits (page, at, seen) VALUES ('/', 2, 2)",
    "INSERT INTO app.visits (page, at, seen) VALUES ('/', 3, 3)",
    "INSERT INTO app.visits (page, at, seen) VALUES ('/', 4, 4)",
    "DELETE FROM app.visits WHERE page = '/' AND at > 1 AND at < 4",
    "INSERT INTO app.visits (page, at, seen) VALUES ('/gone', 1, 1)",
    "DELETE FROM app.visits WHERE page = '/gone'",
];

/// Queries that show all versions of each row. The write time identifies a version.
const SHOWN: &[&str] = &[
    "SELECT who, items, note, writetime(note), sibling_count() FROM app.carts",
    "SELECT page, at, seen, writetime(seen), tags FROM app.visits",
];

type Cells = Vec<Vec<Option<Vec<u8>>>>;

/// Returns the results of these statements.
fn shown(node: &Node, statements: &[&str]) -> Result<Vec<Cells>> {
    let mut client = node.client()?;
    statements.iter().map(|statement| Ok(client.rows(statement)?.cells)).collect()
}

fn run(node: &Node, words: &[&str]) -> Result<Outcome> {
    let begun = wait::now();
    let outcome = wait::run(&mut command_on(node.address(), words)?, LIMIT)?;
    eprintln!("starling {} took {:?}\n{}", words[0], begun.elapsed(), outcome.stderr);
    Ok(outcome)
}

fn done(node: &Node, words: &[&str]) -> Result<String> {
    let Outcome { status, stdout, stderr } = run(node, words)?;
    ensure!(status.success(), "{words:?} ended with {status}: {stderr}");
    Ok(stdout)
}

/// Runs a command that must fail, and returns its stderr.
fn refusal(node: &Node, words: &[&str]) -> Result<String> {
    let Outcome { status, stderr, stdout } = run(node, words)?;
    ensure!(!status.success(), "{words:?} did not fail: {stdout}");
    Ok(stderr)
}

fn fill(client: &mut Client) -> Result<()> {
    // A restore sends these rows in several pieces, so it can be interrupted.
    let v = "x".repeat(200);
    for partition in 0..PARTITIONS {
        let insert =
            |row| format!("INSERT INTO app.many (p, c, v) VALUES ({partition}, {row}, '{v}');");
        let rows: String = (0..TOGETHER).map(insert).collect();
        client.run(&format!("BEGIN BATCH {rows} APPLY BATCH"))?;
    }
    Ok(())
}

/// Writes the rows 0, 1, … of `app.log` through the first node while `work` runs.
fn writing<T>(cluster: &Cluster, work: impl FnOnce(&Writers) -> Result<T>) -> Result<T> {
    let writers = Writers::new(1, Consistency::Quorum, cluster.addresses());
    let write = |writer: &mut Writer<'_>| {
        let row = writer.step;
        writer.run(&format!("INSERT INTO app.log (k, v) VALUES ({row}, 'row {row}')"))
    };
    writers.try_run_while(write, || work(&writers))
}

/// Starts a restore and kills it once it has saved some progress.
fn interrupt(node: &Node, folder: &str) -> Result<()> {
    let words = ["restore", folder];
    let mut restore =
        command_on(node.address(), &words)?.stderr(Stdio::null()).stdout(Stdio::null()).spawn()?;
    let note = format!("{folder}/restored-all.json");
    let noted = wait::until_true("a restore to have begun", LIMIT, || {
        ensure!(restore.try_wait()?.is_none(), "the restore exited before it could be killed");
        let text = fs::read_to_string(&note).unwrap_or_default();
        Ok(text.contains("\"from\":["))
    });
    restore.kill()?;
    restore.wait()?;
    noted
}

fn parts(folder: &str) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut entries = entries.collect::<Result<Vec<_>>>()?;
    entries.retain(|path| path.is_dir());
    Ok(entries)
}

/// Checks that a restore reports corrupt or missing parts before it sends anything.
fn check_refusals(node: &Node, folder: &str) -> Result<()> {
    let part = parts(folder)?.pop().context("a part")?;
    let away = format!("{folder}.away");
    fs::rename(&part, &away)?;
    let missing = refusal(node, &["restore", folder])?;
    ensure!(missing.starts_with("missing backup part of 127."), "{missing}");
    fs::rename(&away, &part)?;
    let tables = Kind::Table.files(&part)?;
    // The property `rocksdb.column.family.name` tells rows from the journal, which is not restored.
    let has_rows = |content: Vec<u8>| content.windows(8).any(|it| it == b"namerows");
    let tables = tables.iter().filter(|path| fs::read(path).is_ok_and(has_rows));
    let table = tables.max_by_key(|path| fs::metadata(path).map_or(0, |it| it.len()));
    let table = table.context("a table file")?;
    let (content, kept) = (fs::read(table)?, format!("{folder}.sst"));
    fs::rename(table, &kept)?;
    let mut spoilt = content.clone();
    spoilt[content.len() / 3] ^= 1;
    for (content, cause) in [(&spoilt, "damaged"), (&content[1..].to_vec(), "bytes instead of")] {
        fs::write(table, content)?;
        let refused = refusal(node, &["restore", folder])?;
        let is_named = refused.contains(part.to_str().context("the path is not UTF-8")?);
        ensure!(refused.contains(cause) && is_named, "{refused}");
    }
    fs::rename(&kept, table)?;
    let tables = node.client()?.rows("SELECT table_name FROM system_schema.tables")?;
    ensure!(
        !tables.texts("table_name")?.contains(&"carts".to_owned()),
        "a rejected restore created a table"
    );
    Ok(())
}

#[test]
fn five_nodes_under_load_are_restored_into_three_with_every_version_and_no_deleted_row()
-> Result<()> {
    let (_home, folder) = place::scratch_path("monday")?;
    let source = Cluster::builder("backup").nodes(5).start()?;
    source.define(DEFINITIONS)?;
    let mut client = source.nodes()[1].client()?;
    WRITTEN.iter().try_for_each(|statement| client.run(statement))?;
    fill(&mut client)?;
    settle_true("the short TTL to expire", || {
        Ok(client.rows("SELECT who FROM app.carts WHERE who = 'dave'")?.count() == 0)
    })?;
    let before = shown(&source.nodes()[0], SHOWN)?;
    let promised = writing(&source, |writers| {
        writers.wait_acknowledged(100)?;
        let promised = writers.acknowledged();
        done(&source.nodes()[2], &["backup", &folder])?;
        Ok(promised)
    })?;
    ensure!(promised > 0 && parts(&folder)?.len() == 5, "{promised} rows, {:?}", parts(&folder)?);
    let again = refusal(&source.nodes()[0], &["backup", &folder])?;
    ensure!(again.contains("already exists: name a new folder"), "{again}");
    source.finish()?;

    let target = Cluster::builder("restored").nodes(3).set("cluster.partitions=64").start()?;
    let node = &target.nodes()[1];
    check_refusals(node, &folder)?;
    interrupt(node, &folder)?;
    let resumed = run(node, &["restore", &folder])?;
    ensure!(resumed.status.success(), "{}", resumed.stderr);
    ensure!(resumed.stderr.contains("resuming after"), "{}", resumed.stderr);
    for node in target.nodes() {
        ensure!(shown(node, SHOWN)? == before, "{:?}\n{before:?}", shown(node, SHOWN)?);
    }
    let mut client = node.client()?;
    for row in 0..promised {
        let found = client.rows(&format!("SELECT v FROM app.log WHERE k = {row}"))?;
        ensure!(found.texts("v")? == [format!("row {row}")], "row {row} is {found:?}");
    }
    for partition in [0, 1, PARTITIONS - 1] {
        let found = client.rows(&format!("SELECT v FROM app.many WHERE p = {partition}"))?;
        ensure!(found.count() == TOGETHER, "{} rows", found.count());
    }
    // Restore a single table next to the original, which has changed since.
    client.run("DELETE FROM app.carts WHERE who = 'alice'")?;
    done(node, &["restore", &folder, "--table", "app.carts", "--into", "app.carts_monday"])?;
    let monday = SHOWN[0].replace("app.carts", "app.carts_monday");
    ensure!(shown(node, &[&monday])? == before[..1], "the restored table differs");
    done(node, &["restore", &folder, "--table", "app.carts", "--merge"])?;
    let alice = client.rows("SELECT note FROM app.carts WHERE who = 'alice'")?;
    ensure!(alice.count() == 0, "a deleted row is back: {alice:?}");
    target.finish()
}

#[test]
fn a_backup_is_resumed_where_a_node_has_made_no_copy() -> Result<()> {
    let (_home, folder) = place::scratch_path("resumed")?;
    let late = &format!("{folder}-late");
    let cluster = Cluster::builder("resumed-backup").nodes(3).with_test_clock().start()?;
    let one_copy = DEFINITIONS[0].replace(": 3", ": 1");
    cluster.define(&[&one_copy, DEFINITIONS[4]])?;
    let (node, mut client) = (&cluster.nodes()[0], cluster.nodes()[0].client()?);
    (0..100)
        .try_for_each(|k| client.run(&format!("INSERT INTO app.log (k, v) VALUES ({k}, '')")))?;
    done(node, &["backup", late, "--this-node"])?;
    done(node, &["backup", &folder])?;
    // Simulate one node that finished, one that crashed while copying, and one that never began.
    let made = parts(&folder)?;
    let finished = fs::read(made[0].join("MANIFEST"))?;
    fs::remove_file(made[1].join("MANIFEST"))?;
    fs::rename(&made[1], made[1].with_extension("partial"))?;
    fs::remove_dir_all(&made[2])?;
    let resumed = run(node, &["backup", &folder, "--resume"])?;
    ensure!(resumed.status.success(), "{}", resumed.stderr);
    ensure!(resumed.stderr.matches("kept its part").count() == 1, "{}", resumed.stderr);
    ensure!(parts(&folder)?.len() == 3, "{:?}", parts(&folder)?);
    ensure!(fs::read(made[0].join("MANIFEST"))? == finished, "a finished part was made again");
    assert_eq!(count_of(&done(node, &["restore", &folder, "--dry-run"])?, "app.log")?, 100);
    fs::remove_file(made[0].join("metadata"))?;
    let damaged = refusal(node, &["backup", &folder, "--resume"])?;
    ensure!(damaged.contains("metadata is missing"), "{damaged}");
    cluster.advance_clocks(Duration::from_hours(5 * 24 + 1))?;
    let apart = refusal(node, &["backup", late, "--resume"])?;
    ensure!(apart.contains("half of gc.age apart"), "{apart}");
    cluster.finish()
}

/// Rows return to the stores that stamped them, which must not reuse the dots of those rows.
#[test]
fn a_table_restored_into_its_own_cluster_keeps_all_writes() -> Result<()> {
    let (_home, folder) = place::scratch_path("own")?;
    let cluster = Cluster::builder("own-backup").nodes(3).set("cluster.partitions=16").start()?;
    cluster.define(&DEFINITIONS[..2])?;
    let node = &cluster.nodes()[0];
    let write = |table: &str, round: usize| -> Result<()> {
        for (at, node) in cluster.nodes().iter().enumerate() {
            let mut client = node.client()?;
            for row in 0..5 {
                client.run(&format!(
                    "INSERT INTO app.{table} (who, note) VALUES ('{row}', '{round}/{at}')"
                ))?;
            }
        }
        Ok(())
    };
    write("carts", 0)?;
    done(node, &["backup", &folder])?;
    write("carts", 1)?;
    done(node, &["restore", &folder, "--table", "app.carts", "--into", "app.copy"])?;
    write("copy", 2)?;
    let notes = |table: &str, row: usize| -> Result<Vec<String>> {
        let select = format!("SELECT note FROM app.{table} WHERE who = '{row}'");
        node.client()?.rows(&select)?.sorted()
    };
    for row in 0..5 {
        ensure!(notes("carts", row)? == ["0/0", "0/1", "0/2", "1/0", "1/1", "1/2"], "{row}");
        ensure!(notes("copy", row)? == ["0/0", "0/1", "0/2", "2/0", "2/1", "2/2"], "{row}");
    }
    // The restored rows are merged with the rows written since.
    node.client()?.run("TRUNCATE app.carts")?;
    write("carts", 3)?;
    done(node, &["restore", &folder, "--merge"])?;
    for row in 0..5 {
        ensure!(notes("carts", row)? == ["0/0", "0/1", "0/2", "3/0", "3/1", "3/2"], "{row}");
    }
    cluster.finish()
}

#[test]
fn tables_are_restored_with_their_types_into_any_keyspace() -> Result<()> {
    const COPIES: &str = "WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
    let (_home, folder) = place::scratch_path("typed")?;
    let cluster = Cluster::builder("typed-backup").nodes(1).seeds(0).start()?;
    cluster.define(&[
        &format!("CREATE KEYSPACE app {COPIES}"),
        &format!("CREATE KEYSPACE ready {COPIES}"),
        &format!("CREATE KEYSPACE other {COPIES}"),
        "CREATE TYPE other.address (street int)",
        "CREATE TYPE app.point (x int)",
        "CREATE TYPE app.address (street text, at frozen<point>)",
        "CREATE TYPE app.unused (n int)",
        "CREATE TABLE app.t (k int PRIMARY KEY, homes list<frozen<address>>)",
        "INSERT INTO app.t (k, homes) VALUES (1, [{street: 'Elm', at: {x: 2}}])",
    ])?;
    let (node, mut client) = (&cluster.nodes()[0], cluster.nodes()[0].client()?);
    done(node, &["backup", &folder])?;
    client.run("ALTER TYPE app.point ADD y int")?;
    for (words, table, types, point) in [
        (["--keyspace", "app", "--into", "new"], "new.t", "address point unused", "{x: 2}"),
        (["--table", "app.t", "--into", "ready"], "ready.t", "address point", "{x: 2}"),
        (
            ["--table", "app.t", "--into", "app.u"],
            "app.u",
            "address point unused",
            "{x: 2, y: null}",
        ),
    ] {
        // On the second restore, the table already exists.
        (0..2).try_for_each(|_| {
            done(node, &[&["restore", &folder, "--merge"], &words[..]].concat()).map(drop)
        })?;
        let (keyspace, _) = table.split_once('.').context("a keyspace")?;
        let select =
            format!("SELECT type_name FROM system_schema.types WHERE keyspace_name = '{keyspace}'");
        assert_eq!(client.rows(&select)?.shown()?.join(" "), types);
        let homes = format!("SELECT homes FROM {table}");
        assert_eq!(client.rows(&homes)?.shown()?, [format!("[{{street: 'Elm', at: {point}}}]")]);
        client.run(&format!("ALTER TYPE {keyspace}.address ADD zip int"))?;
        assert_eq!(
            client.rows(&homes)?.shown()?,
            [format!("[{{street: 'Elm', at: {point}, zip: null}}]")]
        );
    }
    let refused = refusal(node, &["restore", &folder, "--keyspace", "app", "--into", "other"])?;
    ensure!(refused.contains("type other.address has other fields"), "{refused}");
    let made = "SELECT type_name FROM system_schema.types WHERE keyspace_name = 'other'";
    assert_eq!(client.rows(made)?.shown()?, ["address"], "nothing was made");
    client.run("DROP TYPE other.address")?;
    client.run("CREATE TYPE other.point (y int, x int)")?;
    let refused = refusal(node, &["restore", &folder, "--keyspace", "app", "--into", "other"])?;
    ensure!(
        refused.contains("type other.point has other fields"),
        "x would be read as y: {refused}"
    );
    let refused = refusal(node, &["restore", &folder, "--dry-run", "--table", "app.nope"])?;
    ensure!(refused.contains("no such table"), "{refused}");
    cluster.finish()
}

/// Size of the disk that is filled.
const DISK_BYTES: u64 = 64 << 20;

/// Writes a file until the disk is full.
fn fill_disk(path: &Path) -> Result<()> {
    let (mut file, zeros) = (File::create(path)?, [0; 4096]);
    while file.write_all(&zeros).is_ok() {}
    Ok(())
}

#[test]
fn a_backup_on_a_full_disk_names_the_location_and_does_not_look_complete() -> Result<()> {
    let (_home, folder) = place::scratch_path("full")?;
    let builder = Cluster::builder("backup-full").nodes(3).set("cluster.nodes_min=3");
    let builder = builder.set("store.reserve_bytes=8MiB").set("store.memtable_bytes=4MiB");
    let mut cluster = builder.listed(&["rocksdb", "the disk is full"]).build()?;
    let data = cluster.node(2).data_dir();
    let mounted = match Mounted::tmpfs(&data, DISK_BYTES) {
        Ok(mounted) => mounted,
        Err(error) => {
            eprintln!("left out: {error:#}");
            return cluster.finish();
        }
    };
    cluster.bring_up_all()?;
    cluster.define(DEFINITIONS)?;
    let mut client = cluster.nodes()[0].client()?;
    WRITTEN.iter().try_for_each(|statement| client.run(statement))?;
    let ballast = data.join("ballast");
    fill_disk(&ballast)?;
    let (first, full) = (&cluster.nodes()[0], &cluster.nodes()[2]);
    let refused = refusal(first, &["backup", &folder])?;
    let is_named = refused.contains(&full.address().to_string());
    ensure!(is_named && parts(&folder)?.len() == 2, "{refused}: {:?}", parts(&folder)?);
    let missing = refusal(first, &["restore", &folder, "--dry-run"])?;
    ensure!(missing.starts_with("missing backup part of 127."), "{missing}");
    // A backup consists of hard links on the node's own disk, which has no space left.
    let own = data.join("own");
    let own_name = own.to_str().context("the path is not UTF-8")?;
    let refused = refusal(full, &["backup", own_name, "--this-node"])?;
    ensure!(refused.contains("the disk is full") && !own.exists(), "{refused}");
    fs::remove_file(&ballast)?;
    done(full, &["backup", own_name, "--this-node"])?;
    done(full, &["restore", own_name, "--accept-missing", "--dry-run"])?;
    cluster.node(2).stop()?;
    drop(mounted);
    cluster.finish()
}

/// Extracts a table's row count from the output of `starling restore --dry-run`.
fn count_of(shown: &str, table: &str) -> Result<usize> {
    let line = shown.lines().find(|line| line.contains(table)).context("no such table")?;
    Ok(line.rsplit('|').next().context("a count")?.trim().parse()?)
}

#[test]
fn a_backup_during_joins_has_every_row_or_does_not_look_complete() -> Result<()> {
    let home = place::scratch("backup-folders")?;
    let builder = Cluster::builder("backup-joins").nodes(5);
    let mut cluster = builder.set("moves.settle=1s").start_first(3)?;
    cluster.define(DEFINITIONS)?;
    (3..5).try_for_each(|node| cluster.node(node).start())?;
    let node = &cluster.nodes()[0];
    let (mut whole, mut refused) = (0, 0);
    writing(&cluster, |writers| {
        for number in 0.. {
            let promised = writers.acknowledged();
            let folder = home.path().join(number.to_string());
            let name = folder.to_str().context("the path is not UTF-8")?;
            let taken = run(node, &["backup", name])?;
            let read = run(node, &["restore", name, "--dry-run"])?;
            // A backup is still complete if ring partitions moved only just after it was taken.
            if read.status.success() {
                let found = count_of(&read.stdout, "app.log")?;
                ensure!(found >= promised, "{name} has {found} of {promised} rows");
            }
            if taken.status.success() {
                ensure!(read.status.success(), "the backup is unusable: {}", read.stderr);
                whole += 1;
            } else {
                ensure!(taken.stderr.contains("partitions moved"), "{}", taken.stderr);
                refused += 1;
            }
            if admin::settled_members(&admin::api(node.address(), "status")?, 5).is_ok() {
                break;
            }
        }
        Ok(())
    })?;
    eprintln!("{whole} backups while nodes joined, and {refused} refused");
    ensure!(whole > 0, "no backup succeeded while nodes joined");
    cluster.finish()
}

#[test]
fn a_restore_brings_back_purged_rows_and_keeps_newer_data() -> Result<()> {
    const TABLES: [&str; 2] = ["keeps", "latest"];
    let (_home, folder) = place::scratch_path("older")?;
    let builder = Cluster::builder("restore-purged").nodes(3).set("gc.age=10s").with_test_clock();
    let cluster = builder.set("repair.interval=1s").start()?;
    cluster.define(&[
        DEFINITIONS[0],
        "CREATE TABLE app.keeps (k int PRIMARY KEY, v text)",
        "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
    ])?;
    let node = &cluster.nodes()[0];
    let mut client = node.client()?;
    let mut each = |statements: &[&str]| -> Result<()> {
        for table in TABLES {
            for statement in statements {
                client.run(&statement.replace("TABLE", &format!("app.{table}")))?;
            }
        }
        Ok(())
    };
    each(&[
        "INSERT INTO TABLE (k, v) VALUES (1, 'old')",
        "INSERT INTO TABLE (k, v) VALUES (2, 'old')",
        "INSERT INTO TABLE (k, v) VALUES (3, 'old')",
    ])?;
    done(node, &["backup", &folder])?;
    cluster.advance_clocks(Duration::from_secs(6))?;
    // Tombstones of this table epoch may be purged by now, so a restore could silently revive rows.
    let lives_on = refusal(node, &["restore", &folder])?;
    ensure!(lives_on.contains("TRUNCATE it first"), "{lives_on}");
    each(&["TRUNCATE TABLE"])?;
    done(node, &["restore", &folder])?;
    each(&[
        "DELETE FROM TABLE WHERE k = 1",
        "DELETE FROM TABLE WHERE k = 2",
        "INSERT INTO TABLE (k, v) VALUES (2, 'new')",
        "DELETE FROM TABLE WHERE k = 3",
    ])?;
    cluster.wait_equal()?;
    cluster.skip_gc_ages(Duration::from_secs(10))?;
    settle("removed rows to be purged", || {
        for node in cluster.nodes() {
            let purged = admin::counter(node.address(), "starling_purged_rows_total")?;
            ensure!(purged >= 4, "{purged} rows of 4 at {}", node.address());
        }
        Ok(())
    })?;
    each(&["INSERT INTO TABLE (k, v) VALUES (3, 'new')"])?;
    done(node, &["restore", &folder, "--merge"])?;
    for (table, third) in TABLES.into_iter().zip([&["new", "old"][..], &["new"]]) {
        for (key, expected) in [(1, &["old"][..]), (2, &["new"]), (3, third)] {
            let select = format!("SELECT v FROM app.{table} WHERE k = {key}");
            let found = node.client()?.rows(&select)?.sorted()?;
            ensure!(found == expected, "row {key} of {table} is {found:?}");
        }
    }
    cluster.finish()
}
