//! The undo of a filtered `UPDATE` or `DELETE` that was typed at a prompt.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, bail, ensure};
use harness::prompt::{ask, confirm, leave, output, person, prompt_of, question, undo_command};
use harness::terminal::CTRL_C;
use harness::{Cluster, Terminal, place};

use super::{COLUMNS, MODES, Place, create, ensure_same, tunneled};

/// The directory of the undo files, below the home directory.
const DIRECTORY: &str = ".local/share/starling/history.undo";

fn prompt(place: &Place) -> Result<Terminal> {
    person(&place.host, place.directory.path())
}

fn undo_files(place: &Place) -> Result<Vec<PathBuf>> {
    fs::read_dir(place.path(DIRECTORY))?.map(|entry| Ok(entry?.path())).collect()
}

/// Fills a table of [`create`] with the rows 0 to `rows - 1` of one CQL partition.
fn fill(place: &Place, table: &str, rows: usize) -> Result<()> {
    let lines = (0..rows).map(|c| format!("1,{c},name {c},1,v\n"));
    place.write("rows.csv", &lines.collect::<Vec<_>>().concat())?;
    place.run(&format!("COPY app.{table} {COLUMNS} FROM 'rows.csv'")).map(drop)
}

#[test]
fn each_kind_of_change_is_undone_with_its_expiries_in_each_mode() -> Result<()> {
    let place = Place::single("undo-kinds", &["CREATE TYPE app.pair (x int, y text)"])?;
    let mut shell = prompt(&place)?;
    for mode in MODES {
        let table = format!("app.\"T_{mode}\"");
        let names = "k, c, a, b, tags, l, m, p";
        let values = "'a', 1, {1, 2}, [1, 2, 1], {'x': 1, 'y': 2}, {x: 1, y: 'y'}";
        place.run(&format!(
            "CREATE TABLE {table} (k int, c int, a text, b int, tags set<int>, l list<int>,
                 m map<text, int>, p pair, s int STATIC, PRIMARY KEY (k, c))
                 WITH conflict = '{mode}' AND default_time_to_live = 7000;
             INSERT INTO {table} ({names}) VALUES (1, 1, {values}), (1, 2, {values}) USING TTL 0;
             INSERT INTO {table} ({names}) VALUES (2, 1, {values}), (2, 2, {values});
             UPDATE {table} USING TTL 3000 SET a = 'early', tags = {{7}}
                 WHERE k IN (1, 2) AND c = 2;
             INSERT INTO {table} (k, c) VALUES (3, 1);
             UPDATE {table} USING TTL 0 SET a = 'alone' WHERE k = 3 AND c = 2;
             UPDATE {table} USING TTL 9000 SET s = 5 WHERE k IN (1, 4);"
        ))?;
        let expiries = ["", "a", "b", "tags", "l", "m", "p", "s"].map(|of| format!("expiry({of})"));
        let select = format!("SELECT {names}, s, {} FROM {table}", expiries.join(", "));
        let before = place.rows(&select)?;
        for change in [
            "DELETE FROM T",
            "DELETE a, tags[1], m['x'], p.y FROM T",
            "UPDATE T SET a = 'new', tags += {9, 3}, l -= [1], m += {'b': 1}, p.x = 8",
            "UPDATE T SET tags -= {1, 2}, l = [], m -= {'y'}, p = {y: 'z'}",
            "UPDATE T SET a = CAST(b AS text), p = null, m['z'] = 3, tags = {5, 4}",
            "UPDATE T USING TTL 0 SET a = 'kept'",
            "UPDATE T USING TTL 600 SET b = b, tags += {9}",
        ] {
            let statement =
                format!("{change} ALLOW FILTERING;").replace(" T ", &format!(" {table} "));
            let undo = undo_command(&confirm(&mut shell, &statement)?)?;
            assert_ne!(place.rows(&select)?, before, "{statement}");
            let said = confirm(&mut shell, &undo)?;
            ensure!(said.contains("restored 6 rows in"), "{statement}: {said}");
            assert_eq!(place.rows(&select)?, before, "{statement}");
            ensure!(undo_files(&place)?.is_empty(), "{statement}");
        }
    }
    leave(shell)?;
    place.finish()
}

