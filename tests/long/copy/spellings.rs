//! Values with two readings, and numbers in JSON.

use anyhow::Result;

use super::Place;

const TABLE: &str =
    "CREATE TABLE app.t (id int PRIMARY KEY, born date, price decimal) WITH conflict = 'lww'";

#[test]
fn the_values_of_a_column_decide_for_the_file_and_its_error_file() -> Result<()> {
    let place = Place::single("copy-spellings", &[TABLE])?;
    let import = "COPY app.t FROM 'in.csv' WITH HEADER = true AND ERRFILE = 'failed'";
    place.write("in.csv", "id;born;price\n1;1990-01-01;1\n2;03/04/1990;2\n")?;
    let said = place.fail(import)?;
    assert!(said.contains("line 3: born: '03/04/1990' is ambiguous"), "{said}");
    assert_eq!(place.rows("SELECT id FROM app.t")?.len(), 0);

    place.write("in.csv", "id;born;price\nx;03/04/1990;1.234\n2;23/02/1990;0,5\n")?;
    let said = place.fail(import)?;
    let (_, retry) = said.split_once("; COPY ").expect("the error has a command");
    let (retry, _) = retry.split_once(" retries them").expect("the command ends");
    place.write("failed", &place.read("failed")?.replace("\nx;", "\n1;"))?;
    place.run(&format!("COPY {retry}"))?;
    let rows: Vec<_> = place.content("t")?.into_keys().collect();
    assert_eq!(rows, ["1,1990-04-03,1234", "2,1990-02-23,0.5"]);
    place.finish()
}

#[test]
fn json_numbers_keep_their_digits_in_the_table_and_in_the_error_file() -> Result<()> {
    let place = Place::single("copy-json-numbers", &[TABLE])?;
    let lines =
        [r#"{"id":1,"price":9.10}"#, r#"{"id":2,"price":1.123456789012345678,"born":1767607200}"#];
    place.write("in.jsonl", &lines.join("\n"))?;
    let said = place.fail("COPY app.t FROM 'in.jsonl' WITH ERRFILE = 'failed'")?;
    assert!(said.contains("the number '1767607200' is ambiguous"), "{said}");
    place.run("COPY app.t FROM 'failed' WITH FORMAT = 'jsonl' AND DATETIMEFORMAT = '%s'")?;
    let rows: Vec<_> = place.content("t")?.into_keys().collect();
    assert_eq!(rows, ["1,,9.10", "2,2026-01-05,1.123456789012345678"]);
    place.finish()
}
