//! Headers, delimiters and typed spaces need no option, in files and in pipes.

use std::fs::File;

use anyhow::{Result, ensure};
use harness::prompt::{DRAWN, PROMPT, QUIET, leave, person};

use super::Place;

const TABLE: &str = "CREATE TABLE app.t (name text PRIMARY KEY, city text) WITH conflict = 'lww'";
const ALL: &str = "SELECT name, city FROM app.t";

#[test]
fn a_header_never_becomes_a_row_and_an_exported_row_never_a_header() -> Result<()> {
    let place = Place::single("copy-headers", &[TABLE])?;
    place.write("title.csv", "Customers;\r\n;\r\nName;City\r\nann;Oslo\r\n")?;
    let said = place.fail("COPY app.t FROM 'title.csv'")?;
    ensure!(said.contains("line 3: this line may be a header or a row"), "{said}");
    let said = place.fail("COPY app.t (city, name) FROM 'title.csv' WITH HEADER = true")?;
    ensure!(said.contains("in another place") && place.rows(ALL)?.is_empty(), "{said}");
    place.run("COPY app.t (name, city) FROM 'title.csv' WITH HEADER = true")?;
    assert_eq!(place.rows(ALL)?, ["ann | Oslo"]);

    place.run("INSERT INTO app.t (name, city) VALUES ('name', 'city')")?;
    for options in ["", "WITH HEADER = true"] {
        place.run(&format!("COPY app.t TO 'out.csv' {options}; TRUNCATE app.t"))?;
        place.run("COPY app.t FROM 'out.csv'")?;
        assert_eq!(place.rows(ALL)?, ["ann | Oslo", "name | city"]);
    }
    place.finish()
}

#[test]
fn typed_spaces_stay_out_of_the_rows_of_an_error_file_and_a_pipe() -> Result<()> {
    let place = Place::single("copy-typed", &[TABLE])?;
    place.write("typed.csv", "city; name\nOslo; ann\nRio; \n")?;
    place.fail("COPY app.t FROM 'typed.csv'")?;
    place.write("fixed.csv", &place.read("import_app_t.err")?.replace("Rio; ", "Rio; bo"))?;
    place.run("COPY app.t FROM 'fixed.csv' WITH HEADER = true")?;
    assert_eq!(place.rows(ALL)?, ["ann | Oslo", "bo | Rio"]);

    place.write("piped.csv", &format!("{}bo,Rome\n", "ann, Oslo\n".repeat(30)))?;
    let mut piped = place.shell("COPY app.t FROM STDIN")?;
    ensure!(!piped.stdin(File::open(place.path("piped.csv"))?).status()?.success());
    assert_eq!(place.rows(ALL)?, ["ann | Oslo", "bo | Rio"]);
    place.finish()
}

#[test]
fn a_prompt_shows_the_first_row_if_the_order_of_the_columns_is_in_doubt() -> Result<()> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, name text, city text)";
    let place = Place::single("copy-order", &[table])?;
    place.write("t.csv", "1,Oslo,ann\n")?;
    let mut shell = person(&place.host, &place.path(""))?;
    for (answer, rows) in [("n\n", &[][..]), ("y\n", &["ann | Oslo"])] {
        shell.type_in(&format!("COPY app.t FROM '{}';", place.path("t.csv").display()))?;
        shell.read_for(QUIET);
        shell.type_in("\r")?;
        let shown = shell.expect("[y/N] ")?;
        ensure!(shown.contains("city: Oslo"), "{shown}");
        shell.type_in(answer)?;
        shell.expect(PROMPT)?;
        shell.expect(DRAWN)?;
        assert_eq!(place.rows(ALL)?, rows);
    }
    leave(shell)?;
    place.finish()
}
