//! Tests one small file in the variants that users, spreadsheets and other systems produce. Each
//! variant must yield the same rows, or an error that names the cause.

use std::fs;

use types::Value;

use super::form::CopyCommand;
use super::header;
use super::input::Input;
use crate::common::table::{Table, example};

const HEADER: [&str; 5] = ["id", "name", "price", "at", "active"];
const ROWS: [[&str; 5]; 3] = [
    ["1", "Müller & Söhne", "1234.50", "2020-12-31 23:59:00", "True"],
    ["2", "\"Groß; klein, \"\"|\"\" \t\"", "0.99", "2021-01-01 00:00:00", "False"],
    ["3", "\"two\nlines\"", "7", "", "true"],
];

fn table() -> Table {
    let kinds = ["int", "text", "decimal", "timestamp", "boolean"];
    example::of(&HEADER.map(str::to_owned).into_iter().zip(kinds).collect::<Vec<_>>())
}

fn file(delimiter: char, end: &str) -> String {
    let lines = [HEADER].into_iter().chain(ROWS);
    lines.map(|line| line.join(&delimiter.to_string()) + end).collect()
}

/// Returns the rows of a file as CQL constants, or the error.
async fn rows(bytes: &[u8], with: &str) -> Result<Vec<String>, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t.csv");
    fs::write(&path, bytes).unwrap();
    let text = format!("COPY k.t FROM '{}' WITH HEADER = true{with}", path.display());
    let copy = CopyCommand::parse(&text).unwrap().unwrap();
    let mut input = Input::of_file(&path).unwrap();
    input.begin(copy.options.encoding).await.map_err(|error| error.to_string())?;
    let layout = header::layout(&copy, &table(), &mut input).await;
    let (layout, _) = layout.map_err(|error| error.to_string())?;
    let mut rows = Vec::new();
    while let Some(record) = input.next(&layout).await.map_err(|error| error.to_string())? {
        let row = layout.decode(&record.text, record.fields).map_err(|error| error.to_string())?;
        let shown = layout.columns.iter().zip(row.values).map(|(column, value)| match value {
            Some(bytes) => Value::decode(&column.kind, &bytes).unwrap().to_string(),
            None => "null".to_owned(),
        });
        rows.push(shown.collect::<Vec<_>>().join(" "));
    }
    Ok(rows)
}

