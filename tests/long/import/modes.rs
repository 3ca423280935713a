//! Imports from Starling: between conflict modes, and beside an application's writes.

use anyhow::Result;
use harness::{Cluster, threads};

use super::{Importer, MODES, ensure_same, ensure_says, load};

#[test]
fn siblings_are_kept_only_by_a_siblings_table() -> Result<()> {
    let cluster = Cluster::builder("import-siblings").nodes(1).start()?;
    let table = "CREATE TABLE app.t (k int, c int, v text, s text STATIC, PRIMARY KEY (k, c)) \
                 WITH conflict = 'siblings'";
    let older = "INSERT INTO app.t (k, c, v, s) VALUES (1, 1, 'older', 'older')";
    let newer = "INSERT INTO app.t (k, c, v, s) VALUES (1, 1, 'newer', 'newer') USING TTL 90000";
    cluster.define_app(1, &[table, older, older, newer])?;
    let importer = Importer::new(cluster.addresses()[0])?;
    let (mut client, mut other) = (cluster.nodes()[0].client()?, cluster.nodes()[0].client()?);
    for _ in 0..2 {
        importer.succeed("--table app.t --into app.u")?;
        for columns in ["*", "DISTINCT k, s"] {
            let [from, into] = ["t", "u"].map(|it| format!("SELECT {columns} FROM app.{it}"));
            assert_eq!(ensure_same((&mut client, &from), (&mut other, &into))?, 3);
        }
    }
    for mode in ["merge", "lww"] {
        let options = format!("--table app.t --into app.{mode} --conflict {mode}");
        ensure_says(&importer.succeed(&options)?, "1 row had siblings")?;
        let plan = importer.exit_with(0, &format!("{options} --dry-run"))?.stdout;
        ensure_says(&plan, "only the newest sibling of a row is copied")?;
        let dropped = [" (static columns): k = 1", ": k = 1 AND c = 1"].map(|key| {
            format!("app.{mode}{key}: 3 siblings in the source, of which the target keeps one")
        });
        assert_eq!(importer.differences(&options)?, dropped);
        ensure_says(&importer.exit_with(1, &format!("{options} --mirror"))?.stdout, &dropped[1])?;
        let select = format!("SELECT v, s, (ttl(v) + 100) / 1000 FROM app.{mode}");
        assert_eq!(client.rows(&select)?.shown()?, ["newer | newer | 90"]);
    }
    client.run("UPDATE app.merge SET v = 'newer' WHERE k = 1 AND c = 1")?;
    let differences = importer.differences("--table app.lww --into app.merge")?;
    assert_eq!(differences, ["app.merge: k = 1 AND c = 1: the TTL of v differs"]);
    cluster.finish()
}

/// The writes of the application to the rows 0, 1, … They come after those of the rows themselves.
const WRITES: [&str; 10] = [
    "UPDATE @ SET v = 'new'",
    "UPDATE @ SET v = null",
    "DELETE FROM @",
    "UPDATE @ SET l = l + [2]",
    "UPDATE @ SET l = [3]",
    "UPDATE @ SET s = s + {3}",
    "UPDATE @ SET s = s - {1}",
    "UPDATE @ SET s = {3}",
    "UPDATE @ SET m[1] = 9",
    "DELETE l, m FROM @",
];

#[test]
fn newer_writes_and_deletes_win_in_an_lww_table() -> Result<()> {
    let cluster = Cluster::builder("import-dual").nodes(1).start()?;
    // `stale` is what an import reads just before the application's writes, and `fresh` after them.
    let tables = ["stale", "fresh", "early", "late"].map(|name| {
        format!(
            "CREATE TABLE app.{name} (k int PRIMARY KEY, v text, l list<int>, s set<int>, \
             m map<int, int>) WITH conflict = 'lww'"
        )
    });
    cluster.define_app(1, &tables.each_ref().map(String::as_str))?;
    let (mut client, mut other) = (cluster.nodes()[0].client()?, cluster.nodes()[0].client()?);
    // Ties between equal timestamps are decided at random, so each write is tried on several rows.
    for (k, write) in WRITES.iter().cycle().take(WRITES.len() * 8).enumerate() {
        for table in ["stale", "fresh"] {
            client.run(&format!(
                "INSERT INTO app.{table} (k, v, l, s, m) VALUES ({k}, 'old', [1, 4], {{1, 2}}, \
                 {{1: 1, 2: 2}}) USING TIMESTAMP 1000000"
            ))?;
        }
        for table in ["fresh", "early", "late"] {
            let write = write.replace('@', &format!("app.{table} USING TIMESTAMP 2000000"));
            client.run(&format!("{write} WHERE k = {k}"))?;
        }
    }
    let importer = Importer::new(cluster.addresses()[0])?;
    for (from, into) in [("stale", "early"), ("fresh", "late"), ("fresh", "early")] {
        importer.succeed(&format!("--table app.{from} --into app.{into}"))?;
        importer.succeed(&format!("--table app.fresh --into app.{into} --verify"))?;
        let copy = format!("SELECT * FROM app.{into}");
        ensure_same((&mut client, "SELECT * FROM app.fresh"), (&mut other, &copy))?;
    }
    cluster.finish()
}

