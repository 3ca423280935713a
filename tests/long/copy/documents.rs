//! JSON documents, compressed files and encodings.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::Place;

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH conflict = 'lww'";
const ALL: &str = "SELECT k, v FROM app.t";
const INSERT: &str = "INSERT INTO app.t (k, v) VALUES (1, 'a'), (2, 'é')";
const ROWS: [&str; 2] = ["1 | a", "2 | é"];

fn gunzip(place: &Place, file: &str) -> Result<String> {
    let output = Command::new("gzip").arg("-cd").arg(place.path(file)).output()?;
    ensure!(output.status.success(), "gzip cannot read {file}");
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn the_name_of_an_export_selects_its_format_and_its_compression() -> Result<()> {
    let place = Place::single("copy-names", &[TABLE])?;
    place.run("COPY app.t TO 'none.json'; COPY app.t TO 'none.csv.gz'")?;
    assert_eq!(serde_json::from_str::<Value>(&place.read("none.json")?)?, json!([]));
    assert_eq!(gunzip(&place, "none.csv.gz")?, "");
    place.run("COPY app.t FROM 'none.json'; COPY app.t FROM 'none.csv.gz'")?;

    place.run(INSERT)?;
    for file in ["t.json", "t.ndjson", "t.csv.gz", "t.json.gz"] {
        place.run(&format!("COPY app.t TO '{file}'; TRUNCATE app.t; COPY app.t FROM '{file}'"))?;
        assert_eq!(place.rows(ALL)?, ROWS, "{file}");
    }
    let array: Value = serde_json::from_str(&gunzip(&place, "t.json.gz")?)?;
    assert_eq!(array, json!([{"k": 1, "v": "a"}, {"k": 2, "v": "é"}]));
    let mut piped = place.shell("TRUNCATE app.t; COPY app.t FROM STDIN")?;
    ensure!(piped.stdin(File::open(place.path("t.csv.gz"))?).status()?.success());
    assert_eq!(place.rows(ALL)?, ROWS);

    place.run("COPY app.t TO 'csv.json' WITH FORMAT = 'csv'")?;
    place.run("TRUNCATE app.t; COPY app.t FROM 'csv.json'")?;
    assert_eq!(place.rows(ALL)?, ROWS);
    let said = place.fail("COPY app.t TO 't.parquet'")?;
    ensure!(said.contains("DuckDB") && !place.path("t.parquet").exists(), "{said}");
    place.finish()
}

#[test]
fn a_broken_object_fails_alone_and_a_damaged_file_as_a_whole() -> Result<()> {
    let place = Place::single("copy-documents", &[TABLE])?;
    fs::write(place.path("latin.csv"), b"1,a\n2,\xe9\n")?;
    let said = place.fail("COPY app.t FROM 'latin.csv'")?;
    ensure!(said.contains("line 2 is not valid UTF-8") && said.contains("ENCODING"), "{said}");
    let rows = json!([{"K": 1, "V": "a"}, {"K": 3, "V": "broken"}, {"K": 2, "V": "é"}]);
    let array = serde_json::to_string_pretty(&rows)?;
    place.write("cut.json", array.trim_end_matches(']'))?;
    ensure!(place.fail("COPY app.t FROM 'cut.json'")?.contains("may be truncated"));
    ensure!(place.rows(ALL)?.is_empty(), "a damaged file must not be imported in part");

    place.write("broken.json", &array.replace("broken\"", "broken"))?;
    let said = place.fail("COPY app.t FROM 'broken.json'")?;
    ensure!(said.contains("1 row failed") && said.contains("line 6: not a JSON object"), "{said}");
    assert_eq!(place.rows(ALL)?, ROWS);
    place.finish()
}