#[test]
fn later_edits_and_deletions_stay() -> Result<()> {
    let tables = MODES.map(|mode| create(mode, mode));
    let place = Place::new("undo-later", &tables.each_ref().map(String::as_str))?;
    let mut shell = prompt(&place)?;
    for mode in MODES {
        let rows = || place.rows(&format!("SELECT c, name, v FROM app.{mode}"));
        fill(&place, mode, 5)?;
        let update = format!("UPDATE app.{mode} SET name = 'wrong' ALLOW FILTERING;");
        let undo = undo_command(&confirm(&mut shell, &update)?)?;
        place.run(&format!(
            "UPDATE app.{mode} SET v = 'later' WHERE k = 1 AND c = 1;
             UPDATE app.{mode} SET name = 'later' WHERE k = 1 AND c = 2;
             DELETE FROM app.{mode} WHERE k = 1 AND c = 3;
             UPDATE app.{mode} USING TTL 900 SET name = 'wrong', n = 1, v = 'v'
                 WHERE k = 1 AND c = 4;"
        ))?;
        let said = place.fail(&undo)?;
        let counts = ["restored 3 rows", "skipped 1 row that changed again", "left out 1 row"];
        ensure!(counts.iter().all(|count| said.contains(count)), "{mode}: {said}");
        ensure!(said.contains("the row (1, 2) has changed again"), "{mode}: {said}");
        let wanted = ["0 | name 0 | v", "1 | name 1 | later", "2 | later | v", "4 | name 4 | v"];
        assert_eq!(rows()?, wanted, "{mode}");
        let file = fs::read_to_string(undo.split('\'').nth(1).unwrap_or_default())?;
        let is_left = |line: &str| line.contains("\"pending\":1") && line.contains("name 2");
        ensure!(file.lines().any(is_left), "{file}");

        let delete = format!("DELETE FROM app.{mode} ALLOW FILTERING;");
        let undo = undo_command(&confirm(&mut shell, &delete)?)?;
        place.run(&format!("INSERT INTO app.{mode} (k, c, name) VALUES (1, 0, 'again')"))?;
        ensure!(place.fail(&undo)?.contains("restored 3 rows"), "{mode}");
        // A second run does not return a row that was deleted after the first.
        place.run(&format!("DELETE FROM app.{mode} WHERE k = 1 AND c = 1"))?;
        ensure!(place.fail(&undo)?.contains("restored 0 rows"), "{mode}");
        assert_eq!(rows()?, ["0 | again | null", "2 | later | v", "4 | name 4 | v"], "{mode}");
        place.run(&format!("TRUNCATE app.{mode}"))?;
        ensure!(place.fail(&undo)?.contains("was truncated"), "{mode}");
    }
    leave(shell)?;
    place.finish()
}

#[test]
fn a_later_edit_of_a_computed_value_stays() -> Result<()> {
    let place = Place::single("undo-computed", &[])?;
    let mut client = place.cluster.nodes()[0].client()?;
    let mut shell = prompt(&place)?;
    for mode in MODES {
        let table = format!("app.{mode}");
        place.run(&format!(
            "CREATE TABLE {table} (k int PRIMARY KEY, seen timestamp, id uuid, m map<int, uuid>)
                 WITH conflict = '{mode}'"
        ))?;
        // In a siblings table, each row gets two equal versions.
        for k in [1, 1, 2, 2] {
            client.run(&format!("INSERT INTO {table} (k) VALUES ({k})"))?;
        }
        let update = |assignments| format!("UPDATE {table} SET {assignments} ALLOW FILTERING;");
        let said = confirm(&mut shell, &update("seen = current_timestamp(), id = uuid()"))?;
        let ids = place.rows(&format!("SELECT id FROM {table}"))?;
        ensure!(said.contains("updated 2 rows") && ids[0] != ids[1], "{mode}: {ids:?}: {said}");
        client.run(&format!("UPDATE {table} SET seen = 5 WHERE k = 2 IF EXISTS"))?;
        let said = place.fail(&undo_command(&said)?)?;
        ensure!(said.contains("restored 1 row") && said.contains("skipped 1 row"), "{said}");
        let seen = format!("SELECT k, to_unix_timestamp(seen) FROM {table}");
        assert_eq!(place.rows(&seen)?, ["1 | null", "2 | 5"], "{mode}");

        // The shell does not learn the value of an element, so only a prompt can accept the risk.
        let undo = undo_command(&confirm(&mut shell, &update("m[1] = uuid()"))?)?;
        ensure!(place.fail(&undo)?.contains("enter the command at a prompt"), "{mode}");
        let said = confirm(&mut shell, &undo)?;
        ensure!(said.contains("would overwrite") && said.contains("restored 2 rows"), "{said}");
        assert_eq!(place.rows(&format!("SELECT m FROM {table}"))?, ["null", "null"], "{mode}");
    }
    leave(shell)?;
    place.finish()
}

