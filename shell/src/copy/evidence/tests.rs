use std::fs;

use types::Value;

use super::*;
use crate::common::table::example;
use crate::copy::form::CopyCommand;

/// Reads lines of `id` and `v`. Returns the values of `v` and the options for the error file, or
/// the values before a refusal and its text.
async fn read(kind: &str, text: &str, with: &str, is_pipe: bool) -> (String, String) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t");
    fs::write(&path, text).unwrap();
    let command = format!("COPY k.t FROM 't' WITH {with}");
    let options = CopyCommand::parse(&command).unwrap().unwrap().options;
    let table = example::of(&[("id".to_owned(), "int"), ("v".to_owned(), kind)]);
    let mut layout = Layout::new(&options, table.columns.clone());
    let mut input = Input::of_file(&path).unwrap();
    input.begin(None).await.unwrap();
    let mut values = Vec::new();
    let outcome = async {
        let mut evidence = Evidence { is_pipe, ..Evidence::new(&input, &layout, &options)? };
        evidence.gather(&mut input, &mut layout).await?;
        while let Some(record) = input.next(&layout).await? {
            evidence.follow(&record, &input, &mut layout)?;
            values.push(match layout.decode(&record.text, record.fields) {
                Ok(row) => {
                    let bytes = row.values[1].as_ref().unwrap();
                    Value::decode(&table.columns[1].kind, bytes).unwrap().plain().to_string()
                }
                Err(_) => "failed".to_owned(),
            });
        }
        Ok::<_, CopyError>(layout.spelling().again())
    };
    let remark = outcome.await.unwrap_or_else(|error| error.to_string());
    (values.join(" "), remark)
}

const COMMAS: &str = "DELIMITER = ','";
const SEMICOLONS: &str = "DELIMITER = ';'";
const JSON: &str = "FORMAT = 'jsonl'";

#[tokio::test]
async fn the_other_values_of_a_column_decide() {
    for (kind, text, with, values, word) in [
        ("date", "1,03/04/1990\n2,23/02/1990", COMMAS, "1990-04-03 1990-02-23", "dmy"),
        ("date", "1,3/4/1990\n2,2/23/1990\n", COMMAS, "1990-03-04 1990-02-23", "mdy"),
        ("decimal", "1;1,234\n2;0,5\n", SEMICOLONS, "1.234 0.5", "comma"),
        ("decimal", "1;1.234\n2;0,5\n", SEMICOLONS, "1234 0.5", "comma"),
        ("decimal", "1;1.234\n2;0.125\n", SEMICOLONS, "1.234 0.125", "point"),
        ("decimal", "1,\"1,234\"\n2,1.234\n", COMMAS, "1234 1.234", "point"),
        ("int", "1;5.000\n2;1.234\n", SEMICOLONS, "5000 1234", "comma"),
        ("blob", "1,ab\n2,\\x00\\xFF\n", "DIALECT = 'rfc4180'", "0x6162 0x00ff", "escaped"),
        (
            "date",
            "{\"id\":1,\"v\":\"03\\/04\\/1990\"}\n{\"id\":2,\"v\":\"23\\/02\\/1990\"}\n",
            JSON,
            "1990-04-03 1990-02-23",
            "dmy",
        ),
    ] {
        let again = format!(" AND SPELLING = 'v: {word}'");
        assert_eq!(read(kind, text, with, false).await, (values.to_owned(), again.clone()));
        // An error file may have only the first row.
        let (first, _) =
            read(kind, text.lines().next().unwrap(), &(with.to_owned() + &again), false).await;
        assert_eq!(Some(&*first), values.split(' ').next(), "{text}");
    }
}

#[tokio::test]
async fn values_with_one_reading_need_no_evidence() {
    for (kind, text, with, values) in [
        ("decimal", "1,1.234\n", COMMAS, "1.234"),
        ("decimal", "{\"id\":1,\"v\":\"1.234\"}\n", JSON, "1.234"),
        ("decimal", "1;1.234\n", "DELIMITER = ';' AND DECIMALSEP = '.'", "1.234"),
        ("decimal", "1;1.234\n", "DELIMITER = ';' AND DIALECT = 'starling'", "1.234"),
        ("decimal", "1;1.5\n2;2,5\n", SEMICOLONS, "1.5 2.5"),
        ("date", "1,04/04/1990\n", COMMAS, "1990-04-04"),
        (
            "date",
            "1,03/04/1990\n2,23/02/1990\n",
            "DATETIMEFORMAT = '%m/%d/%Y'",
            "1990-03-04 failed",
        ),
    ] {
        assert_eq!(read(kind, text, with, false).await, (values.to_owned(), String::new()));
    }
}

#[tokio::test]
async fn an_undecided_file_is_refused_before_its_first_row() {
    for (kind, text, with, cause) in [
        (
            "date",
            "1,1990-01-01\n2,3.4.1990",
            COMMAS,
            "line 2: v: '3.4.1990' is ambiguous, and no other",
        ),
        ("date", "1,23/02/1990\n2,03/04/1990\n3,02/23/1990\n", COMMAS, "in line 3 disagree"),
        ("date", "1,03/04/1990\n2,23/02/1990\n", "MAXROWS = 1", "SPELLING = 'v: dmy' if the day"),
        ("double", "1;7\n2;1,234", SEMICOLONS, "or set DECIMALSEP"),
        ("double", "1,1.234\n2,\"1.234,5\"\n", COMMAS, "disagree"),
        ("int", "1;1.234\n2;1.5\n", SEMICOLONS, "disagree"),
        ("int", "1,1\n", "SPELLING = 'v: dmy'", "no column v of a type that 'dmy' applies to"),
    ] {
        let (values, error) = read(kind, text, with, false).await;
        assert!(values.is_empty() && error.contains(cause), "{text}: {values}: {error}");
    }
}

#[tokio::test]
async fn a_value_is_found_across_the_end_of_a_chunk() {
    for len in 0..24 {
        let text = format!("1,1990-01-01{}\n2,03/04/1990\n", " ".repeat((256 << 10) - 12 - len));
        let (values, error) = read("date", &text, COMMAS, false).await;
        assert!(values.is_empty() && error.contains("ambiguous"), "{len}: {values}");
    }
}

#[tokio::test]
async fn a_pipe_stops_at_the_first_undecided_value() {
    for (text, values, remark) in [
        ("1,23/02/1990\n2,03/04/1990\n", "1990-02-23 1990-04-03", "SPELLING = 'v: dmy'"),
        ("1,1990-01-01\n2,03/04/1990\n3,23/02/1990\n", "1990-01-01", "no earlier value"),
        (
            "1,23/02/1990\n2,03/04/1990\n3,02/23/1990\n",
            "1990-02-23 1990-04-03",
            "the rows from line 2 on may have been imported with wrong values",
        ),
    ] {
        let found = read("date", text, COMMAS, true).await;
        assert!(found.0 == values && found.1.contains(remark), "{text}: {found:?}");
    }
}

#[tokio::test]
async fn mysql_writes_blobs_without_an_encoding() {
    let mysql = "DIALECT = 'mysql'";
    assert_eq!(read("blob", "1\t\\0é\n2\t0x00\n", mysql, false).await.0, "0x00c3a9 failed");
    let latin = format!("{mysql} AND ENCODING = 'cp1252'");
    let (_, error) = read("blob", "1\t00FF\n", &latin, false).await;
    assert!(error.contains("SPELLING = 'v: hex'"), "{error}");
    let hex = format!("{latin} AND SPELLING = 'v: hex'");
    assert_eq!(read("blob", "1\t00FF\n", &hex, false).await.0, "0x00ff");
}
