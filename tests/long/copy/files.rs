//! Files from other programs and for them: dialects, lists of files and spreadsheets.

use std::fs::File;

use anyhow::{Result, ensure};
use harness::python::{CQLSH, Python};

use super::Place;
use super::cqlsh::cqlsh;

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH conflict = 'lww'";
const ALL: &str = "SELECT k, v FROM app.t";

#[test]
fn a_dialect_is_detected_or_asked_for_and_the_error_file_keeps_it() -> Result<()> {
    let place = Place::single("copy-dialects", &[TABLE])?;
    place.write("python.csv", "1,\\\\server\\share\r\n2,\"D:\\a, b\\\"\r\nx,\"\"\"a\\\\\"\r\n")?;
    let said = place.fail("COPY app.t FROM 'python.csv'")?;
    ensure!(said.contains("WITH HEADER = true AND DIALECT = 'rfc4180' retries them"), "{said}");
    place.write("fixed.csv", &place.read("import_app_t.err")?.replace("\nx,", "\n3,"))?;
    place.run("COPY app.t FROM 'fixed.csv' WITH HEADER = true AND DIALECT = 'rfc4180'")?;
    let paths = ["1 | \\\\server\\share", "2 | D:\\a, b\\", "3 | \"a\\\\"];
    ensure!(place.rows(ALL)? == paths, "{:?}", place.rows(ALL)?);

    place.write("open.csv", "4,a\r\n5,a\\\\b\r\n")?;
    let said = place.fail("COPY app.t FROM 'open.csv'")?;
    ensure!(said.contains("line 2 are ambiguous") && said.contains("'rfc4180'"), "{said}");
    ensure!(place.rows(ALL)? == paths, "a refused file must not be imported in part");

    place.write("piped.csv", "1,C:\\a\\\n2,\\\\b\n3,c\n\\.\n")?;
    let mut piped = place.shell("COPY app.t FROM STDIN")?;
    ensure!(piped.stdin(File::open(place.path("piped.csv"))?).status()?.success());
    ensure!(place.rows(ALL)? == ["1 | C:\\a\\", "2 | \\\\b", "3 | c"], "{:?}", place.rows(ALL)?);
    place.finish()
}

#[test]
fn the_text_formats_of_sql_databases_need_their_dialect() -> Result<()> {
    let place = Place::single("copy-sql", &[TABLE])?;
    for (dialect, file) in [
        ("'postgresql'", "1\t\"a\"\\nb\\\\\n2\t\\N\n"),
        ("'mysql'", "1\t\"a\"\\\nb\\\\\n2\t\\N\n"),
        ("'mysql'", "1,\"\\\"a\\\"\\\nb\\\\\"\n2,\\N\n"),
    ] {
        place.write("t.txt", file)?;
        let said = place.fail("TRUNCATE app.t; COPY app.t FROM 't.txt'")?;
        ensure!(said.contains("ambiguous") && said.contains(dialect), "{said}");
        ensure!(place.rows(ALL)?.is_empty(), "a refused file must not be imported in part");
        place.run(&format!("COPY app.t FROM 't.txt' WITH DIALECT = {dialect}"))?;
        place.run("COPY app.t TO 't.csv' WITH DIALECT = 'rfc4180'")?;
        ensure!(place.read("t.csv")? == "1,\"\"\"a\"\"\nb\\\"\n2,\n", "{file:?}");
    }
    // The error file alone does not show that these quotes are data.
    place.write("t.txt", "1\ta\nx\t\"b\"\n")?;
    let said = place.fail("COPY app.t FROM 't.txt' WITH DIALECT = 'mysql'")?;
    ensure!(said.contains("AND QUOTE = '' retries them"), "{said}");
    place.finish()
}

#[test]
fn what_cqlsh_exports_arrives_unchanged() -> Result<()> {
    let user_type = "CREATE TYPE app.place (town text, zip int)";
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, l list<text>, p frozen<place>, v text) \
                 WITH conflict = 'lww'";
    let place = Place::single("copy-from-cqlsh", &[user_type, table])?;
    place.cluster.nodes()[0].client()?.run(
        "INSERT INTO app.t (k, l, p, v) VALUES \
         (1, ['x\\n', 'it''s\n'], {zip: 7}, 'a\nb\\c\t\"d\", é\u{1b}\u{a0}')",
    )?;
    let before = place.rows("SELECT JSON * FROM app.t")?;
    cqlsh(&place, &Python::with(CQLSH)?, "COPY app.t TO 'theirs.csv'")?;
    let said = place.fail("TRUNCATE app.t; COPY app.t FROM 'theirs.csv'")?;
    ensure!(said.contains("DIALECT = 'cqlsh'"), "{said}");
    place.run("COPY app.t FROM 'theirs.csv' WITH DIALECT = 'cqlsh'")?;
    let after = place.rows("SELECT JSON * FROM app.t")?;
    ensure!(after == before, "{before:?}\n{after:?}");
    place.finish()
}