#[test]
fn a_script_can_undo_functions_and_arithmetic_of_constants() -> Result<()> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, b blob, n int, d double)";
    let place = Place::single("undo-functions", &[table])?;
    place.run("INSERT INTO app.t (k) VALUES (1)")?;
    let mut shell = prompt(&place)?;
    let update = |assignments| format!("UPDATE app.t SET {assignments} ALLOW FILTERING;");
    let said = confirm(&mut shell, &update("b = text_as_blob('x'), n = 60 * 60"))?;
    let select = "SELECT blob_as_text(b), n FROM app.t";
    assert_eq!(place.rows(select)?, ["x | 3600"]);
    place.run(&undo_command(&said)?)?;
    assert_eq!(place.rows(select)?, ["null | null"]);

    confirm(&mut shell, &update("d = 1 / 2 + 0.5"))?;
    assert_eq!(place.rows("SELECT k FROM app.t WHERE d = 1 ALLOW FILTERING")?, ["1"]);
    leave(shell)?;
    place.finish()
}

#[test]
fn a_value_above_the_limit_of_a_batch_is_written_to_a_row_of_nulls() -> Result<()> {
    let table = "CREATE TABLE app.t (k int, c int, doc text, s text STATIC, PRIMARY KEY (k, c))";
    let place = Place::single("undo-large", &[table])?;
    let mut client = place.cluster.nodes()[0].client()?;
    let large = "x".repeat(5 << 20);
    client.run(&format!("INSERT INTO app.t (k, c, s) VALUES (1, 1, '{large}')"))?;
    let filled = "SELECT count(doc) FROM app.t";
    place.run("UPDATE app.t SET doc = s ALLOW FILTERING")?;
    assert_eq!(place.rows(filled)?, ["1"]);

    let mut shell = prompt(&place)?;
    let undo = undo_command(&confirm(&mut shell, "DELETE doc FROM app.t ALLOW FILTERING;")?)?;
    assert_eq!(place.rows(filled)?, ["0"]);
    let said = confirm(&mut shell, &undo)?;
    ensure!(said.contains("restored 1 row"), "{said}");
    ensure!(client.rows("SELECT doc FROM app.t")?.texts("doc")? == [large.as_str()]);
    leave(shell)?;
    place.finish()
}

#[test]
fn a_delete_at_a_prompt_reports_partitions_with_only_static_values() -> Result<()> {
    let table = "CREATE TABLE app.t (k int, c int, v int, s int STATIC, PRIMARY KEY (k, c))";
    let place = Place::single("undo-only-statics", &[table])?;
    place.run("INSERT INTO app.t (k, s) VALUES (1, 1)")?;
    let mut shell = prompt(&place)?;
    for (s, rest) in [(1, "but the static columns keep their values"), (2, "so nothing")] {
        let said = ask(&mut shell, &format!("DELETE FROM app.t WHERE s = {s} ALLOW FILTERING;"))?;
        ensure!(said.contains(&format!("0 rows match, {rest}")), "{said}");
    }
    leave(shell)?;
    place.finish()
}

#[test]
fn the_first_value_of_an_emptied_row_stays_if_it_arrives_during_the_undo() -> Result<()> {
    let (place, tunnel) = tunneled("undo-first-value")?;
    let mut client = place.cluster.nodes()[0].client()?;
    let mut shell = prompt(&place)?;
    for mode in MODES {
        client.run(&format!("INSERT INTO app.{mode} (k, c, name) VALUES (1, 1, 'saved')"))?;
        let delete = format!("DELETE name FROM app.{mode} ALLOW FILTERING;");
        let undo = undo_command(&confirm(&mut shell, &delete)?)?;
        let mut child = tunnel.hold_at("saved", || place.begin(&undo, &place.path("said")))?;
        client.run(&format!("UPDATE app.{mode} SET name = 'x' WHERE k = 1 AND c = 1 IF EXISTS"))?;
        tunnel.release();
        let status = child.wait()?;
        let said = place.read("said")?;
        ensure!(!status.success() && said.contains("skipped 1 row"), "{mode}: {said}");
        assert_eq!(place.rows(&format!("SELECT name FROM app.{mode}"))?, ["x"], "{mode}");
    }
    leave(shell)?;
    place.finish()
}

