//! An import neither erases nor doubles what a table already has.

use anyhow::{Result, ensure};

use super::Place;

const MODES: [&str; 3] = ["siblings", "merge", "lww"];
const PAIRS: &str = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH conflict = 'siblings'";
const ALL: &str = "SELECT k, v FROM app.t";

/// Returns the command that an import has printed for its error file.
fn printed_retry(said: &str) -> &str {
    let advice = said.split_once("; COPY ").map_or("", |(_, rest)| rest);
    advice.split_once(" retries them").map_or("", |(command, _)| command)
}

#[test]
fn a_json_line_keeps_the_columns_that_it_lacks_and_clears_its_nulls() -> Result<()> {
    let tables = MODES.map(|mode| {
        format!(
            "CREATE TABLE app.{mode} (k int, c int, r int STATIC, s int STATIC, v int, w int, \
             PRIMARY KEY (k, c)) WITH conflict = '{mode}'"
        )
    });
    let place = Place::single("copy-unset", &tables.each_ref().map(String::as_str))?;
    place.write("old.csv", "1,1,1,1,1,1\n2,1,1,1,1,1\n3,1,1,1,1,1\n4,1,1,1,1,1\n")?;
    let lines = [
        r#"{"k": 1, "c": 1, "v": 2}"#,
        r#"{"k": 2, "c": 1, "s": 2, "w": null}"#,
        r#"{"k": 3, "c": 1, "s": null}"#,
        r#"{"k": 4, "c": 1, "r": null, "s": null}"#,
    ];
    place.write("new.jsonl", &lines.join("\n"))?;
    let wanted = [
        "1 | 1 | 1 | 2 | 1",
        "2 | 1 | 2 | 1 | null",
        "3 | 1 | null | 1 | 1",
        "4 | null | null | 1 | 1",
    ];
    for mode in MODES {
        place.run(&format!("COPY app.{mode} (k, c, r, s, v, w) FROM 'old.csv'"))?;
        let copy = format!("COPY app.{mode} FROM 'new.jsonl'");
        if mode == "siblings" {
            ensure!(place.fail(&copy)?.contains("4 rows failed"));
            place.run(&format!("{copy} WITH REPLACE = true"))?;
        }
        place.run(&copy)?;
        assert_eq!(place.rows(&format!("SELECT k, r, s, v, w FROM app.{mode}"))?, wanted, "{mode}");
    }
    place.finish()
}

#[test]
fn a_corrected_line_of_a_siblings_table_needs_a_choice() -> Result<()> {
    let place = Place::single("copy-corrected", &[PAIRS])?;
    // The files are one import into an empty table, even if it is resumed.
    place.write("a.csv", "k,v\n1,a\n2,a\n")?;
    place.write("b.csv", "k,colour\n2,b\n")?;
    let copy = "COPY app.t FROM 'a.csv, b.csv' WITH HEADER = true";
    place.fail(copy)?;
    place.write("b.csv", "k,v\n2,b\n")?;
    place.run(&format!("{copy} AND RESUME = true; {copy}"))?;
    assert_eq!(place.rows(ALL)?, ["1 | a", "2 | a", "2 | b"]);

    for (value, option, wanted) in
        [("x", "REPLACE", &["1 | x"][..]), ("y", "SIBLINGS", &["1 | x", "1 | y"])]
    {
        place.write("c.csv", &format!("1,{value}\n3,new\n"))?;
        let said = place.fail("COPY app.t FROM 'c.csv'")?;
        ensure!(said.contains("1 row failed") && said.contains(option), "{said}");
        let retry = format!("COPY {}", printed_retry(&said));
        place.fail(&retry)?;
        place.run(&format!("{retry} AND {option} = true"))?;
        assert_eq!(place.rows(&format!("{ALL} WHERE k = 1"))?, wanted);
    }
    place.finish()
}

#[test]
fn adjacent_objects_with_different_columns_each_change_their_row() -> Result<()> {
    let table =
        "CREATE TABLE app.t (k int PRIMARY KEY, a int, b int, c int) WITH conflict = 'siblings'";
    let place = Place::single("copy-parts", &[table])?;
    place.write("old.csv", "1,0,0,0\n")?;
    place.write("new.jsonl", "{\"k\": 1, \"a\": 1}\n{\"k\": 1, \"b\": 2}\n")?;
    place.run("COPY app.t FROM 'old.csv'; COPY app.t FROM 'new.jsonl' WITH REPLACE = true")?;
    assert_eq!(place.rows("SELECT a, b, c FROM app.t")?, ["1 | 2 | 0"]);
    place.finish()
}

#[test]
fn a_resumed_import_does_not_pass_a_line_that_differs_from_its_neighbor() -> Result<()> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH conflict = 'merge'";
    let place = Place::single("copy-neighbor", &[table])?;
    place.write("a.csv", "k,v\n1,new\nx,x\n1,old\n2,a\n")?;
    let copy = "COPY app.t FROM 'a.csv' WITH MAXREQUESTS = 1";
    for command in [copy.to_owned(), format!("{copy} AND RESUME = true")] {
        let said = place.fail(&command)?;
        ensure!(said.contains("line 4 has the key of the row before it"), "{said}");
    }
    place.fail(&format!("{copy} AND VERSIONS = 'newest'"))?;
    assert_eq!(place.rows(ALL)?, ["1 | new", "2 | a"]);
    place.finish()
}

#[test]
fn counters_are_added_to_a_table_with_rows_only_on_request() -> Result<()> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v counter)";
    let place = Place::single("copy-counters-twice", &[table])?;
    place.write("a.csv", "1,10\nx,5\n")?;
    place.write("b.csv", "1,1\n")?;
    let said = place.fail("COPY app.t FROM 'a.csv, b.csv'")?;
    let errors = place.read("import_app_t.err.1")?;
    place.write("import_app_t.err.1", &errors.replace("\nx,", "\n2,"))?;
    place.run(&format!("COPY {}", printed_retry(&said)))?;
    let said = place.fail("COPY app.t FROM 'b.csv'")?;
    ensure!(said.contains("WITH ADD = true"), "{said}");
    assert_eq!(place.rows(ALL)?, ["1 | 11", "2 | 5"]);
    place.run("COPY app.t FROM 'b.csv' WITH ADD = true")?;
    assert_eq!(place.rows(ALL)?, ["1 | 12", "2 | 5"]);
    place.finish()
}