#[test]
fn a_list_of_files_is_imported_in_order_and_can_be_resumed() -> Result<()> {
    let place = Place::single("copy-lists", &[TABLE])?;
    place.write("part1.csv", "k,v\n1,first\n2.0,first\nx,bad\n")?;
    place.write("part2.csv", "k,colour\n1,second\n")?;
    place.write("UP.JSONL", "{\"k\": 3, \"v\": \"third\"}\n")?;
    let copy = "COPY app.t FROM 'part*.csv, UP.JSONL' WITH HEADER = true";
    ensure!(place.fail(copy)?.contains("'colour', which is not a column"));
    ensure!(place.fail(copy)?.contains("RESUME = true to continue it"));
    // A finished file is not imported again, and later writes by other clients still win.
    place.write("part2.csv", "v,k\nsecond,1\nsecond,4\n")?;
    place.cluster.nodes()[0].client()?.run("INSERT INTO app.t (k, v) VALUES (4, 'mine')")?;
    let said = place.fail(&format!("{copy} AND RESUME = true"))?;
    ensure!(said.contains("1 row failed: see import_app_t.err.N"), "{said}");
    ensure!(place.read("import_app_t.err.1")?.contains("x,bad"));
    ensure!(!said.contains("importing part1.csv"), "{said}");
    place.write("part1.csv", "k,v\n9,changed\n")?;
    let rows = place.rows(ALL)?;
    ensure!(rows == ["1 | second", "2 | first", "3 | third", "4 | mine"], "{rows:?}");
    ensure!(place.run(copy)?.contains("from 3 files"));
    ensure!(place.fail("COPY app.t FROM 'none*.csv'")?.contains("none*.csv: no file matches"));
    ensure!(place.run("COPY app.t FROM 'part1.csv'")?.contains("1 row in"));
    place.finish()
}

#[test]
fn formulas_stay_text_except_in_the_exact_dialect() -> Result<()> {
    let place = Place::single("copy-spreadsheet", &[TABLE])?;
    let mut client = place.cluster.nodes()[0].client()?;
    client.run("INSERT INTO app.t (k, v) VALUES (-1, 'say \"hi\"')")?;
    client.run("INSERT INTO app.t (k, v) VALUES (1, '=1+1')")?;
    client.run("INSERT INTO app.t (k, v) VALUES (2, '@SUM(1)')")?;
    let said = place.run("COPY app.t TO 'plain.csv'")?;
    ensure!(!said.contains("warning"), "{said}");
    ensure!(place.read("plain.csv")? == "1,\"\\=1+1\"\n2,\"\\@SUM(1)\"\n-1,\"say \\\"hi\\\"\"\n");
    let rows = place.rows(ALL)?;
    place.run("TRUNCATE app.t; COPY app.t FROM 'plain.csv'")?;
    ensure!(place.rows(ALL)? == rows, "{:?}", place.rows(ALL)?);
    client.run("TRUNCATE app.t")?;
    cqlsh(&place, &Python::with(CQLSH)?, "COPY app.t FROM 'plain.csv'")?;
    ensure!(place.rows(ALL)? == rows, "{:?}", place.rows(ALL)?);
    place.run("COPY app.t TO 'exact.csv' WITH DIALECT = 'rfc4180'")?;
    ensure!(place.read("exact.csv")? == "1,=1+1\n2,@SUM(1)\n-1,\"say \"\"hi\"\"\"\n");
    let said = place.run("COPY app.t TO 'sheet.csv' WITH DIALECT = 'spreadsheet'")?;
    let sheet = place.read("sheet.csv")?;
    ensure!(sheet == "\u{feff}1,'=1+1\r\n2,'@SUM(1)\r\n-1,\"say \"\"hi\"\"\"\r\n", "{sheet:?}");
    ensure!(!said.contains("warning"), "{said}");
    place.finish()
}

#[test]
fn files_may_have_the_longest_names() -> Result<()> {
    let place = Place::single("copy-long-names", &[TABLE])?;
    let [first, second, errors] = ["1.csv", "2.csv", "e.err"].map(|end| format!("{end:n>255}"));
    place.run(&format!("INSERT INTO app.t (k, v) VALUES (1, 'a'); COPY app.t TO '{first}'"))?;
    ensure!(place.directory.path().read_dir()?.count() == 1, "a temporary file is left");
    place.write(&second, "2,b\nx,c\n")?;
    // The second import must not take the error file of the first for data.
    for _ in 0..2 {
        let copy = format!("TRUNCATE app.t; COPY app.t FROM 'n*' WITH ERRFILE = '{errors}'");
        let said = place.fail(&copy)?;
        ensure!(said.lines().filter(|it| it.starts_with("importing")).count() == 2, "{said}");
        ensure!(place.rows(ALL)? == ["1 | a", "2 | b"], "{said}");
    }
    ensure!(place.directory.path().read_dir()?.count() == 4, "each import has one error file");
    place.finish()
}