#[test]
fn values_expire_when_they_would_have_without_the_statement() -> Result<()> {
    let cluster = Cluster::builder("undo-expiry").nodes(1).with_test_clock().start()?;
    let place = Place::of(cluster, "undo-expiry", &[])?;
    let mut shell = prompt(&place)?;
    let mut undos = Vec::new();
    for mode in MODES {
        place.run(&format!(
            "USE app;
             CREATE TABLE {mode} (k int PRIMARY KEY, a int, tags set<int>) WITH conflict = '{mode}';
             INSERT INTO {mode} (k, a) VALUES (1, 1), (3, 3), (4, 4) USING TTL 3000;
             INSERT INTO {mode} (k, a, tags) VALUES (2, 2, {{1}}), (5, 5, {{1}});
             UPDATE {mode} USING TTL 2000 SET tags += {{2}} WHERE k = 5;"
        ))?;
        for change in [
            format!("UPDATE app.{mode} USING TTL 60 SET a = 0 WHERE k IN (1, 2)"),
            format!("UPDATE app.{mode} SET a = 0 WHERE k IN (3, 4)"),
            format!("DELETE FROM app.{mode} WHERE k = 5"),
        ] {
            undos.push(undo_command(&confirm(&mut shell, &format!("{change} ALLOW FILTERING;"))?)?);
        }
        // The application gives one row a longer life, and one a shorter one.
        place.run(&format!(
            "UPDATE app.{mode} USING TTL 9000 SET a = a WHERE k = 3 ALLOW FILTERING;
             UPDATE app.{mode} USING TTL 1000 SET a = a WHERE k = 4 ALLOW FILTERING;"
        ))?;
    }
    place.cluster.advance_clocks(Duration::from_secs(100))?;
    assert_eq!(place.rows("SELECT k, a FROM app.lww")?, ["2 | null", "3 | 0", "4 | 0"]);
    for undo in undos {
        place.run(&undo)?;
    }
    let steps: [(u64, &[&str]); 4] = [
        (0, &["1 | 1", "2 | 2", "3 | 3", "4 | 4", "5 | 5"]),
        (1_000, &["1 | 1", "2 | 2", "3 | 3", "5 | 5"]),
        (2_000, &["2 | 2", "3 | 3", "5 | 5"]),
        (6_000, &["2 | 2", "5 | 5"]),
    ];
    for (step_s, wanted) in steps {
        place.cluster.advance_clocks(Duration::from_secs(step_s))?;
        for mode in MODES {
            assert_eq!(place.rows(&format!("SELECT k, a FROM app.{mode}"))?, wanted, "{mode}");
            let tags = if step_s < 2_000 { "{1, 2}" } else { "{1}" };
            // In a siblings table, all elements of a value expire together.
            if mode != "siblings" {
                assert_eq!(
                    place.rows(&format!("SELECT tags FROM app.{mode} WHERE k = 5"))?,
                    [tags]
                );
            }
        }
    }
    leave(shell)?;
    place.finish()
}

#[test]
fn a_deleted_row_returns_with_all_its_siblings() -> Result<()> {
    let place = Place::single("undo-siblings", &[&create("t", "siblings")])?;
    let mut client = place.cluster.nodes()[0].client()?;
    for (name, ttl_s) in [("first", 0), ("second", 900), ("third", 0)] {
        client.run(&format!(
            "BEGIN BATCH INSERT INTO app.t (k, c, name) VALUES (1, 1, '{name}') USING TTL {ttl_s};
             UPDATE app.t USING TTL 500 AND CONTEXT null SET n = 1 WHERE k = 1 AND c = 1;
             APPLY BATCH"
        ))?;
    }
    let select = "SELECT name, n, expiry(), expiry(n) FROM app.t";
    let before = place.rows(select)?;
    assert_eq!(before.len(), 3);
    let mut shell = prompt(&place)?;
    let undo = undo_command(&confirm(&mut shell, "DELETE FROM app.t ALLOW FILTERING;")?)?;
    place.run(&undo)?;
    assert_eq!(place.rows(select)?, before);
    assert_eq!(place.rows("SELECT name FROM app.t LIMIT 1")?, ["third"]);
    ensure!(place.fail(&undo)?.contains("deletes an undo file after its undo"));
    leave(shell)?;
    place.finish()
}