#[test]
fn a_map_with_many_ttls_fits_a_merge_table() -> Result<()> {
    let cluster = Cluster::builder("import-map").nodes(1).start()?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, m map<int, text>) WITH conflict = 'lww'";
    cluster.define_app(1, &[table])?;
    let put = |n| format!("UPDATE app.t USING TTL 9{n:03}00 SET m[{n}] = '{n:380}' WHERE k = 1");
    load(&mut cluster.nodes()[0].client()?, "UNLOGGED", 1_000, put)?;
    let importer = Importer::new(cluster.addresses()[0])?;
    importer.succeed("--table app.t --into app.u --conflict merge")?;
    importer.succeed("--table app.t --into app.u --verify")?;
    cluster.finish()
}

#[test]
fn a_row_without_a_known_ttl_expires_only_on_request() -> Result<()> {
    let cluster = Cluster::builder("import-ttl").nodes(1).with_test_clock().start()?;
    let table =
        "CREATE TABLE app.t (k int PRIMARY KEY) WITH conflict = 'lww' AND default_time_to_live = 5";
    cluster.define_app(1, &[table, "INSERT INTO app.t (k) VALUES (1) USING TTL 0"])?;
    let (importer, mut client) =
        (Importer::new(cluster.addresses()[0])?, cluster.nodes()[0].client()?);
    for mode in MODES {
        for (more, rows) in [("", 1), ("--guess-ttl", 0)] {
            let into = format!("app.{mode}{rows}");
            importer.succeed(&format!("--table app.t --into {into} --conflict {mode} {more}"))?;
            cluster.advance_clocks(std::time::Duration::from_secs(7))?;
            assert_eq!(client.rows(&format!("SELECT k FROM {into}"))?.cells.len(), rows, "{into}");
        }
    }
    cluster.finish()
}

#[test]
fn the_ttl_of_a_value_ends_an_existing_row_only_on_request() -> Result<()> {
    // The options of the imports that follow the TTL, and the rows that outlive it.
    const CASES: [(&str, &[&str], &[&str]); 4] = [
        ("again", &[""], &["1 | null"]),
        ("mirrored", &["--mirror"], &["1 | null"]),
        ("guessed", &["", "--guess-ttl"], &[]),
        ("kept", &["--guess-ttl", "--keep-rows"], &["1 | null", "2 | null"]),
    ];
    let cluster = Cluster::builder("import-markers").nodes(1).with_test_clock().start()?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww'";
    cluster.define_app(1, &[table, "INSERT INTO app.t (k) VALUES (1)"])?;
    let importer = Importer::new(cluster.addresses()[0])?;
    let mut client = cluster.nodes()[0].client()?;
    let cases = || MODES.into_iter().flat_map(|mode| CASES.map(|case| (mode, case)));
    for (mode, (name, ..)) in cases() {
        importer.succeed(&format!("--table app.t --into app.{mode}_{name} --conflict {mode}"))?;
    }
    client.run("UPDATE app.t USING TTL 900 SET v = 1 WHERE k IN (1, 2)")?;
    let dry_run = |options: &str| {
        let command = format!("--table app.t --dry-run --into {options}");
        importer.exit_with(0, &command).map(|ran| ran.stdout)
    };
    ensure_says(&dry_run("app.fresh")?, "rows:\n  a new row expires with its values")?;
    ensure_says(&dry_run("app.fresh --guess-ttl")?, "even a permanent row expires")?;
    ensure_says(&dry_run("app.fresh --keep-rows")?, "Depending on the rows:\n  none")?;
    ensure_says(&dry_run("app.merge_again")?, "app.merge_again: the import undoes the writes")?;
    ensure_says(&dry_run("app.lww_again")?, "app.lww_again: the import overwrites older values")?;
    ensure_says(&importer.succeed("--table app.t --into app.fresh")?, "with --keep-rows")?;
    // Each import begins with a pause, so they run at once.
    threads::each(cases(), |(mode, (name, imports, _))| {
        let table = format!("{mode}_{name}");
        let options = format!("--table app.t --into app.{table} --state-file {table}");
        for more in imports {
            let said = importer.succeed(&format!("{options} {more}"))?;
            ensure_says(&said, "2 rows had values with a TTL")?;
        }
        importer.succeed(&format!("{options} --verify")).map(drop)
    })?;
    cluster.advance_clocks(std::time::Duration::from_secs(1_000))?;
    for (mode, (name, _, rows)) in cases() {
        let select = format!("SELECT k, v FROM app.{mode}_{name}");
        assert_eq!(client.rows(&select)?.shown()?, rows, "{select}");
    }
    assert_eq!(client.rows("SELECT k FROM app.fresh")?.cells.len(), 0);
    cluster.finish()
}