fn right() -> Vec<String> {
    [
        "1 'Müller & Söhne' 1234.50 '2020-12-31 23:59:00.000+0000' true",
        "2 'Groß; klein, \"|\" \t' 0.99 '2021-01-01 00:00:00.000+0000' false",
        "3 'two\nlines' 7 null true",
    ]
    .map(str::to_owned)
    .to_vec()
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[tokio::test]
async fn encodings_delimiters_and_ends_of_lines_make_no_difference() {
    for delimiter in [',', ';', '\t', '|'] {
        for end in ["\n", "\r\n", "\r"] {
            let text = file(delimiter, end);
            let marked = format!("\u{feff}{text}");
            let with = String::new();
            let as_cp1252 = format!("{with} AND ENCODING = 'cp1252'");
            let as_utf16 = format!("{with} AND ENCODING = 'utf16'");
            for (form, bytes, with) in [
                ("utf-8", text.clone().into_bytes(), &with),
                ("utf-8 with a mark", marked.clone().into_bytes(), &with),
                ("a mark against ENCODING", marked.clone().into_bytes(), &as_cp1252),
                ("utf-16le", utf16(&marked, u16::to_le_bytes), &with),
                ("utf-16be", utf16(&marked, u16::to_be_bytes), &with),
                ("utf-16le without a mark", utf16(&text, u16::to_le_bytes), &as_utf16),
                ("cp1252", encoding_rs::WINDOWS_1252.encode(&text).0.into_owned(), &as_cp1252),
            ] {
                assert_eq!(rows(&bytes, with).await, Ok(right()), "{form} {delimiter:?} {end:?}");
            }
        }
    }
}

#[tokio::test]
async fn spreadsheet_artifacts_are_ignored() {
    let plain = file(',', "\r\n");
    let header = HEADER.join(",");
    for (form, text) in [
        ("names in capitals", plain.replace(&header, &header.to_uppercase())),
        ("names with spaces", plain.replace(&header, " id , Name, price ,at ,active ")),
        ("names in quotes", plain.replace(&header, "\"id\",\"name\",\"price\",\"at\",\"active\"")),
        ("empty rows", plain.replace("\r\n3,", "\r\n,,,,\r\n\r\n3,") + ",,,,\r\n,,,,\r\n"),
        ("a delimiter at the end", plain.replace("\r\n", ",\r\n")),
        ("no end of the last line", plain.trim_end().to_owned()),
        ("a line of spaces", plain.replace("\r\n3,", "\r\n  \r\n3,")),
        ("a declared delimiter", format!("sep=;\r\n{}", file(';', "\r\n"))),
    ] {
        assert_eq!(rows(text.as_bytes(), "").await, Ok(right()), "{form}");
    }
}

#[tokio::test]
async fn lines_above_the_header_are_skipped() {
    let plain = file(',', "\n");
    for above in ["Prices of 2020\n", "Prices,,,,\n,,,,\n", "# one\n# two\n"] {
        let text = format!("{above}{plain}");
        assert_eq!(rows(text.as_bytes(), " AND SKIPROWS = 2").await, Ok(right()), "{above:?}");
    }
    let text = format!("Prices\nof\n2020\n{plain}");
    assert_eq!(rows(text.as_bytes(), "").await, Ok(right()));
    let remarks = plain.replace(",active\n", ",active,Remarks\n").replace("rue\n", "rue,x\n");
    let remarks = remarks.replace("False\n", "False,\n");
    assert_eq!(rows(remarks.as_bytes(), " AND SKIPCOLS = 'remarks'").await, Ok(right()));
}

#[tokio::test]
async fn numbers_times_and_words_are_read_in_local_formats() {
    let german = "id;name;price;at;active\n1;x;1.234,50;31.12.2020 23:59;Ja\n";
    let with = " AND DELIMITER = ';' AND DECIMALSEP = ',' AND THOUSANDSSEP = '.' \
                AND DATETIMEFORMAT = '%d.%m.%Y %H:%M' AND BOOLSTYLE = 'Ja, Nein'";
    let right = vec!["1 'x' 1234.50 '2020-12-31 23:59:00.000+0000' true".to_owned()];
    assert_eq!(rows(german.as_bytes(), with).await, Ok(right));
}

#[tokio::test]
async fn undetectable_formats_are_reported_with_their_cause() {
    let plain = file(',', "\n");
    let latin = encoding_rs::WINDOWS_1252.encode(&plain).0.into_owned();
    for (bytes, with, cause) in [
        (latin, "", "line 2 is not valid UTF-8: save the file as UTF-8, or name its encoding"),
        (file(':', "\n").into_bytes(), "", "set DELIMITER"),
        (
            ("Prices of 2020\n".repeat(20) + &plain).into_bytes(),
            "",
            "'Prices of 2020', which is not a column",
        ),
        (plain.replace(",True", ",Ja").into_bytes(), "", "active: 'Ja' is not a boolean"),
        (
            plain.replace("1234.50", "\"1,23.50\"").into_bytes(),
            "",
            "price: '1,23.50' is not a decimal",
        ),
        (plain.replace("2020-12-31 ", "31/12/20 ").into_bytes(), "", "is not a timestamp"),
        (
            plain.replace(",active", ",").into_bytes(),
            "",
            "field 5 has a value, but its column has no name",
        ),
        (b"\xff\xfei\0d\0\n".to_vec(), "", "is not valid UTF-16LE"),
    ] {
        let error = rows(&bytes, with).await.unwrap_err();
        assert!(error.contains(cause), "{cause}: {error}");
    }
}