#[test]
fn after_ctrl_c_only_the_written_rows_return() -> Result<()> {
    let (place, tunnel) = tunneled("undo-interrupted")?;
    let direct = place.cluster.addresses()[0].to_string();
    fill(&place, "merge", 2_000)?;
    let mut before = place.content("merge")?;
    let mut shell = prompt(&place)?;
    question(&mut shell, "DELETE FROM app.merge ALLOW FILTERING;")?;
    tunnel.hold_at("name 1000", || shell.type_in("y\r"))?;

    let [file] = &undo_files(&place)?[..] else { bail!("expected one undo file") };
    assert_eq!(fs::metadata(file)?.permissions().mode() & 0o777, 0o600);
    let mut second = person(&direct, place.directory.path())?;
    let said = ask(&mut second, &format!("UNDO '{}'", file.display()))?;
    ensure!(said.contains("another shell is writing"), "{said}");
    leave(second)?;

    shell.type_in(CTRL_C)?;
    let undo = undo_command(&shell.expect("interrupted; a statement")?)?;
    tunnel.release();
    output(&mut shell)?;
    // This row is in the file, but its DELETE was not sent.
    place.run("DELETE FROM app.merge WHERE k = 1 AND c = 1999")?;
    before.retain(|line, _| !line.contains("name 1999"));
    ensure!(place.content("merge")?.len() < before.len());

    // The undo can be interrupted too.
    question(&mut shell, &undo)?;
    tunnel.hold_at("name 500", || shell.type_in("y\r"))?;
    shell.type_in(CTRL_C)?;
    ensure!(shell.expect("interrupted; a statement")?.contains("stopped: restored"));
    tunnel.release();
    output(&mut shell)?;
    place.run(&undo)?;
    ensure_same(&place.content("merge")?, &before)?;
    leave(shell)?;
    place.finish()
}

#[test]
fn no_row_is_written_unsaved_unless_the_user_agrees() -> Result<()> {
    let place = Place::single("undo-unsaved", &[&create("t", "lww")])?;
    let lines = (0..2_000).map(|k| format!("{k},1,name,1,v\n"));
    place.write("rows.csv", &lines.collect::<Vec<_>>().concat())?;
    place.run(&format!("COPY app.t {COLUMNS} FROM 'rows.csv'"))?;
    let before = place.content("t")?;
    let update = "UPDATE app.t SET name = 'wrong' ALLOW FILTERING;";

    // The limit on the size of a file acts like a disk that fills after about half of the rows.
    let mut limited = Command::new("bash");
    limited.args(["-c", "trap '' XFSZ; ulimit -f 100; exec \"$0\" shell \"$1\""]);
    limited.arg(place::binary()?).arg(&place.host).env("HOME", place.directory.path());
    let mut shell = prompt_of(&limited)?;
    let said = confirm(&mut shell, update)?;
    ensure!(said.contains("cannot be saved in") && said.contains("shell --execute"), "{said}");
    ensure!(place.content("t")? != before, "{said}");
    place.run(&undo_command(&said)?)?;
    ensure_same(&place.content("t")?, &before)?;
    leave(shell)?;
    place.run("UPDATE app.t SET n = 2 ALLOW FILTERING")?;

    // No directory can be created below a regular file.
    for (history, reason) in [("/dev/null", "no history file"), ("rows.csv/h", "Not a directory")] {
        let mut command = Command::new(place::binary()?);
        command.args(["shell", &place.host, "--history"]).arg(place.path(history));
        let mut shell = prompt_of(&command)?;
        let update = "UPDATE app.t SET n = 3 WHERE k = 1 ALLOW FILTERING;";
        let asked = question(&mut shell, update)?;
        ensure!(asked.contains(reason) && asked.contains("without an undo?"), "{asked}");
        shell.type_in("\r")?;
        ensure!(output(&mut shell)?.contains("nothing was changed"));
        let said = confirm(&mut shell, update)?;
        ensure!(said.contains("updated 1 row") && undo_command(&said).is_err(), "{said}");
        leave(shell)?;
    }

    // The next shell deletes a file that is over a day old.
    let mut shell = prompt(&place)?;
    let update = "UPDATE app.t SET n = 4 WHERE k = 1 ALLOW FILTERING;";
    confirm(&mut shell, update)?;
    let old = undo_files(&place)?;
    confirm(&mut shell, update)?;
    leave(shell)?;
    File::open(&old[0])?.set_modified(UNIX_EPOCH)?;
    leave(prompt(&place)?)?;
    let left = undo_files(&place)?;
    ensure!(left.len() == 1 && left != old, "{left:?}");
    place.finish()
}
