//! Imports from Starling: between conflict modes, and beside an application's writes.

use std::time::Duration;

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
        importer.succeed("--table app.t --into app.u --yes")?;
        for columns in ["*", "DISTINCT k, s"] {
            let [from, into] = ["t", "u"].map(|it| format!("SELECT {columns} FROM app.{it}"));
            assert_eq!(ensure_same((&mut client, &from), (&mut other, &into))?, 3);
        }
    }
    for mode in ["merge", "lww"] {
        let options = format!("--table app.t --into app.{mode} --conflict {mode}");
        let refusal = "k = 1 AND c = 1: not imported: its 3 siblings differ";
        ensure_says(&importer.exit_with(1, &options)?.stderr, refusal)?;
        ensure_says(&importer.exit_with(1, &format!("{options} --mirror"))?.stdout, refusal)?;
        assert_eq!(client.rows(&format!("SELECT * FROM app.{mode}"))?.cells.len(), 0);
        let plan = importer.exit_with(0, &format!("{options} --dry-run"))?.stdout;
        ensure_says(&plan, "rows whose siblings differ need --siblings newest")?;
        let newest = format!("{options} --siblings newest");
        ensure_says(&importer.succeed(&newest)?, "1 row had siblings")?;
        importer.succeed(&format!("{newest} --verify"))?;
        let dropped = [" (static columns): k = 1", ": k = 1 AND c = 1"].map(|key| {
            format!("app.{mode}{key}: 3 siblings in the source, of which the target keeps one")
        });
        assert_eq!(importer.differences(&options)?, dropped);
        let select = format!("SELECT v, s, (ttl(v) + 100) / 1000 FROM app.{mode}");
        assert_eq!(client.rows(&select)?.shown()?, ["newer | newer | 90"]);
    }
    client.run("UPDATE app.merge SET v = 'newer' WHERE k = 1 AND c = 1")?;
    let differences = importer.differences("--table app.lww --into app.merge")?;
    assert_eq!(differences, ["app.merge: k = 1 AND c = 1: the TTL of v differs"]);

    // Equal siblings are one row, which lives as long as the last of them.
    for statement in ["TRUNCATE app.t", older, &format!("{older} USING TTL 90000")] {
        client.run(statement)?;
    }
    for step in ["", "--verify"] {
        importer.succeed(&format!("--table app.t --into app.equal --conflict merge {step}"))?;
    }
    assert_eq!(client.rows("SELECT v, ttl(v) FROM app.equal")?.shown()?, ["older | null"]);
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
fn a_row_lives_as_long_as_in_the_source() -> Result<()> {
    // The options of the second import, and the rows that are left after 1 000 and 3 000 seconds.
    const CASES: [(&str, &str, [&str; 2]); 4] = [
        ("again", "", ["1 3 4 6", "1 4"]),
        ("mirrored", "--mirror", ["1 3 4 6", "1 4"]),
        ("guessed", "--guess-ttl", ["1 3 4 6", "1 4"]),
        ("kept", "--keep-rows", ["1 2 3 4 5 6"; 2]),
    ];
    let cluster = Cluster::builder("import-markers").nodes(1).with_test_clock().start()?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww' \
                 AND default_time_to_live = 900";
    cluster.define_app(1, &[table])?;
    let importer = Importer::new(cluster.addresses()[0])?;
    let mut client = cluster.nodes()[0].client()?;
    // The node's clock then differs from the command's.
    cluster.advance_clocks(Duration::from_secs(1_000))?;
    for (k, ttl) in [(1, 0), (3, 2_000), (4, 0), (5, 900), (6, 900)] {
        client.run(&format!("INSERT INTO app.t (k) VALUES ({k}) USING TTL {ttl}"))?;
    }
    let cases = || MODES.into_iter().flat_map(|mode| CASES.map(|case| (mode, case)));
    for (mode, (name, ..)) in cases() {
        importer.succeed(&format!("--table app.t --into app.{mode}_{name} --conflict {mode}"))?;
    }
    client.run("UPDATE app.t SET v = 1 WHERE k IN (1, 2, 3)")?;
    client.run("INSERT INTO app.t (k) VALUES (6) USING TTL 2000")?;
    let renewed = "app.lww_again: k = 6: the expiry of the row differs".to_owned();
    assert!(importer.differences("--table app.t --into app.lww_again")?.contains(&renewed));
    let dry_run = |options: &str| {
        let command = format!("--table app.t --dry-run --into {options}");
        importer.exit_with(0, &command).map(|ran| ran.stdout)
    };
    ensure_says(&dry_run("app.fresh")?, "Depending on the rows:\n  none")?;
    ensure_says(&dry_run("app.merge_again")?, "app.merge_again: the import undoes the writes")?;
    ensure_says(&dry_run("app.lww_again")?, "app.lww_again: the import overwrites older values")?;
    // Each import begins with a pause, so they run at once.
    threads::each(cases(), |(mode, (name, more, _))| {
        let table = format!("{mode}_{name}");
        let options = format!("--table app.t --into app.{table} --state-file {table} {more}");
        importer.succeed(&format!("{options} --yes"))?;
        importer.succeed(&format!("{options} --verify")).map(drop)
    })?;
    for (step, seconds) in [1_000, 2_000].into_iter().enumerate() {
        cluster.advance_clocks(Duration::from_secs(seconds))?;
        for (mode, (name, _, keys)) in cases() {
            let select = format!("SELECT k FROM app.{mode}_{name}");
            assert_eq!(client.rows(&select)?.sorted()?.join(" "), keys[step], "{select}");
        }
    }
    cluster.finish()
}
